/** Bar that shows the number of selected jobs and the actions available for them. */
import type { ReactNode } from 'react';
import type { Status } from '../../../admin/contract/index.js';
import { ask } from '../state/question.js';
import { selectNothing, totalOf, useSelection } from '../state/selection.js';
import { countText } from '../messages/numbers.js';
import { Decide } from './decide.js';
import { Change } from './small.js';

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
        <Change minRole="admin" variant="main" onClick={() => ask({ kind: 'cancel_waiting', selection })}>
          Cancel…
        </Change>
      ) : (
        <Decide selection={selection} />
      )}
      <button type="button" className="quiet" onClick={selectNothing}>
        Clear <kbd>esc</kbd>
      </button>
    </div>
  );
}
