/** Reads job statistics, as time series and as totals for the last hour. */
import { Inject, Injectable } from '@nestjs/common';
import type * as Api from '../../contract/index.js';
import { adminError } from '../../http/admin_error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import {
  addHistoryCounts,
  HISTORY_BOUNDS_MS,
  emptyHistoryCounts,
  type HistoryCounts,
} from '../../../jobs/policy/job_statistics_counters.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readHistory, readSince } from '../../../jobs/store/job_statistics.store.js';
import type { HistoryStep } from '../../../jobs/store/jobs.schema.js';

const HOUR_MS = 3_600_000;
const DEFAULT_RANGE_MS = { minute: 6 * HOUR_MS, hour: 14 * 24 * HOUR_MS } as const;

export interface HistoryRequest {
  readonly target?: string | undefined;
  readonly step: HistoryStep;
  readonly from?: Date | undefined;
  readonly to?: Date | undefined;
}

@Injectable()
export class HistoryReader {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  async history({ target = '', step, to = this.clock.now(), ...query }: HistoryRequest): Promise<Api.History<Date>> {
    const from = query.from ?? new Date(to.getTime() - DEFAULT_RANGE_MS[step]);
    if (from >= to) throw adminError(400, 'invalid_input', 'from: expected a time before `to`');
    const data = await readHistory(this.collections, { target, step, from, to });
    return { step, from, to, bounds_ms: HISTORY_BOUNDS_MS, data };
  }

  /** Returns the totals by target name. Targets without activity are omitted. */
  async lastHourByTarget(): Promise<Map<string, Api.Totals>> {
    const sums = new Map<string, HistoryCounts>();
    for (const { target, happened } of await readSince(this.collections, this.anHourAgo())) {
      sums.set(target, addHistoryCounts(sums.get(target) ?? emptyHistoryCounts(), happened));
    }
    return new Map([...sums].map(([target, sum]) => [target, totalsOf(sum)]));
  }

  async lastHourTotals(): Promise<Api.Totals> {
    const { data } = await this.history({ step: 'minute', from: this.anHourAgo() });
    return totalsOf(data.reduce(addHistoryCounts, emptyHistoryCounts()));
  }

  private anHourAgo(): Date {
    return new Date(this.clock.now().getTime() - HOUR_MS);
  }
}

export const NO_TOTALS: Api.Totals = { enqueued: 0, succeeded: 0, failed: 0, dead: 0 };

const totalsOf = ({ enqueued, succeeded, failed, dead }: HistoryCounts): Api.Totals => ({
  enqueued,
  succeeded,
  failed: Object.values(failed).reduce((sum, count) => sum + count, 0),
  dead,
});
