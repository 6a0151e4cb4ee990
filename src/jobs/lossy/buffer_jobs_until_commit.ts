/**
 * Buffers the lossy (best-effort) jobs of a transaction and sends them together after the commit, so that each commit
 * waits for Redis only once. Jobs of an aborted transaction attempt are never sent.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { ClientSession } from 'mongoose';
import { afterCommit, isHookPending, type ForeignTx, type Tx } from '../../common/transactions/transaction.js';
import type { LossyJob } from './redis_job_format.js';
import { LossyLane } from './connect_engine_to_module.js';

interface Commit {
  readonly jobs: LossyJob[];
  readonly hook: () => Promise<void>;
}

@Injectable()
export class LossyTransactionBuffer {
  private readonly commits = new WeakMap<ClientSession, Commit>();

  constructor(@Inject(LossyLane) private readonly lane: LossyLane) {}

  add(tx: Tx | ForeignTx, jobs: readonly LossyJob[]): void {
    const existing = this.commits.get(tx.session);
    // Reuse the session's buffer only if its after-commit hook is still pending. Any other buffer may belong to an
    // aborted transaction attempt, and the jobs of that attempt must never be sent.
    if (existing && isHookPending(tx, existing.hook)) existing.jobs.push(...jobs);
    else this.begin(tx, [...jobs]);
  }

  private begin(tx: Tx | ForeignTx, jobs: LossyJob[]): void {
    const hook = (): Promise<void> => this.lane.handOver(jobs);
    afterCommit(tx, hook);
    this.commits.set(tx.session, { jobs, hook });
  }
}
