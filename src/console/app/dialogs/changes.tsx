/** The questions before all other changes: of one job, a target, a schedule, a pod. */
import { useState, type ReactNode } from 'react';
import { useAnswer } from '../api/answers.js';
import { change, read } from '../api/client.js';
import type { Job, Overview, Schedule, TargetDetail } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { tell } from '../state/watch.js';
import { cronText } from '../messages/cron.js';
import { whyItWaits } from '../messages/jobs.js';
import { capital } from '../messages/numbers.js';
import { podName } from '../messages/pods.js';
import { resumeText, whyPaused } from '../messages/targets.js';
import { Confirm } from './confirm.js';
import { useOnce } from './once.js';

const path = (...parts: string[]): string => parts.map(encodeURIComponent).join('/');
type Named = Pick<Job, '_id' | 'key' | 'target'>;
const nameOf = ({ key, target }: Named): string => `${key ?? 'a job'} of ${target}`;

export function Cancel({ job }: { job: Named }): ReactNode {
  return (
    <Confirm
      title={`Cancel ${nameOf(job)}?`}
      yes="Cancel the job"
      no="Let it go on"
      danger
      act={(reason) => change('POST', path('jobs', job._id, 'cancel'), { reason })}
    >
      <p>
        If it runs, its handler is told to stop within a few seconds. Then it is removed, and nobody can bring it back.
      </p>
    </Confirm>
  );
}

export function RunNow({ job }: { job: Named }): ReactNode {
  const times = useTimes();
  const act = async (reason: string | undefined): Promise<void> => {
    const after = await change<Job>('POST', path('jobs', job._id, 'run_now'), { reason });
    if (after.status !== 'PENDING' || !after.wait_reason || after.wait_reason === 'due') return;
    tell({ title: `${capital(nameOf(job))} still waits:`, text: `${whyItWaits(after, times).text}.` });
  };
  return (
    <Confirm title={`Run ${nameOf(job)} now?`} yes="Run it now" act={act}>
      <p>It does not wait for its time. Older jobs of its key still go first.</p>
    </Confirm>
  );
}

export function Pause({ target }: { target: string }): ReactNode {
  return (
    <Confirm
      title={`Pause ${target}?`}
      yes="Pause"
      reason={{ label: 'Reason, and until when', placeholder: 'Broker upgrade until 04:00', required: true }}
      act={(reason) => change('POST', path('targets', target, 'pause'), { reason })}
    >
      <p>
        Within fifteen seconds nothing new starts, until somebody resumes it. What runs now runs on. Waiting costs no
        attempts.
      </p>
    </Confirm>
  );
}

export function Resume({ target }: { target: string }): ReactNode {
  const { data, error } = useOnce(target, () => read<TargetDetail>(path('targets', target)));
  const times = useTimes();
  return (
    <Confirm
      title={`Resume ${target}?`}
      yes="Resume"
      ready={data?.state === 'paused'}
      reason={{ label: 'Reason', placeholder: 'The broker is back', required: true }}
      act={(reason) => change('POST', path('targets', target, 'resume'), { reason, since: data?.since })}
    >
      {data ? (
        <>
          <p>{whyPaused(data, times)}</p>
          {data.state === 'paused' && <p>{resumeText(data, times)}</p>}
        </>
      ) : (
        <p>{error ? `It could not be read: ${error.message}. Close this and try again.` : 'Reading…'}</p>
      )}
    </Confirm>
  );
}

const SCHEDULE = {
  schedule_run: {
    title: (code: string) => `Run ${code} now?`,
    yes: 'Run it',
    text: 'One extra run, beside its usual times. It waits if one runs already.',
    action: 'run_now',
  },
  schedule_on: {
    title: (code: string) => `Switch ${code} on?`,
    yes: 'Switch on',
    text: 'It runs at its next usual time. What it missed is not made up for.',
    action: 'enable',
  },
  schedule_off: {
    title: (code: string) => `Switch ${code} off?`,
    yes: 'Switch off',
    text: 'No new slot comes until somebody switches it on again. What runs now runs on, and a run that waits for its next try still starts.',
    action: 'disable',
  },
} as const;

export function ScheduleChange({
  kind,
  schedule: { code },
}: {
  kind: keyof typeof SCHEDULE;
  schedule: Schedule;
}): ReactNode {
  const { title, yes, text, action } = SCHEDULE[kind];
  return (
    <Confirm
      title={title(code)}
      yes={yes}
      act={(reason) => change('POST', path('schedules', code, action), { reason })}
    >
      <p>{text}</p>
    </Confirm>
  );
}

/** An empty field gives the schedule back the time that stands in its code. */
export function ScheduleTime({ schedule }: { schedule: Schedule }): ReactNode {
  const { code, cron, cron_override, timezone, override_timezone = timezone } = schedule;
  const [line, type] = useState(cron_override ?? cron);
  const own = line.trim() === '' || line.trim() === cron;
  const words = cronText(line);
  return (
    <Confirm
      title={`Change when ${code} runs?`}
      yes={own ? 'Use its own time' : 'Change the time'}
      ready={own ? cron_override !== undefined : line.trim() !== cron_override}
      act={(reason) =>
        own
          ? change('DELETE', path('schedules', code, 'cron_override'), { reason })
          : change('PUT', path('schedules', code, 'cron_override'), { cron_override: line.trim(), reason })
      }
    >
      <p>
        Its code says {cronText(cron)} <code>{cron}</code> ({timezone}). What you write here stands above that until
        somebody takes it back.
      </p>
      <label className="field">
        Cron line
        <input
          className="code"
          value={line}
          onChange={({ target }) => type(target.value)}
          spellCheck={false}
          autoComplete="off"
        />
        <small>
          {words} ({own ? timezone : override_timezone})
        </small>
      </label>
    </Confirm>
  );
}

export function PodChange({ pod, wake }: { pod: string; wake: boolean }): ReactNode {
  const name = podName(pod);
  const { data } = useAnswer<Pick<Overview, 'pods'>>('overview');
  const others = data?.pods.some((other) => other.live && !other.quiet && other.pod !== pod) ?? true;
  return (
    <Confirm
      title={wake ? `Give ${name} new work again?` : `Give ${name} no new work?`}
      yes={wake ? 'Wake it' : 'Let it rest'}
      act={(reason) => change('POST', path('pods', pod, 'quiet'), { quiet: !wake, reason })}
    >
      <p>
        {wake
          ? 'It takes its share of partitions and long jobs again.'
          : `What it runs now runs on. ${others ? 'The other pods take its partitions and all new jobs' : 'There is no other pod: nothing new starts at all'}, until somebody wakes it.`}
      </p>
    </Confirm>
  );
}
