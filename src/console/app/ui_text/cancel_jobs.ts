/** Texts shown before and after waiting jobs are cancelled. */
import type { Count, Target } from '../../../admin/contract/index.js';
import { countText, numberOf, plural, singularOrPlural } from './numbers.js';
import type { Check, Outcome, ProgressMessage } from './retry_jobs.js';

/**
 * Builds the checklist of the Cancel dialog. `waiting` is the number of waiting jobs. It is undefined while the jobs
 * are being counted, and an error if counting failed.
 */
export function cancelChecks(
  waiting: Count | Error | undefined,
  target: Pick<Target, 'name' | 'state'> | undefined,
): Check[] {
  if (waiting instanceof Error) {
    const text = `Failed to count the jobs: ${waiting.message}. Close this dialog and try again.`;
    return [{ icon: 'late', warning: true, text }];
  }
  if (!waiting) return [{ icon: 'late', warning: false, text: 'Counting jobs…' }];
  if (numberOf(waiting) === 0 && waiting.at_least) {
    return [
      {
        icon: 'late',
        warning: true,
        text: 'The scan reached its limit without a match. Select the jobs individually.',
      },
    ];
  }
  if (numberOf(waiting) === 0)
    return [{ icon: 'success', warning: false, text: 'None of these jobs is still waiting.' }];
  const [subject, them] = [singularOrPlural(waiting, 'The job', 'The jobs'), singularOrPlural(waiting, 'it', 'them')];
  return [
    {
      icon: 'dead',
      warning: true,
      text: `${subject} will be deleted permanently and will not run.`,
    },
    { icon: 'success', warning: false, text: 'Jobs that are in flight are not cancelled.' },
    ...(target ? [pauseSuggestion(target, them)] : []),
  ];
}

const pauseSuggestion = ({ name, state }: Pick<Target, 'name' | 'state'>, them: string): Check => ({
  icon: 'paused',
  warning: false,
  text:
    state === 'paused'
      ? `${name} is paused, so you can also leave ${them} waiting.`
      : `To delay ${them} instead, pause ${name}.`,
});

/**
 * Describes the result of a bulk cancel. A job cannot be cancelled while a pod is sending it. The first argument counts
 * such jobs: those that have finished since (`done`) and those that have not (`waiting`). `remaining` counts the other
 * jobs that were not cancelled.
 */
export function cancelResultMessage({ done, waiting }: Outcome, count: number, remaining?: Count): ProgressMessage {
  const inFlight = done + waiting;
  const inFlightText = `${countText(inFlight)} ${inFlight === 1 ? 'was' : 'were'} in flight and not cancelled`;
  const statusText = waiting === 0 ? 'now finished' : waiting === inFlight ? '' : `${countText(waiting)} still waiting`;
  return {
    title: `Cancelled ${plural(count, 'job')}.`,
    text: [inFlight > 0 && [inFlightText, statusText].filter(Boolean).join(', '), othersText(remaining)]
      .filter(Boolean)
      .join(' · '),
    finished: waiting === 0,
    success: waiting === 0,
  };
}

function othersText(others: Count = { count: 0, at_least: false }): string {
  if (others.count === 0) return others.at_least ? 'others may still be waiting' : '';
  return `${plural(others, 'other')} still waiting`;
}
