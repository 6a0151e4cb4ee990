/**
 * What is selected. A group is a filter frozen at the time at which it was seen, never the rows that happen to be on the
 * screen: a job that dies later belongs to nobody's selection.
 */
import type { BulkFilter, Count, DeathClass, Job } from '../../../admin/contract/index.js';
import { exactly, sumOf } from '../messages/numbers.js';
import { store, useStore } from './store.js';

export interface Pick extends Count {
  id: string;
  /** In words, for the bar and the dialogs. */
  name: string;
  target: string;
  death?: DeathClass;
  /** Of a single job: when it died of that. It may be retried meanwhile, and die of something else. */
  closed_at?: string;
  /** Of a group; a single job has its id alone. */
  filter?: BulkFilter;
  /** Time of the database when it was seen. */
  seen_at: number;
}

export const totalOf = (chosen: readonly Pick[]): Count => sumOf(chosen);

const picks = store<readonly Pick[]>([]);
export const useSelection = (): readonly Pick[] => useStore(picks);
export const isSelected = (id: string): boolean => picks.get().some((pick) => pick.id === id);
export const selectNothing = (): void => picks.set([]);
export const unselect = (id: string): void => picks.set(picks.get().filter((pick) => pick.id !== id));

/** One job, as it was seen. */
export const pickOf = ({ _id: id, target, death, closed_at }: Job, name: string, seen_at: number): Pick => ({
  id,
  ...exactly(1),
  name,
  target,
  death: death?.class,
  closed_at,
  seen_at,
});

/** `covered`: picks of single jobs that this group holds already. */
export function toggle(pick: Pick, covered: (id: string) => boolean = () => false): void {
  const others = picks.get().filter(({ id }) => id !== pick.id);
  picks.set(others.length < picks.get().length ? others : [...others.filter(({ id }) => !covered(id)), pick]);
}
