/** Why a change was not made, or may have been. */
import { capital, plural, verb } from './numbers.js';

export interface Refusal {
  title: string;
  text: string;
  /** Doing it again could do it twice: first somebody has to look. */
  final: boolean;
}

interface Said {
  status: number;
  code: string;
  message: string;
  unsure: boolean;
  /** Jobs that were changed before that. */
  done?: number;
}

export function refusalOf({ status, code, message, unsure, done = 0 }: Said): Refusal {
  const changed =
    done === 0 ? 'Nothing was changed' : `${plural(done, 'job')} ${verb(done, 'was', 'were')} changed before that`;
  if (unsure) {
    const text = 'The answer was lost on the way. Look at the state behind this window before you repeat it.';
    return { title: 'It may have been done.', text, final: true };
  }
  if (code === 'in_flight') {
    return {
      title: 'It is being sent right now.',
      text: 'Wait until that run has ended, then look again.',
      final: true,
    };
  }
  if (code === 'behind_key') {
    const text = 'Another job of its key comes first: run that one.';
    return { title: 'It is not its turn.', text, final: true };
  }
  if (code === 'other_pod') {
    return { title: 'Another pod has to do it.', text: `${changed}: ${message}.`, final: false };
  }
  if (code === 'too_late') return { title: 'It is too late for that.', text: `${capital(message)}.`, final: true };
  if (status === 409) return { title: 'Somebody was faster.', text: `${changed}: ${message}.`, final: true };
  if (status === 404) {
    const text = `It went through meanwhile, or somebody removed it. ${changed}.`;
    return { title: 'It is no longer there.', text, final: true };
  }
  if (status === 403)
    return {
      title: 'You may not do this.',
      text: `${changed}. Ask somebody with a higher role.`,
      final: true,
    };
  if (status === 401) return { title: 'You are no longer signed in.', text: `${changed}.`, final: true };
  if (status === 503)
    return { title: 'Not now.', text: `The database cannot be reached. ${changed}; try again.`, final: done > 0 };
  return { title: 'That was not accepted.', text: `${message}. ${changed}.`, final: done > 0 };
}
