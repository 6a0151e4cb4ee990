/**
 * Example schedule: once a day, counts the order changes of the 24 hours before the scheduled time. The handler runs
 * again if its pod crashes, so it must be idempotent: it upserts one summary per scheduled time.
 */
import { Injectable, type OnModuleInit } from '@nestjs/common';
import { InjectModel } from '@nestjs/mongoose';
import type { Model } from 'mongoose';
import { Schedule, type SlotRun } from '../../entries/schedules.js';
import { DeliveryActivityLog, DeliverySummary } from './delivery_order.schema.js';

const DAY_MS = 24 * 3_600_000;

@Injectable()
export class DeliverySummaryService implements OnModuleInit {
  constructor(
    @InjectModel(DeliveryActivityLog.name) private readonly logs: Model<DeliveryActivityLog>,
    @InjectModel(DeliverySummary.name) private readonly summaries: Model<DeliverySummary>,
  ) {}

  /** Waits for the unique index. Without it, two runs for the same scheduled time could write two summaries. */
  async onModuleInit(): Promise<void> {
    await this.summaries.init();
  }

  @Schedule({ code: 'daily_delivery_summary', cron: '0 0 * * *' })
  async summarize({ slot: until }: SlotRun): Promise<void> {
    const from = new Date(until.getTime() - DAY_MS);
    const changes = await this.logs.countDocuments().gte('occurred_at', from).lt('occurred_at', until);
    await this.summaries.updateOne({ until }, { until, changes }, { upsert: true });
  }
}
