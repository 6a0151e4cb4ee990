import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/**
 * The timeout for one npm command. It is shorter than the test's timeout, so that the error names the command that
 * hangs.
 */
const TIMEOUT_MS = 4 * 60_000;

/** Runs npm and returns its stdout. If it fails, the error includes stdout and stderr. */
export async function npm(cwd: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  const options = { cwd, env: { ...process.env, NODE_OPTIONS: '', ...env }, timeout: TIMEOUT_MS };
  try {
    return (await promisify(execFile)('npm', args, options)).stdout;
  } catch (error) {
    const { killed, stdout, stderr } = error as { killed: boolean; stdout: string; stderr: string };
    const failure = killed ? `timed out after ${TIMEOUT_MS / 1_000} s` : 'failed';
    throw new Error(`npm ${args.join(' ')} ${failure}:\n${stdout}\n${stderr}`, { cause: error });
  }
}
