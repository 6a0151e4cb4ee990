import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { setTimeout as wait } from 'node:timers/promises';
import { startChild, type Child } from '../../support/start_child_process.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase } from '../../support/test_pod.js';
import { sized } from '../../support/choose_test_size.js';

const T = 'test:exclusive';
const JOBS = sized(500, 2_000);
const CODES = ['a', 'b', 'c', 'd', 'e'];

describe('exclusive codes across processes', () => {
  const db = new TestDatabase();
  const children: Child[] = [];
  afterEach(async () => {
    await Promise.all(children.splice(0).map((child) => child.end('SIGKILL')));
    await db.reset();
  });
  afterAll(() => db.drop());

  it(`runs ${JOBS} jobs of 5 codes once each on 4 pods, never two of one code concurrently`, async () => {
    const target = { name: T, lane: 'long', exclusive: true, handler: async () => undefined } as const;
    // Enqueue at time 0, so that the jobs are already due for the child processes, which use the database clock.
    const pod = await db.pod({}, [target], new FakeClock(0));
    for (let index = 0; index < 4; index++) {
      children.push(startChild('test/support/concurrency_test_worker.ts', { MONGO_URI: db.uri, DB: db.name }));
    }
    await Promise.all(children.map((child) => child.waitForOutput('ready')));
    await pod.sideEffect.enqueueMany(
      Array.from({ length: JOBS }, (_, index) => ({ target: T, payload: index, code: CODES[index % 5]! })),
    );

    // The child processes run the jobs. Poll until all are done or the timeout is reached.
    const until = Date.now() + 240_000;
    while ((await pod.jobs.countDocuments()) > 0 && Date.now() < until) {
      const running = await pod.jobs.find({ status: 'RUNNING' }, { projection: { code: 1 } }).toArray();
      expect(new Set(running.map((job) => job.code)).size).toBe(running.length);
      await wait(50);
    }

    expect(await pod.jobs.countDocuments()).toBe(0);
    const ledger = await pod.connection.collection('ledger').find().toArray();
    expect(ledger.filter((entry) => !entry['alone'])).toEqual([]);
    expect(new Set(ledger.map((entry) => entry['job'])).size).toBe(JOBS);
    expect(ledger).toHaveLength(JOBS);
    expect(new Set(ledger.map((entry) => entry['pod'])).size).toBeGreaterThan(1);
  }, 270_000);
});
