/** What is selected, and what can be done with it. */
import type { ReactNode } from 'react';
import type { Status } from '../../../admin/contract/index.js';
import { ask } from '../state/question.js';
import { selectNothing, totalOf, useSelection } from '../state/selection.js';
import { countText } from '../messages/numbers.js';
import { Decide } from './decide.js';
import { Change } from './small.js';

export function SelectionBar({ status }: { status: Status }): ReactNode {
  const picks = useSelection();
  if (picks.length === 0) return null;
  const [only] = picks;
  const waits = status === 'PENDING';
  return (
    <div className="selection" role="region" aria-label="Selection">
      <p>
        <b>{countText(totalOf(picks))} selected</b>{' '}
        {picks.length === 1 && only!.filter && <span>{`all ${waits ? '' : 'with '}${only!.name}`}</span>}
      </p>
      {waits ? (
        <Change needs="admin" look="main" onClick={() => ask({ kind: 'cancel_waiting', picks })}>
          Cancel…
        </Change>
      ) : (
        <Decide picks={picks} />
      )}
      <button type="button" className="quiet" onClick={selectNothing}>
        Clear <kbd>esc</kbd>
      </button>
    </div>
  );
}
