/**
 * Finds a time zone's daylight saving transitions. It uses no engine code, so that it can serve as an independent
 * reference.
 */
const HOUR = 3_600_000;
const DAY = 24 * HOUR;

export interface DstTransition {
  /** The time, in ms since the epoch, at which the new UTC offset takes effect. */
  at: number;
  /**
   * The local time at the transition, with the old UTC offset (`before`) and with the new one (`after`). Each is
   * encoded as if it were a UTC timestamp.
   */
  before: number;
  after: number;
}

/** Returns the zone's UTC offset at the instant, in ms. */
function offsetAt(zone: string, instant: number): number {
  const format = new Intl.DateTimeFormat('en-US', { timeZone: zone, timeZoneName: 'longOffset' });
  const name = format.formatToParts(instant).find(({ type }) => type === 'timeZoneName')!.value;
  const [, sign, hours, minutes] = /^GMT([+-])(\d\d):(\d\d)$/.exec(name) ?? [];
  return sign === undefined ? 0 : Number(`${sign}1`) * (Number(hours) * HOUR + Number(minutes) * 60_000);
}

export function findDstTransitions(zone: string, year: number): DstTransition[] {
  const changes: DstTransition[] = [];
  for (let day = Date.UTC(year, 0, 1); day < Date.UTC(year + 1, 0, 1); day += DAY) {
    const [old, fresh] = [offsetAt(zone, day), offsetAt(zone, day + DAY)];
    if (old === fresh) continue;
    let [low, high] = [day, day + DAY];
    while (high - low > 1_000) {
      const middle = low + Math.floor((high - low) / 2_000) * 1_000;
      if (offsetAt(zone, middle) === old) low = middle;
      else high = middle;
    }
    changes.push({ at: high, before: high + old, after: high + fresh });
  }
  return changes;
}
