/** What becomes of the jobs that were just changed. It stays until somebody closes it. */
import type { ReactNode } from 'react';
import { ask } from '../state/question.js';
import { totalOf } from '../state/selection.js';
import { stopWatching, useWatched, type Said, type Watched } from '../state/watch.js';
import { countText } from '../messages/numbers.js';
import { cancelledWords } from '../messages/cancel.js';
import { jobsOf, watchWords } from '../messages/retry.js';
import { Icon } from './icon.js';

export function WatchBar(): ReactNode {
  const watched = useWatched();
  return (
    <div className="watch" role="status">
      {watched && (
        <div>
          {'change' in watched ? <Changed {...watched} /> : <Words {...watched} />}
          <button type="button" className="quiet" aria-label="Close" onClick={stopWatching}>
            <Icon name="close" />
          </button>
        </div>
      )}
    </div>
  );
}

const Words = ({ title, text }: Said): ReactNode => (
  <p>
    <b>{title}</b> <span>{text}</span>
  </p>
);

function Changed({ change, count, outcome, rest = [], left, remaining }: Watched): ReactNode {
  const retried = change === 'retry';
  const words = retried ? watchWords(outcome, count, left) : cancelledWords(outcome, count, remaining);
  const { over, well } = words;
  const goOn = (): void =>
    ask(retried ? { kind: 'retry', picks: rest, rest: true } : { kind: 'cancel_waiting', picks: rest });
  return (
    <>
      <Words {...words} />
      {retried && !over && (
        <progress
          max={jobsOf(outcome)}
          value={jobsOf(outcome) - outcome.waiting - outcome.running}
          aria-label="Ended"
        />
      )}
      {(retried ? well : !over) && rest.length > 0 && (
        <button type="button" className="button main" onClick={goOn}>
          {retried ? 'Retry' : 'Cancel'} the other {countText(retried ? totalOf(rest) : outcome.waiting)}…
        </button>
      )}
    </>
  );
}
