/** Renders the open dialog, if any. */
import type { ReactNode } from 'react';
import { useQuestion } from '../state/question.js';
import { CancelWaiting } from './cancel_waiting.js';
import { Cancel, Pause, PodChange, Resume, RunNow, ScheduleChange, ScheduleTime } from './changes.js';
import { Find } from './find.js';
import { Help } from './help.js';
import { Remove } from './remove.js';
import { Retry } from './retry.js';

export function Questions(): ReactNode {
  const dialog = useQuestion();
  if (!dialog) return null;
  switch (dialog.kind) {
    case 'retry':
      return <Retry selection={dialog.selection} rest={dialog.rest} />;
    case 'skip':
      return <Remove selection={dialog.selection} />;
    case 'cancel_waiting':
      return <CancelWaiting selection={dialog.selection} />;
    case 'cancel':
      return <Cancel job={dialog.job} />;
    case 'run_now':
      return <RunNow job={dialog.job} />;
    case 'pause':
      return <Pause target={dialog.target} />;
    case 'resume':
      return <Resume target={dialog.target} />;
    case 'schedule_override':
      return <ScheduleTime schedule={dialog.schedule} />;
    case 'pod_drain':
    case 'pod_undrain':
      return <PodChange pod={dialog.pod} undrain={dialog.kind === 'pod_undrain'} />;
    case 'search':
      return <Find text={dialog.text} />;
    case 'help':
      return <Help />;
    default:
      return <ScheduleChange kind={dialog.kind} schedule={dialog.schedule} />;
  }
}
