/**
 * Checks that each scheduled job runs exactly once when four pod processes with skewed clocks compete for it.
 *
 * The test runs 50 hourly schedules for up to 10 simulated hours, which takes about 30 s. It starts the next hour only
 * after all jobs of the current hour have run. So a slow machine takes longer, but misses no job.
 */
import { afterAll, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import type { ChildConfig, FromChild, LedgerEntry, ToChild } from '../support/child_process_schedule_pod.js';
import { TestDatabase } from '../support/test_pod.js';
import { CHECKOUT, compiledPathOf } from '../support/compile_for_child_processes.js';
import { sized } from '../support/choose_test_size.js';

const CODES = 50;
const HOURS = sized(3, 10);
const SPEED = 1_200;
/**
 * The initial time of the simulated clocks. No schedule is due at this time, even on the pod whose clock is furthest
 * ahead.
 */
const ORIGIN = Date.UTC(2030, 0, 1, 0, 58);
const SKEWS_MS = [0, 20_000, -20_000, 45_000];
/** The startup timeout. It is long, because four processes boot slowly on a busy machine. */
const BOOT_MS = 240_000;
const DEADLINE_MS = 300_000;
const STOP_MS = 60_000;

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

const codeOf = (index: number): string => `s${String(index).padStart(2, '0')}`;
const slotName = (hour: number, index: number): string =>
  `${codeOf(index)} ${new Date(Date.UTC(2030, 0, 1, hour, index)).toISOString()}`;

interface Pod {
  readonly child: ChildProcess;
  readonly exited: Promise<unknown>;
}

describe('four pod processes', () => {
  const db = new TestDatabase();
  const pods: Pod[] = [];
  afterAll(async () => {
    for (const { child } of pods) child.kill('SIGKILL');
    await Promise.all(pods.map(({ exited }) => exited));
    await db.drop();
  });

  function start(index: number, onMessage: (message: FromChild) => void): Pod {
    const skew = SKEWS_MS[index]!;
    const config: ChildConfig = {
      uri: db.uri,
      db: db.name,
      name: `pod${index}`,
      origin: ORIGIN,
      speed: SPEED,
      skew,
      schedules: Array.from({ length: CODES }, (_, minute) => ({ code: codeOf(minute), cron: `${minute} * * * *` })),
    };
    const child = fork(compiledPathOf('test/support/child_process_schedule_pod.ts'), [JSON.stringify(config)], {
      cwd: CHECKOUT,
      execArgv: [],
    });
    child.on('message', onMessage);
    return { child, exited: once(child, 'exit') };
  }

  it(
    `run each of ${HOURS * CODES} slots exactly once`,
    async () => {
      const hours = Array.from({ length: HOURS }, (_, hour) => hour + 1);
      const expected = new Set(
        hours.flatMap((hour) => Array.from({ length: CODES }, (_, code) => slotName(hour, code))),
      );
      expect(expected.size).toBe(HOURS * CODES);

      const remaining = new Set<string>();
      const failures: string[] = [];
      let onHourDone = (): void => undefined;
      const started = SKEWS_MS.map(
        (_, index) =>
          new Promise<void>((ready, died) => {
            const pod = start(index, (message) => {
              if ('ready' in message) ready();
              else if ('stopped' in message) failures.push(...message.stopped);
              else if (remaining.delete(message.ran) && remaining.size === 0) onHourDone();
            });
            pods.push(pod);
            void pod.exited.then(() => died(new Error(`pod${index} ended before it was ready`)));
          }),
      );
      await Promise.all(started);
      const broadcast = (message: ToChild): void => pods.forEach(({ child }) => child.send(message));
      const deadline = new Promise<void>((resolve) => setTimeout(resolve, DEADLINE_MS).unref());
      let inTime = true;
      void deadline.then(() => (inTime = false));
      for (let hour = 1; hour <= HOURS && inTime; hour++) {
        const done = new Promise<void>((resolve) => (onHourDone = resolve));
        for (let index = 0; index < CODES; index++) remaining.add(slotName(hour, index));
        // Fast-forward only 55 minutes. Some pods' clocks are ahead, and they must not reach the next hour's jobs yet.
        broadcast({ at: Date.now(), from: (hour - 1) * HOUR, until: (hour - 1) * HOUR + 55 * MINUTE });
        await Promise.race([done, deadline]);
      }
      broadcast({ stop: true });
      await Promise.all(pods.map(({ exited }) => exited));

      const connection = await mongoose.createConnection(db.uri, { dbName: db.name }).asPromise();
      const entries = await connection.collection<LedgerEntry>('ledger').find().toArray();
      const skipped = await connection
        .collection('schedules')
        .find({ last_skipped_at: { $exists: true } })
        .toArray();
      const dead = await connection.collection('jobs').countDocuments({ status: 'DEAD' });
      await connection.close();

      const runs = new Map<string, number>();
      for (const { code, slot } of entries) runs.set(`${code} ${slot}`, (runs.get(`${code} ${slot}`) ?? 0) + 1);
      expect([...runs].filter(([, count]) => count > 1)).toEqual([]);
      expect(skipped.map(({ code, last_skipped_at }) => [code, last_skipped_at])).toEqual([]);
      expect([...expected].filter((slot) => !runs.has(slot))).toEqual([]);
      expect(dead).toBe(0);
      // A pod must not report a failure when another pod enqueues a scheduled job first. Ignore timeouts: they are
      // common here, because one real second is twenty simulated minutes.
      expect(
        failures.filter((text) => !/timed out after \d+ ms|exceeded time limit|RowLockedError/.test(text)),
      ).toEqual([]);
      // Every pod ran some of the scheduled jobs, which shows that the pods really competed.
      expect(new Set(entries.map(({ pod }) => pod)).size).toBe(SKEWS_MS.length);
    },
    BOOT_MS + DEADLINE_MS + STOP_MS,
  );
});
