/**
 * Texts for the issues on the overview. An issue that needs attention is shown as a card. An issue that the engine
 * handles automatically is shown as one line.
 */
import type { Issue } from '../../../admin/contract/index.js';
import { jobsLink, scheduleLink } from '../state/view_urls.js';
import { podName } from './pods.js';
import { countText, exactly, isOne, numberOf, plural, singularOrPlural } from './numbers.js';
import type { TimeFormatter } from './dates_and_durations.js';

export interface IssueMessage {
  icon: 'dead' | 'late' | 'paused' | 'pod' | 'retry' | 'limit';
  subject: string;
  title: string;
  text: string;
  /** The one-line form, shown after `subject`: "has been unreachable since 03:02." */
  line: string;
  since?: string;
  action: string;
  href: string;
}

type IssueOfKind<Kind extends Issue['kind']> = Extract<Issue, { kind: Kind }>;
type PartialMessage = Omit<IssueMessage, 'action' | 'href'> & Partial<Pick<IssueMessage, 'action' | 'href'>>;

const VIEW_JOBS = 'View jobs';

const FORMATTERS: { [Kind in Issue['kind']]: (issue: IssueOfKind<Kind>, times: TimeFormatter) => PartialMessage } = {
  dead_jobs: ({ target, since, count, may_have_arrived, error, error_count }) => {
    const allUnknown = numberOf(may_have_arrived) > 0 && numberOf(may_have_arrived) >= numberOf(count);
    const title = allUnknown
      ? `${plural(count, 'job')} may have been delivered`
      : `${plural(count, 'job')} ${singularOrPlural(count, 'is', 'are')} dead`;
    const all = numberOf(error_count) >= numberOf(count);
    const errorPrefix = isOne(count)
      ? 'Failed with'
      : all
        ? 'All failed with'
        : `${countText(error_count)} failed with`;
    const deliveryWarning = allUnknown
      ? `Check the receiver first: a retry may duplicate ${singularOrPlural(count, 'it', 'them')}.`
      : numberOf(may_have_arrived) > 0
        ? `${countText(may_have_arrived)} may have been delivered.`
        : '';
    return {
      icon: 'dead',
      subject: target,
      title,
      text: [`${errorPrefix} “${error}”.`, deliveryWarning].filter(Boolean).join(' '),
      line: `has ${plural(count, 'dead job')}: “${error}”.`,
      since,
      action: isOne(count) ? 'View job' : VIEW_JOBS,
      href: jobsLink({ status: 'DEAD', target }),
    };
  },
  schedule_failed: ({ code, slot, since, error, runs, next_run_at }, { date }) => {
    const runsText = runs > 1 ? `${plural(runs, 'run')}, the last with ` : '';
    const next = next_run_at ? `The next run is ${withPreposition(date(next_run_at))}.` : 'No next run is scheduled.';
    return {
      icon: 'late',
      subject: code,
      title: `The run due ${withPreposition(date(slot))} failed`,
      text: `${error ? `${runsText}“${error}”. ` : ''}${next}`,
      line: `failed ${withPreposition(date(slot))}. ${next}`,
      since,
      action: 'View runs',
      href: scheduleLink(code),
    };
  },
  schedule_orphaned: ({ code }) => ({
    icon: 'late',
    subject: code,
    title: 'Orphaned schedule',
    text: 'This schedule is enabled, but no live pod declares it. Deploy the code that declares it, or disable it.',
    line: 'is enabled, but no live pod declares it.',
    action: 'View schedule',
    href: scheduleLink(code),
  }),
  target_paused: ({ target, since, actor, reason, waiting }, { date }) => ({
    icon: 'paused',
    subject: target,
    title: 'Still paused by an admin',
    text: `${actor ? `${actor}: ` : ''}${reason ? `“${reason}”. ` : ''}${waitingText(waiting)}`,
    line: `was paused ${withPreposition(date(since))}${actor ? ` by ${actor}` : ''}. ${waitingText(waiting)}`,
    since,
    action: 'Resume…',
  }),
  target_down: ({ target, since, reason, waiting, next_probe_at }, { date, clock }) => {
    const idle = numberOf(waiting) === 0;
    const probeTime = idle ? 'with the next job' : next_probe_at && `at ${clock(next_probe_at, true)}`;
    const next = probeTime ? `Next probe ${probeTime}; no attempts are used.` : '';
    return {
      icon: 'paused',
      subject: target,
      title: 'Target unreachable',
      text: [`“${reason}”.`, next, waitingText(waiting)].filter(Boolean).join(' '),
      line: [`has been unreachable since ${date(since)}.`, next, waitingText(waiting)].filter(Boolean).join(' '),
      since,
      action: VIEW_JOBS,
      href: jobsLink({ status: 'PENDING', target }),
    };
  },
  unserved: ({ partitions }) => {
    const count = exactly(partitions.length);
    return {
      icon: 'dead',
      subject: '',
      title: `${plural(count, 'partition')} ${singularOrPlural(count, 'has', 'have')} no owner`,
      text: 'Jobs in unowned partitions do not run. Check that enough pods are live and not drained.',
      line: `${plural(count, 'partition')} ${singularOrPlural(count, 'is', 'are')} being taken over.`,
      action: VIEW_JOBS,
      href: jobsLink({ status: 'PENDING' }),
    };
  },
  unknown_target: ({ target, waiting }) => ({
    icon: 'dead',
    subject: target,
    title: 'Target not registered',
    text: `${waitingText(waiting)} Deploy the code that registers the target. If the target is no longer used, cancel its jobs.`,
    line: `is not registered on any live pod. ${waitingText(waiting)}`,
    action: singularOrPlural(waiting, 'View job', VIEW_JOBS),
    href: jobsLink({ status: 'PENDING', target }),
  }),
  no_pods: () => ({
    icon: 'dead',
    subject: '',
    title: 'No live pods',
    text: 'No jobs run until a pod starts. Jobs can still be enqueued, and none are lost.',
    line: 'No live pods.',
    action: VIEW_JOBS,
    href: jobsLink({ status: 'PENDING' }),
  }),
  backlog: ({ target, oldest_due_at, waiting }, { relative }) => ({
    icon: 'late',
    subject: target,
    title: 'Jobs are overdue',
    text: `${waitingText(waiting)} The oldest was due ${relative(oldest_due_at)}, and the target is not paused.`,
    line: `has a backlog. ${waitingText(waiting)}`,
    since: oldest_due_at,
    action: singularOrPlural(waiting, 'View job', VIEW_JOBS),
    href: jobsLink({ status: 'PENDING', target }),
  }),
  pod_lost: ({ pod, since }, { date }) => ({
    icon: 'pod',
    subject: podName(pod),
    title: 'Pod lost',
    text: 'Other pods take over its work within a minute.',
    line: `stopped sending heartbeats ${withPreposition(date(since))}. Other pods take over its work.`,
    since,
    action: 'View pods',
    href: '#/',
  }),
  retries: ({ waiting }) => ({
    icon: 'retry',
    subject: plural(waiting, 'job'),
    title: `Waiting to retry`,
    text: 'The last attempt failed.',
    line: `failed and will be retried.`,
    action: singularOrPlural(waiting, 'View job', VIEW_JOBS),
    href: jobsLink({ status: 'PENDING' }),
  }),
  rate_limited: ({ target, waiting }) => ({
    icon: 'limit',
    subject: target,
    title: 'Rate limited',
    text: waitingText(waiting),
    line: `is rate limited. ${waitingText(waiting)}`,
    action: singularOrPlural(waiting, 'View job', VIEW_JOBS),
    href: jobsLink({ status: 'PENDING', target }),
  }),
};

export function describeIssue(issue: Issue, times: TimeFormatter): IssueMessage {
  const format = FORMATTERS[issue.kind] as ((issue: Issue, times: TimeFormatter) => PartialMessage) | undefined;
  const message = format?.(issue, times) ?? describeUnknownIssue(issue);
  return { action: 'View', href: '#/', ...message };
}

/** Fallback for an issue kind that was added in a newer server version. */
const describeUnknownIssue = ({ kind }: { kind: string }): PartialMessage => {
  const title = kind.replaceAll('_', ' ');
  return {
    icon: 'late',
    subject: '',
    title,
    text: 'The server runs a newer version. Reload the page for details.',
    line: title,
  };
};

const waitingText = (waiting: { count: number; at_least: boolean }): string =>
  waiting.count === 0
    ? 'No jobs are waiting.'
    : `${plural(waiting, 'job')} ${singularOrPlural(waiting, 'is', 'are')} waiting.`;

/** Adds the right preposition to a formatted date: "at 02:00", "yesterday 18:04", "on 1 Apr, 04:00". */
export const withPreposition = (date: string): string =>
  /^\d\d:/.test(date) ? `at ${date}` : /^\d/.test(date) ? `on ${date}` : date;
