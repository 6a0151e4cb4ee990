/** Shows the progress and result of the user's last action until the user closes the bar. */
import type { ReactNode } from 'react';
import { openDialog } from '../state/active_dialog.js';
import { totalOf } from '../state/selected_jobs.js';
import { stopTracking, useTrackedAction, type Notice, type TrackedAction } from '../state/action_progress.js';
import { countText } from '../ui_text/numbers.js';
import { cancelResultMessage } from '../ui_text/cancel_jobs.js';
import { totalJobs, retryProgressMessage } from '../ui_text/retry_jobs.js';
import { Icon } from './icon.js';

export function ActionProgressBar(): ReactNode {
  const tracked = useTrackedAction();
  return (
    <div className="action-progress" role="status">
      {tracked && (
        <div>
          {'change' in tracked ? <Progress {...tracked} /> : <Message {...tracked} />}
          <button type="button" className="quiet" aria-label="Close" onClick={stopTracking}>
            <Icon name="close" />
          </button>
        </div>
      )}
    </div>
  );
}

const Message = ({ title, text }: Notice): ReactNode => (
  <p>
    <b>{title}</b> <span>{text}</span>
  </p>
);

function Progress({ change, count, outcome, rest = [], left, remaining }: TrackedAction): ReactNode {
  const retried = change === 'retry';
  const message = retried ? retryProgressMessage(outcome, count, left) : cancelResultMessage(outcome, count, remaining);
  const { finished, success } = message;
  const openDialogForRest = (): void =>
    openDialog(retried ? { kind: 'retry', selection: rest, rest: true } : { kind: 'cancel_waiting', selection: rest });
  return (
    <>
      <Message {...message} />
      {retried && !finished && (
        <progress
          max={totalJobs(outcome)}
          value={totalJobs(outcome) - outcome.waiting - outcome.running}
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
