/**
 * Loads the optional peer dependency prom-client on first use. Sidelane's main entry point exports the metrics classes.
 * So these classes and their type declarations must load even if prom-client is not installed.
 */
import { loadPackage } from '../../common/setup/optional_dependencies.js';
/** @ts-ignore Without the package these types become `any`. Only a doc comment is kept in the declaration file. */
import type * as PromClient from 'prom-client';

export type Counter = PromClient.Counter;
export type Gauge = PromClient.Gauge;
export type Histogram = PromClient.Histogram;
export type Registry = PromClient.Registry;

/** Throws a `package_missing` error if prom-client is not installed. */
export const promClient = (): typeof PromClient => loadPackage('prom-client', 'MetricsModule');
