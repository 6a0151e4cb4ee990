// Starts a program, redirects its output to a log file, and waits until the log matches `ready`. If the program exits
// early or times out, the error includes the end of the log. A program that times out is killed.
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { terminateProcess, pause, identifyProcess } from './identify_and_signal_process.js';

export interface Launch {
  command: string;
  args: string[];
  env?: NodeJS.ProcessEnv;
  cwd?: string;
  logFile: string;
  ready: RegExp;
  deadlineMs: number;
  /** If true, the program exits when this process exits or is killed (needs `setpriv`). Otherwise it is detached. */
  exitWithParent?: boolean;
}

export interface Launched {
  pid: number;
  ready: RegExpExecArray;
}

const POLL_MS = 20;
const LOG_TAIL_CHARS = 600;
const SETPRIV = '/usr/bin/setpriv';

export async function launch(options: Launch): Promise<Launched> {
  const child = spawnWithLog(options);
  const failed = new Promise<string>((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('exit', (code, signal) => resolve(`exited with ${signal ?? `code ${code}`}`));
  });
  const state: { failure?: string } = {};
  void failed.then((reason) => (state.failure = reason));
  const deadline = Date.now() + options.deadlineMs;
  for (;;) {
    const output = readFileSync(options.logFile, 'utf8');
    const ready = options.ready.exec(output);
    if (ready !== null && child.pid !== undefined) return unrefChild(child, child.pid, ready);
    if (state.failure !== undefined) throw launchError(options, state.failure, output);
    if (Date.now() > deadline) {
      if (child.pid !== undefined) await terminateProcess(identifyProcess(child.pid), 'SIGKILL');
      throw launchError(options, `not ready after ${options.deadlineMs / 1000} s`, output);
    }
    await pause(POLL_MS);
  }
}

function spawnWithLog(options: Launch): ChildProcess {
  const log = openSync(options.logFile, 'w');
  const useSetpriv = options.exitWithParent === true && existsSync(SETPRIV);
  try {
    return spawn(useSetpriv ? SETPRIV : options.command, useSetpriv ? setprivArgs(options) : options.args, {
      cwd: options.cwd,
      env: { ...process.env, ...options.env },
      stdio: ['ignore', log, log],
      detached: options.exitWithParent !== true,
    });
  } finally {
    closeSync(log);
  }
}

const setprivArgs = (options: Launch): string[] => ['--pdeathsig', 'KILL', '--', options.command, ...options.args];

/** Lets this process exit while the child is still running. */
function unrefChild(child: ChildProcess, pid: number, ready: RegExpExecArray): Launched {
  child.unref();
  return { pid, ready };
}

function launchError(options: Launch, reason: string, output: string): Error {
  const tail = output.slice(-LOG_TAIL_CHARS).trim().replace(/\s+/g, ' ');
  return new Error(`${options.command}: ${reason}${tail === '' ? '' : ` (${tail})`}`);
}
