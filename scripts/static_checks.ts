// `npm run check`: checks types, lint rules and formatting, running two of these steps concurrently. Prints one line
// per step, and the output of a step only if it failed. Each step is a script of package.json.
import { spawn } from 'node:child_process';
import { once } from 'node:events';

/** The steps that have not started yet. Two steps run at a time, so starting the slowest one first saves time. */
const waiting = ['types', 'lint', 'format:check'];

async function runStep(script: string): Promise<void> {
  const began = performance.now();
  const child = spawn('npm', ['run', '--silent', script], { stdio: ['ignore', 'pipe', 'pipe'] });
  const output: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => output.push(chunk));
  const [code] = (await once(child, 'close')) as [number | null];
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  console.log(`${code === 0 ? 'ok    ' : 'FAILED'} ${script.padEnd(12)} ${seconds.padStart(5)} s`);
  if (code === 0) return;
  console.log(Buffer.concat(output).toString().trimEnd());
  process.exitCode = 1;
}

async function worker(): Promise<void> {
  while (waiting.length > 0) await runStep(waiting.shift()!);
}

await Promise.all([worker(), worker()]);
