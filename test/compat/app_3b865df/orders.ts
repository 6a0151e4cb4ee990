// Written against release 3b865df. Do not modernize it: the test compiles it against that release too.
/* oxlint-disable typescript/consistent-type-imports -- Nest injects by the types of constructor parameters */
import { Controller, Get, Injectable, Param, Post, type OnModuleInit } from '@nestjs/common';
import { InjectConnection } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import {
  defineTarget,
  inTransaction,
  JobRejected,
  JobsEvents,
  JobsMetrics,
  JobTarget,
  JobTargetsRegistry,
  KafkaProducer,
  kafkaTargetName,
  MissedSlotPolicy,
  Schedule,
  SideEffectService,
} from 'sidelane';
import type { DefinedTarget, Job, JobTargetProvider, PayloadOf, SlotRun, Tx } from 'sidelane';
import { z } from 'zod';

const seen: string[] = [];
const schema = z.object({ no: z.string(), items: z.array(z.object({ sku: z.string() })), note: z.string().optional() });
const announce = defineTarget('orders:announce', { lane: 'fast', schema });
const archive: DefinedTarget<z.input<typeof schema>> = defineTarget('orders:archive', { lane: 'fast', schema });
const report = defineTarget('orders:report', { lane: 'long', schema });

@Injectable()
@JobTarget(announce)
export class Announcer implements JobTargetProvider {
  private readonly verb = 'announced';

  async handle(job: Job): Promise<void> {
    seen.push(`${this.verb} ${(job.payload as PayloadOf<typeof announce>).no}`);
  }
}

@Injectable()
@JobTarget({ ...archive, delivery_mode: 'at_least_once' })
export class Archiver implements JobTargetProvider {
  handleBatch = async (jobs: readonly Job[]): Promise<void> =>
    void seen.push(...jobs.map(({ key }) => `archived ${key}`));
}

@Injectable()
export class Billing implements OnModuleInit {
  constructor(
    private readonly targets: JobTargetsRegistry,
    private readonly events: JobsEvents,
    readonly producer: KafkaProducer,
    readonly metrics: JobsMetrics,
  ) {}

  onModuleInit(): void {
    this.targets.register({
      name: 'orders:bill',
      lane: 'fast',
      handler: () => Promise.reject(new JobRejected('no such card')),
      on_dead: async (job: Job, tx: Tx) => {
        if (job.key === 'A2') throw new Error('the hook fails on purpose');
        await tx.connection
          .collection('orders')
          .updateOne({ no: job.key }, { $set: { unpaid: true } }, { session: tx.session });
        tx.afterCommit(() => void seen.push(`on_dead ${job.key}`));
      },
    });
    // Never ends, so that the job stays RUNNING.
    this.targets.register({ ...report, handler: (job: Job) => new Promise(() => seen.push(`reporting ${job.key}`)) });
    this.events.on((event) => {
      if (event.type === 'on_dead_failed') seen.push(`on_dead_failed ${event.row.target}`);
    });
  }
}

@Injectable()
export class Reports {
  @Schedule({ code: 'yearly', cron: '0 0 1 1 *', missed_slot_policy: MissedSlotPolicy.runOnce })
  async yearly({ ctx }: SlotRun): Promise<void> {
    seen.push(`yearly ${ctx.attempt}`);
  }
}

@Controller()
export class OrdersController {
  constructor(
    @InjectConnection() private readonly connection: Connection,
    private readonly jobs: SideEffectService,
    private readonly targets: JobTargetsRegistry,
  ) {}

  @Post('orders/:no')
  create(@Param('no') no: string): Promise<object> {
    return inTransaction(this.connection, async (tx) => {
      const order = { no, items: [{ sku: 'tea' }] };
      await tx.connection.collection('orders').insertOne({ no }, { session: tx.session });
      for (const target of [announce, archive, report]) await this.jobs.enqueue(target, order, { key: no }, tx);
      await this.jobs.enqueue('orders:bill', order, { key: no, headers: { tenant: 't1' } }, tx);
      return { again: tx.again };
    });
  }

  /** Later releases have admin routes at `me` and `search`. */
  @Get(['me', 'search', 'schedules'])
  state(): object {
    return {
      seen,
      slots: this.targets.require(report.name).concurrency,
      kafka: this.targets.require(kafkaTargetName('orders')).name,
    };
  }
}
