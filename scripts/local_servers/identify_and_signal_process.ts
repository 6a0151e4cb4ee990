// Identifies a process by its pid and start time, so that a signal never reaches an unrelated process that reused the
// pid. A zombie process counts as exited.
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import type { ProcessRecord } from './servers.types.js';

const STOP_GRACE_MS = 10_000;
const POLL_MS = 25;

export const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns an opaque value for the start time of the process, or undefined if the process does not exist. */
export function processStartTime(pid: number): string | undefined {
  return existsSync('/proc/self/stat') ? startTimeFromProc(pid) : startTimeFromPs(pid);
}

function startTimeFromProc(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // The command name is in parentheses and can contain spaces and parentheses, so parse from the last `)`.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    // The main thread of a killed process can be a zombie while other threads still hold its ports.
    if (fields[0] === 'Z' && readdirSync(`/proc/${pid}/task`).length <= 1) return undefined;
    const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
    return `${boot}:${fields[19]}`;
  } catch {
    return undefined;
  }
}

function startTimeFromPs(pid: number): string | undefined {
  try {
    const line = execFileSync('ps', ['-o', 'stat=,lstart=', '-p', String(pid)], { encoding: 'utf8' }).trim();
    const [stat, ...start] = line.split(/\s+/);
    return stat === undefined || stat.startsWith('Z') ? undefined : start.join(' ');
  } catch {
    return undefined;
  }
}

export function identifyProcess(pid: number): ProcessRecord {
  const birth = processStartTime(pid);
  if (birth === undefined) throw new Error(`process ${pid} exited immediately after starting`);
  return { pid, birth };
}

export const isAlive = (record: ProcessRecord): boolean => processStartTime(record.pid) === record.birth;

/** Sends the signal if the recorded process is still alive. Returns whether it was sent. */
export function signal(record: ProcessRecord, name: NodeJS.Signals): boolean {
  if (!isAlive(record)) return false;
  try {
    process.kill(record.pid, name);
    return true;
  } catch {
    return false;
  }
}

/** Sends SIGSTOP and waits until every thread has stopped. Until then, a thread could still serve a request. */
export function freeze(record: ProcessRecord): void {
  if (signal(record, 'SIGSTOP')) while (!isSuspended(record.pid));
}

function isSuspended(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).every((thread) => {
      const stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'latin1');
      return stat.slice(stat.lastIndexOf(')') + 2).startsWith('T');
    });
  } catch {
    return true; // the process has exited, or this OS has no /proc
  }
}

/** Signals the process and waits for it to exit. Sends SIGKILL after `STOP_GRACE_MS`. */
export async function terminateProcess(record: ProcessRecord, first: NodeJS.Signals = 'SIGTERM'): Promise<void> {
  if (!signal(record, first)) return;
  // A suspended process cannot handle the signal until it resumes.
  signal(record, 'SIGCONT');
  const deadline = Date.now() + STOP_GRACE_MS;
  while (isAlive(record)) {
    if (Date.now() > deadline) signal(record, 'SIGKILL');
    await pause(POLL_MS);
  }
}
