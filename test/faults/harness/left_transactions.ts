/**
 * A pod that is killed or cut off in a transaction leaves its locks to the server. MongoDB ends them after a minute, two
 * leases of a pod in production. The bench has shorter leases, and ends them after two of its own.
 */
import type { Connection } from 'mongoose';
import { setTimeout as sleep } from 'node:timers/promises';
import { killSessions, openTransactions } from '../../support/left_transactions.js';
import { LEASE_MS } from './pod_settings.js';

const LIFETIME_MS = 2 * LEASE_MS;
const LOOK_MS = 200;
/** Less than the engine waits for a row before it calls it locked. */
const SHORT_MS = 500;

/** Whether somebody's open transaction has held rows: what runs after them may have left their marks standing. */
export interface Locks {
  met: boolean;
}

export class TransactionLimit {
  private stopping = false;
  private readonly over: Promise<void>;

  /** `pods`: the `appName`s of clients whose transactions are ended. */
  constructor(
    private readonly connection: Connection,
    private readonly pods: RegExp,
    private readonly locks: Locks,
  ) {
    this.over = this.watch();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    await this.over;
  }

  private async watch(): Promise<void> {
    for (; !this.stopping; await sleep(LOOK_MS)) await this.look().catch(() => undefined); // the database may be away
  }

  private async look(): Promise<void> {
    const client = this.connection.getClient();
    const open = await openTransactions(client, this.pods);
    const longer = (ms: number): typeof open => open.filter(({ since }) => since < Date.now() - ms);
    if (longer(SHORT_MS).length > 0) this.locks.met = true;
    await killSessions(client, longer(LIFETIME_MS));
  }
}
