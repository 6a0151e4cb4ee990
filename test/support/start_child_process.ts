/** Starts child processes for tests, captures their output, and stops them. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { CHECKOUT, compiledPathOf } from './compile_for_child_processes.js';

export interface Child {
  readonly process: ChildProcess;
  /** Returns everything that the process has written to stdout and stderr so far. */
  output(): string;
  /** Resolves when the output contains `text`. Rejects if the process exits first. */
  waitForOutput(text: string): Promise<void>;
  /** Sends the signal (default SIGTERM) and waits for the process to exit. */
  end(signal?: NodeJS.Signals): Promise<{ code: number | null; signal: NodeJS.Signals | null }>;
}

/** Runs a TypeScript file from `src` or `test/support` as a child process. */
export function startChild(path: string, env: Record<string, string>): Child {
  return startNode([compiledPathOf(path)], env);
}

/** Starts Node with `args`. Pass `node: 'node'` to use the binary on the child's PATH instead of the current one. */
export function startNode(
  args: readonly string[],
  env: Record<string, string>,
  { cwd = CHECKOUT, node = process.execPath } = {},
): Child {
  const child = spawn(node, args, {
    cwd,
    env: { ...process.env, NODE_OPTIONS: '', ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let output = '';
  const listeners = new Set<() => void>();
  const onData = (chunk: Buffer): void => {
    output += chunk.toString();
    for (const listener of listeners) listener();
  };
  child.stdout.on('data', onData);
  child.stderr.on('data', onData);
  const exited = once(child, 'close') as Promise<[number | null, NodeJS.Signals | null]>;
  return {
    process: child,
    output: () => output,
    waitForOutput: (text) =>
      new Promise((resolve, reject) => {
        const checkOutput = (): void => {
          if (!output.includes(text)) return;
          listeners.delete(checkOutput);
          resolve();
        };
        listeners.add(checkOutput);
        void exited.then(() =>
          reject(new Error(`the process exited before it printed ${JSON.stringify(text)}:\n${output}`)),
        );
        checkOutput();
      }),
    end: async (signal = 'SIGTERM') => {
      if (child.exitCode === null && child.signalCode === null) child.kill(signal);
      const [code, exitSignal] = await exited;
      return { code, signal: exitSignal };
    },
  };
}
