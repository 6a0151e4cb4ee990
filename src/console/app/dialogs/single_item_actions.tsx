/** Confirmation dialogs for actions on a single job, target, schedule or pod. */
import { useState, type ReactNode } from 'react';
import { useQuery } from '../api/response_cache.js';
import { sendAction, getJson } from '../api/client.js';
import type { Job, Overview, Schedule, TargetDetail } from '../../../admin/contract/index.js';
import { useTimes } from '../state/use_time_formatter.js';
import { showNotice } from '../state/action_progress.js';
import { cronText } from '../ui_text/describe_cron.js';
import { explainWait } from '../ui_text/job_lists.js';
import { capitalize } from '../ui_text/numbers.js';
import { podName } from '../ui_text/pods.js';
import { resumeText, pauseReasonText } from '../ui_text/targets.js';
import { Confirm } from './generic_confirmation.js';
import { useFetchOnce } from './use_fetch_once.js';

const path = (...parts: string[]): string => parts.map(encodeURIComponent).join('/');
type JobRef = Pick<Job, '_id' | 'key' | 'target'>;
const nameOf = ({ key, target }: JobRef): string => `${key ?? 'a job'} in ${target}`;

export function Cancel({ job }: { job: JobRef }): ReactNode {
  return (
    <Confirm
      title={`Cancel ${nameOf(job)}?`}
      confirmLabel="Cancel job"
      dismissLabel="Keep job"
      danger
      onConfirm={(reason) => sendAction('POST', path('jobs', job._id, 'cancel'), { reason })}
    >
      <p>
        If the job is running, its handler receives an abort signal within a few seconds. The job is then deleted
        permanently.
      </p>
    </Confirm>
  );
}

export function RunNow({ job }: { job: JobRef }): ReactNode {
  const times = useTimes();
  const onConfirm = async (reason: string | undefined): Promise<void> => {
    const after = await sendAction<Job>('POST', path('jobs', job._id, 'run_now'), { reason });
    if (after.status !== 'PENDING' || !after.wait_reason || after.wait_reason === 'due') return;
    showNotice({ title: `${capitalize(nameOf(job))} has not started:`, text: `${explainWait(after, times).text}.` });
  };
  return (
    <Confirm title={`Run ${nameOf(job)} now?`} confirmLabel="Run now" onConfirm={onConfirm}>
      <p>The job becomes due immediately. Older jobs with the same key still run first.</p>
    </Confirm>
  );
}

export function Pause({ target }: { target: string }): ReactNode {
  return (
    <Confirm
      title={`Pause ${target}?`}
      confirmLabel="Pause"
      reason={{ label: 'Reason and expected duration', placeholder: 'Broker upgrade until 04:00', required: true }}
      onConfirm={(reason) => sendAction('POST', path('targets', target, 'pause'), { reason })}
    >
      <p>
        The pause takes effect within 15 seconds and lasts until the target is resumed. Running jobs continue. Waiting
        jobs use no attempts.
      </p>
    </Confirm>
  );
}

export function Resume({ target }: { target: string }): ReactNode {
  const { data, error } = useFetchOnce(target, () => getJson<TargetDetail>(path('targets', target)));
  const times = useTimes();
  return (
    <Confirm
      title={`Resume ${target}?`}
      confirmLabel="Resume"
      ready={data?.state === 'paused'}
      reason={{ label: 'Reason', placeholder: 'The broker is back', required: true }}
      onConfirm={(reason) => sendAction('POST', path('targets', target, 'resume'), { reason, since: data?.since })}
    >
      {data ? (
        <>
          <p>{pauseReasonText(data, times)}</p>
          {data.state === 'paused' && <p>{resumeText(data, times)}</p>}
        </>
      ) : (
        <p>{error ? `Failed to load the target: ${error.message}. Close this dialog and try again.` : 'Loading…'}</p>
      )}
    </Confirm>
  );
}

const SCHEDULE_ACTIONS = {
  schedule_run: {
    title: (code: string) => `Run ${code} now?`,
    confirmLabel: 'Run now',
    text: 'Starts one extra run in addition to the scheduled runs. If a run is in progress, the extra run waits for it.',
    action: 'run_now',
  },
  schedule_enable: {
    title: (code: string) => `Enable ${code}?`,
    confirmLabel: 'Enable',
    text: 'The schedule runs at its next scheduled time. Runs missed while it was disabled are not made up.',
    action: 'enable',
  },
  schedule_disable: {
    title: (code: string) => `Disable ${code}?`,
    confirmLabel: 'Disable',
    text: 'No new runs are scheduled until the schedule is enabled again. A run in progress continues, and a pending retry still starts.',
    action: 'disable',
  },
} as const;

export function ScheduleActionDialog({
  kind,
  schedule: { code },
}: {
  kind: keyof typeof SCHEDULE_ACTIONS;
  schedule: Schedule;
}): ReactNode {
  const { title, confirmLabel, text, action } = SCHEDULE_ACTIONS[kind];
  return (
    <Confirm
      title={title(code)}
      confirmLabel={confirmLabel}
      onConfirm={(reason) => sendAction('POST', path('schedules', code, action), { reason })}
    >
      <p>{text}</p>
    </Confirm>
  );
}

/** Overrides a schedule's cron expression. Submitting an empty field or the default expression clears the override. */
export function CronOverrideDialog({ schedule }: { schedule: Schedule }): ReactNode {
  const { code, cron, cron_override, timezone, override_timezone = timezone } = schedule;
  const [expression, setExpression] = useState(cron_override ?? cron);
  const usesDefault = expression.trim() === '' || expression.trim() === cron;
  const description = cronText(expression);
  return (
    <Confirm
      title={`Override the cron expression of ${code}?`}
      confirmLabel={usesDefault ? 'Clear override' : 'Override'}
      ready={usesDefault ? cron_override !== undefined : expression.trim() !== cron_override}
      onConfirm={(reason) =>
        usesDefault
          ? sendAction('DELETE', path('schedules', code, 'cron_override'), { reason })
          : sendAction('PUT', path('schedules', code, 'cron_override'), { cron_override: expression.trim(), reason })
      }
    >
      <p>
        The default is {cronText(cron)} <code>{cron}</code> ({timezone}). An override applies until it is cleared. To
        clear it, empty the field.
      </p>
      <label className="field">
        Cron expression
        <input
          className="code"
          value={expression}
          onChange={({ target }) => setExpression(target.value)}
          spellCheck={false}
          autoComplete="off"
        />
        <small>
          {description} ({usesDefault ? timezone : override_timezone})
        </small>
      </label>
    </Confirm>
  );
}

export function DrainPodDialog({ pod, undrain }: { pod: string; undrain: boolean }): ReactNode {
  const name = podName(pod);
  const { data } = useQuery<Pick<Overview, 'pods'>>('overview');
  const hasOtherPods = data?.pods.some((other) => other.live && !other.quiet && other.pod !== pod) ?? true;
  return (
    <Confirm
      title={undrain ? `Undrain ${name}?` : `Drain ${name}?`}
      confirmLabel={undrain ? 'Undrain' : 'Drain'}
      onConfirm={(reason) => sendAction('POST', path('pods', pod, 'quiet'), { quiet: !undrain, reason })}
    >
      <p>
        {undrain
          ? 'The pod takes its share of partitions and long-lane jobs again.'
          : `Running jobs continue. ${hasOtherPods ? 'The other pods take over its partitions and all new jobs' : 'No other pod is available, so no new jobs start'} until this pod is undrained.`}
      </p>
    </Confirm>
  );
}
