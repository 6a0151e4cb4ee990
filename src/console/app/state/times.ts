/**
 * How times are told. Words like "4 min ago" are made anew every few seconds. Apart from the clock, because the first use
 * of `Intl` takes a browser a tenth of a second: the page has asked its first questions by then.
 */
import { useMemo } from 'react';
import { settings } from '../settings.js';
import { times, type Times } from '../messages/times.js';
import { tick } from './clock.js';
import { zoneChoice } from './preferences.js';
import { useStore } from './store.js';

const OWN_ZONE = settings.zone || Intl.DateTimeFormat().resolvedOptions().timeZone;

export function useTimes(): Times {
  const at = useStore(tick);
  const choice = useStore(zoneChoice);
  return useMemo(() => times(at, choice === 'utc' ? 'UTC' : OWN_ZONE), [at, choice]);
}
