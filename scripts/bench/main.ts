// Entry point of `npm run bench`. See arguments.ts for the options and compare_variants.ts for the method. Exits with
// code 1 if a result misses its threshold, except with `--quick`.
import { up } from '../local_servers/start_and_stop_servers.js';
import type { Bench, BenchContext } from './bench.types.js';
import { parseArguments, USAGE } from './arguments.js';
import { BENCHES } from './benchmark_list.js';
import type { BenchResult } from './compare_variants.js';
import { asMarkdown, asText } from './report.js';

const PRINT = { text: asText, markdown: asMarkdown, json: (result: BenchResult): string => JSON.stringify(result) };

async function main(): Promise<number> {
  const options = parseArguments(process.argv.slice(2), [...BENCHES.keys()]);
  if ('error' in options) {
    console.error(`${options.error}\n${USAGE}\n${[...BENCHES.values()].map(describe).join('\n')}`);
    return 2;
  }
  const log = (line: string): void => void process.stderr.write(`${line}\n`);
  const { mongoUri, kafkaBrokers, redisUrl } = await up(['mongo', 'kafka', 'redis'], log);
  const context: BenchContext = {
    mongoUri: mongoUri!,
    kafkaBrokers: kafkaBrokers!,
    redisUrl: redisUrl!,
    quick: options.quick,
    scale: options.scale,
    rounds: { warmups: 1, rounds: options.rounds },
    log,
    size: (full, quick) => Math.ceil(options.quick ? quick : full * options.scale),
  };
  let missed = 0;
  for (const name of options.names) {
    const result = await runBench(BENCHES.get(name)!, context);
    console.log(PRINT[options.format](result));
    missed += result.ratios.filter(({ reached }) => reached === false).length;
  }
  return missed > 0 && !options.quick ? 1 : 0;
}

async function runBench(bench: Bench, context: BenchContext): Promise<BenchResult> {
  context.log(`${bench.name}: ${bench.description}`);
  return { bench: bench.name, ...(await bench.run(context)) };
}

const describe = ({ name, description }: Bench): string => `  ${name.padEnd(18)} ${description}`;

// Exit explicitly, because the other queue libraries leave timers and sockets open after they stop.
process.exit(await main());
