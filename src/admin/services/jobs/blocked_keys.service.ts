/**
 * Lists blocked keys: their head waits for its retry or for a later start, or it is DEAD and its target lets none pass it.
 * Nothing of the key runs meanwhile. One request looks at `admin.count_limit` rows at most; its answer says where to go on.
 */
import { Inject, Injectable } from '@nestjs/common';
import { pageOf, type AdminList } from '../../http/list.dto.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { whyLater, type WaitReason } from '../../policy/wait_reason.js';
import type { BoundedCount } from '../../store/job_list.store.js';
import { hasLaterRows, readKeysBehind, type KeyPlace, type WaitingRow } from '../../store/blocked_keys.store.js';
import { deadHeadsOf } from '../../store/waiting.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { keyCursor, readKeyCursor } from '../cursor.js';

const READ_ROWS = 1_000;

export interface BlockedKey {
  target: string;
  key: string;
  partition: number;
  head: { _id: WaitingRow['_id']; code: string; version: number; attempts: number; crashes: number };
  /** Nothing of the key starts before this time. Missing: before somebody has decided about its DEAD head. */
  until?: Date;
  reason: WaitReason;
  last_error?: string;
  followers: BoundedCount;
}

const HEAD = ['_id', 'code', 'version', 'attempts', 'crashes'] as const;

const headOf = ({ _id, code, version, attempts, crashes }: BlockedKey['head']): BlockedKey['head'] => {
  return { _id, code, version, attempts, crashes };
};

interface Wanted {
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

  async list(wanted: Wanted): Promise<AdminList<BlockedKey>> {
    const page = await this.read(wanted);
    return { ...page, data: await this.behindTheDead(page.data) };
  }

  /** The first that waits behind a DEAD job looks as if it had to wait for an hour: it is put off again and again. */
  private async behindTheDead(keys: BlockedKey[]): Promise<BlockedKey[]> {
    const places = keys
      .filter(({ target }) => this.targets.get(target)?.after_dead === 'block')
      .map(({ target, partition, key }) => ({ target, partition, order_key: key }));
    const dead = await deadHeadsOf(this.collections, places, [...HEAD, 'last_error']);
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

  /** Of a target that was paused for long a million rows may be due, and none of its keys blocked. */
  private putsOff(target: string, now: Date): Promise<boolean> {
    const partitions = Array.from({ length: this.config.partitions }, (_, partition) => partition);
    return hasLaterRows(this.collections, { target, partitions, now });
  }

  private async read({ target, cursor, limit }: Wanted): Promise<AdminList<BlockedKey>> {
    const now = this.clock.now();
    if (target !== undefined && !(await this.putsOff(target, now))) return pageOf([], undefined);
    const data: BlockedKey[] = [];
    let after: KeyPlace | undefined = readKeyCursor(cursor, target);
    for (let left = this.config.admin.count_limit; left > 0;) {
      const wanted = Math.min(READ_ROWS, left);
      const rows = await readKeysBehind(this.collections, { after, only: target, limit: wanted });
      const ended = rows.length < wanted;
      left -= rows.length;
      for (const key of keysOf(rows)) {
        if (data.length === limit) return pageOf(data, keyCursor(after!));
        after = placeOf(key[0]!);
        // The read's limit may have cut the last key: it has at least these followers.
        const cut = !ended && key.at(-1) === rows.at(-1);
        const blocked = blockedKey(key, now, cut);
        if (blocked) data.push(blocked);
      }
      if (ended) return pageOf(data, undefined);
    }
    return pageOf(data, after && keyCursor(after));
  }
}

/** Rows come in order, so the rows of a key stand together, its head first. */
function keysOf(rows: readonly WaitingRow[]): WaitingRow[][] {
  const keys: WaitingRow[][] = [];
  for (const row of rows) {
    const last = keys.at(-1);
    if (last && last[0]!.order_key === row.order_key && last[0]!.target === row.target) last.push(row);
    else keys.push([row]);
  }
  return keys;
}

function blockedKey([head, ...followers]: readonly WaitingRow[], now: Date, cut: boolean): BlockedKey | undefined {
  if (!head || head.key === undefined || head.next_run_at <= now) return undefined;
  const { target, key, partition, next_run_at, last_error } = head;
  return {
    target,
    key,
    partition,
    head: headOf(head),
    until: next_run_at,
    reason: whyLater(head),
    ...(last_error !== undefined && { last_error }),
    followers: { count: followers.length, at_least: cut },
  };
}

function placeOf({ target, partition, order_key }: WaitingRow): KeyPlace {
  return { target, partition, order_key };
}
