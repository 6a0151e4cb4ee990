/** The Retry and Skip buttons for dead jobs. */
import type { ReactNode } from 'react';
import { openDialog } from '../state/active_dialog.js';
import type { SelectionItem } from '../state/selected_jobs.js';
import { ActionButton } from './basic_components.js';

export const DeadJobActions = ({ selection }: { selection: readonly SelectionItem[] }): ReactNode => (
  <>
    <ActionButton variant="main" data-key="r" onClick={() => openDialog({ kind: 'retry', selection })}>
      Retry…
    </ActionButton>
    <ActionButton minRole="admin" onClick={() => openDialog({ kind: 'skip', selection })}>
      Skip…
    </ActionButton>
  </>
);
