/** Reads partitions, pods and the audit log for the admin API, and drains pods. Never exposes lease tokens. */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import type * as Api from '../../contract/index.js';
import { notFound } from '../../http/admin_error.js';
import { pageOf } from '../../http/list_response.dto.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { findAudit, listAudit, type AuditFilter } from '../../../jobs/store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { setQuiet, findUnsettledByMarker } from '../../../jobs/store/admin_pod_queries.store.js';
import type { WorkerDoc } from '../../../jobs/store/jobs.schema.js';
import { AdminAudit } from '../audit_writer.service.js';
import { encodeScanCursor, decodeScanCursor } from '../pagination_cursors.js';
import { ClusterSnapshotReader } from '../cluster_snapshot.service.js';

export interface DrainRequest {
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
    @Inject(ClusterSnapshotReader) private readonly snapshots: ClusterSnapshotReader,
  ) {}

  async partitions(snapshot = this.snapshots.read()): Promise<Api.PartitionState<Date>[]> {
    const { partitions, unowned } = await snapshot;
    const inFlight = await findUnsettledByMarker(
      this.collections,
      partitions.flatMap(({ inflight }) => inflight),
    );
    return partitions.map(({ partition, owner, lease_until, inflight }) => ({
      partition,
      owner,
      lease_until,
      owned: !unowned.has(partition),
      inflight: inflight
        .map((marker) => ({
          target: marker.target,
          ...(marker.mode && { mode: marker.mode }),
          jobs: inFlight.get(marker)!.length,
          at: marker.at,
        }))
        .filter(({ jobs }) => jobs > 0),
    }));
  }

  async pods(snapshot = this.snapshots.read()): Promise<Api.PodState<Date>[]> {
    const { pods, live } = await snapshot;
    return pods.map((pod) => podOf(pod, live.has(pod)));
  }

  /**
   * Starts or stops draining a pod, effective at its next heartbeat. A draining pod releases its partitions, claims no
   * new jobs and finishes the running ones. Throws 404 `not_found`.
   */
  async setDraining({ pod, quiet, actor, reason }: DrainRequest): Promise<Api.PodState<Date>> {
    await this.collections.inTransaction(async (tx) => {
      const drain = { at: this.clock.now(), actor, ...(reason !== undefined && { reason }) };
      if (!(await setQuiet(tx.session, this.collections, pod, quiet ? drain : undefined))) throw noSuchPod();
      await this.audit.record(tx, { actor, action: quiet ? 'pod.quiet' : 'pod.wake', subject: pod, reason });
    });
    const found = (await this.pods()).find((each) => each.pod === pod);
    if (!found) throw noSuchPod(); // the pod shut down after the transaction above
    return found;
  }

  /** Lists audit entries, newest first. */
  async listAuditEntries({
    cursor,
    limit,
    about,
    ...filter
  }: AuditFilter & { about?: string; cursor?: string; limit: number }): Promise<
    Api.List<Api.AuditEntry<Date, Types.ObjectId>>
  > {
    const page = { before: decodeScanCursor(cursor)?._id, limit: limit + 1 };
    const entries =
      about === undefined
        ? await listAudit(this.collections, filter, page)
        : await findAudit(this.collections, about, filter, page);
    const data = entries.slice(0, limit);
    return pageOf(data, entries.length > limit ? encodeScanCursor({ _id: data.at(-1)!._id }) : undefined);
  }
}

const podOf = ({ pod_id, version, format: _, ...fields }: WorkerDoc, live: boolean): Api.PodState<Date> => ({
  pod: pod_id,
  node: version,
  ...fields,
  live,
});

const noSuchPod = (): Error => notFound('no pod has this id');
