/**
 * Tests payload schemas with a database. Enqueueing an invalid payload writes nothing. For a valid payload, the output
 * of the schema is stored.
 */
import 'reflect-metadata';
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { IsInt, IsString } from 'class-validator';
import { z } from 'zod';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import { defineTarget } from '../../../src/jobs/targets/define_target.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

class Parcel {
  @IsString() id: string;
  @IsInt() weight: number = 1;
}

const byClass = defineTarget('parcel:send', { lane: 'fast', schema: Parcel });
const byZod = defineTarget('order:announce', {
  lane: 'fast',
  schema: z.strictObject({ customer: z.object({ id: z.string() }), count: z.number().default(1), at: z.coerce.date() }),
});
const free = defineTarget<{ id: number }>('free:send');

describe('an enqueue to a target with a schema', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  async function pod(seen: Job[] = []): Promise<TestPod> {
    const handler = (job: Job): Promise<void> => Promise.resolve(void seen.push(job));
    const open = await db.pod({ partitions: 1 }, [
      { ...byClass, handler },
      { ...byZod, handler },
      { ...free, lane: 'fast', handler },
    ]);
    await open.leases.heartbeat();
    return open;
  }

  it("stores and runs the schema's output, with defaults and conversions applied", async () => {
    const seen: Job[] = [];
    const { sideEffect, jobs, drain } = bound(await pod(seen));
    const customer = { id: 'c', tier: 3 };
    await sideEffect.enqueue(byZod, { customer, at: '2030-01-01' });
    await sideEffect.enqueue('parcel:send', { id: 'p', more: true });
    const stored = (await jobs.find({}).toArray()).map((job) => job.payload);
    expect(stored).toEqual([
      { customer: { id: 'c' }, count: 1, at: '2030-01-01T00:00:00.000Z' },
      { id: 'p', weight: 1, more: true },
    ]);
    await drain();
    expect(seen.map((job) => job.payload)).toEqual(expect.arrayContaining(stored));
  });

  it('validates the JSON value, not the original object', async () => {
    const { sideEffect, jobs } = bound(await pod());
    const id = { toJSON: () => 'p' };
    await sideEffect.enqueue('parcel:send', { id, weight: new Number(2) });
    expect((await jobs.findOne({}))?.payload).toEqual({ id: 'p', weight: 2 });
  });

  it('rejects an invalid payload with its path before any write, for a target name or reference', async () => {
    const { sideEffect, jobs, commandsOf } = bound(await pod());
    const expectedError = { code: 'invalid_payload', field: 'items[0].payload.customer.id' };
    const bad = { customer: { id: 7 }, at: '2030-01-01' };
    const commands = await commandsOf(async () => {
      await expect(sideEffect.enqueue(byZod.name, bad)).rejects.toMatchObject(expectedError);
      // @ts-expect-error the compiler also rejects this payload
      await expect(sideEffect.enqueue(byZod, bad)).rejects.toMatchObject(expectedError);
    });
    expect(commands).toEqual([]);
    expect(await jobs.countDocuments()).toBe(0);
  });

  it('writes no item if one is invalid, and names that item', async () => {
    const { sideEffect, jobs } = bound(await pod());
    const many = sideEffect.enqueueMany([
      { target: free, payload: { id: 1 } },
      { target: 'parcel:send', payload: { id: 'p', weight: 0.5 } },
    ]);
    await expect(many).rejects.toMatchObject({
      code: 'invalid_payload',
      field: 'items[1].payload.weight',
    });
    expect(await jobs.countDocuments()).toBe(0);
  });

  it('leaves the transaction usable after a validation error', async () => {
    const { sideEffect, jobs, connection } = bound(await pod());
    await inTransaction(connection, async (tx) => {
      await sideEffect.enqueue('parcel:send', {}, {}, tx).catch(() => undefined);
      await sideEffect.enqueue(free, { id: 1 }, {}, tx);
    });
    expect(await jobs.distinct('target')).toEqual(['free:send']);
  });

  it('throws unknown_target for a reference to an unregistered target', async () => {
    const { sideEffect } = bound(await pod());
    const unregistered = defineTarget<number>('nobody:knows');
    await expect(sideEffect.enqueue(unregistered, 1)).rejects.toMatchObject({ code: 'unknown_target' });
    await expect(sideEffect.enqueue(null as unknown as string, 1)).rejects.toMatchObject({ code: 'unknown_target' });
  });
});

function bound(pod: TestPod): Pick<TestPod, 'sideEffect' | 'jobs' | 'connection' | 'drain' | 'commandsOf'> {
  const { sideEffect, jobs, connection } = pod;
  return { sideEffect, jobs, connection, drain: () => pod.drain(), commandsOf: (work) => pod.commandsOf(work) };
}
