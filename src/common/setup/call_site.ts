import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Where `called` was called from, for messages: `at src/orders.ts:12`, from the folder that the process runs in. */
export function callSite(called: Function): string {
  const here: { stack?: string } = {};
  Error.captureStackTrace(here, called);
  const place = /^ +at (?:.*\()?(.+:\d+):\d+\)?$/m.exec(here.stack ?? '')?.[1];
  if (place === undefined) return 'in code';
  return `at ${relative('', place.startsWith('file:') ? fileURLToPath(place) : place)}`;
}
