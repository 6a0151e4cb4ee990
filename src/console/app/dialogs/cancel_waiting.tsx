/** Cancels jobs that wait. They are counted first: between the list and this question some have run. */
import type { ReactNode } from 'react';
import { useAnswer } from '../api/answers.js';
import type { Target } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { selectNothing, totalOf, type Pick } from '../state/selection.js';
import { watchCancelled } from '../state/watch.js';
import { cancelChecks } from '../messages/cancel.js';
import { selectedText } from '../messages/jobs.js';
import { countText, numberOf, plural, verb } from '../messages/numbers.js';
import { cancelWaiting, countWaiting } from '../api/bulk.js';
import { Checks } from './checks.js';
import { Confirm, type Say } from './confirm.js';
import { useOnce } from './once.js';
import { Save, useTypedNumber } from './remove.js';

export function CancelWaiting({ picks }: { picks: readonly Pick[] }): ReactNode {
  const times = useTimes();
  const { data: counted, error } = useOnce(picks, () => countWaiting(picks));
  const [{ target: name }] = picks as [Pick];
  const one = picks.every((pick) => pick.target === name);
  const { data: target } = useAnswer<Target>(one ? `targets/${encodeURIComponent(name)}` : undefined);
  const total = counted ?? totalOf(picks);
  const [sure, typeNumber] = useTypedNumber(total);
  const jobs = plural(total, 'job');
  const act = async (reason: string | undefined, say: Say): Promise<void> => {
    const progress = (count: number): boolean => say(`Cancelled ${countText(count)}…`);
    const cancelled = await cancelWaiting({ picks, reason, progress });
    selectNothing();
    watchCancelled(cancelled, name);
  };
  return (
    <Confirm
      danger
      ready={counted !== undefined && sure && numberOf(total) > 0}
      title={`Cancel ${jobs}?`}
      yes={`Cancel ${jobs}`}
      no={verb(total, 'Keep it', 'Keep them')}
      act={act}
    >
      <p>{selectedText(picks, times, 'waiting')}</p>
      <Checks checks={cancelChecks(error ?? counted, target)} />
      <Save picks={picks} of={total} status="PENDING" />
      {typeNumber}
    </Confirm>
  );
}
