/** What a retry may do, said before it is done. */
import type { Count, Target, TargetDetail } from '../../../admin/contract/index.js';
import { countText, numberOf, plural, verb } from './numbers.js';
import { msOf } from './times.js';

export interface Check {
  icon: 'well' | 'late' | 'paused' | 'behind' | 'dead';
  /** Needs a second look. */
  careful: boolean;
  text: string;
  /** A tick that is asked for. */
  confirm?: string;
}

/** Of the newest `looked`: those with a later version of their key that was sent already. */
export interface Newer {
  count: number;
  looked: number;
  /** Some have a key, of which newer versions may have gone out. */
  keyed: boolean;
  /** Some key has more jobs than one answer tells, and those told are no newer ones that were sent. */
  more: boolean;
  /** When the first of them died. */
  died_at: number;
}

interface Facts {
  total: Count;
  /** Of the selection, whose receiver may have them. */
  doubtful: Count;
  newer?: Newer;
  target?: Target & Pick<TargetDetail, 'settings'>;
  now: number;
}

export function retryChecks({ total, doubtful, newer, target, now }: Facts): Check[] {
  const them = verb(doubtful, 'it', 'them');
  const who = numberOf(doubtful) < numberOf(total) ? `${countText(doubtful)} of them` : verb(total, 'It', 'They');
  const checks: Check[] = [
    numberOf(doubtful) > 0
      ? {
          icon: 'late',
          careful: true,
          text: `${who} may have arrived already. Ask the receiver first: it could get ${them} twice.`,
          confirm: `The receiver does not have ${them}, or can get ${them} twice`,
        }
      : { icon: 'well', careful: false, text: refusedText(target) },
  ];
  if (newer && newer.count > 0) {
    const { count, looked } = newer;
    const some = looked < numberOf(total) ? `Of the newest ${looked}, ${count}` : countText(count);
    const late = `${some} ${verb(count, 'has', 'have')} a newer version of ${verb(count, 'its', 'their')} key`;
    checks.push({ icon: 'behind', careful: true, text: `${late}. The receiver gets the older one after it.` });
  } else if (newer?.keyed && !(seenAll(newer, total) && now - newer.died_at < keptFor(target)))
    checks.push({
      icon: 'behind',
      careful: false,
      text: 'Has a newer version of its key gone out already? The receiver gets the older one after it.',
    });
  const works = target && targetCheck(target, total, now);
  return works ? [...checks, works] : checks;
}

const seenAll = ({ looked, more }: Newer, total: Count): boolean => looked >= numberOf(total) && !more;

/** What went out is gone, unless its target keeps it for a while: then all that went out since can still be seen. */
const keptFor = (target: Facts['target']): number => target?.settings?.keep_done_ms ?? 0;

/** At least once, a try before the last may have arrived unheard, and been refused when it came again. */
const refusedText = (target: Target | undefined): string =>
  target?.delivery_mode === 'at_most_once'
    ? 'Nothing can arrive twice: the receiver said no to every try.'
    : 'The receiver said no to the last try.';

/** So long after a pause some pods may not know of it yet: each asks ten seconds after its last answer, which may be slow. */
const PAUSE_MS = 15_000;

function targetCheck({ name, state, since, last_hour }: Target, total: Count, now: number): Check | undefined {
  if (state === 'paused') {
    const waits = verb(total, 'it waits', 'they wait');
    const early = since !== undefined && now - msOf(since) < PAUSE_MS;
    const text = early
      ? `${name} has just been paused: wait fifteen seconds, or some may still go out.`
      : `${name} is paused: ${waits} until it is resumed.`;
    return { icon: 'paused', careful: true, text };
  }
  const { succeeded, failed, dead } = last_hour;
  if (succeeded > 0 && failed + dead > 0) {
    const text = `In the last hour ${plural(succeeded, 'job')} got through, and ${countText(failed + dead)} failed. Is the cause mended?`;
    return { icon: 'late', careful: false, text };
  }
  if (succeeded > 0) {
    return { icon: 'well', careful: false, text: `Others get through: ${plural(succeeded, 'job')} in the last hour.` };
  }
  if (failed + dead === 0) return undefined;
  return { icon: 'late', careful: true, text: 'Nothing got through in the last hour. Is the cause mended?' };
}

/** So many are tried first, and watched. */
export const FIRST = 5;

export interface Outcome {
  done: number;
  waiting: number;
  running: number;
  dead: number;
  /** By people, or by the application. */
  removed: number;
  /** Done, or removed since: nobody knows. */
  gone: number;
}

export interface WatchWords {
  title: string;
  text: string;
  over: boolean;
  well: boolean;
}

/** Of those that were selected, these were not retried. */
export interface LeftOut {
  /** Somebody else had changed them, or they died after they were seen. */
  missed: number;
  /** They were to start before a time that is over. */
  late: Count;
  /** It would be over when their turn comes, at the pace that was asked for. */
  slow: Count;
}

export const jobsOf = ({ done, waiting, running, dead, removed, gone }: Outcome): number =>
  done + waiting + running + dead + removed + gone;

/** What became of `count` retried jobs, or of the first of them, while and after they ran. */
export function watchWords(outcome: Outcome, count: number, left?: LeftOut): WatchWords {
  const { done, waiting, running, dead, removed, gone } = outcome;
  const total = jobsOf(outcome);
  const way = waiting + running;
  const over = way === 0;
  const parts = [
    `${countText(done)} done`,
    way > 0 && `${countText(way)} under way`,
    `${countText(dead)} dead again`,
    removed > 0 && `${countText(removed)} removed`,
    gone > 0 && `${countText(gone)} gone: delivered, too late, or removed since`,
    ...(left ? leftOutTexts(left) : []),
  ];
  const text = `${count > total ? `Of the first ${total}: ` : ''}${parts.filter(Boolean).join(' · ')}`;
  const title = over && count <= total ? endText(outcome) : `Retried ${plural(count, 'job')}.`;
  return { title, text, over, well: over && dead + gone === 0 };
}

const leftOutTexts = ({ missed, late, slow }: LeftOut): (string | false)[] => [
  missed > 0 && missedText(missed),
  numberOf(late) > 0 && `${countText(late)} too late: remove ${verb(late, 'it', 'them')}`,
  numberOf(slow) > 0 &&
    `${countText(slow)} left out: spread like this, ${verb(slow, 'it', 'they')} would come too late`,
];

const missedText = (missed: number): string =>
  `${countText(missed)} left out: somebody was faster, or ${missed === 1 ? 'it' : 'they'} died later`;

function endText({ done, dead, removed, gone }: Outcome): string {
  const total = done + dead + removed + gone;
  const it = total === 1 ? 'It' : `All ${countText(total)}`;
  if (gone > 0) return `${it} ${verb(total, 'has', 'have')} ended.`;
  if (done === total) return `${it} went through.`;
  if (dead === total) return `${it} died again.`;
  if (removed === total) return `${it} ${verb(total, 'was', 'were')} removed.`;
  return `${countText(done)} of ${countText(total)} went through.`;
}

export const removedWords = (count: number, missed: number): { title: string; text: string } => ({
  title: `Removed ${plural(count, 'job')}.`,
  text: missed > 0 ? `${missedText(missed)}.` : '',
});

/** In the audit, behind the reason. */
export function outcomeText(outcome: Outcome, count: number): string {
  const { title, text, over } = watchWords(outcome, count);
  return over && outcome.gone === 0 && !title.startsWith('Retried')
    ? `${title.charAt(0).toLowerCase()}${title.slice(1, -1)}`
    : text;
}
