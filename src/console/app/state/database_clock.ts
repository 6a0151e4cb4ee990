/**
 * Estimates the database's time by adding an offset to the browser's time.
 *
 * The offset is unknown at startup, and it changes if the browser's clock is adjusted. So the age of loaded data is
 * measured without the offset.
 */
import { store } from './observable_value.js';

const TICK_MS = 5_000;

let offsetMs = 0;
/** The current database time, updated every few seconds. */
export const tick = store(Date.now());

/** Sets the clock offset from a database time that was just received. */
export function setClock(at: string): void {
  offsetMs = Date.parse(at) - Date.now();
  tick.set(now());
}

export const browserTime = (): number => Date.now();
/** Converts a browser timestamp to database time. */
export const databaseTime = (browser_time: number): number => browser_time + offsetMs;
export const now = (): number => databaseTime(browserTime());

/**
 * Age of a browser timestamp in ms. A future timestamp means the clock was set back, so it counts as infinitely old.
 */
export function ageOf(browser_time: number): number {
  const age = browserTime() - browser_time;
  return age < 0 ? Infinity : age;
}

/**
 * Returns the difference between the system clock and the page's monotonic clock. It changes only if the system clock
 * is adjusted or the computer sleeps, so a change reveals a clock jump.
 */
const readTimeOrigin = (): number => browserTime() - performance.now();
const timeOrigin = store(readTimeOrigin());
export const onClockJump = timeOrigin.subscribe;

setInterval(() => {
  if (Math.abs(readTimeOrigin() - timeOrigin.get()) > 1_000) timeOrigin.set(readTimeOrigin());
  if (!document.hidden) tick.set(now());
}, TICK_MS);
