import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { Types } from 'mongoose';
import { InflightMarkers } from '../../../src/jobs/fast_lane/inflight_markers.js';
import { JobOutcome } from '../../../src/jobs/runs/outcome.service.js';
import type { OwnedPartition } from '../../../src/jobs/fast_lane/partition_state.js';
import type { InflightMarker, JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { JobTargetsRegistry } from '../../../src/jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:send';
const target: JobTargetOptions = { name: T, lane: 'fast', handler: () => Promise.resolve() };

describe('writes batched across partitions', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  async function startOwner(partitions = 8): Promise<{ pod: TestPod; clock: FakeClock; owned: OwnedPartition[] }> {
    const clock = new FakeClock();
    const pod = await db.pod({ partitions }, [target], clock);
    await pod.leases.heartbeat();
    return { pod, clock, owned: pod.leases.readable() };
  }

  const markerOf = (clock: FakeClock, token: string): InflightMarker => ({
    target: T,
    mode: 'at_most_once',
    token,
    ids: [new Types.ObjectId()],
    at: clock.now(),
  });

  const markAll = (pod: TestPod, clock: FakeClock, owned: OwnedPartition[]) => {
    const markers = pod.module.get(InflightMarkers);
    return Promise.all(
      owned.map(({ term, rev }, index) =>
        markers.write({ term, rev, marker: markerOf(clock, `token ${index}`), replaces: [] }),
      ),
    );
  };

  describe('in-flight markers', () => {
    it('are written to their partitions with one command when submitted concurrently', async () => {
      const { pod, clock, owned } = await startOwner();
      const commands = await pod.commandsOf(() => markAll(pod, clock, owned));
      expect(commands).toEqual(['update']);
      const docs = await pod.collections.partitions.find({}, { sort: { partition: 1 } }).toArray();
      expect(docs.map(({ inflight }) => inflight.map(({ token }) => token))).toEqual(
        owned.map((_, index) => [`token ${index}`]),
      );
    });

    it('get individual results when one lease is lost and one revision has changed', async () => {
      const { pod, clock, owned } = await startOwner(4);
      const { partitions } = pod.collections;
      await partitions.updateOne({ partition: owned[1]!.partition }, { $set: { lease_token: 'of another term' } });
      await partitions.updateOne({ partition: owned[2]!.partition }, { $set: { rev: 7 } });
      expect(await markAll(pod, clock, owned)).toEqual([
        { result: 'marked' },
        { result: 'lost' },
        { result: 'changed', rev: 7, changes: [] },
        { result: 'marked' },
      ]);
      const untouched = await partitions.find({ inflight: [] }).toArray();
      expect(new Set(untouched.map(({ partition }) => partition))).toEqual(
        new Set([owned[1]!.partition, owned[2]!.partition]),
      );
    });

    it('do not replace an unknown marker, while the rest of the batch is written', async () => {
      const { pod, clock, owned } = await startOwner(2);
      const { partitions } = pod.collections;
      const foreign = { ...markerOf(clock, 'of somebody'), ids: [] };
      await partitions.updateOne({ partition: owned[0]!.partition }, { $set: { inflight: [foreign] } });
      expect(await markAll(pod, clock, owned)).toEqual([
        { result: 'occupied', by: 'of somebody' },
        { result: 'marked' },
      ]);
      expect(await partitions.findOne({ partition: owned[0]!.partition })).toMatchObject({ inflight: [foreign] });
    });

    it('are all rejected after the leases expire', async () => {
      const { pod, clock, owned } = await startOwner(2);
      clock.advance(30_001);
      expect(await markAll(pod, clock, owned)).toEqual([{ result: 'lost' }, { result: 'lost' }]);
    });

    it('preserve the markers of other targets in the same partition', async () => {
      const { pod, clock, owned } = await startOwner(1);
      const markers = pod.module.get(InflightMarkers);
      const { term, rev } = owned[0]!;
      const other = { ...markerOf(clock, 'other'), target: 'test:other' };
      await Promise.all([
        markers.write({ term, rev, marker: markerOf(clock, 'first'), replaces: [] }),
        markers.write({ term, rev, marker: other, replaces: [] }),
      ]);
      await markers.write({ term, rev, marker: markerOf(clock, 'second'), replaces: ['first'] });
      const doc = await pod.collections.partitions.findOne({});
      expect(doc!.inflight.map(({ token }) => token).sort()).toEqual(['other', 'second']);
    });
  });

  describe('deletes', () => {
    function succeed(pod: TestPod, doc: JobDoc): Promise<void> {
      const outcome = pod.module.get(JobOutcome);
      const scope = { target: T, partition: doc.partition };
      const registered = pod.module.get(JobTargetsRegistry).require(T);
      return outcome.write(outcome.prepare(scope, registered, new Map([[doc, { kind: 'success' }]]), { ms: 1 }));
    }

    async function enqueueJobs(pod: TestPod, count: number): Promise<JobDoc[]> {
      await pod.sideEffect.enqueueMany(
        Array.from({ length: count }, (_, index) => ({ target: T, payload: index, key: `k${index}` })),
      );
      return pod.jobs.find({}).toArray();
    }

    it('use one command for jobs of a target that finish concurrently', async () => {
      const { pod } = await startOwner();
      const docs = await enqueueJobs(pod, 8);
      const commands = await pod.commandsOf(() => Promise.all(docs.map((doc) => succeed(pod, doc))));
      expect(commands).toEqual(['delete']);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('emit one outcome_lost event, without a partition, for jobs that another writer changed', async () => {
      const { pod } = await startOwner();
      const docs = await enqueueJobs(pod, 3);
      await pod.jobs.updateOne({ _id: docs[2]!._id }, { $set: { status: 'DEAD' } });
      await Promise.all(docs.map((doc) => succeed(pod, doc)));
      expect(pod.eventsOf('outcome_lost')).toEqual([{ type: 'outcome_lost', target: T, count: 1 }]);
      expect(await pod.jobs.countDocuments({ status: 'DEAD' })).toBe(1);
    });
  });
});
