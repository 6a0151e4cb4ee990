// Parses the command line of `npm run bench`.
export const USAGE = 'usage: npm run bench -- <name…> | all [--json | --markdown] [--quick] [--scale F] [--rounds N]';

export interface BenchOptions {
  names: string[];
  /** Output format. Default: `text`. */
  format: 'text' | 'json' | 'markdown';
  quick: boolean;
  scale: number;
  rounds: number;
}

const QUICK_ROUNDS = 1;
/** The default number of rounds. With fewer, the median is unreliable. */
const ROUNDS = 5;

export function parseArguments(args: readonly string[], known: readonly string[]): BenchOptions | { error: string } {
  const options: BenchOptions = { names: [], format: 'text', quick: false, scale: 1, rounds: 0 };
  const remaining = [...args];
  for (let arg = remaining.shift(); arg !== undefined; arg = remaining.shift()) {
    if (arg === '--json' || arg === '--markdown') options.format = arg === '--json' ? 'json' : 'markdown';
    else if (arg === '--quick') options.quick = true;
    else if (arg === '--scale' || arg === '--rounds') {
      const value = Number(remaining.shift());
      const valid = arg === '--scale' ? value > 0 && value <= 100 : Number.isInteger(value) && value >= 1;
      if (!valid)
        return {
          error: `${arg}: expected ${arg === '--scale' ? 'a number above 0, up to 100' : 'a positive integer'}`,
        };
      options[arg === '--scale' ? 'scale' : 'rounds'] = value;
    } else if (arg === 'all') options.names.push(...known);
    else if (known.includes(arg)) options.names.push(arg);
    else return { error: `unknown benchmark "${arg}"` };
  }
  if (options.names.length === 0) return { error: 'specify at least one benchmark, or "all"' };
  options.names = [...new Set(options.names)];
  options.rounds ||= options.quick ? QUICK_ROUNDS : ROUNDS;
  return options;
}
