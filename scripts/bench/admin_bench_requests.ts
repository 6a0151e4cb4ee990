// The requests that the `admin` benchmark sends to each GET route of the admin API. A route that needs path or query
// parameters must have an example here. The benchmark fails if a route with a path parameter has none.
import type { INestApplication } from '@nestjs/common';
import type { JobsCollections } from '../../src/jobs/store/collections.js';

interface Express {
  router: { stack: { route?: { path: string; methods: Record<string, boolean> } }[] };
}

/** Returns the paths to request, relative to `basePath`. */
export async function listAdminRequests(
  http: INestApplication,
  basePath: string,
  collections: ExampleCollections,
): Promise<string[]> {
  const examples = await buildExamples(collections);
  const { router } = http.getHttpAdapter().getInstance() as Express;
  const served = router.stack.flatMap(({ route }) => (route?.methods['get'] ? route.path : []));
  const paths = served.flatMap((path) => (path.startsWith(`${basePath}/`) ? path.slice(basePath.length) : []));
  return paths.flatMap((path) => {
    if (!examples[path] && path.includes(':'))
      throw new Error(`no example request for ${path}; add one to scripts/bench/admin_bench_requests.ts`);
    return examples[path] ?? [path];
  });
}

type ExampleCollections = Pick<JobsCollections, 'jobs' | 'audit'>;

async function buildExamples({ jobs, audit }: ExampleCollections): Promise<Record<string, readonly string[]>> {
  const dead = (await jobs.findOne({ status: 'DEAD' }))!;
  const waiting = (await jobs.findOne({ status: 'PENDING', lane: 'fast' }))!;
  const auditEntry = (await audit.findOne({}))!;
  const { target, key, death } = dead;
  const group = new URLSearchParams({ status: 'DEAD', target, class: death!.class, error: death!.error });
  return {
    '/jobs': [
      '/jobs',
      '/jobs?status=PENDING',
      '/jobs?status=PENDING&target=erp:sync',
      '/jobs?status=DEAD',
      `/jobs?status=DEAD&target=${target}`,
      `/jobs?${group.toString()}`,
      '/jobs?status=DONE&code=nobody',
      `/jobs?key=${key}`,
    ],
    '/jobs/:id': [`/jobs/${dead._id.toHexString()}`, `/jobs/${waiting._id.toHexString()}`],
    '/jobs/dead/groups': ['/jobs/dead/groups', `/jobs/dead/groups?target=${target}`],
    '/jobs/wait_reasons': ['/jobs/wait_reasons', '/jobs/wait_reasons?target=http:partners'],
    '/jobs/blocked': ['/jobs/blocked', '/jobs/blocked?target=kafka:stock'],
    '/search': [`/search?q=${key}`, `/search?q=${dead._id.toHexString()}`, '/search?q=nobody-knows-it'],
    '/stats/history': ['/stats/history', `/stats/history?target=${target}`],
    '/targets/:name': ['/targets/http:partners', '/targets/reports:build'],
    '/schedules/:code': ['/schedules/nightly-0'],
    '/schedules/:code/runs': ['/schedules/nightly-0/runs'],
    '/schedules/:code/preview': ['/schedules/nightly-0/preview'],
    '/audit': ['/audit', `/audit?subject=${auditEntry.subject}`],
    '/audit/:id/outcome': [`/audit/${auditEntry._id.toHexString()}/outcome`],
  };
}
