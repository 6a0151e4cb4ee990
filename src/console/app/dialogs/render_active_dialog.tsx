/** Renders the open dialog, if any. */
import type { ReactNode } from 'react';
import { useActiveDialog } from '../state/active_dialog.js';
import { CancelWaiting } from './cancel_waiting_jobs.js';
import {
  Cancel,
  Pause,
  DrainPodDialog,
  Resume,
  RunNow,
  ScheduleActionDialog,
  CronOverrideDialog,
} from './single_item_actions.js';
import { SearchDialog } from './search.js';
import { Help } from './help.js';
import { SkipDialog } from './skip_dead_jobs.js';
import { Retry } from './retry_dead_jobs.js';

export function ActiveDialog(): ReactNode {
  const dialog = useActiveDialog();
  if (!dialog) return null;
  switch (dialog.kind) {
    case 'retry':
      return <Retry selection={dialog.selection} rest={dialog.rest} />;
    case 'skip':
      return <SkipDialog selection={dialog.selection} />;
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
      return <CronOverrideDialog schedule={dialog.schedule} />;
    case 'pod_drain':
    case 'pod_undrain':
      return <DrainPodDialog pod={dialog.pod} undrain={dialog.kind === 'pod_undrain'} />;
    case 'search':
      return <SearchDialog text={dialog.text} />;
    case 'help':
      return <Help />;
    default:
      return <ScheduleActionDialog kind={dialog.kind} schedule={dialog.schedule} />;
  }
}
