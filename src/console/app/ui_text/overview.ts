/** Headline and summary texts for the overview page. */
import type { Overview } from '../../../admin/contract/index.js';
import { describeIssue } from './health_issues.js';
import { capitalize, countText, numberWord, plural } from './numbers.js';
import { MINUTE, msOf, formatDuration, type TimeFormatter } from './dates_and_durations.js';

export function overviewTitle(needs: number): string {
  if (needs === 0) return 'Nothing needs attention.';
  return `${capitalize(numberWord(needs))} ${needs === 1 ? 'issue needs' : 'issues need'} attention.`;
}

/**
 * Returns the summary below the overview's headline. The summary includes "You can go back to sleep" if it is night,
 * nothing needs attention, and the data is less than a minute old. The parameter `at` is the time when the data was
 * read.
 */
export function overviewLead(overview: Overview, times: TimeFormatter, at = times.now): string {
  const { needs, handled, last_hour } = overview;
  const done = last_hour.succeeded;
  const throughput =
    done === 0 ? 'No jobs succeeded in the last hour.' : `${plural(done, 'job')} succeeded in the last hour.`;
  if (needs.length > 0)
    return handled.length > 0 ? `Other issues are handled automatically. ${throughput}` : throughput;
  const hour = times.hour(times.now);
  const isNight = hour >= 22 || hour < 6;
  const sleep = isNight && Math.abs(times.now - at) < MINUTE ? ' You can go back to sleep.' : '';
  return `${waitingText(overview, times)} ${throughput}${sleep}`;
}

function waitingText({ targets }: Overview, { now }: TimeFormatter): string {
  const oldest = targets.filter(({ state }) => state === 'open').flatMap(({ oldest_due_at }) => oldest_due_at ?? []);
  const longest = Math.max(0, ...oldest.map((at) => now - msOf(at)));
  return longest < MINUTE
    ? 'Active targets have no backlog.'
    : `The longest wait is under ${formatDuration(longest + MINUTE)}.`;
}

/** A plain-text summary that the on-call engineer can paste into a chat. */
export function overviewForChat({ needs, last_hour }: Overview, times: TimeFormatter, environment: string): string {
  const lines = needs.map((issue) => {
    const { subject, title, text } = describeIssue(issue, times);
    return `- ${subject ? `${subject}: ` : ''}${title}. ${text}`;
  });
  const head = `${environment ? `${environment}, ` : ''}${times.day(times.now)} ${times.clock(times.now)}`;
  const last = `Last hour: ${plural(last_hour.succeeded, 'job')} succeeded, ${countText(last_hour.dead)} dead.`;
  return [`${head}: ${overviewTitle(needs.length)}`, ...lines, last].join('\n');
}
