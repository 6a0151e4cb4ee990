// Parses the command line of `npm run demo`.
import { parseArgs } from 'node:util';

export const USAGE = `usage: npm run demo -- [--orders N] [--receiver auto|kafka|http] [--hints on|off] [--json]
       npm run demo -- notifications [--count N]`;

export interface OrdersOptions {
  readonly demo: 'orders';
  readonly orders: number;
  /** Where the demo sends its events. `auto` means Kafka if it is available, otherwise HTTP. */
  readonly receiver: 'auto' | 'kafka' | 'http';
  readonly hints: 'on' | 'off';
  readonly json: boolean;
}

export type DemoOptions = OrdersOptions | { readonly demo: 'notifications'; readonly count: number };

/** Parses the demo's command line. If an argument is invalid, throws an error that names it. */
export function parseDemoArguments(args: string[]): DemoOptions {
  if (args[0] === 'notifications') {
    const { values } = parseArgs({ args: args.slice(1), options: { count: { type: 'string', default: '1000' } } });
    return { demo: 'notifications', count: wholeNumber('--count', values.count, 100) };
  }
  const options = {
    orders: { type: 'string', default: '200' },
    receiver: { type: 'string', default: 'auto' },
    hints: { type: 'string', default: 'on' },
    json: { type: 'boolean', default: false },
  } as const;
  const { values } = parseArgs({ args, options });
  return {
    demo: 'orders',
    orders: wholeNumber('--orders', values.orders, 1),
    receiver: oneOf('--receiver', values.receiver, ['auto', 'kafka', 'http']),
    hints: oneOf('--hints', values.hints, ['on', 'off']),
    json: values.json,
  };
}

function wholeNumber(flag: string, text: string, min: number): number {
  if (Number.isSafeInteger(Number(text)) && Number(text) >= min) return Number(text);
  throw new Error(`${flag}: expected a whole number of at least ${min}, got ${JSON.stringify(text)}`);
}

function oneOf<const Choice extends string>(flag: string, text: string, choices: readonly Choice[]): Choice {
  if (choices.includes(text as Choice)) return text as Choice;
  throw new Error(`${flag}: expected one of ${choices.join(', ')}, got ${JSON.stringify(text)}`);
}
