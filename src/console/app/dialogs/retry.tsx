/** Retry: what may arrive twice is said first, five go first, and then the console watches what becomes of them. */
import { useState, type ReactNode } from 'react';
import { useAnswer } from '../api/answers.js';
import { query, read } from '../api/client.js';
import type { Found, TargetDetail } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { selectNothing, totalOf, type Pick } from '../state/selection.js';
import { watchRetried } from '../state/watch.js';
import { inDoubt, selectedText } from '../messages/jobs.js';
import { countText, exactly, plural } from '../messages/numbers.js';
import { FIRST, retryChecks, type Newer } from '../messages/retry.js';
import { msOf } from '../messages/times.js';
import { changeSelected, newestOf } from '../api/bulk.js';
import { Checks } from './checks.js';
import { Confirm, type Say } from './confirm.js';
import { useOnce } from './once.js';

/** From here on a receiver that just came back is not given all at once. */
const MANY = 1_000;
const GENTLE_PER_S = 50;

/** So many are looked at: each costs the server one short question. */
const LOOKED = 20;

/** Where nobody could look, the person is asked. */
const UNSEEN: Newer = { count: 0, looked: 0, keyed: true, more: true, died_at: 0 };

const SENT = ['RUNNING', 'DONE'];

/** Of the newest jobs of a selection, how many have a later version of their key that was sent already. */
async function newerOf(picks: readonly Pick[]): Promise<Newer> {
  const jobs = (await Promise.all(picks.slice(0, LOOKED).map((pick) => newestOf(pick, LOOKED))))
    .flat()
    .slice(0, LOOKED);
  const looks = await Promise.all(
    jobs.map(async ({ key, target, version }) => {
      if (key === undefined) return { newer: false, more: false };
      const { data, more } = await read<Found>(query('search', { q: key }));
      const others = data.filter((other) => other.key === key && other.target === target);
      const newer = others.some((other) => other.version > version && SENT.includes(other.status));
      return { newer, more: more && !newer };
    }),
  );
  const keyed = jobs.some(({ key }) => key !== undefined);
  const died_at = Math.min(...jobs.map(({ closed_at, updated_at }) => msOf(closed_at ?? updated_at)));
  const count = looks.filter(({ newer }) => newer).length;
  return { count, looked: jobs.length, keyed, more: looks.some(({ more }) => more), died_at };
}

/** Those that were tried are dead no more, or died later: the frozen filter leaves them out. */
function withoutFirst(picks: readonly Pick[], tried: number): Pick[] {
  let left = tried;
  return picks.flatMap((pick) => {
    const gone = Math.min(left, pick.count);
    left -= gone;
    return pick.count > gone ? [{ ...pick, count: pick.count - gone }] : [];
  });
}

export function Retry({ picks, rest = false }: { picks: readonly Pick[]; rest?: boolean }): ReactNode {
  const times = useTimes();
  const total = totalOf(picks);
  const targets = [...new Set(picks.map(({ target }) => target))];
  const { data: target } = useAnswer<TargetDetail>(
    targets.length === 1 ? `targets/${encodeURIComponent(targets[0]!)}` : undefined,
  );
  const { data: newer, error } = useOnce(picks, () => newerOf(picks));
  const doubtful = totalOf(picks.filter(({ death }) => inDoubt(death)));
  const checks = retryChecks({ total, doubtful, newer: error ? UNSEEN : newer, target, now: times.now });
  const canTry = !rest && total.count > FIRST;
  const [few, setFew] = useState(canTry);
  const [gentle, setGentle] = useState(total.count >= MANY);
  const number = few ? exactly(FIRST) : total;
  const what = total.count === 1 && !total.at_least ? 'the job' : plural(number, 'job');

  const act = async (reason: string | undefined, say: Say): Promise<void> => {
    const changed = await changeSelected('retry', {
      picks,
      reason,
      ...(few && { limit: FIRST }),
      ...(gentle && !few && { rate_per_s: GENTLE_PER_S }),
      progress: (count) => say(`Retried ${countText(count)}…`),
    });
    selectNothing();
    watchRetried(changed, few ? withoutFirst(picks, changed.count + changed.missed) : undefined);
    if (changed.error) throw changed.error;
  };

  return (
    <Confirm
      title={
        rest ? `Retry the other ${countText(total)}?` : `Retry ${total.count === 1 ? 'the job' : plural(total, 'job')}?`
      }
      yes={`Retry ${what}`}
      act={act}
    >
      <p>{selectedText(picks, times)}</p>
      <Checks checks={checks} />
      {canTry && (
        <fieldset>
          <legend className="unseen">How many</legend>
          <label>
            <input type="radio" name="limit" checked={few} onChange={() => setFew(true)} /> Try {FIRST} first, and watch
            them
          </label>
          <label>
            <input type="radio" name="limit" checked={!few} onChange={() => setFew(false)} /> All {countText(total)}
          </label>
        </fieldset>
      )}
      {!few && total.count >= MANY && (
        <label className="gentle">
          <input type="checkbox" checked={gentle} onChange={() => setGentle(!gentle)} /> Spread them: {GENTLE_PER_S} a
          second at most
        </label>
      )}
    </Confirm>
  );
}
