/** The OpenAPI document must describe every admin route with its parameters, responses and examples. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { DocumentBuilder, SwaggerModule, type OpenAPIObject } from '@nestjs/swagger';
import { ADMIN_SECURITY } from '../../src/entries/admin.js';
import { ADMIN_PATH, AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';

type Operation = NonNullable<OpenAPIObject['paths'][string]['get']>;
interface ResponseObject {
  description: string;
  content?: Record<string, { schema?: object; example?: unknown; examples?: object }>;
}
interface Parameter {
  name: string;
  in: string;
  schema?: { example?: unknown; maximum?: number };
  example?: unknown;
}

const database = new TestDatabase();
let admin: AdminApp;
let document: OpenAPIObject;

const servedRoutes = (): string[] => {
  const { router } = admin.app.getHttpAdapter().getInstance() as {
    router: { stack: { route?: { path: string; methods: Record<string, boolean> } }[] };
  };
  return router.stack.flatMap(({ route }) =>
    route ? Object.keys(route.methods).map((method) => `${method} ${route.path.replace(/:(\w+)/g, '{$1}')}`) : [],
  );
};
const documentedRoutes = (): [string, Operation][] =>
  Object.entries(document.paths).flatMap(([path, item]) =>
    (['get', 'post', 'put', 'delete'] as const).flatMap((method): [string, Operation][] => {
      const operation = item[method];
      return operation ? [[`${method} ${path}`, operation]] : [];
    }),
  );
const operationFor = (route: string): Operation => documentedRoutes().find(([name]) => name === route)![1];

beforeAll(async () => {
  admin = await AdminApp.start(database);
  document = SwaggerModule.createDocument(
    admin.app,
    new DocumentBuilder().setTitle('Admin').addBearerAuth({ type: 'http' }, ADMIN_SECURITY).build(),
  );
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

it('documents exactly the routes that are served', () => {
  expect(
    documentedRoutes()
      .map(([name]) => name)
      .sort(),
  ).toEqual(servedRoutes().sort());
});

describe('every route', () => {
  it('requires the security scheme that the application defines', () => {
    expect(document.components?.securitySchemes).toHaveProperty(ADMIN_SECURITY);
    for (const [route, { security }] of documentedRoutes())
      expect({ route, security }).toEqual({ route, security: [{ [ADMIN_SECURITY]: [] }] });
  });

  it('has a summary, a tag, and 200, 400, 401 and 403 responses with examples', () => {
    for (const [route, operation] of documentedRoutes()) {
      const responses = operation.responses as Record<string, ResponseObject>;
      expect({ route, summary: operation.summary, tags: operation.tags?.length }).toEqual({
        route,
        summary: expect.stringMatching(/\w{3}/),
        tags: 1,
      });
      expect(Object.keys(responses)).toEqual(expect.arrayContaining(['200', '400', '401', '403']));
      expect(Object.keys(responses)).not.toContain('201');
      for (const [status, response] of Object.entries(responses)) {
        const [content] = Object.values(response.content ?? {});
        const shown = content?.example ?? content?.examples;
        expect({ route, status, shown: shown !== undefined }).toEqual({ route, status, shown: true });
      }
    }
  });

  it('with a path parameter documents 404, and also 409 if it is a POST', () => {
    for (const [route, { responses }] of documentedRoutes().filter(([name]) => name.includes('{'))) {
      const statuses = Object.keys(responses);
      expect({ route, statuses }).toEqual({ route, statuses: expect.arrayContaining(['404']) });
      // `run_now` need not document a 409 response, because an extra run of a schedule does not conflict with other
      // runs.
      if (route.startsWith('post') && !route.endsWith('run_now'))
        expect({ route, statuses }).toEqual({ route, statuses: expect.arrayContaining(['409']) });
    }
  });

  it('documents its path parameters, and its body if it is a POST', () => {
    for (const [route, operation] of documentedRoutes()) {
      const inPath = (operation.parameters as Parameter[]).filter((parameter) => parameter.in === 'path');
      expect(inPath.map(({ name }) => `{${name}}`)).toEqual(route.match(/\{\w+\}/g) ?? []);
      if (route.startsWith('post'))
        expect({ route, body: operation.requestBody }).toEqual({ route, body: expect.any(Object) });
    }
  });
});

it('documents the list filters with bounds and examples', () => {
  const parameters = operationFor(`get ${ADMIN_PATH}/jobs`).parameters as Parameter[];
  const names = 'class code cursor error from key lane limit page sort status target to'.split(' ');
  expect(parameters.map(({ name }) => name).sort()).toEqual(['Cache-Control', ...names]);
  for (const parameter of parameters) {
    const example = parameter.example ?? parameter.schema?.example;
    expect({ name: parameter.name, shown: example !== undefined || parameter.name === 'status' }).toEqual({
      name: parameter.name,
      shown: true,
    });
  }
  expect(parameters.find(({ name }) => name === 'limit')?.schema).toMatchObject({
    minimum: 1,
    maximum: 100,
    default: 100,
  });
});

it.each([
  ['jobs', 'sort', ['created_at', 'closed_at']],
  ['stats/history', 'step', ['minute', 'hour']],
])('lists the allowed values of an enum parameter: %s, %s', (path, name, values) => {
  const parameters = operationFor(`get ${ADMIN_PATH}/${path}`).parameters as Parameter[];
  const { allOf } = parameters.find((parameter) => parameter.name === name)!.schema as { allOf?: { $ref: string }[] };
  const schema = allOf?.[0]?.$ref.split('/').at(-1);
  expect(document.components?.schemas?.[schema!]).toMatchObject({ enum: values });
});

it('documents the 202 response for cancelling a running job', () => {
  expect(Object.keys(operationFor(`post ${ADMIN_PATH}/jobs/{id}/cancel`).responses)).toContain('202');
});

it('includes payloads only in the job detail schema', () => {
  const schemas = document.components?.schemas as Record<string, { properties?: Record<string, unknown> }>;
  const withPayload = Object.entries(schemas).filter(
    ([, schema]) => schema.properties && 'payload' in schema.properties,
  );
  expect(withPayload.map(([name]) => name)).toEqual(['JobDetailDto']);
});
