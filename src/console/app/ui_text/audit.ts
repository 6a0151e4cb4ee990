/** The texts that the audit log page shows. */
import type { AuditEntry } from '../../../admin/contract/index.js';
import { cronText } from './describe_cron.js';
import { countText, plural } from './numbers.js';
import { withPreposition } from './health_issues.js';
import type { TimeFormatter } from './dates_and_durations.js';

/** A fragment of a sentence: plain text, a name in bold, or an id or key in monospace. */
export type TextPart = string | { strong: string } | { code: string };

export function auditTitle(entries: readonly AuditEntry[], times: TimeFormatter): string {
  const last = entries[0];
  return last
    ? `The last change was ${withPreposition(times.date(last.at))}, by ${last.actor}.`
    : 'No changes recorded yet.';
}

const VERBS: Readonly<Record<string, string>> = {
  'job.retry': 'retried',
  'job.skip': 'skipped',
  'job.cancel': 'cancelled',
  'job.run_now': 'used Run now on',
  'jobs.retry': 'retried',
  'jobs.skip': 'skipped',
  'jobs.cancel': 'cancelled',
};

export function auditParts({ action, subject, count, detail, jobs = [] }: AuditEntry): TextPart[] {
  const verb = VERBS[action];
  if (verb && action.startsWith('jobs.')) {
    const { target = sameTarget(jobs), error } = filterOf(subject);
    const parts = [
      `${verb} ${plural(count, action === 'jobs.cancel' ? 'waiting job' : 'dead job')}`,
      ...(target ? [' in ', { strong: target }] : []),
    ];
    return error ? [...parts, ` with “${error}”`] : parts;
  }
  if (verb) {
    const [job] = jobs;
    const parts = job ? ['a job in ', { strong: job.target }] : ['the job ', { code: subject }];
    return [`${verb} `, ...parts, ...(job?.key ? [' with key ', { code: job.key }] : [])];
  }
  const name = { strong: subject };
  const others: Readonly<Record<string, TextPart[]>> = {
    'target.pause': ['paused ', name],
    'target.resume': ['resumed ', name],
    'schedule.enable': ['enabled ', name],
    'schedule.disable': ['disabled ', name],
    'schedule.override': ['overrode the cron expression of ', name, ...(detail ? [` to run ${cronText(detail)}`] : [])],
    'schedule.clear_override': ['cleared the cron override of ', name],
    'schedule.run_now': ['started an extra run of ', name],
    'pod.quiet': ['drained ', name],
    'pod.wake': ['undrained ', name],
  };
  return (
    others[action] ?? [`${action.replaceAll(/[._]/g, ' ')} `, name, ...(count > 1 ? [` (${countText(count)})`] : [])]
  );
}

/** For a bulk action, the audit entry's `subject` is the filter as JSON. */
function filterOf(subject: string): { target?: string; error?: string } {
  try {
    return JSON.parse(subject) as { target?: string };
  } catch {
    return {};
  }
}

function sameTarget(jobs: NonNullable<AuditEntry['jobs']>): string | undefined {
  const [first] = jobs;
  return first?.target !== undefined && jobs.every(({ target }) => target === first.target) ? first.target : undefined;
}

/** Formats a day heading: `Today`, `Yesterday` or `10 Mar`. */
export function dayTitle(at: string, times: TimeFormatter): string {
  const day = times.day(at);
  return day === times.day(times.now) ? 'Today' : day === times.day(times.now - 86_400_000) ? 'Yesterday' : day;
}
