/**
 * A breakpoint that pauses the first pod to reach a named place in the engine's code (a `CrashPoint`). A paused pod
 * blocks its event loop, so the test and the pod communicate through files:
 * 1. The test enables the breakpoint by creating the file `armed.<point>`.
 * 2. One pod renames that file to `paused`, and waits.
 * 3. The pod continues when the test deletes `paused`.
 */
import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CrashPoint } from '../../../src/common/ports/crash_points.js';

const POLL_MS = 1;
const armedFile = (folder: string, point: CrashPoint): string => join(folder, `armed.${point}`);
const pausedFile = (folder: string): string => join(folder, 'paused');

export class Breakpoint {
  constructor(
    private readonly folder: string,
    private readonly point: CrashPoint,
  ) {}

  arm(): void {
    writeFileSync(armedFile(this.folder, this.point), '');
  }

  /** Resolves with true as soon as a pod has paused at this breakpoint, or with false after `ms` milliseconds. */
  async reached(ms: number): Promise<boolean> {
    for (const deadline = performance.now() + ms; performance.now() < deadline; await sleep(POLL_MS))
      if (existsSync(pausedFile(this.folder))) return true;
    return false;
  }

  /** Disables the breakpoint and resumes the pod. */
  release(): void {
    rmSync(armedFile(this.folder, this.point), { force: true });
    rmSync(pausedFile(this.folder), { force: true });
  }
}

/** Runs in the pod. If the test has enabled a breakpoint at `point`, blocks until the test calls `release`. */
export function pauseIfArmed(folder: string, point: CrashPoint): void {
  try {
    renameSync(armedFile(folder, point), pausedFile(folder));
  } catch {
    return; // the breakpoint is disabled, or another pod reached it first
  }
  const parent = process.ppid; // stop waiting if the parent pid changes, because the test process has then died
  const neverNotified = new Int32Array(new SharedArrayBuffer(4));
  while (existsSync(pausedFile(folder)) && process.ppid === parent) Atomics.wait(neverNotified, 0, 0, POLL_MS);
}
