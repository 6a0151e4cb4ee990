/** Shows the progress and result of the user's last action until the user closes the bar. */
import type { ReactNode } from 'react';
import { ask } from '../state/question.js';
import { totalOf } from '../state/selection.js';
import { stopWatching, useWatched, type Said, type Watched } from '../state/watch.js';
import { countText } from '../messages/numbers.js';
import { cancelledWords } from '../messages/cancel.js';
import { jobsOf, watchWords } from '../messages/retry.js';
import { Icon } from './icon.js';

export function WatchBar(): ReactNode {
  const tracked = useWatched();
  return (
    <div className="action-progress" role="status">
      {tracked && (
        <div>
          {'change' in tracked ? <Progress {...tracked} /> : <Message {...tracked} />}
          <button type="button" className="quiet" aria-label="Close" onClick={stopWatching}>
            <Icon name="close" />
          </button>
        </div>
      )}
    </div>
  );
}

const Message = ({ title, text }: Said): ReactNode => (
  <p>
    <b>{title}</b> <span>{text}</span>
  </p>
);

function Progress({ change, count, outcome, rest = [], left, remaining }: Watched): ReactNode {
  const retried = change === 'retry';
  const message = retried ? watchWords(outcome, count, left) : cancelledWords(outcome, count, remaining);
  const { finished, success } = message;
  const openDialogForRest = (): void =>
    ask(retried ? { kind: 'retry', selection: rest, rest: true } : { kind: 'cancel_waiting', selection: rest });
  return (
    <>
      <Message {...message} />
      {retried && !finished && (
        <progress
          max={jobsOf(outcome)}
          value={jobsOf(outcome) - outcome.waiting - outcome.running}
          aria-label="Finished jobs"
        />
      )}
      {(retried ? success : !finished) && rest.length > 0 && (
        <button type="button" className="button main" onClick={openDialogForRest}>
          {retried ? 'Retry' : 'Cancel'} the remaining {countText(retried ? totalOf(rest) : outcome.waiting)}…
        </button>
      )}
    </>
  );
}
