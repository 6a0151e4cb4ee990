/** Tests the parsing of `explain` output and the simulated network latency. */
import { describe, expect, it, jest } from '@jest/globals';
import { once } from 'node:events';
import net from 'node:net';
import type { AddressInfo } from 'node:net';
import { parsePlan } from '../../scripts/bench/capture_query_plans.js';
import { withLatency } from '../../scripts/bench/simulated_latency.js';

const executionStats = { totalKeysExamined: 5, totalDocsExamined: 4, nReturned: 3 };
const scan = { stage: 'IXSCAN', indexName: 'due_fast' };

describe('parsePlan', () => {
  it('returns the indexes and stages of a classic plan', () => {
    const winningPlan = { stage: 'LIMIT', inputStage: { stage: 'FETCH', inputStage: scan } };
    expect(parsePlan({ queryPlanner: { winningPlan }, executionStats })).toEqual({
      stages: ['LIMIT', 'FETCH', 'IXSCAN'],
      indexes: ['due_fast'],
      sorts: false,
      keys: 5,
      documents: 4,
      returned: 3,
    });
  });

  it('reads slot-based plans and stages with several inputs', () => {
    const queryPlan = { stage: 'SORT', inputStage: { stage: 'OR', inputStages: [scan, { stage: 'COLLSCAN' }] } };
    const plan = parsePlan({ queryPlanner: { winningPlan: { queryPlan, slotBasedPlan: {} } }, executionStats });
    expect(plan).toMatchObject({ sorts: true, indexes: ['due_fast'], stages: ['SORT', 'OR', 'IXSCAN', 'COLLSCAN'] });
  });

  it.each([
    [{ stage: 'IDHACK' }, '_id_'],
    [{ stage: 'EXPRESS_IXSCAN', indexName: 'code' }, 'code'],
  ])('returns the index of the fast-path stage %j', (winningPlan, index) => {
    expect(parsePlan({ queryPlanner: { winningPlan }, executionStats }).indexes).toEqual([index]);
  });
});

describe('withLatency', () => {
  it('delays only writes to the given port and keeps their order', async () => {
    const echo = net.createServer((socket) => socket.pipe(socket)).listen(0, '127.0.0.1');
    await once(echo, 'listening');
    const { port } = echo.address() as AddressInfo;
    const timers = jest.spyOn(globalThis, 'setTimeout');
    const countDelayedWrites = (): number => timers.mock.calls.filter(([, ms]) => ms === 30).length;
    try {
      expect(await withLatency(new Map([[port, 30]]), () => roundTrip(port))).toBeGreaterThanOrEqual(29);
      const writes = countDelayedWrites();
      expect(writes).toBeGreaterThan(0);
      await withLatency(new Map([[port + 1, 30]]), () => roundTrip(port));
      await roundTrip(port);
      expect(countDelayedWrites()).toBe(writes);
    } finally {
      timers.mockRestore();
      echo.close();
    }
  });
});

/** Returns the milliseconds until the server has echoed two writes. */
async function roundTrip(port: number): Promise<number> {
  const socket = net.connect(port, '127.0.0.1');
  await once(socket, 'connect');
  const startedAt = performance.now();
  let received = '';
  const echoed = new Promise<void>((resolve) => {
    socket.on('data', (chunk: Buffer) => {
      received += chunk.toString();
      if (received.length >= 4) resolve();
    });
  });
  socket.write('ab');
  socket.write('cd');
  await echoed;
  socket.destroy();
  expect(received).toBe('abcd');
  return performance.now() - startedAt;
}
