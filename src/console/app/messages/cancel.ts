/** What it means to cancel waiting jobs, before and after. */
import type { Count, Target } from '../../../admin/contract/index.js';
import { countText, numberOf, plural, verb } from './numbers.js';
import type { Check, Outcome, WatchWords } from './retry.js';

/** `waiting`: how many there are now, or why nobody knows; missing while they are counted. */
export function cancelChecks(
  waiting: Count | Error | undefined,
  target: Pick<Target, 'name' | 'state'> | undefined,
): Check[] {
  if (waiting instanceof Error) {
    const text = `They could not be counted: ${waiting.message}. Close this and try again.`;
    return [{ icon: 'late', careful: true, text }];
  }
  if (!waiting) return [{ icon: 'late', careful: false, text: 'Counting them…' }];
  if (numberOf(waiting) === 0 && waiting.at_least) {
    return [{ icon: 'late', careful: true, text: 'None was found in time among so many: choose the jobs themselves.' }];
  }
  if (numberOf(waiting) === 0) return [{ icon: 'well', careful: false, text: 'None of them waits any more.' }];
  const [it, them] = [verb(waiting, 'It', 'They'), verb(waiting, 'it', 'them')];
  return [
    {
      icon: 'dead',
      careful: true,
      text: `${it} never ${verb(waiting, 'runs', 'run')}, and nobody can bring ${them} back.`,
    },
    { icon: 'well', careful: false, text: 'What is being sent right now is left alone.' },
    ...(target ? [instead(target, them)] : []),
  ];
}

const instead = ({ name, state }: Pick<Target, 'name' | 'state'>, them: string): Check => ({
  icon: 'paused',
  careful: false,
  text:
    state === 'paused'
      ? `Nothing runs while ${name} is paused: you can also leave ${them}.`
      : `To hold ${them} up instead, pause ${name}.`,
});

/**
 * `done`: those that were being sent and have ended; `waiting`: those of them that wait, or are still being sent. `remaining`:
 * others that were not cancelled.
 */
export function cancelledWords({ done, waiting }: Outcome, count: number, remaining?: Count): WatchWords {
  const left = done + waiting;
  const were = `${countText(left)} ${left === 1 ? 'was' : 'were'} being sent and left alone`;
  const now =
    waiting === 0
      ? 'over by now'
      : waiting === left
        ? ''
        : `${countText(waiting)} still ${waiting === 1 ? 'waits' : 'wait'}`;
  return {
    title: `Cancelled ${plural(count, 'job')}.`,
    text: [left > 0 && [were, now].filter(Boolean).join(', '), othersText(remaining)].filter(Boolean).join(' · '),
    over: waiting === 0,
    well: waiting === 0,
  };
}

function othersText(others: Count = { count: 0, at_least: false }): string {
  if (others.count === 0) return others.at_least ? 'others may still wait' : '';
  return `${plural(others, 'other')} still ${verb(others, 'waits', 'wait')}`;
}
