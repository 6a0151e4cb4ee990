import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Returns the call site of `callee` for error messages, relative to the working directory: `at src/orders.ts:12`. */
export function callSite(callee: Function): string {
  const trace: { stack?: string } = {};
  Error.captureStackTrace(trace, callee);
  const location = /^ +at (?:.*\()?(.+:\d+):\d+\)?$/m.exec(trace.stack ?? '')?.[1];
  if (location === undefined) return 'in code';
  return `at ${relative('', location.startsWith('file:') ? fileURLToPath(location) : location)}`;
}
