/** The answer of the overview: may I go back to sleep? */
import type { Overview } from '../../../admin/contract/index.js';
import { matterWords } from './matters.js';
import { capital, countText, numberWord, plural } from './numbers.js';
import { MINUTE, msOf, span, type Times } from './times.js';

export function overviewTitle(needs: number): string {
  if (needs === 0) return 'Nothing needs you.';
  return `${capital(numberWord(needs))} ${needs === 1 ? 'thing needs' : 'things need'} you.`;
}

/** `at`: when the server was asked. An old answer sends nobody to sleep. */
export function overviewLead(overview: Overview, times: Times, at = times.now): string {
  const { needs, handled, last_hour } = overview;
  const done = last_hour.succeeded;
  const through =
    done === 0 ? 'No job got through in the last hour.' : `${plural(done, 'job')} got through in the last hour.`;
  if (needs.length > 0) return handled.length > 0 ? `The rest looks after itself. ${through}` : through;
  const hour = times.hour(times.now);
  const isNight = hour >= 22 || hour < 6;
  const sleep = isNight && Math.abs(times.now - at) < MINUTE ? ' Go back to sleep.' : '';
  return `${waitingText(overview, times)} ${through}${sleep}`;
}

function waitingText({ targets }: Overview, { now }: Times): string {
  const oldest = targets.filter(({ state }) => state === 'open').flatMap(({ oldest_due_at }) => oldest_due_at ?? []);
  const longest = Math.max(0, ...oldest.map((at) => now - msOf(at)));
  return longest < MINUTE ? 'Nothing waits for long.' : `Nothing has waited for longer than ${span(longest + MINUTE)}.`;
}

/** What somebody who is woken pastes into the chat. */
export function overviewForChat({ needs, last_hour }: Overview, times: Times, environment: string): string {
  const lines = needs.map((matter) => {
    const { subject, title, text } = matterWords(matter, times);
    return `- ${subject ? `${subject}: ` : ''}${title}. ${text}`;
  });
  const head = `${environment ? `${environment}, ` : ''}${times.day(times.now)} ${times.clock(times.now)}`;
  const last = `${plural(last_hour.succeeded, 'job')} got through in the last hour, ${countText(last_hour.dead)} died.`;
  return [`${head}: ${overviewTitle(needs.length)}`, ...lines, last].join('\n');
}
