/**
 * Runs one successful job, and prints the files of src/jobs whose functions were called. Usage:
 * `trace_execution_path.ts fast|long`.
 */
import 'reflect-metadata';
import { Session } from 'node:inspector/promises';
import { TestDatabase } from './test_pod.js';

const lane = process.argv[2] === 'long' ? 'long' : 'fast';
const database = new TestDatabase();
const pod = await database.pod({}, [{ name: 'test:send', lane, handler: async () => undefined }]);
await pod.leases.heartbeat();

async function runJob(): Promise<void> {
  await pod.sideEffect.enqueue('test:send', { no: 1 }, { key: 'A1' });
  await (lane === 'fast' ? pod.lane : pod.longLane).runOnce();
  if ((await pod.jobs.countDocuments({})) > 0) throw new Error('the job did not finish');
}
await runJob(); // warm-up, so that code that runs only once per process is not recorded

const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false });
await runJob();
const { result } = await session.post('Profiler.takePreciseCoverage');
const files = result
  .filter(({ functions }) => functions.some(({ functionName, ranges }) => functionName !== '' && ranges[0]!.count > 0))
  .flatMap(({ url }) => /\/src\/jobs\/(.*\.ts)$/.exec(url)?.[1] ?? []);
console.log(JSON.stringify(files));
await database.drop();
process.exit(0);
