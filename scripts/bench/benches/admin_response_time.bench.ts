// The `admin` benchmark: response times of the admin API and the console with a million stored jobs. Each GET route is
// requested twice from a newly started pod, to measure both the first and a repeated request.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser } from 'playwright-core';
import { ConsoleModule } from '../../../src/entries/console.js';
import { JobsAdminModule } from '../../../src/entries/admin.js';
import { SchedulesModule, SchedulesService } from '../../../src/entries/schedules.js';
import { JOBS_DEFAULTS } from '../../../src/jobs/jobs.options.js';
import { ensureIndexes } from '../../../src/jobs/store/database_setup.store.js';
import { openHostCollections } from '../../../src/jobs/store/collections.js';
import { startBrowser } from '../../../test/console/support/start_browser.js';
import { ensureConsoleBuilt } from '../../../test/console/support/build_console.js';
import { listAdminRequests } from '../admin_bench_requests.js';
import type { Bench, BenchContext } from '../bench.types.js';
import { connect, databaseName, dropAndClose } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { boundOf, caseOf } from '../compare_variants.js';
import { loadAdminFixtures, FIXTURE_TARGETS } from '../admin_bench_fixtures.js';
import { plansOf } from '../capture_query_plans.js';

const BASE_PATH = '/sidelane';
const SCHEDULES = 20;
const MAX_SECONDS = 1;
/** Long enough for the pod's cached admin responses to expire. */
const CACHE_EXPIRY_MS = 16_000;
/**
 * The most documents that one database command may examine. The admin API stops counting jobs at `count_limit`, and
 * reads one more document to find out whether there are more.
 */
const MAX_EXAMINED = JOBS_DEFAULTS.admin.count_limit + 1;

export const admin: Bench = {
  name: 'admin',
  description: 'response time of each admin GET route and console load time, with 1 M stored jobs',
  async run(context) {
    const jobCount = context.size(1_000_000, 5_000);
    const database = databaseName('admin');
    const connection = await connect(context.mongoUri, database);
    await ensureConsoleBuilt();
    const browser = await startBrowser();
    try {
      const collections = await openHostCollections(connection, JOBS_DEFAULTS);
      await ensureIndexes(collections);
      context.log(`loading ${jobCount} jobs`);
      await loadAdminFixtures(collections, jobCount);
      const withNewPod = <T>(work: (served: Served) => Promise<T>): Promise<T> => withPod(context, database, work);
      const paths = await withNewPod(({ http }) => listAdminRequests(http, BASE_PATH, collections));
      const examined = await withNewPod((served) => explainAll(served, paths));
      const times = paths.map((path) => ({ path, first: [] as number[], again: [] as number[] }));
      const loadTimes = { first: [] as number[], again: [] as number[] };
      for (let round = 0; round < context.rounds.rounds; round++) {
        await withNewPod(async ({ url }) => {
          loadTimes.first.push(await timeConsoleLoad(browser, url));
          await sleep(CACHE_EXPIRY_MS);
          loadTimes.again.push(await timeConsoleLoad(browser, url));
        });
        context.log(`  round ${round + 1}  console load time: ${loadTimes.again.at(-1)!.toFixed(2)} s`);
        await withNewPod(async ({ url }) => {
          for (const { path, first, again } of times) {
            first.push(await timeRequest(url, path));
            again.push(await timeRequest(url, path));
          }
        });
      }
      return {
        cases: [
          caseOf('console load time, newly started pod', 's', loadTimes.first),
          ...times.flatMap(({ path, first, again }, index) => [
            caseOf(path, 'ms', first),
            caseOf(`${path}, repeated`, 'ms', again),
            caseOf(`${path}: examined`, 'documents', [sum(examined[index]!)]),
          ]),
        ],
        ratios: [
          boundOf('console load time in seconds', loadTimes.again, MAX_SECONDS),
          boundOf('maximum documents examined by one command', [Math.max(...examined.flat())], MAX_EXAMINED),
        ],
        notes: [`${jobCount} jobs; each round uses a newly started pod and an empty browser cache`],
      };
    } finally {
      await browser.close();
      await dropAndClose(connection);
    }
  },
};

type Served = Awaited<ReturnType<typeof EnginePod.serve>>;

export async function withPod<T>({ mongoUri }: BenchContext, database: string, work: (served: Served) => Promise<T>) {
  const handler = async (): Promise<void> => undefined;
  const served = await EnginePod.serve({
    uri: mongoUri,
    database,
    imports: [
      SchedulesModule.forRoot({ timezone: 'UTC' }),
      JobsAdminModule.forRoot({ guards: [{ canActivate: () => true }] }),
      ConsoleModule.forRoot(),
    ],
    targets: (app) => {
      const schedules = app.get(SchedulesService, { strict: false });
      for (let n = 0; n < SCHEDULES; n++) schedules.declare({ code: `nightly-${n}`, cron: `${n} 3 * * *`, handler });
      return (['fast', 'long'] as const).flatMap((lane) =>
        FIXTURE_TARGETS[lane].map((name) => ({ name, lane, handler })),
      );
    },
  });
  try {
    await served.pod.startHeartbeat();
    return await work(served);
  } finally {
    await served.pod.close();
  }
}

const sum = (numbers: readonly number[]): number => numbers.reduce((all, each) => all + each, 0);

/**
 * Requests each path and runs `explain` on the database commands that the request causes. For each command, returns the
 * number of documents or index keys examined, whichever is larger.
 */
async function explainAll({ pod, url }: Served, paths: readonly string[]): Promise<number[][]> {
  const examined: number[][] = [];
  for (const path of paths) {
    const plans = await plansOf(pod.connection, () => timeRequest(url, path));
    examined.push(plans.map(({ documents, keys }) => Math.max(documents, keys)));
  }
  return examined;
}

/** Returns the response time in ms. For the event stream, this is the time to the first chunk. */
export async function timeRequest(url: string, path: string): Promise<number> {
  const startedAt = performance.now();
  const { ok, status, body } = await fetch(url + BASE_PATH + path);
  if (!ok) throw new Error(`${path}: ${status}`);
  for await (const _ of body!) if (path === '/events') break;
  return performance.now() - startedAt;
}

/** Returns the seconds from navigation until the console shows its status headline. */
async function timeConsoleLoad(browser: Browser, url: string): Promise<number> {
  const page = await browser.newPage();
  const startedAt = performance.now();
  await page.goto(`${url}/jobs-console`);
  await page.locator('main h1').filter({ hasText: /need/ }).waitFor();
  const seconds = (performance.now() - startedAt) / 1_000;
  await page.close();
  return seconds;
}
