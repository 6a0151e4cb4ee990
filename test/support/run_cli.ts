/** Runs `npx sidelane` in this process. */
import { runCli } from '../../src/cli/run_cli.js';

export async function cli(uri: string, ...args: string[]): Promise<{ code: number; output: string }> {
  let output = '';
  const print = (text: string): void => void (output += text);
  const code = await runCli(args, { env: { MONGO_URI: uri }, print, printError: print });
  return { code, output };
}

/** Runs `sidelane doctor` and returns the codes of its findings. */
export async function doctorFindings(uri: string, database: string): Promise<string[]> {
  const { output } = await cli(uri, 'doctor', '--json', '--db', database);
  const { findings } = JSON.parse(output) as { findings?: { code: string }[] };
  if (!findings) throw new Error(`doctor failed: ${output}`);
  return findings.map(({ code }) => code);
}
