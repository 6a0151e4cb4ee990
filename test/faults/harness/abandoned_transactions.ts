/**
 * Aborts transactions that a killed or disconnected pod left open, to release their locks. MongoDB does this after 60
 * s, which is twice the production lease time. The tests use shorter leases, so this module scales the limit to match.
 */
import type { Connection } from 'mongoose';
import { setTimeout as sleep } from 'node:timers/promises';
import { killSessions, openTransactions } from '../../support/idle_transactions.js';
import { LEASE_MS } from './pod_settings.js';

const LIFETIME_MS = 2 * LEASE_MS;
const POLL_MS = 200;
/** A transaction that is open for this long counts as holding locks. This is shorter than the engine's lock timeout. */
const LOCK_THRESHOLD_MS = 500;

/**
 * Records whether an open transaction may have locked jobs. The in-flight markers of locked jobs can stay longer than
 * usual.
 */
export interface Locks {
  met: boolean;
}

export class TransactionLimit {
  private stopping = false;
  private readonly stopped: Promise<void>;

  /** `pods` matches the `appName` of the clients whose transactions are aborted. */
  constructor(
    private readonly connection: Connection,
    private readonly pods: RegExp,
    private readonly locks: Locks,
  ) {
    this.stopped = this.watch();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    await this.stopped;
  }

  private async watch(): Promise<void> {
    // the database may be unavailable
    for (; !this.stopping; await sleep(POLL_MS)) await this.abortExpired().catch(() => undefined);
  }

  private async abortExpired(): Promise<void> {
    const client = this.connection.getClient();
    const open = await openTransactions(client, this.pods);
    const olderThan = (ms: number): typeof open => open.filter(({ since }) => since < Date.now() - ms);
    if (olderThan(LOCK_THRESHOLD_MS).length > 0) this.locks.met = true;
    await killSessions(client, olderThan(LIFETIME_MS));
  }
}
