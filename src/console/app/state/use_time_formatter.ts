/**
 * Provides a time formatter that updates every few seconds, so that texts like "4 min ago" stay current.
 *
 * Keep this code out of database_clock.ts, which loads before the first API requests are sent. The first use of `Intl`
 * takes about 100 ms and would delay those requests.
 */
import { useMemo } from 'react';
import { settings } from '../settings_from_server.js';
import { createTimeFormatter, type TimeFormatter } from '../ui_text/dates_and_durations.js';
import { tick } from './database_clock.js';
import { zoneChoice } from './preferences.js';
import { useStore } from './observable_value.js';

const DEFAULT_ZONE = settings.zone || Intl.DateTimeFormat().resolvedOptions().timeZone;

export function useTimes(): TimeFormatter {
  const at = useStore(tick);
  const choice = useStore(zoneChoice);
  return useMemo(() => createTimeFormatter(at, choice === 'utc' ? 'UTC' : DEFAULT_ZONE), [at, choice]);
}
