/**
 * prom-client, an optional peer, loaded on first use. The root entry exports the metrics classes, so their code and their
 * type declarations must load where the package is not installed.
 */
import { loadPackage } from '../../common/setup/optional_peers.js';
/** @ts-ignore Without the package these types become `any`. Only a doc comment is kept in the declaration file. */
import type * as PromClient from 'prom-client';

export type Counter = PromClient.Counter;
export type Gauge = PromClient.Gauge;
export type Histogram = PromClient.Histogram;
export type Registry = PromClient.Registry;

/** Throws `package_missing`. */
export const promClient = (): typeof PromClient => loadPackage('prom-client', 'MetricsModule');
