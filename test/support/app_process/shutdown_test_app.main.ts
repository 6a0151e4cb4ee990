/**
 * A real Nest application that runs as a child process in the startup and shutdown tests. Environment variables:
 * - `MONGO_URI`, `DB`: the server and the database name
 * - `MONGOOSE`: additional connection options, as JSON
 * - `HANDLER`: the handler's duration in ms, `endless` (ignores its abort signal) or `obedient` (runs until aborted)
 * - `OPTIONS`: the engine's options, as JSON
 * - `KAFKA`, `TOPIC`: a Kafka broker and a topic
 * - `SCHEDULE`: the cron expression of a schedule that does nothing
 *
 * It prints lines of the form `<ms since SIGTERM> <event> <detail>`; the time is `-` before the signal. On exit it
 * prints the sockets that are still open.
 */
import 'reflect-metadata';
import {
  Body,
  Controller,
  Inject,
  Injectable,
  Module,
  Post,
  type DynamicModule,
  type OnModuleInit,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MongooseModule } from '@nestjs/mongoose';
import type { Server } from 'node:http';
import { Socket, type AddressInfo } from 'node:net';
import {
  endOnSignals,
  JobsModule,
  JobTargetsRegistry,
  SideEffectService,
  type Job,
  type JobContext,
  type JobsModuleOptions,
} from '../../../src/index.js';
import { KafkaModule } from '../../../src/entries/kafka.js';
import { SchedulesModule, SchedulesService } from '../../../src/entries/schedules.js';

const { env } = process;
let signalledAt: number | undefined;

function report(event: string, detail: string | number = ''): void {
  const at = signalledAt === undefined ? '-' : Math.round(performance.now() - signalledAt);
  process.stdout.write(`${at} ${event} ${detail}\n`);
}

for (const errorEvent of ['unhandledRejection', 'uncaughtException'] as const) {
  process.on(errorEvent, (error: unknown) =>
    report('UNHANDLED', `${errorEvent} ${(error as Error | null)?.stack ?? String(error)}`),
  );
}
// Registered before Nest's own listener: all times are measured from the first signal.
process.on('SIGTERM', () => {
  signalledAt ??= performance.now();
  report('signal');
});
process.on('exit', (code) => {
  const handles = (process as unknown as { _getActiveHandles(): unknown[] })._getActiveHandles();
  const open = handles.filter((handle) => handle instanceof Socket && !handle.destroyed && handle.remotePort);
  report('sockets', `${open.length} ${open.map((socket) => (socket as Socket).remotePort).join(' ')}`);
  report('exit', code);
});

async function handle(job: Job, { signal }: JobContext): Promise<void> {
  report('started', job.target);
  signal.addEventListener('abort', () =>
    report('aborted', `${job.target} ${(signal.reason as { why?: string }).why ?? ''}`),
  );
  await new Promise<void>((resolve, reject) => {
    const { HANDLER = '0' } = env;
    if (HANDLER === 'obedient') signal.addEventListener('abort', () => reject(signal.reason as Error));
    else if (HANDLER !== 'endless') setTimeout(resolve, Number(HANDLER));
  });
  report('ended', job.target);
}

@Injectable()
class Targets implements OnModuleInit {
  constructor(@Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry) {}

  onModuleInit(): void {
    for (const lane of ['fast', 'long'] as const) {
      for (const delivery_mode of ['at_most_once', 'at_least_once'] as const) {
        const common = { lane, delivery_mode, handler: handle, concurrency: 2 };
        this.registry.register({
          name: `${lane}:${delivery_mode}`,
          ...common,
          ...(lane === 'fast' && { max_in_flight: 1 }),
        });
      }
    }
    this.registry.register({ name: 'fast:sequence', lane: 'fast', delivery_mode: 'at_least_once', handler: handle });
  }
}

@Controller('jobs')
class EnqueueController {
  constructor(@Inject(SideEffectService) private readonly sideEffect: SideEffectService) {}

  @Post()
  async enqueue(@Body() body: { target: string; dedupe_key: string; count?: number }): Promise<object> {
    const { target, dedupe_key: key, count } = body;
    if (count === undefined) return this.sideEffect.enqueue(target, {}, { key, dedupe_key: key });
    // Enqueues jobs with the same key in one transaction, so that the fast lane processes them as one batch.
    const versions = Array.from({ length: count }, (_, version) => version);
    return this.sideEffect.enqueueMany(versions.map((version) => ({ target, payload: {}, key, version })));
  }
}

@Module({ providers: [Targets], controllers: [EnqueueController] })
class BusinessModule {}

@Module({})
class ScheduleModule implements OnModuleInit {
  constructor(@Inject(SchedulesService) private readonly schedules: SchedulesService) {}

  onModuleInit(): void {
    this.schedules.declare({ code: 'nothing', cron: env['SCHEDULE']!, handler: async () => undefined });
  }
}

const engine: DynamicModule[] = [
  MongooseModule.forRoot(env['MONGO_URI']!, {
    dbName: env['DB']!,
    ...(JSON.parse(env['MONGOOSE'] ?? '{}') as object),
  }),
  JobsModule.forRoot(JSON.parse(env['OPTIONS'] ?? '{}') as JobsModuleOptions),
];
if (env['KAFKA']) {
  const target_topics = `${env['TOPIC'] ?? 'nowhere'}:at_least_once`;
  engine.push(KafkaModule.forRoot({ brokers: [env['KAFKA']], target_topics }));
}
if (env['SCHEDULE']) engine.push(SchedulesModule.forRoot(), { module: ScheduleModule });

@Module({ imports: [...engine, BusinessModule] })
class HostModule {}

const app = await NestFactory.create(HostModule, { abortOnError: false }).catch((error: unknown) => {
  report('boot_failed', `${(error as { code?: string }).code ?? ''} ${(error as Error).message}`);
  process.exit(1);
});
endOnSignals(app);
await app.listen(0, '127.0.0.1');
report('listening', ((app.getHttpServer() as Server).address() as AddressInfo).port);
