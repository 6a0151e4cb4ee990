/**
 * The NestJS application of a test pod: targets for all lanes and delivery modes, schedules, admin services and a
 * producer that keeps enqueueing jobs.
 */
import 'reflect-metadata';
import {
  Inject,
  Injectable,
  Module,
  type DynamicModule,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { Connection, mongo } from 'mongoose';
import { endOnSignals, JobsEvents, JobsModule, JobTargetsRegistry, SideEffectService } from '../../../src/index.js';
import { JobsAdminModule } from '../../../src/entries/admin.js';
import { KafkaModule } from '../../../src/entries/kafka.js';
import { LossyModule } from '../../../src/entries/lossy.js';
import { SchedulesModule, SchedulesService } from '../../../src/entries/schedules.js';
import { errorText } from '../../../src/common/errors.js';
import { CausalClock } from '../../../src/common/mongo/causal_consistency.js';
import { CommandRunner } from '../../../src/common/mongo/command_timeout.js';
import { engineCollection } from '../../../src/common/mongo/collection_with_timeouts.js';
import { PrimaryWatch } from '../../../src/common/mongo/primary_change_detector.js';
import { JobsAdminService } from '../../../src/admin/services/jobs/single_job_actions.service.js';
import { TargetStates } from '../../../src/admin/services/status/list_and_pause_targets.service.js';
import { ClaimRenewal } from '../../../src/jobs/long_lane/claim_renewal.js';
import { PartitionLeaseService } from '../../../src/jobs/fast_lane/partition_lease.service.js';
import { observeCrashPoints } from '../../../src/common/ports/crash_points.js';
import { SchedulesTick } from '../../../src/schedules/poll_due_schedules.js';
import { pauseIfArmed } from './pause_at_crash_point.js';
import { EventLog } from './event_log.js';
import { commandMs, engineOptions, type FromPod, type PodSettings, type ToPod } from './pod_settings.js';
import { WorkloadProducer } from './workload_producer.js';
import { TestTargets, type PodContext } from './pod_targets.js';

/** Short driver timeouts, so that a network fault takes effect within the scenario. */
const SHORT_TIMEOUT_OPTIONS = {
  maxPoolSize: 10,
  serverSelectionTimeoutMS: 1_000,
  connectTimeoutMS: 1_000,
  socketTimeoutMS: 2_000,
  heartbeatFrequencyMS: 500,
};

const DEFAULT_TIMEOUT_OPTIONS = { maxPoolSize: SHORT_TIMEOUT_OPTIONS.maxPoolSize };

const SETTINGS = Symbol('settings');
const EVENT_LOG = Symbol('event log');

@Injectable()
class WorkloadService implements OnModuleInit, OnModuleDestroy {
  readonly pod: PodContext;
  readonly producer: WorkloadProducer;

  constructor(
    @Inject(SETTINGS) settings: PodSettings,
    @Inject(EVENT_LOG) eventLog: EventLog,
    @Inject(getConnectionToken()) connection: Connection,
    @Inject(SideEffectService) sideEffect: SideEffectService,
    @Inject(PartitionLeaseService) leases: PartitionLeaseService,
    @Inject(ClaimRenewal) claimRenewal: ClaimRenewal,
    @Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry,
    @Inject(SchedulesService) private readonly schedules: SchedulesService,
    @Inject(JobsEvents) events: JobsEvents,
  ) {
    const client = connection.getClient();
    const context = {
      client,
      runner: new CommandRunner(commandMs(settings), PrimaryWatch.of(client)),
      clock: new CausalClock(),
    };
    const collection = (name: string): mongo.Collection => engineCollection(connection.db!.collection(name), context);
    this.pod = { settings, eventLog, connection, collection, sideEffect, leases, claimRenewal };
    this.producer = new WorkloadProducer(this.pod);
    events.on((event) => {
      if (event.type === 'dead') eventLog.write({ what: 'dead', id: event.row.id, reason: event.reason });
      if (event.type === 'reclaimed') eventLog.write({ what: 'reclaimed', jobs: event.again + event.dead });
      if (event.type === 'run_ended' && event.error !== undefined && event.row.target.startsWith('kafka:'))
        eventLog.write({ what: 'not_sent', target: event.row.target, error: errorText(event.error) });
      if (event.type === 'slot_skipped')
        eventLog.write({ what: 'skipped', code: event.code, slot: event.slot.toISOString() });
      if (event.type === 'lossy_dropped') {
        const { target, count, reason } = event;
        eventLog.write({ what: 'dropped', target, count, reason });
      }
    });
  }

  onModuleInit(): void {
    const targets = new TestTargets(this.pod);
    for (const target of targets.all()) this.registry.register(target);
    const { version, schedules = [] } = this.pod.settings;
    const defaultCodes = version >= 2 ? ['tick', 'new_tick'] : ['tick'];
    const all = [...defaultCodes.map((code) => ({ code, cron: '*/2 * * * * *', timezone: 'UTC' })), ...schedules];
    for (const schedule of all) {
      this.schedules.declare({
        ...schedule,
        missed_slot_policy: 'run_once',
        handler: ({ slot, job }) => targets.slot(job, slot),
      });
    }
  }

  /** On graceful shutdown, waits for the business transaction that is in progress. */
  onModuleDestroy(): Promise<void> {
    return this.producer.stop();
  }
}

function createAppModule(settings: PodSettings, eventLog: EventLog): new () => object {
  const { topics = [], ...brokers } = settings.kafka ?? {};
  const target_topics = ['once', 'again:at_least_once', ...topics].join(',');
  const kafka: DynamicModule[] = settings.kafka
    ? [KafkaModule.forRoot({ ...brokers, connect_timeout_ms: 200, target_topics })]
    : [];

  @Module({
    imports: [
      MongooseModule.forRoot(settings.uri, {
        dbName: settings.db,
        ...(settings.long_db_timeouts ? DEFAULT_TIMEOUT_OPTIONS : SHORT_TIMEOUT_OPTIONS),
      }),
      JobsModule.forRoot(engineOptions(settings)),
      SchedulesModule.forRoot({ timezone: 'UTC' }),
      JobsAdminModule.forRoot(),
      LossyModule,
      ...kafka,
    ],
    providers: [{ provide: SETTINGS, useValue: settings }, { provide: EVENT_LOG, useValue: eventLog }, WorkloadService],
  })
  class Pod {}
  return Pod;
}

export async function runPod(settings: PodSettings): Promise<void> {
  const eventLog = new EventLog(settings.folder, settings.name);
  for (const kind of ['unhandledRejection', 'uncaughtException'] as const) {
    process.on(kind, (error: unknown) => {
      eventLog.write({ what: 'trouble', text: `${kind}: ${(error as Error | null)?.stack ?? String(error)}` });
    });
  }
  process.on('disconnect', () => process.exit(7)); // the test process has exited
  if (settings.breakpoints) observeCrashPoints((point) => pauseIfArmed(settings.folder, point));
  const app = await NestFactory.createApplicationContext(createAppModule(settings, eventLog), {
    logger: ['warn', 'error'],
    abortOnError: false,
  });
  const { producer } = app.get(WorkloadService);
  const send = (message: FromPod): void => void process.send?.(message);

  const runAdminAction = ({ action, subject }: Extract<ToPod, { do: 'admin' }>): Promise<unknown> => {
    const request = { actor: 'bench', reason: 'a fault test' };
    if (action === 'pause' || action === 'resume')
      return app.get(TargetStates)[action]({ target: subject, ...request });
    return app.get(JobsAdminService)[action]({ id: subject, ...request });
  };
  const handleMessage = async (message: ToPod): Promise<void> => {
    if (message.do === 'produce') producer.set(message.per_s);
    if (message.do === 'block') block(message.ms);
    if (message.do === 'update_locked') producer.updateLocked(message.times);
    if (message.do === 'read_schedules') app.get(SchedulesTick).wake();
    if (!('call' in message)) return;
    try {
      if (message.do === 'stop_producing') await producer.stop();
      else await (message.do === 'enqueue' ? producer.enqueue(message.items) : runAdminAction(message));
      send({ is: 'done', call: message.call });
    } catch (error) {
      send({ is: 'done', call: message.call, error: (error as Error).message });
    }
  };
  process.on('message', (message: ToPod) => void handleMessage(message));
  process.on('SIGTERM', () => void producer.stop());
  endOnSignals(app);
  process.on('exit', (code) => void (code === 0 && eventLog.write({ what: 'stopped' })));
  producer.start();
  send({ is: 'ready' });
}

function block(ms: number): void {
  const until = performance.now() + ms;
  while (performance.now() < until);
}
