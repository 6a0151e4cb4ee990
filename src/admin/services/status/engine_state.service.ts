/** What the admin API shows of partitions, pods and the audit. Never a lease token. */
import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '../../http/error.js';
import { pageOf, type AdminList } from '../../http/list.dto.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { findAudit, listAudit, type AuditFilter } from '../../../jobs/store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { setQuiet, unsettledIn } from '../../../jobs/store/engine_state.store.js';
import type { AuditDoc, WorkerDoc } from '../../../jobs/store/jobs.schema.js';
import { AdminAudit } from '../audit.service.js';
import { placeCursor, readPlaceCursor } from '../cursor.js';
import { SceneReader } from '../cluster_snapshot.service.js';

export interface PartitionState {
  partition: number;
  owner: string | null;
  lease_until: Date | null;
  owned: boolean;
  inflight: { target: string; mode?: string; jobs: number; at: Date }[];
}

/** `pod_id` and `version` are the names of old in the database. */
export type PodState = Omit<WorkerDoc, 'pod_id' | 'version' | 'format'> & { pod: string; node: string; live: boolean };

export interface QuietWish {
  readonly pod: string;
  readonly quiet: boolean;
  readonly actor: string;
  readonly reason?: string | undefined;
}

@Injectable()
export class EngineState {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(AdminAudit) private readonly audit: AdminAudit,
    @Inject(SceneReader) private readonly scenes: SceneReader,
  ) {}

  async partitions(around = this.scenes.read()): Promise<PartitionState[]> {
    const { partitions, unowned } = await around;
    const open = await unsettledIn(
      this.collections,
      partitions.flatMap(({ inflight }) => inflight),
    );
    return partitions.map(({ partition, owner, lease_until, inflight }) => ({
      partition,
      owner,
      lease_until,
      owned: !unowned.has(partition),
      inflight: inflight
        .map((mark) => ({
          target: mark.target,
          ...(mark.mode && { mode: mark.mode }),
          jobs: open.get(mark)!.length,
          at: mark.at,
        }))
        .filter(({ jobs }) => jobs > 0),
    }));
  }

  async pods(around = this.scenes.read()): Promise<PodState[]> {
    const { pods, live } = await around;
    return pods.map((pod) => podOf(pod, live.has(pod)));
  }

  /**
   * A quiet pod gives its partitions back and claims nothing; what runs there, runs on. It learns of it with its next
   * heartbeat. 404 `not_found`.
   */
  async quiet({ pod, quiet, actor, reason }: QuietWish): Promise<PodState> {
    await this.collections.inTransaction(async (tx) => {
      const wish = { at: this.clock.now(), actor, ...(reason !== undefined && { reason }) };
      if (!(await setQuiet(tx.session, this.collections, pod, quiet ? wish : undefined))) throw noSuchPod();
      await this.audit.record(tx, { actor, action: quiet ? 'pod.quiet' : 'pod.wake', subject: pod, reason });
    });
    const found = (await this.pods()).find((each) => each.pod === pod);
    if (!found) throw noSuchPod(); // it has just stopped
    return found;
  }

  /** Newest first. */
  async changes({
    cursor,
    limit,
    about,
    ...filter
  }: AuditFilter & { about?: string; cursor?: string; limit: number }): Promise<AdminList<AuditDoc>> {
    const page = { before: readPlaceCursor(cursor)?._id, limit: limit + 1 };
    const rows =
      about === undefined
        ? await listAudit(this.collections, filter, page)
        : await findAudit(this.collections, about, filter, page);
    const data = rows.slice(0, limit);
    return pageOf(data, rows.length > limit ? placeCursor({ _id: data.at(-1)!._id }) : undefined);
  }
}

const podOf = ({ pod_id, version, format: _, ...row }: WorkerDoc, live: boolean): PodState => ({
  pod: pod_id,
  node: version,
  ...row,
  live,
});

const noSuchPod = (): Error => notFound('no pod has this id');
