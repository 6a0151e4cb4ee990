/**
 * Writes the in-flight marker of a batch: an entry on the partition document that lists the batch's jobs. This is the
 * last step before the jobs are sent. After a crash, the next owner recovers only the jobs that a marker lists, so a
 * job sent without a marker could be sent twice.
 *
 * The markers of concurrent batches are written in one database command. Each update in that command checks its own
 * lease.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import { RowLockedError } from '../../common/errors.js';
import { GroupCommit } from '../../common/async/group_commit.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { markInflight, type MarkerWriteResult, type MarkerRequest } from '../store/fast_lane.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { Cell } from './partition_state.js';
import { PendingJobChanges } from './wait_for_job_updates.js';
import { PartitionLeaseService } from './partition_lease.service.js';

const MAX_MARKERS_PER_WRITE = 64;
const MAX_WAIT_MS = 50;

/**
 * The result of marking a batch as in flight.
 * - An object: the jobs are marked, and `token` identifies the batch.
 * - `lost`: the lease has ended.
 * - `outdated`: an admin changed jobs of the partition after this pod read them.
 */
export type SetMarkerResult = { readonly token: string } | 'lost' | 'outdated';

@Injectable()
export class InflightMarkers {
  private readonly group: GroupCommit<MarkerRequest, MarkerWriteResult>;

  constructor(
    @Inject(JOBS_COLLECTIONS) collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(PendingJobChanges) private readonly changes: PendingJobChanges,
  ) {
    this.group = new GroupCommit({
      maxItems: MAX_MARKERS_PER_WRITE,
      maxWait: { clock, ms: MAX_WAIT_MS },
      write: (requests) => markInflight(collections, requests, clock.now()),
    });
  }

  /**
   * Marks the jobs as in flight. The batch must not start if this method throws.
   *
   * @param rev The partition's revision number from before the jobs were read.
   * @param mode The delivery mode that the partition's next owner applies to the jobs if this pod crashes.
   */
  async set(
    cell: Cell,
    jobs: readonly JobDoc[],
    rev: number,
    mode = cell.target.delivery_mode,
  ): Promise<SetMarkerResult> {
    const { target, owned } = cell;
    const token = this.ids.token();
    const ids = jobs.map((job) => job._id);
    const marker = { target: target.name, mode, token, ids, at: this.clock.now() };
    const replaces = cell.beginMarker(token);
    crashPoint('before_mark');
    const locked = cell.lockedMarkers();
    const marked = await this.write({ term: owned.term, rev, marker, replaces, locked });
    crashPoint('after_mark');
    switch (marked.result) {
      case 'locked':
        throw new RowLockedError(`partition ${owned.partition}`);
      case 'marked':
        cell.marker = marker;
        cell.confirmMarker(token, [...new Set(locked.map((each) => each.token))]);
        return { token };
      case 'lost':
        this.leases.lose(owned);
        return 'lost';
      case 'changed':
        // Block the ordering keys of the changed jobs first. Once this pod uses the new revision number, the database
        // no longer stops it from sending those jobs.
        this.changes.track(owned, marked.changes);
        owned.rev = Math.max(owned.rev, marked.rev);
        return 'outdated';
      case 'occupied':
        // The partition document lists in-flight jobs whose outcome this pod does not know. Only a pod that newly
        // acquires the partition recovers such jobs. So give up the lease.
        this.leases.lose(owned);
        throw new Error(
          `unexpected in-flight marker ${marked.by}; this pod stops serving the partition, and ` +
            'the next owner recovers its jobs after the lease expires',
        );
    }
  }

  /** Queues the in-flight marker for the next batched write. */
  write(request: MarkerRequest): Promise<MarkerWriteResult> {
    return this.group.submit(request);
  }
}
