/** Changes by people, in words. */
import type { AuditRow } from '../../../admin/contract/index.js';
import { cronText } from './cron.js';
import { countText, plural } from './numbers.js';
import { when } from './matters.js';
import type { Times } from './times.js';

/** Strong parts are names, code is data. */
export type Part = string | { strong: string } | { code: string };

export function auditTitle(rows: readonly AuditRow[], times: Times): string {
  const last = rows[0];
  return last
    ? `The last change was ${when(times.date(last.at))}, by ${last.actor}.`
    : 'Nobody has changed anything yet.';
}

const VERBS: Readonly<Record<string, string>> = {
  'job.retry': 'retried',
  'job.skip': 'removed',
  'job.cancel': 'cancelled',
  'job.run_now': 'started early',
  'jobs.retry': 'retried',
  'jobs.skip': 'removed',
  'jobs.cancel': 'cancelled',
};

export function auditParts({ action, subject, count, detail, jobs = [] }: AuditRow): Part[] {
  const verb = VERBS[action];
  if (verb && action.startsWith('jobs.')) {
    const { target = sameTarget(jobs), error } = filterOf(subject);
    const what = [
      `${verb} ${plural(count, action === 'jobs.cancel' ? 'waiting job' : 'dead job')}`,
      ...(target ? [' of ', { strong: target }] : []),
    ];
    return error ? [...what, ` with “${error}”`] : what;
  }
  if (verb) {
    const [job] = jobs;
    const what = job ? ['a job of ', { strong: job.target }] : ['the job ', { code: subject }];
    return [`${verb} `, ...what, ...(job?.key ? [' with the key ', { code: job.key }] : [])];
  }
  const name = { strong: subject };
  const others: Readonly<Record<string, Part[]>> = {
    'target.pause': ['paused ', name],
    'target.resume': ['resumed ', name],
    'schedule.enable': ['switched on ', name],
    'schedule.disable': ['switched off ', name],
    'schedule.override': ['changed the time of ', name, ...(detail ? [` to ${cronText(detail)}`] : [])],
    'schedule.clear_override': ['gave ', name, ' its own time back'],
    'schedule.run_now': ['started an extra run of ', name],
    'pod.quiet': ['gave no new work to ', name],
    'pod.wake': ['gave new work again to ', name],
  };
  return (
    others[action] ?? [`${action.replaceAll(/[._]/g, ' ')} `, name, ...(count > 1 ? [` (${countText(count)})`] : [])]
  );
}

/** The subject of a bulk action is its filter. */
function filterOf(subject: string): { target?: string; error?: string } {
  try {
    return JSON.parse(subject) as { target?: string };
  } catch {
    return {};
  }
}

function sameTarget(jobs: NonNullable<AuditRow['jobs']>): string | undefined {
  const [first] = jobs;
  return first?.target !== undefined && jobs.every(({ target }) => target === first.target) ? first.target : undefined;
}

/** `Today`, `Yesterday`, `10 Mar`. */
export function dayTitle(at: string, times: Times): string {
  const day = times.day(at);
  return day === times.day(times.now) ? 'Today' : day === times.day(times.now - 86_400_000) ? 'Yesterday' : day;
}
