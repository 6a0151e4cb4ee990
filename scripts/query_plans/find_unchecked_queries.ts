// Uses V8 coverage to find the functions in `*.store.ts` files that were never called. The query plan check has missed
// the queries of those functions. Arrow functions are ignored, because in these files they only build values.
import { readdirSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const SOURCES = fileURLToPath(new URL('../../src', import.meta.url));

export async function findUncalledStoreFunctions(work: () => Promise<unknown>): Promise<string[]> {
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.startPreciseCoverage', { callCount: true });
  await work();
  const { result } = await session.post('Profiler.takePreciseCoverage');
  session.disconnect();
  const uncalled: string[] = [];
  for (const file of readdirSync(SOURCES, { recursive: true, encoding: 'utf8' })) {
    // Skip code whose query plans need no check: the testing kit, the CLI, the examples, migrations (which run once and
    // have their own tests) and `compat` (which reads only by id).
    if (!file.endsWith('.store.ts') || /^(testing|cli|examples|migrations|compat)/.test(file)) continue;
    const functions = result.filter(({ url }) => url.endsWith(file)).flatMap((script) => script.functions);
    const called = new Set(functions.filter(({ ranges }) => ranges[0]!.count > 0).map((each) => each.functionName));
    const exported = Object.entries((await import(join(SOURCES, file))) as Record<string, unknown>);
    const names = exported.filter(([, value]) => /^(async )?function/.test(String(value))).map(([name]) => name);
    uncalled.push(...names.filter((name) => !called.has(name)).map((name) => `${file} ${name}`));
  }
  return uncalled;
}
