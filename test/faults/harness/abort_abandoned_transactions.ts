/**
 * Aborts transactions that a killed or disconnected pod left open, to release their locks. MongoDB itself does this
 * after 60 s, which is twice the production lease time. The tests use shorter leases, so this module aborts a
 * transaction after twice the test lease time.
 */
import type { Connection } from 'mongoose';
import { setTimeout as sleep } from 'node:timers/promises';
import { killSessions, openTransactions } from '../../support/abort_idle_transactions.js';
import { LEASE_MS } from './pod_settings.js';

const LIFETIME_MS = 2 * LEASE_MS;
const POLL_MS = 200;
/**
 * If a transaction stays open for this long, the tests assume that its locks may have blocked the engine. To be safe,
 * the value is shorter than the time that the engine waits for a lock.
 */
const LOCK_THRESHOLD_MS = 500;

/**
 * Records whether any transaction has stayed open long enough to block the engine's writes to a job. If so, the checks
 * allow a partition to list a job as in flight for longer than usual.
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
    // Errors are ignored, because a fault may have made the database unavailable.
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
