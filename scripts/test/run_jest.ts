// Runs a list of suites in Jest and counts their tests.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileOf } from './suite_lists.js';

export interface Tally {
  readonly passed: number;
  readonly failed: number;
}

interface JestReport {
  readonly numPassedTests?: number;
  readonly numFailedTests?: number;
}

// A failed test can leave a socket or timer open. `--forceExit` makes Jest exit anyway.
const JEST = [
  '--experimental-vm-modules',
  '--no-warnings',
  'node_modules/jest/bin/jest.js',
  '-c',
  'test/jest.config.mjs',
  '--forceExit',
];

export async function runJest(suites: readonly string[], args: readonly string[]): Promise<Tally> {
  if (suites.length === 0) return { passed: 0, failed: 0 };
  const folder = mkdtempSync(join(tmpdir(), 'sidelane-test-'));
  const file = join(folder, 'report.json');
  try {
    const all = [...JEST, ...args, '--json', `--outputFile=${file}`, '--runTestsByPath', ...suites.map(fileOf)];
    const [code] = (await once(spawn(process.execPath, all, { stdio: ['ignore', 'inherit', 'inherit'] }), 'close')) as [
      number | null,
    ];
    const report: JestReport = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
    // If Jest exited with an error, count at least one failure. A suite that fails to load reports no failed tests.
    return { passed: report.numPassedTests ?? 0, failed: Math.max(report.numFailedTests ?? 0, code === 0 ? 0 : 1) };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
