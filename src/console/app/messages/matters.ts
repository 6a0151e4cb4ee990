/** One thing to know, in words: as a card for whom it needs, and as a line where the engine deals with it. */
import type { Matter } from '../../../admin/contract/index.js';
import { jobsLink, scheduleLink } from '../state/links.js';
import { podName } from './pods.js';
import { countText, exactly, isOne, numberOf, plural, verb } from './numbers.js';
import type { Times } from './times.js';

export interface MatterWords {
  icon: 'dead' | 'late' | 'paused' | 'pod' | 'retry' | 'limit';
  subject: string;
  title: string;
  text: string;
  /** Goes on from the subject: "webhook:partners cannot be reached since …". */
  line: string;
  since?: string;
  action: string;
  href: string;
}

type Of<Kind extends Matter['kind']> = Extract<Matter, { kind: Kind }>;
type Words = Omit<MatterWords, 'action' | 'href'> & Partial<Pick<MatterWords, 'action' | 'href'>>;

const LOOK = 'Look at them';

const SAY: { [Kind in Matter['kind']]: (matter: Of<Kind>, times: Times) => Words } = {
  dead_jobs: ({ target, since, count, may_have_arrived, error, error_count }) => {
    const allInDoubt = numberOf(may_have_arrived) > 0 && numberOf(may_have_arrived) >= numberOf(count);
    const title = allInDoubt
      ? `${plural(count, 'job')} may have arrived`
      : `${plural(count, 'job')} ${verb(count, 'is', 'are')} dead`;
    const all = numberOf(error_count) >= numberOf(count);
    const said = isOne(count)
      ? 'The error is'
      : all
        ? 'All say'
        : `${countText(error_count)} of them ${verb(error_count, 'says', 'say')}`;
    const doubt = allInDoubt
      ? `Ask the receiver before you retry: it could get ${verb(count, 'it', 'them')} twice.`
      : numberOf(may_have_arrived) > 0
        ? `${countText(may_have_arrived)} may have arrived.`
        : '';
    return {
      icon: 'dead',
      subject: target,
      title,
      text: [`${said} “${error}”.`, doubt].filter(Boolean).join(' '),
      line: `has ${plural(count, 'dead job')}: “${error}”.`,
      since,
      action: isOne(count) ? 'Look at it' : LOOK,
      href: jobsLink({ status: 'DEAD', target }),
    };
  },
  schedule_failed: ({ code, slot, since, error, runs, next_run_at }, { date }) => {
    const each = runs > 1 ? `${plural(runs, 'run')}, the last with ` : '';
    const next = next_run_at ? `The next run is ${when(date(next_run_at))}.` : 'No next run is planned.';
    return {
      icon: 'late',
      subject: code,
      title: `The run of ${date(slot)} failed`,
      text: `${error ? `${each}“${error}”. ` : ''}${next}`,
      line: `failed at ${date(slot)}. ${next}`,
      since,
      action: 'See the runs',
      href: scheduleLink(code),
    };
  },
  schedule_orphaned: ({ code }) => ({
    icon: 'late',
    subject: code,
    title: 'Nobody runs it',
    text: 'This schedule is on, but no live pod declares it. Deploy the code that has it, or switch it off.',
    line: 'is on, but no live pod declares it.',
    action: 'See the schedule',
    href: scheduleLink(code),
  }),
  target_paused: ({ target, since, actor, reason, waiting }, { date }) => ({
    icon: 'paused',
    subject: target,
    title: 'Still paused by hand',
    text: `${actor ? `${actor}: ` : ''}${reason ? `“${reason}”. ` : ''}${waits(waiting)}`,
    line: `was paused ${when(date(since))}${actor ? ` by ${actor}` : ''}. ${waits(waiting)}`,
    since,
    action: 'Resume…',
  }),
  target_down: ({ target, since, reason, waiting, next_probe_at }, { date, clock }) => {
    const idle = numberOf(waiting) === 0;
    const asked = idle ? 'with its next job' : next_probe_at && `at ${clock(next_probe_at, true)}`;
    const next = asked ? `Asked again ${asked}; no attempt is spent.` : '';
    return {
      icon: 'paused',
      subject: target,
      title: 'Cannot be reached',
      text: [`“${reason}”.`, next, waits(waiting)].filter(Boolean).join(' '),
      line: [`cannot be reached since ${date(since)}.`, next, waits(waiting)].filter(Boolean).join(' '),
      since,
      action: 'See what waits',
      href: jobsLink({ status: 'PENDING', target }),
    };
  },
  unserved: ({ partitions }) => {
    const many = exactly(partitions.length);
    return {
      icon: 'dead',
      subject: '',
      title: `Nobody serves ${plural(many, 'partition')}`,
      text: `Their jobs stand still, and more may come. Look at the pods: are enough of them live, and may they take new work?`,
      line: `${plural(many, 'partition')} ${verb(many, 'is', 'are')} being taken over.`,
      action: 'See what waits',
      href: jobsLink({ status: 'PENDING' }),
    };
  },
  unknown_target: ({ target, waiting }) => ({
    icon: 'dead',
    subject: target,
    title: 'No pod knows this target',
    text: `${waits(waiting)} Deploy the code that registers it; if it is gone for good, cancel its jobs.`,
    line: `is known to no live pod. ${waits(waiting)}`,
    action: verb(waiting, 'Look at it', LOOK),
    href: jobsLink({ status: 'PENDING', target }),
  }),
  no_pods: () => ({
    icon: 'dead',
    subject: '',
    title: 'No pod is live',
    text: 'Nothing runs until one starts. Jobs are still accepted, and none is lost.',
    line: 'No pod is live.',
    action: 'See what waits',
    href: jobsLink({ status: 'PENDING' }),
  }),
  backlog: ({ target, oldest_due_at, waiting }, { away }) => ({
    icon: 'late',
    subject: target,
    title: 'Jobs wait too long',
    text: `${waits(waiting)} The first should have run ${away(oldest_due_at)}, and nothing is paused.`,
    line: `is behind. ${waits(waiting)}`,
    since: oldest_due_at,
    action: verb(waiting, 'Look at it', LOOK),
    href: jobsLink({ status: 'PENDING', target }),
  }),
  pod_lost: ({ pod, since }, { date }) => ({
    icon: 'pod',
    subject: podName(pod),
    title: 'A pod went silent',
    text: 'The others take over its work within a minute.',
    line: `went silent ${when(date(since))}. The others take over its work.`,
    since,
    action: 'See the pods',
    href: '#/',
  }),
  retries: ({ waiting }) => ({
    icon: 'retry',
    subject: plural(waiting, 'job'),
    title: `${verb(waiting, 'Waits', 'Wait')} for the next try`,
    text: 'The last one failed.',
    line: `failed and ${verb(waiting, 'is', 'are')} tried again.`,
    action: verb(waiting, 'Look at it', LOOK),
    href: jobsLink({ status: 'PENDING' }),
  }),
  rate_limited: ({ target, waiting }) => ({
    icon: 'limit',
    subject: target,
    title: 'At its limit',
    text: waits(waiting),
    line: `is at its limit. ${waits(waiting)}`,
    action: verb(waiting, 'Look at it', LOOK),
    href: jobsLink({ status: 'PENDING', target }),
  }),
};

export function matterWords(matter: Matter, times: Times): MatterWords {
  const say = SAY[matter.kind] as ((matter: Matter, times: Times) => Words) | undefined;
  const words = say?.(matter, times) ?? unknownWords(matter);
  return { action: 'Look', href: '#/', ...words };
}

/** A newer server may tell of something that this page has no words for. */
const unknownWords = ({ kind }: { kind: string }): Words => {
  const title = kind.replaceAll('_', ' ');
  return {
    icon: 'late',
    subject: '',
    title,
    text: 'Reload this page for the words of the newer version.',
    line: title,
  };
};

const waits = (waiting: { count: number; at_least: boolean }): string =>
  waiting.count === 0 ? 'Nothing waits for it.' : `${plural(waiting, 'job')} ${verb(waiting, 'waits', 'wait')}.`;

/** "at 02:00", "yesterday 18:04", "on 1 Apr, 04:00" */
export const when = (date: string): string =>
  /^\d\d:/.test(date) ? `at ${date}` : /^\d/.test(date) ? `on ${date}` : date;
