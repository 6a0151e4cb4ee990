/**
 * The user's selection. It contains single jobs and groups, such as all dead jobs with the same error. A group is
 * stored as a filter, not as its visible rows. An action on a group excludes jobs that started to match the filter
 * after the list was loaded.
 */
import type { BulkFilter, Count, DeathClass, Job } from '../../../admin/contract/index.js';
import { exactly, sumOf } from '../ui_text/numbers.js';
import { store, useStore } from './observable_value.js';

export interface SelectionItem extends Count {
  id: string;
  /** Label for the selection bar and dialogs. */
  name: string;
  target: string;
  death?: DeathClass;
  /**
   * For a single job: when it became DEAD. The server uses this time to detect that the job was retried and failed
   * again in the meantime.
   */
  closed_at?: string;
  /** Set for a group. A single job is identified by `id`. */
  filter?: BulkFilter;
  /**
   * When the displayed list was read, in database time. A bulk action ignores jobs that started to match `filter` after
   * this time.
   */
  seen_at: number;
}

export const totalOf = (chosen: readonly SelectionItem[]): Count => sumOf(chosen);

const selection = store<readonly SelectionItem[]>([]);
export const useSelection = (): readonly SelectionItem[] => useStore(selection);
export const isSelected = (id: string): boolean => selection.get().some((item) => item.id === id);
export const clearSelection = (): void => selection.set([]);
export const unselect = (id: string): void => selection.set(selection.get().filter((item) => item.id !== id));

/** Creates the selection item for a single job. */
export const toSelectionItem = (
  { _id: id, target, death, closed_at }: Job,
  name: string,
  seen_at: number,
): SelectionItem => ({
  id,
  ...exactly(1),
  name,
  target,
  death: death?.class,
  closed_at,
  seen_at,
});

/**
 * Selects or deselects a job or a group. Selecting a group deselects the single jobs that it contains. `covered`
 * returns true for the ids of those jobs.
 */
export function toggle(item: SelectionItem, covered: (id: string) => boolean = () => false): void {
  const others = selection.get().filter(({ id }) => id !== item.id);
  selection.set(others.length < selection.get().length ? others : [...others.filter(({ id }) => !covered(id)), item]);
}
