/** Bar that shows the number of selected jobs and the actions available for them. */
import type { ReactNode } from 'react';
import type { Status } from '../../../admin/contract/index.js';
import { openDialog } from '../state/active_dialog.js';
import { clearSelection, totalOf, useSelection } from '../state/selected_jobs.js';
import { countText } from '../ui_text/numbers.js';
import { DeadJobActions } from './dead_job_actions.js';
import { ActionButton } from './basic_components.js';

export function SelectionBar({ status }: { status: Status }): ReactNode {
  const selection = useSelection();
  if (selection.length === 0) return null;
  const [only] = selection;
  const isWaiting = status === 'PENDING';
  return (
    <div className="selection" role="region" aria-label="Selection">
      <p>
        <b>{countText(totalOf(selection))} selected</b>{' '}
        {selection.length === 1 && only!.filter && <span>{`all ${isWaiting ? '' : 'with '}${only!.name}`}</span>}
      </p>
      {isWaiting ? (
        <ActionButton minRole="admin" variant="main" onClick={() => openDialog({ kind: 'cancel_waiting', selection })}>
          Cancel…
        </ActionButton>
      ) : (
        <DeadJobActions selection={selection} />
      )}
      <button type="button" className="quiet" onClick={clearSelection}>
        Clear <kbd>esc</kbd>
      </button>
    </div>
  );
}
