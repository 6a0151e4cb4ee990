/** docs/how-it-works.md lists the files on a job's execution path. */
import { describe, expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { fileURLToPath } from 'node:url';

const CHECKOUT = fileURLToPath(new URL('../..', import.meta.url));
/** They see what happens and decide nothing. */
const ONLOOKERS = [
  'jobs.events.ts',
  'observability/history.ts',
  'observability/jobs.log.ts',
  'policy/history.ts',
  'runs/job_traces.ts',
];

async function filesMet(lane: string): Promise<string[]> {
  const args = ['--import', 'tsx', 'test/support/row_way.ts', lane];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: CHECKOUT });
  return (JSON.parse(stdout) as string[]).filter((file) => !ONLOOKERS.includes(file)).sort();
}

function filesListed(lane: string): string[] {
  const page = readFileSync(`${CHECKOUT}/docs/how-it-works.md`, 'utf8');
  const table = new RegExp(`<!-- way: ${lane} -->(.*?)<!-- /way -->`, 's').exec(page)![1]!;
  return [...table.matchAll(/^\| \[`([^`]+)`\]/gm)].map(([, file]) => file!).sort();
}

describe.each(['fast', 'long'])('an ordinary row of the %s lane', (lane) => {
  it('meets the files that docs/how-it-works.md lists', async () => {
    const met = await filesMet(lane);
    expect(met).toEqual(filesListed(lane));
  });
});
