/**
 * Lists blocked ordering keys. A key is blocked if its first job (the head) is not due yet, or is DEAD on a target with
 * `after_dead: 'block'`. A request scans at most `admin.count_limit` jobs and returns a cursor to continue from.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import type * as Api from '../../contract/index.js';
import { pageOf } from '../../http/list_response.dto.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { delayReason } from '../../policy/wait_reason.js';
import {
  hasJobsDueLater,
  readKeysAfter,
  type KeyPosition,
  type WaitingKeyJob,
} from '../../store/blocked_keys.store.js';
import { findDeadHeads } from '../../store/wait_reasons.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { encodeKeyCursor, decodeKeyCursor } from '../pagination_cursors.js';

const SCAN_BATCH_SIZE = 1_000;

const HEAD_FIELDS = ['_id', 'code', 'version', 'attempts', 'crashes'] as const;

const headOf = ({
  _id,
  code,
  version,
  attempts,
  crashes,
}: Api.BlockedHead<Types.ObjectId>): Api.BlockedHead<Types.ObjectId> => {
  return { _id, code, version, attempts, crashes };
};

interface BlockedKeysQuery {
  readonly target?: string;
  readonly cursor?: string;
  readonly limit: number;
}

@Injectable()
export class BlockedKeys {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  async list(query: BlockedKeysQuery): Promise<Api.List<Api.BlockedKey<Date, Types.ObjectId>>> {
    const page = await this.read(query);
    return { ...page, data: await this.withDeadHeads(page.data) };
  }

  /**
   * For each ordering key that a dead job blocks, reports the dead job as the key's first job (`head`).
   *
   * Without this step, the response would show the first waiting job and its due time. That time is misleading: while
   * the key is blocked, the engine postpones the waiting job by an hour, again and again.
   */
  private async withDeadHeads(
    keys: Api.BlockedKey<Date, Types.ObjectId>[],
  ): Promise<Api.BlockedKey<Date, Types.ObjectId>[]> {
    const positions = keys
      .filter(({ target }) => this.targets.get(target)?.after_dead === 'block')
      .map(({ target, partition, key }) => ({ target, partition, order_key: key }));
    const dead = await findDeadHeads(this.collections, positions, [...HEAD_FIELDS, 'last_error']);
    dead.sort((a, b) => a.version - b.version);
    return keys.map((blocked) => {
      const head = dead.find(({ target, order_key }) => target === blocked.target && order_key === blocked.key);
      if (!head) return blocked;
      const { until: _, last_error: __, followers, ...key } = blocked;
      return {
        ...key,
        head: headOf(head),
        reason: 'behind_dead',
        ...(head.last_error !== undefined && { last_error: head.last_error }),
        followers: { ...followers, count: followers.count + 1 },
      };
    });
  }

  /**
   * Checks whether the target has a fast-lane job that is not due yet. If it has none, the caller need not scan the
   * target's jobs for blocked ordering keys. Such a scan can be expensive: a target that was paused for a long time may
   * have a million due jobs.
   */
  private hasDelayedJobs(target: string, now: Date): Promise<boolean> {
    const partitions = Array.from({ length: this.config.partitions }, (_, partition) => partition);
    return hasJobsDueLater(this.collections, { target, partitions, now });
  }

  private async read({
    target,
    cursor,
    limit,
  }: BlockedKeysQuery): Promise<Api.List<Api.BlockedKey<Date, Types.ObjectId>>> {
    const now = this.clock.now();
    if (target !== undefined && !(await this.hasDelayedJobs(target, now))) return pageOf([], undefined);
    const data: Api.BlockedKey<Date, Types.ObjectId>[] = [];
    let after: KeyPosition | undefined = decodeKeyCursor(cursor, target);
    for (let remaining = this.config.admin.count_limit; remaining > 0;) {
      const batchSize = Math.min(SCAN_BATCH_SIZE, remaining);
      const jobs = await readKeysAfter(this.collections, { after, only: target, limit: batchSize });
      const isLastBatch = jobs.length < batchSize;
      remaining -= jobs.length;
      for (const key of groupByKey(jobs)) {
        if (data.length === limit) return pageOf(data, encodeKeyCursor(after!));
        after = keyPositionOf(key[0]!);
        // The last ordering key in this batch may have more jobs than the batch contains. The key's count of waiting
        // jobs (`followers`) is then only a lower bound.
        const isTruncated = !isLastBatch && key.at(-1) === jobs.at(-1);
        const blocked = toBlockedKey(key, now, isTruncated);
        if (blocked) data.push(blocked);
      }
      if (isLastBatch) return pageOf(data, undefined);
    }
    return pageOf(data, after && encodeKeyCursor(after));
  }
}

/**
 * Groups jobs by ordering key. The input must be in index order, where the jobs of a key are adjacent and in run order.
 */
function groupByKey(jobs: readonly WaitingKeyJob[]): WaitingKeyJob[][] {
  const keys: WaitingKeyJob[][] = [];
  for (const job of jobs) {
    const last = keys.at(-1);
    if (last && last[0]!.order_key === job.order_key && last[0]!.target === job.target) last.push(job);
    else keys.push([job]);
  }
  return keys;
}

function toBlockedKey(
  [head, ...followers]: readonly WaitingKeyJob[],
  now: Date,
  isTruncated: boolean,
): Api.BlockedKey<Date, Types.ObjectId> | undefined {
  if (!head || head.key === undefined || head.next_run_at <= now) return undefined;
  const { target, key, partition, next_run_at, last_error } = head;
  return {
    target,
    key,
    partition,
    head: headOf(head),
    until: next_run_at,
    reason: delayReason(head),
    ...(last_error !== undefined && { last_error }),
    followers: { count: followers.length, at_least: isTruncated },
  };
}

function keyPositionOf({ target, partition, order_key }: WaitingKeyJob): KeyPosition {
  return { target, partition, order_key };
}
