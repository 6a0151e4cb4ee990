/** Smoke test: runs benchmarks with `--quick` and checks the shape of their JSON output, but not their speed. */
import { expect, it } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { BenchResult } from '../../scripts/bench/compare_variants.js';

const RUN_MS = 180_000;

it.each(['fast-lane', 'long-lane'])(
  '%s prints valid results in a quick run',
  async (name) => {
    const args = ['scripts/bench/main.ts', name, '--quick', '--json'];
    const child = spawn(process.execPath, ['--import', 'tsx', ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    const output = { out: '', err: '' };
    child.stdout.on('data', (chunk: Buffer) => void (output.out += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => void (output.err += chunk.toString()));
    const [code] = (await once(child, 'close')) as [number];
    expect({ code, err: code === 0 ? '' : output.err }).toEqual({ code: 0, err: '' });
    const { bench, cases, ratios } = JSON.parse(output.out) as BenchResult;
    expect(bench).toBe(name);
    expect(cases.length).toBeGreaterThan(3);
    for (const { value } of cases) expect(Number.isFinite(value)).toBe(true);
    for (const { must, reached } of ratios) expect(reached === null).toBe(must === '');
  },
  RUN_MS,
);
