/**
 * Checks that every engine query uses its index and examines a bounded number of documents (invariant 10). Also checks
 * that `npm run explain` detects bad queries.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Connection } from 'mongoose';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { connect, dropAndClose } from '../../../scripts/bench/temporary_database.js';
import { findBudgetMismatches } from '../../../scripts/query_plans/query_cost_limits.js';
import { explainEngine, checkQueryPlan, type PlanCheck } from '../../../scripts/query_plans/check_query_plans.js';
import { TestDatabase } from '../../support/test_pod.js';

const SOURCES = fileURLToPath(new URL('../../../src', import.meta.url));
const LOAD_MS = 240_000;
const database = new TestDatabase();
let connection: Connection;
let results: PlanCheck[];

beforeAll(async () => {
  connection = await connect(database.uri, database.name);
  results = await explainEngine(database, connection);
}, LOAD_MS);
afterAll(() => dropAndClose(connection));

it('keeps every engine query within its budget', () => {
  expect(results.length).toBeGreaterThan(100);
  expect(results.filter(({ problems }) => problems.length > 0)).toEqual([]);
});

describe('the query plan check reports', () => {
  const cell = { target: 'orders:ship', lane: 'fast', status: 'PENDING', partition: 0 };
  const due = { ...cell, next_run_at: { $lte: new Date() } };
  it.each([
    ['a collection scan', { filter: { 'payload.i': 7 } }, 'scans the collection'],
    ['an in-memory sort', { filter: due, hint: 'due_fast', sort: { version: 1 }, limit: 2 }, 'sorts in memory'],
    ['an unexpected index', { filter: due, hint: 'in_order', limit: 2 }, 'reads index in_order'],
    ['too many examined documents', { filter: due, hint: 'due_fast' }, 'examines more than 2'],
  ])('%s', async (_, query, problem) => {
    expect((await checkQueryPlan(connection, { find: 'jobs', ...query })).problems).toContain(problem);
  });

  it.each([
    { update: 'jobs', updates: [{ q: { _id: 1 }, u: { $set: { a: 1 } } }] },
    { delete: 'jobs', deletes: [{ q: { _id: 1, target: { $in: ['a', 'b'] } }, limit: 0 }] },
    { findAndModify: 'jobs', query: { _id: 1 }, remove: true },
  ])('a write without the shard key: %j', async (command) => {
    expect((await checkQueryPlan(connection, command)).problems).toContain('writes without the shard key');
  });
});

it('reports a query without a budget, and a budget without a query', () => {
  const [first, ...others] = findBudgetMismatches([{ find: 'jobs', filter: { bytes: 7 } }]);
  expect(first).toEqual({ query: 'find jobs bytes', problems: ['has no entry in query_cost_limits.ts'] });
  expect(others).toContainEqual({
    query: 'find schedules target',
    problems: ['is listed in query_cost_limits.ts but never sent'],
  });
});

it('sends database commands only from store files', () => {
  const command =
    /\b(jobs|partitions|workers|meta|counters|targets|audit|rateLimits|schedules|collection)\s*\.(find|findOne|aggregate|distinct|countDocuments|estimatedDocumentCount|bulkWrite|(find|find_?one)?(AndUpdate|AndDelete|AndReplace)|(insert|update|delete|replace)(One|Many))\(\s*[[{]/i;
  const files = readdirSync(SOURCES, { recursive: true, encoding: 'utf8' });
  const others = files.filter((name) => name.endsWith('.ts') && !/\.store\.ts$|^examples/.test(name));
  expect(others.filter((name) => command.test(readFileSync(join(SOURCES, name), 'utf8')))).toEqual([]);
  expect(command.test('await this.collections.jobs.updateOne({ _id }, {})')).toBe(true);
});
