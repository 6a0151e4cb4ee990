/** Hash router. The view and its filters are stored in the URL fragment, so a shared link opens the same view. */
import { createContext, useContext, useDeferredValue, useLayoutEffect, useRef } from 'react';
import { clearSelection } from './selected_jobs.js';
import { store, useStore } from './observable_value.js';

export interface Route {
  /** Path segments, for example `['jobs', '65f0…']`. */
  path: readonly string[];
  params: Readonly<Record<string, string>>;
}

export function parseRoute(hash: string): Route {
  const [path = '', query = ''] = hash.replace(/^#?\/?/, '').split('?');
  const parts = path.split('/').filter(Boolean);
  return { path: parts.map(decode), params: Object.fromEntries(new URLSearchParams(query)) };
}

/**
 * Decodes a path segment. If the percent-encoding is invalid, as in a truncated link, the segment is returned
 * unchanged. Throwing an error would leave the page blank.
 */
function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

const route = store(parseRoute(location.hash));
/** Reads the route directly from the URL, so it is current even before `hashchange` fires. */
export const requestedRoute = (): Route => parseRoute(location.hash);
export const useRequestedRoute = (): Route => useStore(route);

/** The route of the visible view. It lags behind the URL until the next view's data has loaded. */
export const VisibleRouteContext = createContext(route.get());
export const useVisibleRoute = (): Route => useContext(VisibleRouteContext);

let forward = false;
export function navigate(link: string): void {
  forward = true;
  location.hash = link;
}

/**
 * Returns the current list filters, for building links. They are read from the URL, because the visible view keeps its
 * old filters until the next list has loaded.
 */
export function useFilters(): Route['params'] {
  const [shown, requested] = [useVisibleRoute(), useRequestedRoute()];
  return linkOf(shown) === linkOf(requested) ? requested.params : shown.params;
}

const linkOf = ({ path }: Route): string => `#/${path.map(encodeURIComponent).join('/')}`;
const routeKey = (route: Route): string => JSON.stringify(route);
/** Scroll position of each route when the user left it. */
const scrollPositions = new Map<string, number>();
let followedLink = false;
/** `aria-label` of the element that had the focus before navigation, used to focus the same element afterwards. */
let focusedLabel: string | null | undefined;

history.scrollRestoration = 'manual'; // with 'auto', the browser would scroll before the next view is rendered
addEventListener('click', ({ target, button, metaKey, ctrlKey, shiftKey }) => {
  const opensNewTab = button !== 0 || metaKey || ctrlKey || shiftKey;
  if (!opensNewTab && (target as Element).closest?.('a[href^="#/"]')) forward = true;
});
addEventListener('hashchange', () => {
  scrollPositions.set(routeKey(route.get()), scrollY);
  focusedLabel = document.activeElement?.getAttribute('aria-label');
  followedLink = forward;
  forward = false;
  route.set(parseRoute(location.hash));
});

/**
 * Returns the route to display, and manages scroll and focus. Following a link scrolls to the top. Going back restores
 * the scroll position and focuses the row that the user had opened.
 */
export function useRouteTransition(): Route {
  const shown = useDeferredValue(useRequestedRoute());
  const before = useRef(shown);
  useLayoutEffect(() => {
    const [from, to] = [linkOf(before.current), linkOf(shown)];
    if (before.current !== shown) clearSelection();
    before.current = shown;
    const focus = (selector: string): boolean => {
      const element = document.querySelector<HTMLElement>(selector);
      element?.focus({ preventScroll: true });
      return element !== null;
    };
    if (from === to) {
      if (document.activeElement === document.body && focusedLabel)
        focus(`main [aria-label="${CSS.escape(focusedLabel)}"]`);
      return;
    }
    scrollTo(0, followedLink ? 0 : (scrollPositions.get(routeKey(shown)) ?? 0));
    if (followedLink || !focus(`main a[href="${CSS.escape(from)}"]`)) focus('main');
  }, [shown]);
  return shown;
}
