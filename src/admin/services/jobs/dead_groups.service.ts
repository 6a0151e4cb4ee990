/** Lists what DEAD jobs died of: a thousand jobs that met one error are one line. */
import { Inject, Injectable } from '@nestjs/common';
import { pageOf, type AdminList } from '../../http/list.dto.js';
import { invalidCursor } from '../../http/paging.dto.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { groupsOf } from '../../../jobs/policy/deaths.js';
import type { BoundedCount } from '../../store/job_list.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readGroups, sizesOf, type DeadOne, type GroupSize } from '../../store/dead_groups.store.js';

export interface DeadGroup {
  target: string;
  code: string;
  class: string;
  /** Without its numbers and ids. */
  error: string;
  last_error?: string;
  count: BoundedCount;
  first: Date;
  last: Date;
}

export interface EachOnes {
  readonly groups: readonly DeadGroup[];
  /** Targets that have more groups than these. */
  readonly cut: ReadonlySet<string>;
  /** False: there may be more targets. */
  readonly complete: boolean;
}

const GROUP = /^[\w-]{12}\.[\w-]{12}$/;

/** Of a few jobs more nobody asks the database for their number. */
const READ_ROWS = 100;
/** Of one target. With more, its other jobs are left out. */
const ENOUGH_GROUPS = 10;
/** Half a second's worth. */
const MOST_READS = 100;

interface Found {
  /** The newest first. */
  readonly rows: readonly DeadOne[];
  /** These are all. */
  readonly whole: boolean;
}

@Injectable()
export class DeadGroups {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
  ) {}

  /** Of one page the group comes first in which a job died last. */
  async list(
    { target, cursor, limit }: { target?: string; cursor?: string; limit: number },
    most = this.config.admin.count_limit,
  ): Promise<AdminList<DeadGroup>> {
    if (cursor !== undefined && !GROUP.test(cursor)) throw invalidCursor();
    const prefix = target === undefined ? '' : groupsOf(target);
    const found: Found[] = [];
    for (let after = cursor ?? ''; found.length <= limit; after = groupIn(found.at(-1)!)) {
      const { groups, ended } = await this.next({ after, prefix });
      found.push(...groups);
      if (ended) break;
    }
    const next_cursor = found.length > limit ? groupIn(found[limit - 1]!) : undefined;
    return pageOf(await this.shown(found.slice(0, limit), most), next_cursor);
  }

  /** Some of each target that has any: one whose jobs all met errors of their own hides no other. */
  async ofEach(most: number): Promise<EachOnes> {
    const found: Found[] = [];
    const cut = new Set<string>();
    for (let after = '', reads = 0; reads < MOST_READS; reads++) {
      const { groups, ended } = await this.next({ after, prefix: '' });
      found.push(...groups);
      if (ended) return { groups: await this.shown(found, most), cut, complete: true };
      const { target } = groups.at(-1)!.rows[0]!;
      const enough = found.filter(({ rows }) => rows[0]!.target === target).length >= ENOUGH_GROUPS;
      if (enough) cut.add(target);
      after = enough ? endOf(target) : groupIn(groups.at(-1)!);
    }
    return { groups: await this.shown(found, most), cut, complete: false };
  }

  private async next(from: { after: string; prefix: string }): Promise<{ groups: Found[]; ended: boolean }> {
    const rows = await readGroups(this.collections, from, READ_ROWS);
    const ended = rows.length < READ_ROWS;
    return { groups: groupsIn(rows, ended), ended };
  }

  private async shown(found: readonly Found[], most: number): Promise<DeadGroup[]> {
    const unknown = found.filter(({ rows, whole }) => !whole || rows.length > most);
    const sizes = await sizesOf(this.collections, unknown.map(groupIn), most);
    const groups = found.map((group) => show(group, sizes.get(groupIn(group))));
    return groups.sort((a, b) => b.last.getTime() - a.last.getTime());
  }
}

/** `size`: of a group of which not all rows were read. */
function show({ rows }: Found, size: GroupSize | undefined): DeadGroup {
  const { target, code, death, last_error, closed_at: last } = rows[0]!;
  const said = last_error === undefined ? {} : { last_error };
  const known = { count: { count: rows.length, at_least: false }, first: rows.at(-1)!.closed_at };
  return { target, code, class: death.class, error: death.error, ...said, ...(size ?? known), last };
}

/** Behind all groups of the target. */
const endOf = (target: string): string => `${groupsOf(target)}\uffff`;
const groupIn = ({ rows }: Found): string => rows[0]!.death.group;

/** Rows of one group stand together. Unless `ended`, there may be more of the last one. */
function groupsIn(rows: readonly DeadOne[], ended: boolean): Found[] {
  const starts = rows.flatMap(({ death }, index) => (death.group === rows[index - 1]?.death.group ? [] : index));
  return starts.map((start, index) => ({
    rows: rows.slice(start, starts[index + 1]),
    whole: ended || index < starts.length - 1,
  }));
}
