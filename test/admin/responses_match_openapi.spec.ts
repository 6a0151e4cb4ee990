/** Generates random requests from the OpenAPI document and checks that every response matches the document. */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { DocumentBuilder, SwaggerModule, type OpenAPIObject } from '@nestjs/swagger';
import fc from 'fast-check';
import request from 'supertest';
import { JobStatus } from '../../src/index.js';
import { encodeScanCursor } from '../../src/admin/services/pagination_cursors.js';
import { SchedulesModule } from '../../src/schedules/schedules.module.js';
import { AdminApp } from '../support/admin_app.js';
import {
  findSchemaErrors,
  arbitraryObject,
  listRoutes,
  arbitraryValue,
  type KnownValues,
  type Route,
} from '../support/openapi_fuzzing_helpers.js';
import { provideSchedules, SlotRecorder } from '../support/in_process_schedule_pod.js';
import { TestDatabase } from '../support/test_pod.js';

/** A fixed seed keeps the test deterministic. Change it to try other requests. */
const PROPERTY_OPTIONS = { seed: 1, numRuns: 200 };
const database = new TestDatabase();
let admin: AdminApp;
let document: OpenAPIObject;
let known: KnownValues;

beforeAll(async () => {
  const targets = [{ name: 'orders:ship', lane: 'fast' as const, handler: async () => undefined }];
  // With a low `bulk_limit`, a random bulk action changes only two jobs, so enough jobs remain for later requests.
  admin = await AdminApp.start(database, {
    targets,
    jobs: { admin: { bulk_limit: 2 } },
    imports: [SchedulesModule.forRoot()],
    providers: [provideSchedules([new SlotRecorder().declaration('hourly', '0 * * * *')])],
  });
  await admin.pod.leases.heartbeat();
  document = SwaggerModule.createDocument(admin.app, new DocumentBuilder().build());
  const at = admin.clock.now();
  const entry = { at, pod: 'p', ms: 5, class: 'answered', error: 'no' };
  const jobs = await admin.insertMany(
    Object.values(JobStatus).flatMap((status) =>
      Array.from({ length: 40 }, (_, index) => ({
        status,
        version: index,
        payload: [{ a: 1 }, [1], 'text', null, true][index % 5]!,
        lane: index % 2 === 0 ? ('fast' as const) : ('long' as const),
        ...(index % 3 === 0 && { key: 'DO-1', order_key: 'DO-1' }),
        ...(status === 'RUNNING' && { started_at: at, claimed_by: 'p', lease_until: at, progress: { percent: 4, at } }),
        ...(status === 'DEAD' && { history: [entry], first_failure: entry, last_error: 'no' }),
        headers: { event_id: 'e-1' },
        traceparent: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01',
        trace_id: '4bf92f3577b34da6a3ce929d0e0e4736',
        actor: { id: 'ada' },
      })),
    ),
  );
  const ids = jobs.map(({ _id }) => _id.toHexString());
  known = {
    id: ids,
    ids,
    name: ['orders:ship'],
    pod: (await admin.get('/pods')).body.data.map(({ pod }: { pod: string }) => pod),
    q: ['DO-1', ids[0]!],
    target: ['orders:ship'],
    code: ['hourly', 'ship'],
    key: ['DO-1'],
    error: ['no'],
    cron_override: ['*/5 * * * *'],
    cursor: jobs.slice(0, 9).map((job) => encodeScanCursor({ _id: job._id })),
  };
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

function requestFor({ parameters, body }: Route): fc.Arbitrary<{ path: object; query: object; body: unknown }> {
  const schemasIn = (location: string) =>
    Object.fromEntries(parameters.filter((each) => each.in === location).map(({ name, schema }) => [name, schema]));
  const inPath = schemasIn('path');
  const required = parameters.filter((each) => each.required).map(({ name }) => name);
  const names = Object.keys(inPath).map((name) => [name, fc.constantFrom(...known[name]!, 'nobody')]);
  return fc.record({
    path: fc.record(Object.fromEntries(names) as Record<string, fc.Arbitrary<string>>),
    query: arbitraryObject(document, schemasIn('query'), known, required),
    body: body ? fc.option(arbitraryValue(document, body, known), { nil: undefined }) : fc.constant(undefined),
  });
}

it('every response has a documented status and matches its schema', async () => {
  const requests = fc
    .constantFrom(...listRoutes(document).filter(({ path }) => !path.endsWith('/events'))) // The event stream never ends.
    .chain((route) => requestFor(route).map((parts) => ({ route, ...parts })));
  const succeededRoutes = new Set<string>();
  const usedParameters = new Set<string>();
  await fc.assert(
    fc.asyncProperty(requests, async ({ route: { method, path: template, responses: answers }, path, query, body }) => {
      const names = path as Record<string, string>;
      const url = template.replace(/\{(\w+)\}/g, (_, name: string) => encodeURIComponent(names[name]!));
      const call = request(admin.app.getHttpServer())[method](url).set('x-role', 'admin').set('x-user', 'ada');
      const { status, body: answer } = await (body === undefined
        ? call.query(query)
        : call.type('json').send(JSON.stringify(body)));
      const schema = answers[status];
      const faults = schema ? findSchemaErrors(document, schema, answer) : ['not described'];
      expect({ status, answer, faults }).toEqual({ status, answer, faults: [] });
      if (status >= 300) return;
      succeededRoutes.add(`${method} ${template}`);
      for (const name of Object.keys(query)) usedParameters.add(name);
    }),
    PROPERTY_OPTIONS,
  );
  // Check that enough requests succeeded. Error responses alone would prove little.
  expect(succeededRoutes.size).toBeGreaterThan(listRoutes(document).length / 2);
  expect(usedParameters.size).toBeGreaterThan(5);
});
