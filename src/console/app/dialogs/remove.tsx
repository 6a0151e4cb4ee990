/** Removes dead jobs for good: it wants their number typed, and has no key. */
import { useState, type ReactNode } from 'react';
import { ApiError, read } from '../api/client.js';
import type { Count, Status } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { selectNothing, totalOf, type Pick } from '../state/selection.js';
import { tell } from '../state/watch.js';
import { selectedText } from '../messages/jobs.js';
import { countText, plural } from '../messages/numbers.js';
import { removedWords } from '../messages/retry.js';
import { changeSelected, newestOf } from '../api/bulk.js';
import { Confirm, type Say } from './confirm.js';

export function Remove({ picks }: { picks: readonly Pick[] }): ReactNode {
  const times = useTimes();
  const total = totalOf(picks);
  const many = total.count > 1;
  const [sure, typeNumber] = useTypedNumber(total);
  const act = async (reason: string | undefined, say: Say): Promise<void> => {
    const progress = (count: number): boolean => say(`Removed ${countText(count)}…`);
    const { count, missed, error } = await changeSelected('skip', { picks, reason, progress });
    selectNothing();
    tell(removedWords(count, missed));
    if (error) throw error;
  };
  return (
    <Confirm
      danger
      ready={sure}
      title={many ? `Remove ${plural(total, 'job')} for good?` : 'Remove this job for good?'}
      yes={many ? `Remove ${plural(total, 'job')}` : 'Remove the job'}
      no={many ? 'Keep them' : 'Keep it'}
      act={act}
    >
      <p>{selectedText(picks, times)}</p>
      <p>
        {many
          ? 'They are never sent, and nobody can bring them back.'
          : 'It is never sent, and nobody can bring it back.'}
      </p>
      <Save picks={picks} of={total} />
      {typeNumber}
    </Confirm>
  );
}

/**
 * A number is read before it is typed, unlike a button. `sure` looks at what stands in the field now: a count that comes
 * later than the typing is another number, which nobody has read.
 */
export function useTypedNumber({ count }: Count): [sure: boolean, field: ReactNode] {
  const [typed, type] = useState('');
  const field = (
    <label className="field">
      <span>
        Type <b>{count}</b> to go on
      </span>
      <input
        value={typed}
        onChange={({ target }) => type(target.value)}
        data-first
        inputMode="numeric"
        autoComplete="off"
      />
    </label>
  );
  return [typed.replaceAll(/[^\d]/g, '') === String(count), field];
}

/** The newest hundred of each group, with their payloads: enough to send a few again by hand. */
const SAVED = 100;

interface SaveProps {
  picks: readonly Pick[];
  of: Count;
  status?: Status;
}

export function Save({ picks, of: { count }, status }: SaveProps): ReactNode {
  const what = count === 1 ? 'it' : count > SAVED ? `the newest ${SAVED}` : 'them';
  const [said, say] = useState<string>();
  const save = async (): Promise<void> => {
    say('Reading…');
    try {
      const found = await Promise.all(picks.map((pick) => newestOf(pick, SAVED, status)));
      const jobs: unknown[] = [];
      for (const { _id } of found.flat()) {
        const job = await read(`jobs/${_id}`).catch((error: unknown) => {
          if (!(error instanceof ApiError && error.status === 404)) throw error; // else it has run meanwhile
        });
        if (job !== undefined) jobs.push(job);
      }
      const link = document.createElement('a');
      link.href = URL.createObjectURL(new Blob([JSON.stringify(jobs, null, 2)], { type: 'application/json' }));
      link.download = 'removed-jobs.json';
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
      say(`Saved ${plural(jobs.length, 'job')}`);
    } catch {
      say('They could not be read');
    }
  };
  return (
    <p>
      <button type="button" className="quiet" onClick={() => void save()}>
        <span role="status">{said ?? `Save ${what} as a file first`}</span>
      </button>
    </p>
  );
}
