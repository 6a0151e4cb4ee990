/** Error messages for admin actions that failed or whose outcome is unknown. */
import { capitalize, plural, singularOrPlural } from './numbers.js';

export interface ActionErrorMessage {
  title: string;
  text: string;
  /** True if the dialog must not offer to repeat the action, because that would fail again or apply it twice. */
  final: boolean;
}

interface ErrorDetails {
  status: number;
  code: string;
  message: string;
  outcome_unknown: boolean;
  /** Number of jobs that were changed before the error. */
  done?: number;
}

export function describeActionError({
  status,
  code,
  message,
  outcome_unknown,
  done = 0,
}: ErrorDetails): ActionErrorMessage {
  const changed =
    done === 0
      ? 'Nothing was changed'
      : `${plural(done, 'job')} ${singularOrPlural(done, 'was', 'were')} changed before the error`;
  if (outcome_unknown) {
    const text = 'No confirmation was received. Close this dialog and check the current state before you try again.';
    return { title: 'The action may have been applied.', text, final: true };
  }
  if (code === 'in_flight') {
    return {
      title: 'The job is in flight.',
      text: 'Wait for the run to finish, then check the job again.',
      final: true,
    };
  }
  if (code === 'behind_key') {
    const text = 'An older job with the same key must run first. Run that job instead.';
    return { title: 'The job is blocked.', text, final: true };
  }
  if (code === 'other_pod') {
    return { title: 'This pod cannot perform the action.', text: `${changed}: ${message}.`, final: false };
  }
  if (code === 'too_late') return { title: 'Deadline passed.', text: `${capitalize(message)}.`, final: true };
  if (status === 409) return { title: 'The state has changed.', text: `${changed}: ${message}.`, final: true };
  if (status === 404) {
    const text = `It has completed or was deleted. ${changed}.`;
    return { title: 'Not found.', text, final: true };
  }
  if (status === 403)
    return {
      title: 'Permission denied.',
      text: `${changed}. This action requires a higher role.`,
      final: true,
    };
  if (status === 401) return { title: 'You are no longer signed in.', text: `${changed}.`, final: true };
  if (status === 503)
    return {
      title: 'Service unavailable.',
      text: `The database is unavailable. ${changed}; try again.`,
      final: done > 0,
    };
  return { title: 'Request failed.', text: `${message}. ${changed}.`, final: done > 0 };
}
