/** The application of a pod: all lanes and delivery modes, schedules, the admin services, and a producer. */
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
import { CausalClock } from '../../../src/common/mongo/causal_clock.js';
import { CommandRunner } from '../../../src/common/mongo/command_runner.js';
import { engineCollection } from '../../../src/common/mongo/engine_collection.js';
import { PrimaryWatch } from '../../../src/common/mongo/primary_watch.js';
import { JobsAdminService } from '../../../src/admin/services/jobs/jobs_admin.service.js';
import { TargetStates } from '../../../src/admin/services/status/target_states.service.js';
import { ClaimRenewal } from '../../../src/jobs/long_lane/claim_renewal.js';
import { PartitionLeaseService } from '../../../src/jobs/fast_lane/partition_lease.service.js';
import { observeCrashPoints } from '../../../src/common/ports/crash_points.js';
import { SchedulesTick } from '../../../src/schedules/schedules_tick.js';
import { pauseIfArmed } from './breakpoint.js';
import { Ledger } from './ledger.js';
import { commandMs, engineOptions, type FromPod, type PodSettings, type ToPod } from './pod_settings.js';
import { BenchProducer } from './pod_producer.js';
import { BenchTargets, type Surroundings } from './pod_targets.js';

/** A pod that cannot reach its database gives up soon, so that a cut shows its effect within the scenario. */
const DRIVER = {
  maxPoolSize: 10,
  serverSelectionTimeoutMS: 1_000,
  connectTimeoutMS: 1_000,
  socketTimeoutMS: 2_000,
  heartbeatFrequencyMS: 500,
};

const PATIENT = { maxPoolSize: DRIVER.maxPoolSize };

const SETTINGS = Symbol('settings');
const LEDGER = Symbol('ledger');

@Injectable()
class Business implements OnModuleInit, OnModuleDestroy {
  readonly pod: Surroundings;
  readonly producer: BenchProducer;

  constructor(
    @Inject(SETTINGS) settings: PodSettings,
    @Inject(LEDGER) ledger: Ledger,
    @Inject(getConnectionToken()) connection: Connection,
    @Inject(SideEffectService) sideEffect: SideEffectService,
    @Inject(PartitionLeaseService) leases: PartitionLeaseService,
    @Inject(ClaimRenewal) keeper: ClaimRenewal,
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
    this.pod = { settings, ledger, connection, collection, sideEffect, leases, keeper };
    this.producer = new BenchProducer(this.pod);
    events.on((event) => {
      if (event.type === 'dead') ledger.write({ what: 'dead', id: event.row.id, reason: event.reason });
      if (event.type === 'reclaimed') ledger.write({ what: 'reclaimed', rows: event.again + event.dead });
      if (event.type === 'run_ended' && event.error !== undefined && event.row.target.startsWith('kafka:'))
        ledger.write({ what: 'not_sent', target: event.row.target, error: errorText(event.error) });
      if (event.type === 'slot_skipped')
        ledger.write({ what: 'skipped', code: event.code, slot: event.slot.toISOString() });
      if (event.type === 'lossy_dropped') {
        const { target, count, reason } = event;
        ledger.write({ what: 'dropped', target, count, reason });
      }
    });
  }

  onModuleInit(): void {
    const targets = new BenchTargets(this.pod);
    for (const target of targets.all()) this.registry.register(target);
    const { version, schedules = [] } = this.pod.settings;
    const usual = version >= 2 ? ['tick', 'new_tick'] : ['tick'];
    const all = [...usual.map((code) => ({ code, cron: '*/2 * * * * *', timezone: 'UTC' })), ...schedules];
    for (const schedule of all) {
      this.schedules.declare({
        ...schedule,
        missed_slot_policy: 'run_once',
        handler: ({ slot, job }) => targets.slot(job, slot),
      });
    }
  }

  /** A clean stop lets the business transaction under way finish. */
  onModuleDestroy(): Promise<void> {
    return this.producer.stop();
  }
}

function host(settings: PodSettings, ledger: Ledger): new () => object {
  const { topics = [], ...brokers } = settings.kafka ?? {};
  const target_topics = ['once', 'again:at_least_once', ...topics].join(',');
  const kafka: DynamicModule[] = settings.kafka
    ? [KafkaModule.forRoot({ ...brokers, connect_timeout_ms: 200, target_topics })]
    : [];

  @Module({
    imports: [
      MongooseModule.forRoot(settings.uri, { dbName: settings.db, ...(settings.patient ? PATIENT : DRIVER) }),
      JobsModule.forRoot(engineOptions(settings)),
      SchedulesModule.forRoot({ timezone: 'UTC' }),
      JobsAdminModule.forRoot(),
      LossyModule,
      ...kafka,
    ],
    providers: [{ provide: SETTINGS, useValue: settings }, { provide: LEDGER, useValue: ledger }, Business],
  })
  class Pod {}
  return Pod;
}

export async function runPod(settings: PodSettings): Promise<void> {
  const ledger = new Ledger(settings.folder, settings.name);
  for (const kind of ['unhandledRejection', 'uncaughtException'] as const) {
    process.on(kind, (error: unknown) => {
      ledger.write({ what: 'trouble', text: `${kind}: ${(error as Error | null)?.stack ?? String(error)}` });
    });
  }
  process.on('disconnect', () => process.exit(7)); // the bench is gone
  if (settings.breakpoints) observeCrashPoints((point) => pauseIfArmed(settings.folder, point));
  const app = await NestFactory.createApplicationContext(host(settings, ledger), {
    logger: ['warn', 'error'],
    abortOnError: false,
  });
  const { producer } = app.get(Business);
  const send = (message: FromPod): void => void process.send?.(message);

  const administer = ({ action, subject }: Extract<ToPod, { do: 'admin' }>): Promise<unknown> => {
    const wish = { actor: 'bench', reason: 'a fault test' };
    if (action === 'pause' || action === 'resume') return app.get(TargetStates)[action]({ target: subject, ...wish });
    return app.get(JobsAdminService)[action]({ id: subject, ...wish });
  };
  const obey = async (message: ToPod): Promise<void> => {
    if (message.do === 'produce') producer.set(message.per_s);
    if (message.do === 'block') block(message.ms);
    if (message.do === 'update_locked') producer.updateLocked(message.times);
    if (message.do === 'read_schedules') app.get(SchedulesTick).wake();
    if (!('call' in message)) return;
    try {
      if (message.do === 'stop_producing') await producer.stop();
      else await (message.do === 'enqueue' ? producer.enqueue(message.items) : administer(message));
      send({ is: 'done', call: message.call });
    } catch (error) {
      send({ is: 'done', call: message.call, error: (error as Error).message });
    }
  };
  process.on('message', (message: ToPod) => void obey(message));
  process.on('SIGTERM', () => void producer.stop());
  endOnSignals(app);
  process.on('exit', (code) => void (code === 0 && ledger.write({ what: 'stopped' })));
  producer.start();
  send({ is: 'ready' });
}

function block(ms: number): void {
  const until = performance.now() + ms;
  while (performance.now() < until);
}
