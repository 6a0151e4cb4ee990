import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import {
  extendPause,
  releaseProbePermit,
  listTargets,
  openAfterProbe,
  pauseByAdmin,
  pauseByEngine,
  readTarget,
  resumeByAdmin,
  takeProbe,
  type PauseWriteResult,
  type TargetDownReport,
} from '../../../src/jobs/store/target_pause.store.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:send';
const at = (seconds: number): Date => new Date(Date.UTC(2030, 0, 1) + seconds * 1000);
const failure = (token: string, seconds = 0): TargetDownReport => ({
  token,
  reason: 'connection refused',
  cause: 'job-id',
  now: at(seconds),
  probe_at: at(seconds + 30),
});

describe('the target pause store', () => {
  const db = new TestDatabase();
  let pod: TestPod;
  beforeEach(async () => void (pod = await db.pod()));
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  const autoPause = (given: TargetDownReport): Promise<PauseWriteResult> =>
    pauseByEngine(pod.collections, T, given.now, given);
  const readPause = (): ReturnType<typeof readTarget> => readTarget(pod.collections, T);
  const request = (reason = 'maintenance', seconds = 0) => ({ target: T, actor: 'ann', reason, now: at(seconds) });
  const adminPause = (reason?: string, seconds?: number): Promise<PauseWriteResult> =>
    inTransaction(pod.connection, ({ session }) => pauseByAdmin(session, pod.host, request(reason, seconds)));
  const adminResume = (reason?: string, seconds?: number): Promise<PauseWriteResult> =>
    inTransaction(pod.connection, ({ session }) => resumeByAdmin(session, pod.host, request(reason, seconds)));
  const probe = (name: string, seconds: number): ReturnType<typeof takeProbe> =>
    takeProbe(pod.collections, T, { pod: name, now: at(seconds), until: at(seconds + 30) });

  it('stores one pause when 20 pods report a failure concurrently', async () => {
    const results = await Promise.all(Array.from({ length: 20 }, (_, index) => autoPause(failure(`t${index}`))));
    const winner = results.indexOf('changed');
    expect(results.filter((result) => result === 'changed')).toHaveLength(1);
    expect(await readPause()).toMatchObject({ state: 'paused', by: 'engine', token: `t${winner}`, probe_at: at(30) });
  });

  it('ignores a pause write that is repeated after a lost response', async () => {
    expect(await autoPause(failure('a'))).toBe('changed');
    const before = await readPause();
    expect(await autoPause(failure('a'))).toBe('unchanged');
    expect(await readPause()).toEqual(before);
  });

  it('keeps only resumed_at from an earlier admin pause when pausing automatically', async () => {
    await adminPause();
    await adminResume('done', 4);
    expect(await autoPause(failure('a', 5))).toBe('changed');
    expect(await readPause()).toEqual({
      _id: T,
      resumed_at: at(4),
      state: 'paused',
      since: at(5),
      reason: 'connection refused',
      by: 'engine',
      token: 'a',
      cause: 'job-id',
      probe_at: at(35),
    });
  });

  it('grants the permit to one of 20 pods, and only when the probe is due', async () => {
    await autoPause(failure('a'));
    expect(await probe('early', 29)).toBeUndefined();
    const results = await Promise.all(Array.from({ length: 20 }, (_, index) => probe(`pod${index}`, 30)));
    expect(results.filter(Boolean)).toHaveLength(1);
    expect(results.find(Boolean)).toMatchObject({ token: 'a', probe_until: at(60) });
  });

  it('grants a new permit after the permit of a dead pod expires', async () => {
    await autoPause(failure('a'));
    await probe('dead', 30);
    expect(await probe('next', 59)).toBeUndefined();
    expect(await probe('next', 60)).toMatchObject({ probe_by: 'next', probe_until: at(90) });
  });

  it('grants no permit for a target that is unpaused, unknown or paused by an admin', async () => {
    expect(await probe('p', 1_000)).toBeUndefined();
    await adminPause();
    expect(await probe('p', 1_000)).toBeUndefined();
    await adminResume();
    expect(await probe('p', 1_000)).toBeUndefined();
  });

  it('grants a released permit again at once, and ignores the release of a stale permit', async () => {
    await autoPause(failure('a'));
    await probe('p', 30);
    const release = (pod_id: string, until: number): Promise<PauseWriteResult> =>
      releaseProbePermit(pod.collections, T, { token: 'a', pod: pod_id, until: at(until) });
    expect(await release('p', 60)).toBe('changed');
    expect(await probe('q', 31)).toMatchObject({ probe_by: 'q' });
    expect(await release('p', 60)).toBe('unchanged');
    expect(await release('q', 60)).toBe('unchanged');
    expect(await readPause()).toMatchObject({ probe_by: 'q', probe_until: at(61) });
  });

  it('ends the permit and schedules the next probe after a failed probe, but keeps since', async () => {
    await autoPause(failure('a'));
    await probe('p', 30);
    expect(await extendPause(pod.collections, T, 'a', failure('b', 31))).toBe('changed');
    const now = await readPause();
    expect(now).toMatchObject({ since: at(0), token: 'b', probe_at: at(61) });
    expect(now).not.toHaveProperty('probe_by');
    expect(now).not.toHaveProperty('probe_until');
  });

  it('resumes the target after a successful probe', async () => {
    await autoPause(failure('a'));
    await probe('p', 30);
    expect(await openAfterProbe(pod.collections, T, 'a', { reason: 'answered', now: at(31) })).toBe('changed');
    expect(await readPause()).toEqual({ _id: T, state: 'open', since: at(31), reason: 'answered', by: 'engine' });
  });

  it('ignores probe results with a stale token', async () => {
    await autoPause(failure('a'));
    await extendPause(pod.collections, T, 'a', failure('b', 31));
    const before = await readPause();
    expect(await openAfterProbe(pod.collections, T, 'a', { reason: 'late', now: at(600) })).toBe('unchanged');
    expect(await extendPause(pod.collections, T, 'a', failure('c', 600))).toBe('unchanged');
    expect(await readPause()).toEqual(before);
  });

  it('replaces an automatic pause with an admin pause, which the engine cannot change', async () => {
    await autoPause(failure('a'));
    await probe('p', 30);
    expect(await adminPause('maintenance', 40)).toBe('changed');
    const expected = { _id: T, state: 'paused', since: at(40), reason: 'maintenance', by: 'admin', actor: 'ann' };
    expect(await readPause()).toEqual(expected);
    expect(await openAfterProbe(pod.collections, T, 'a', { reason: 'late', now: at(41) })).toBe('unchanged');
    expect(await extendPause(pod.collections, T, 'a', failure('b', 41))).toBe('unchanged');
    expect(await autoPause(failure('c', 41))).toBe('unchanged');
    expect(await readPause()).toEqual(expected);
  });

  it('ignores a second admin pause, and a resume of an unpaused or unknown target', async () => {
    expect(await adminResume()).toBe('unchanged');
    expect(await readPause()).toBeUndefined();
    expect(await adminPause('first')).toBe('changed');
    expect(await adminPause('second')).toBe('unchanged');
    expect(await readPause()).toMatchObject({ reason: 'first' });
    expect(await adminResume('done', 9)).toBe('changed');
    expect(await adminResume('again')).toBe('unchanged');
    const resumed = { state: 'open', since: at(9), resumed_at: at(9), reason: 'done', by: 'admin', actor: 'ann' };
    expect(await readPause()).toEqual({ _id: T, ...resumed });
  });

  it('lets an admin end an automatic pause without setting resumed_at', async () => {
    await autoPause(failure('a'));
    expect(await adminResume('it is back', 3)).toBe('changed');
    expect(await readPause()).toEqual({
      _id: T,
      state: 'open',
      since: at(3),
      reason: 'it is back',
      by: 'admin',
      actor: 'ann',
    });
  });

  it('stores no pause if the transaction aborts', async () => {
    const aborted = inTransaction(pod.connection, async ({ session }) => {
      await pauseByAdmin(session, pod.host, request());
      throw new Error('audit failed');
    });
    await expect(aborted).rejects.toThrow('audit failed');
    expect(await listTargets(pod.collections)).toEqual([]);
  });

  it('applies one of 8 concurrent admin pauses without errors', async () => {
    const results = await Promise.all(Array.from({ length: 8 }, (_, index) => adminPause(`reason ${index}`)));
    expect(results.filter((result) => result === 'changed')).toHaveLength(1);
    expect((await readPause())?.reason).toBe(`reason ${results.indexOf('changed')}`);
  });

  it('lets an admin pause win over a concurrent automatic pause', async () => {
    for (let round = 0; round < 5; round++) {
      await pod.collections.targets.deleteMany({});
      const [admin] = await Promise.all([adminPause(), autoPause(failure('a'))]);
      expect(admin).toBe('changed');
      expect(await readPause()).toMatchObject({ by: 'admin', reason: 'maintenance' });
      expect(await readPause()).not.toHaveProperty('token');
    }
  });

  it('retries an admin pause if the engine inserts the document after it was read', async () => {
    const { targets } = pod.host;
    const findOne = targets.findOne.bind(targets) as (...args: unknown[]) => Promise<never>;
    let engineWrite: unknown;
    targets.findOne = (async (...args: unknown[]) => {
      const found = await findOne(...args);
      targets.findOne = findOne;
      engineWrite = await autoPause(failure('a'));
      return found;
    }) as typeof targets.findOne;
    expect(await adminPause()).toBe('changed');
    expect(engineWrite).toBe('changed');
    expect(await readPause()).toMatchObject({ by: 'admin' });
  });

  it('lists targets sorted by name', async () => {
    for (const name of ['b', 'a', 'c']) await pauseByEngine(pod.collections, name, at(0), failure(name));
    expect((await listTargets(pod.collections)).map((target) => target._id)).toEqual(['a', 'b', 'c']);
  });
});
