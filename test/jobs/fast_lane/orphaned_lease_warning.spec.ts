/** Tests the startup warning about partitions whose lease still belongs to a killed pod. */
import { afterAll, afterEach, expect, it } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { hostname } from 'node:os';
import { toLogLines } from '../../../src/jobs/observability/event_logger.js';
import { OrphanedLeases } from '../../../src/jobs/fast_lane/orphaned_lease_warning.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase } from '../../support/test_pod.js';

const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

async function warningsFor(owner: string): Promise<string[]> {
  const clock = new FakeClock();
  const pod = await db.pod({ partitions: 4 }, [], clock);
  const lease_until = new Date(clock.now().getTime() + 24_000);
  await pod.collections.partitions.updateMany({ partition: { $lt: 3 } }, { $set: { owner, lease_until } });
  await pod.module.get(OrphanedLeases).warnIfAny();
  return pod.eventsOf('setup_warned').flatMap((event) => toLogLines(event).map(({ line }) => line.msg));
}

const deadPid = spawnSync(process.execPath, ['--version']).pid;

it.each([
  ['a dead process on this machine', `${hostname()}:${deadPid}:a1b2c3d4`],
  ['an earlier process with the same pid, as after a container restart', `${hostname()}:${process.pid}:a1b2c3d4`],
])('warns with the owner, expiry and delay if leases are held by %s', async (_, owner) => {
  const [line, ...more] = await warningsFor(owner);
  expect(more).toEqual([]);
  expect(line).toMatch(/^3 of 4 partitions are leased to \S+ until \d{4}-\S+Z, though that process has ended: /);
  expect(line).toContain(`${owner} `);
  expect(line).toMatch(
    /: their jobs start in 30 s\. Stop pods with SIGTERM or Ctrl-C so that they release their leases$/,
  );
});

it.each([
  ['a running process', `${hostname()}:${process.ppid}:a1b2c3d4`],
  ['a pod on another machine', `elsewhere:${deadPid}:a1b2c3d4`],
])('does not warn if leases are held by %s', async (_, owner) => {
  expect(await warningsFor(owner)).toEqual([]);
});

it('does not warn if leases are held by another application in the same process', async () => {
  const first = await db.pod({ partitions: 4 });
  await first.leases.heartbeat();
  const second = await db.pod({ partitions: 4 });
  await second.module.get(OrphanedLeases).warnIfAny();
  expect(second.eventsOf('setup_warned')).toEqual([]);
});
