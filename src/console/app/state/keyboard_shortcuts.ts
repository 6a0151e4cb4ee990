/** Keyboard shortcuts. Destructive actions deliberately have no shortcut. */
import { navigate } from './router.js';
import { switchLive, switchTheme, switchZone } from './preferences.js';
import { openDialog, isDialogOpen } from './active_dialog.js';
import { clearSelection } from './selected_jobs.js';

const VIEWS: Readonly<Record<string, string>> = {
  o: '#/',
  j: '#/jobs',
  t: '#/targets',
  s: '#/schedules',
  a: '#/audit',
};

const click = (selector: string): void => document.querySelector<HTMLElement>(selector)?.click();

/** Focuses the next or previous row. On a job's detail page, opens the next or previous job in the list. */
function step(by: 1 | -1): void {
  const neighbour = document.querySelector<HTMLElement>(by === 1 ? 'a[rel=next]' : 'a[rel=prev]');
  if (neighbour) return neighbour.click();
  const elements = [...document.querySelectorAll<HTMLElement>('main a.key, main summary, .issues .button')].filter(
    (element) => element.checkVisibility(),
  );
  const index = elements.indexOf(document.activeElement as HTMLElement);
  elements[Math.max(0, Math.min(elements.length - 1, index + by))]?.focus();
}

const SHORTCUTS: Readonly<Record<string, () => void>> = {
  j: () => step(1),
  k: () => step(-1),
  x: () => document.activeElement?.closest('li, tr')?.querySelector<HTMLElement>('input[type=checkbox]')?.click(),
  r: () => click('.selection [data-key=r], .actions [data-key=r]'),
  Escape: clearSelection,
  '?': () => openDialog({ kind: 'help' }),
  l: switchLive,
  u: switchZone,
  t: switchTheme,
};

let previousKey = '';
function onKey(event: KeyboardEvent): void {
  const { key, target, metaKey, ctrlKey, altKey } = event;
  const typing = (target as Element).matches('input:not([type=checkbox]), textarea');
  if ((key === 'k' && (metaKey || ctrlKey)) || (key === '/' && !typing)) {
    event.preventDefault();
    if (!isDialogOpen()) openDialog({ kind: 'search' }); // replacing an open dialog would lose the user's input
    return;
  }
  if (metaKey || ctrlKey || altKey || typing || isDialogOpen()) return;
  const view = previousKey === 'g' ? VIEWS[key] : undefined;
  previousKey = key;
  if (view) navigate(view);
  else SHORTCUTS[key]?.();
}

export const listenToKeys = (): void => addEventListener('keydown', onKey);
