/** What is being asked before something changes. One at a time, over whatever view is open. */
import type { Job, Schedule } from '../../../admin/contract/index.js';
import type { Pick } from './selection.js';
import { store, useStore } from './store.js';

export type Question =
  | {
      kind: 'retry' | 'remove';
      picks: readonly Pick[];
      /** Those that are asked for after the first five. */ rest?: boolean;
    }
  | { kind: 'cancel_waiting'; picks: readonly Pick[] }
  | { kind: 'cancel' | 'run_now'; job: Subset<Job, '_id' | 'key' | 'target'> }
  | { kind: 'pause' | 'resume'; target: string }
  | { kind: 'schedule_run' | 'schedule_on' | 'schedule_off' | 'schedule_time'; schedule: Schedule }
  | { kind: 'pod_quiet' | 'pod_wake'; pod: string }
  | { kind: 'find'; text?: string }
  | { kind: 'help' };

type Subset<T, K extends keyof T> = { [P in K]: T[P] };

const question = store<Question | undefined>(undefined);
export const useQuestion = (): Question | undefined => useStore(question);
export const ask = (next: Question): void => question.set(next);
export const asked = (): boolean => question.get() !== undefined;
export const close = (): void => question.set(undefined);
