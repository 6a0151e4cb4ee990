/** Counters are updated from engine events and gauges are read at scrape time, so metrics never delay a job. */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { registerDeprecatedMetrics } from '../../compat/deprecated_metrics.js';
import { JobsEvents, type JobsEvent } from '../jobs.events.js';
import { PartitionLeaseService } from '../fast_lane/partition_lease.service.js';
import { TargetPause } from '../admission/target_pause.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { BacklogReader } from './backlog_reader.js';
import { EngineHealth, HEALTH_PROBLEMS } from './health_monitor.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import { DURATION_BUCKETS, METRICS, type MetricName, type MetricSpec } from './metric_definitions.js';
import { promClient, type Counter, type Gauge, type Histogram, type Registry } from './prom_client_loader.js';
import { TargetLabels } from './target_metric_labels.js';

export const METRICS_REGISTRY = Symbol('sidelane.metrics.registry');

/** Allowed values of the `outcome` label. Any other result is counted as `other`. */
const OUTCOMES = new Set([
  'success',
  'completed',
  'answered',
  'rejected',
  'postponed',
  'skipped',
  'unreachable',
  'unknown',
  'timed_out',
  'cancelled',
  'dropped',
]);

type Labels = Record<string, string>;

const anyTarget = (): boolean => true;
const isScheduleTarget = (target: string): boolean => target.startsWith('schedule:');
/**
 * The counters that are initialized to 0 for registered targets, so that alerts notice their first increase.
 * `labelSets` lists the values of the labels other than `target`.
 */
const ZERO_INITIALIZED: Partial<
  Record<MetricName, { appliesTo(target: string): boolean; labelSets: readonly Labels[] }>
> = {
  dead: { appliesTo: anyTarget, labelSets: [{}] },
  claimsLost: { appliesTo: anyTarget, labelSets: [{ at: 'renewal' }, { at: 'outcome' }] },
  outcomesLost: { appliesTo: anyTarget, labelSets: [{}] },
  outcomesKept: { appliesTo: anyTarget, labelSets: [{}] },
  slotsSkipped: { appliesTo: isScheduleTarget, labelSets: [{ at: 'tick' }, { at: 'run' }] },
  // A nightly schedule may run only once in a pod's lifetime. Alerts notice that run only if the counter starts at 0.
  ended: { appliesTo: isScheduleTarget, labelSets: [...OUTCOMES].map((outcome) => ({ lane: 'long', outcome })) },
};

/** The engine's Prometheus metrics, provided by `MetricsModule`. */
@Injectable()
export class JobsMetrics {
  private readonly counters = new Map<MetricName, Counter>();
  private readonly gauges = new Map<MetricName, Gauge>();
  private readonly duration: Histogram;
  private readonly labels: TargetLabels;

  constructor(
    /** The prom-client registry that holds the metrics. */
    @Inject(METRICS_REGISTRY) readonly registry: Registry,
    @Inject(JobsEvents) events: JobsEvents,
    @Inject(JobTargetsRegistry) targets: JobTargetsRegistry,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(TargetPause) private readonly pauses: TargetPause,
    @Inject(EngineLoops) private readonly loops: EngineLoops,
    @Inject(EngineHealth) private readonly health: EngineHealth,
    @Inject(BacklogReader) private readonly backlog: BacklogReader,
  ) {
    const { Counter, Gauge, Histogram } = promClient();
    this.labels = new TargetLabels(targets);
    const { duration, ...others } = METRICS;
    this.duration = new Histogram({ ...toMetricConfig(duration), buckets: DURATION_BUCKETS, registers: [registry] });
    for (const [key, spec] of Object.entries(others) as [MetricName, MetricSpec][]) {
      const config = { ...toMetricConfig(spec), registers: [registry] };
      if (spec.kind === 'counter')
        this.counters.set(key, new Counter({ ...config, ...this.zeroInitializer(key, targets) }));
      else this.gauges.set(key, new Gauge({ ...config, ...this.gaugeCollector(key) }));
    }
    events.on((event) => this.count(event));
    registerDeprecatedMetrics(registry, events, (name) => this.target(name));
  }

  /** Returns all metrics of the registry in the Prometheus text format. */
  text(): Promise<string> {
    return this.registry.metrics();
  }

  private count(event: JobsEvent): void {
    switch (event.type) {
      case 'enqueued':
        for (const { target } of event.rows) this.add('enqueued', 1, this.labels.of(target));
        return;
      case 'run_started':
        return this.add('started', event.rows, this.labels.of(event.target));
      case 'run_ended': {
        const labels = this.labels.of(event.row.target);
        this.duration.observe(labels, event.ms / 1_000);
        return this.add('ended', 1, { ...labels, outcome: OUTCOMES.has(event.result) ? event.result : 'other' });
      }
      case 'dead':
        return this.add('dead', 1, this.target(event.row.target));
      case 'too_late':
        return this.add('tooLate', 1, this.target(event.row.target));
      case 'cancelled':
        return this.add('cancelled', 1, this.target(event.row.target));
      case 'skipped':
        for (const { target } of event.rows) this.add('skipped', 1, this.target(target));
        return;
      case 'retried':
        for (const { target } of event.rows) this.add('retried', 1, this.target(target));
        return;
      case 'expired':
        return this.add('expired', event.rows);
      case 'on_end_failed':
        return this.add('onEndFailed', 1, this.target(event.row.target));
      case 'rate_limited':
        return this.add('rateLimited', event.rows, this.target(event.target));
      case 'target_paused':
        return this.add('pauses', 1, { ...this.target(event.target), by: event.by });
      case 'target_probed':
        return this.add('probes', 1, this.target(event.target));
      case 'taken_over':
        this.add('takeovers', event.dead, { ...this.target(event.target), verdict: 'dead' });
        return this.add('takeovers', event.counted, { ...this.target(event.target), verdict: 'again' });
      case 'reclaimed':
        for (const verdict of ['again', 'dead', 'cancelled'] as const)
          this.add('reclaimed', event[verdict], { verdict });
        return;
      case 'claimed':
        this.add('claims', event.rows);
        return this.add('claimConflicts', event.conflicts);
      case 'claim_lost':
        return this.add('claimsLost', event.count, { ...this.target(event.target), at: event.where });
      case 'outcome_lost':
        return this.add('outcomesLost', event.count, this.target(event.target));
      case 'outcome_kept':
        return this.add('outcomesKept', 1, this.target(event.target));
      case 'round_failed':
        return this.add('roundsFailed', 1, this.target(event.target));
      case 'loop_failed':
        return this.add('loopFailures', 1, { loop: this.loopLabel(event.loop) });
      case 'partitions_taken':
        return this.add('partitionsTaken', event.partitions.length);
      case 'partitions_released':
        return this.add('partitionsReleased', event.partitions.length);
      case 'partitions_lost':
        return this.add('partitionsLost', event.partitions.length);
      case 'slot_enqueued':
        return this.add('slotsEnqueued', 1, this.target(event.target));
      case 'slot_skipped':
        return this.add('slotsSkipped', 1, { ...this.target(event.target), at: event.at });
      case 'schedule_broken':
        return this.add('schedulesBroken', 1, this.target(event.target));
      case 'lossy_dropped':
        return this.add('lossyDropped', event.count, { ...this.target(event.target), reason: event.reason });
      case 'redis_state':
        return this.gauges.get('redisUp')!.set({ use: event.use }, event.state === 'up' ? 1 : 0);
      default:
    }
  }

  /**
   * If alerts use this counter, returns a `collect` callback that initializes the counter to 0. Without the callback, a
   * series would start at 1, and `increase()` would miss the first event, such as a target's first dead job.
   */
  private zeroInitializer(metric: MetricName, targets: JobTargetsRegistry): { collect?: (this: Counter) => void } {
    const spec = ZERO_INITIALIZED[metric];
    if (!spec) return {};
    const target = (name: string): Labels => this.target(name);
    return {
      collect() {
        for (const { name } of targets.all())
          if (spec.appliesTo(name)) for (const labels of spec.labelSets) this.inc({ ...target(name), ...labels }, 0);
      },
    };
  }

  private add(metric: MetricName, count: number, labels: Labels = {}): void {
    if (count > 0) this.counters.get(metric)!.inc(labels, count);
  }

  private target(name: string): { target: string } {
    return { target: this.labels.of(name).target };
  }

  private loopLabel(name: string): string {
    return this.loops.all().some((loop) => loop.name === name) ? name : 'other';
  }

  /** Returns the `collect` callback of a gauge. The callback must not throw, or the whole scrape fails. */
  private gaugeCollector(metric: MetricName): { collect?: (this: Gauge) => void | Promise<void> } {
    const { clock, leases, pauses, loops, health, backlog } = this;
    const target = (name: string): Labels => this.target(name);
    switch (metric) {
      case 'partitionsOwned':
        return collectWith((gauge) => gauge.set(leases.readable().length));
      case 'paused':
        return collectWith((gauge) => {
          gauge.reset();
          // Several targets may share the label `other`. Set the longest pause last, so that the gauge shows it.
          for (const { target: name, by, ms } of pauses.paused().sort((a, b) => a.ms - b.ms))
            gauge.set({ ...target(name), by }, ms / 1_000);
        });
      case 'loopAge':
        return collectWith((gauge) => {
          for (const { name, lastRoundAt } of loops.all())
            if (lastRoundAt !== undefined) gauge.set({ loop: name }, (clock.monotonic() - lastRoundAt) / 1_000);
        });
      case 'loopLate':
        return collectWith((gauge) => {
          for (const loop of loops.all()) gauge.set({ loop: loop.name }, loop.lateMs() / 1_000);
        });
      case 'eventLoopBlocked':
        return collectWith((gauge) => gauge.set(health.check().details.event_loop_blocked_ms / 1_000));
      case 'health':
        return collectWith((gauge) => {
          const { problems } = health.check().details;
          for (const problem of HEALTH_PROBLEMS) gauge.set({ problem }, problems[problem]?.count ?? 0);
        });
      case 'backlog':
        return collectWith(async (gauge) => {
          for (const [state, count] of (await backlog.current())?.states ?? []) gauge.set({ state }, count);
        });
      case 'oldestDue':
        return collectWith(async (gauge) => {
          const oldest = new Map<string, number>();
          for (const [name, ms] of (await backlog.current())?.oldestMs ?? []) {
            const label = target(name)['target']!;
            oldest.set(label, Math.max(oldest.get(label) ?? 0, ms)); // many targets may share the label `other`
          }
          for (const [label, ms] of oldest) gauge.set({ target: label }, ms / 1_000);
        });
      case 'backlogAge':
        return collectWith(async (gauge) => {
          const read = await backlog.current();
          if (read) gauge.set((clock.monotonic() - read.readAt) / 1_000);
        });
      default:
        return {};
    }
  }
}

function collectWith(collect: (gauge: Gauge) => void | Promise<void>): { collect(this: Gauge): void | Promise<void> } {
  return {
    collect() {
      return collect(this);
    },
  };
}

function toMetricConfig({ name, help, labels }: MetricSpec): { name: string; help: string; labelNames: string[] } {
  return { name, help, labelNames: [...labels] };
}
