/** Checks that docs/how-it-works.md lists exactly the files on a job's execution path. */
import { describe, expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { fileURLToPath } from 'node:url';

const CHECKOUT = fileURLToPath(new URL('../..', import.meta.url));
/** Source files that only record events, logs or traces for a job. The list in the documentation omits them. */
const OBSERVERS = [
  'jobs.events.ts',
  'observability/job_statistics_recorder.ts',
  'observability/event_logger.ts',
  'policy/job_statistics_counters.ts',
  'runs/opentelemetry_spans.ts',
];

async function executedFiles(lane: string): Promise<string[]> {
  const args = ['--import', 'tsx', 'test/support/trace_execution_path.ts', lane];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: CHECKOUT });
  return (JSON.parse(stdout) as string[]).filter((file) => !OBSERVERS.includes(file)).sort();
}

function documentedFiles(lane: string): string[] {
  const page = readFileSync(`${CHECKOUT}/docs/how-it-works.md`, 'utf8');
  const tables = [...page.matchAll(/<!-- execution path: (.*?) -->(.*?)<!-- \/execution path -->/gs)];
  return tables
    .filter(([, lanes]) => lanes!.split(', ').includes(lane))
    .flatMap(([, , table]) => [...table!.matchAll(/^\| \[`([^`]+)`\]/gm)].map(([, file]) => file!))
    .sort();
}

describe.each(['fast', 'long'])('an ordinary job in the %s lane', (lane) => {
  it('runs through the files that docs/how-it-works.md lists', async () => {
    const executed = await executedFiles(lane);
    expect(executed).toEqual(documentedFiles(lane));
  });
});
