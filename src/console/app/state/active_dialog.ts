/** Tracks which dialog is open. Only one dialog can be open at a time. */
import type { Job, Schedule } from '../../../admin/contract/index.js';
import type { SelectionItem } from './selected_jobs.js';
import { store, useStore } from './observable_value.js';

export type DialogRequest =
  | {
      kind: 'retry' | 'skip';
      selection: readonly SelectionItem[];
      /** True if the user has already retried a few of the selected jobs as a test. */ rest?: boolean;
    }
  | { kind: 'cancel_waiting'; selection: readonly SelectionItem[] }
  | { kind: 'cancel' | 'run_now'; job: Subset<Job, '_id' | 'key' | 'target'> }
  | { kind: 'pause' | 'resume'; target: string }
  | { kind: 'schedule_run' | 'schedule_enable' | 'schedule_disable' | 'schedule_override'; schedule: Schedule }
  | { kind: 'pod_drain' | 'pod_undrain'; pod: string }
  | { kind: 'search'; text?: string }
  | { kind: 'help' };

type Subset<T, K extends keyof T> = { [P in K]: T[P] };

const activeDialog = store<DialogRequest | undefined>(undefined);
export const useActiveDialog = (): DialogRequest | undefined => useStore(activeDialog);
export const openDialog = (next: DialogRequest): void => activeDialog.set(next);
export const isDialogOpen = (): boolean => activeDialog.get() !== undefined;
export const closeDialog = (): void => activeDialog.set(undefined);
