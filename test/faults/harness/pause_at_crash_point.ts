/**
 * Pauses the first pod that reaches a crash point. A paused pod blocks its event loop, so the test and the pod
 * communicate through files. The test creates `armed.<point>`, one pod renames it to `paused`, and that pod continues
 * when the test deletes the file.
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

  /** Resolves with true as soon as a pod is paused at the point, or with false after `ms`. */
  async reached(ms: number): Promise<boolean> {
    for (const deadline = performance.now() + ms; performance.now() < deadline; await sleep(POLL_MS))
      if (existsSync(pausedFile(this.folder))) return true;
    return false;
  }

  /** Disarms the breakpoint and resumes the pod. */
  release(): void {
    rmSync(armedFile(this.folder, this.point), { force: true });
    rmSync(pausedFile(this.folder), { force: true });
  }
}

/** Called in the pod at every crash point. If the breakpoint is armed, blocks until the test releases it. */
export function pauseIfArmed(folder: string, point: CrashPoint): void {
  try {
    renameSync(armedFile(folder, point), pausedFile(folder));
  } catch {
    return; // not armed, or another pod was first
  }
  const parent = process.ppid; // changes if the test process is killed, which ends the wait
  const neverNotified = new Int32Array(new SharedArrayBuffer(4));
  while (existsSync(pausedFile(folder)) && process.ppid === parent) Atomics.wait(neverNotified, 0, 0, POLL_MS);
}
