// The example admin API requests that `npm run dev` prints, each with a check that its example data is ready.
import { setTimeout as wait } from 'node:timers/promises';
import { ADMIN_TOKEN } from './pod_env_vars.js';

interface Example {
  description: string;
  path: string;
  isReady(body: unknown): boolean;
}

const POLL_MS = 250;
const READY_TIMEOUT_MS = 30_000;
const HEADERS = { authorization: `Bearer ${ADMIN_TOKEN}` };

/** Defines an example for a list route. It is ready when at least `minCount` items satisfy `matches`. */
function list<Item>(
  description: string,
  path: string,
  minCount: number,
  matches: (item: Item, index: number, all: Item[]) => unknown = () => true,
): Example {
  const itemsOf = (body: unknown): Item[] => (Array.isArray(body) ? body : ((body as { data?: Item[] }).data ?? []));
  return { description, path, isReady: (body) => itemsOf(body).filter(matches).length >= minCount };
}

const EXAMPLES: readonly Example[] = [
  list<{ target: string }>(
    'Dead jobs (rejected, out of attempts, or outcome unknown)',
    '/jobs?status=DEAD',
    3,
    // Count only one dead job per target, because each example target demonstrates one cause of failure.
    ({ target }, index, all) => index === all.findIndex((other) => other.target === target),
  ),
  list('Delayed jobs', '/jobs?target=reminders:send', 2),
  list<{ attempts: number }>(
    'Failed jobs that are waiting for a retry',
    '/jobs?target=carrier:book',
    2,
    ({ attempts }) => attempts > 2,
  ),
  list<{ followers: { count: number } }>(
    'Blocked keys, with the number of jobs waiting on each',
    '/jobs/blocked',
    1,
    ({ followers }) => followers.count > 0,
  ),
  list('A ten-minute running job, with its progress', '/jobs?status=RUNNING', 1),
  list('Completed jobs', '/jobs?status=DONE', 2),
  list<{ state: string }>(
    'Targets (stock:update is paused because it is unreachable)',
    '/targets',
    1,
    ({ state }) => state === 'paused',
  ),
  list<{ last_run_at?: string }>(
    'Schedules, with their last and next runs (weekly_invoices is disabled)',
    '/schedules',
    1,
    ({ last_run_at }) => last_run_at,
  ),
];

export interface ExampleCommand {
  description: string;
  /** The `curl` command that fetches the example. */
  curl: string;
  /** False if the data did not appear in time, for example because a local change broke the engine. */
  ready: boolean;
}

/** Polls each example until its data is ready or `READY_TIMEOUT_MS` has passed. */
export async function waitForExamples(origin: string): Promise<ExampleCommand[]> {
  const deadline = performance.now() + READY_TIMEOUT_MS;
  return Promise.all(
    EXAMPLES.map(async ({ description, path, isReady }) => {
      const url = `${origin}/api/v1/sidelane${path}`;
      const check = async (): Promise<boolean> => isReady(await (await fetch(url, { headers: HEADERS })).json());
      let ready = await check();
      while (!ready && performance.now() < deadline) {
        await wait(POLL_MS);
        ready = await check();
      }
      return { description, ready, curl: `curl -sw '\\n' -H 'Authorization: ${HEADERS.authorization}' '${url}'` };
    }),
  );
}
