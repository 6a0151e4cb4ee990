/** Per-browser user state: theme, time zone, access token and live updates. */
import { store, useStore, type Store } from './observable_value.js';

/** A store backed by browser storage. Falls back to memory if storage is disabled. */
export function persistedStore(storage: 'localStorage' | 'sessionStorage', name: string): Store<string> {
  const key = `sidelane.${name}`;
  const read = (): string => {
    try {
      return window[storage].getItem(key) ?? '';
    } catch {
      return '';
    }
  };
  const memory = store(read());
  return {
    ...memory,
    set(value) {
      memory.set(value);
      try {
        if (value === '') window[storage].removeItem(key);
        else window[storage].setItem(key, value);
      } catch {
        // Browser storage is disabled or full. The value stays in memory until the page is closed.
      }
    },
  };
}

/** `light`, `dark`, or empty to follow the system theme. */
const theme = persistedStore('localStorage', 'theme');
/** `utc`, or empty for the console's default time zone. */
export const zoneChoice = persistedStore('localStorage', 'zone');
/** The bearer token that the user entered. It is discarded when the tab closes. */
export const token = persistedStore('sessionStorage', 'token');

const applyTheme = (): void => {
  const { dataset } = document.documentElement;
  if (theme.get() === '') delete dataset['theme'];
  else dataset['theme'] = theme.get();
};
applyTheme();

export function switchTheme(): void {
  const dark = (theme.get() || (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light')) === 'dark';
  theme.set(dark ? 'light' : 'dark');
  applyTheme();
}

export const switchZone = (): void => zoneChoice.set(zoneChoice.get() === 'utc' ? '' : 'utc');

const live = store(true);
export const isLive = live.get;
export const onLive = live.subscribe;
export const useLive = (): boolean => useStore(live);
export const switchLive = (): void => live.set(!live.get());
