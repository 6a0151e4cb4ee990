/** Runs `npx sidelane` in this process. */
import { command } from '../../src/cli/command.js';

export async function cli(uri: string, ...words: string[]): Promise<{ code: number; output: string }> {
  let output = '';
  const print = (text: string): void => void (output += text);
  const code = await command(words, { env: { MONGO_URI: uri }, say: print, complain: print });
  return { code, output };
}

/** The codes of what `doctor` finds. */
export async function doctorFindings(uri: string, database: string): Promise<string[]> {
  const { output } = await cli(uri, 'doctor', '--json', '--db', database);
  const { findings } = JSON.parse(output) as { findings?: { code: string }[] };
  if (!findings) throw new Error(`doctor failed: ${output}`);
  return findings.map(({ code }) => code);
}
