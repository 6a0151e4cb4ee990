/** Who changed what last, why, and what came of it? */
import type { ReactNode } from 'react';
import { useAnswer, useNeeded } from '../api/answers.js';
import { query } from '../api/client.js';
import type { AuditRow, List } from '../../../admin/contract/index.js';
import { Filters } from '../components/filters.js';
import { useHeld } from '../components/held.js';
import { More } from '../components/pages.js';
import { Failed, Nothing, PageHead } from '../components/small.js';
import { go, goal, useAddress, useFilters } from '../state/address.js';
import { useTimes } from '../state/times.js';
import { linkTo } from '../state/links.js';
import { auditParts, auditTitle, dayTitle } from '../messages/audit.js';
import { outcomeText, type Outcome as ActionOutcome } from '../messages/retry.js';

export function Audit(): ReactNode {
  const times = useTimes();
  const {
    params: { actor, about },
  } = useAddress();
  const path = query('audit', { actor, about, limit: 50 });
  const answer = useNeeded<List<AuditRow>>(path, { topics: ['changes'] });
  const { data, error, region, line } = useHeld(answer, {
    path,
    rows: (list) => list.data.map(({ _id }) => _id),
    total: ({ total, total_at_least }) => ({ count: total, at_least: total_at_least }),
  });
  if (!data) return <Failed error={error} />;
  const narrowed = Boolean(actor ?? about);
  return (
    <>
      <PageHead
        title={narrowed ? narrowedTitle(actor, about) : auditTitle(data.data, times)}
        lead="Each change stands here with its reason."
      />
      <AuditFilters known={data.data} actor={actor} about={about} />
      {line}
      <div ref={region}>
        {data.data.length === 0 && (
          <Nothing title={narrowed ? 'No such change was found.' : 'What people change here is written down.'}>
            {narrowed && <a href="#/audit">Show all changes</a>}
          </Nothing>
        )}
        <Days rows={data.data} />
        <More<AuditRow> path={path} cursor={data.next_cursor}>
          {(rows) => <Days rows={rows} />}
        </More>
      </div>
    </>
  );
}

const narrowedTitle = (actor?: string, about?: string): string =>
  `Changes${actor ? ` by ${actor}` : ''}${about ? ` that name ${about}` : ''}`;

/** A name that is among the people of the list is a person; all else may be anything. */
function AuditFilters({
  known,
  actor,
  about,
}: {
  known: readonly AuditRow[];
  actor?: string;
  about?: string;
}): ReactNode {
  const wanted = useFilters();
  const people = [...new Set(known.map((row) => row.actor))];
  const narrow = (text: string): void =>
    go(linkTo('audit', { ...goal().params, ...(people.includes(text) ? { actor: text } : { about: text }) }));
  const chips = [
    { name: 'by', value: actor, without: linkTo('audit', { ...wanted, actor: undefined }) },
    { name: 'names', value: about, without: linkTo('audit', { ...wanted, about: undefined }) },
  ];
  return (
    <Filters
      chips={chips}
      placeholder="Narrow by person, target, schedule, key or job"
      known={people}
      narrow={narrow}
    />
  );
}

function Days({ rows }: { rows: readonly AuditRow[] }): ReactNode {
  const times = useTimes();
  const told = new Set(
    rows
      .filter(({ action }) => action.endsWith('.retry'))
      .slice(0, OUTCOMES)
      .map(({ _id }) => _id),
  );
  const days = new Map<string, AuditRow[]>();
  for (const row of rows) {
    const day = dayTitle(row.at, times);
    days.set(day, [...(days.get(day) ?? []), row]);
  }
  return [...days].map(([day, changes]) => (
    <section key={day} className="audit">
      <h2>{day}</h2>
      <ul>
        {changes.map((row) => (
          <li key={row._id}>
            <time dateTime={row.at}>{times.clock(row.at)}</time>
            <p>
              <b>{row.actor}</b>{' '}
              {auditParts(row).map((part, i) =>
                typeof part === 'string' ? (
                  part
                ) : 'strong' in part ? (
                  <b key={i}>{part.strong}</b>
                ) : (
                  <code key={i}>{part.code}</code>
                ),
              )}
              <span>
                {row.reason ? <q>{row.reason}</q> : 'no reason given'}
                {told.has(row._id) && <Outcome of={row} />}
              </span>
            </p>
          </li>
        ))}
      </ul>
    </section>
  ));
}

/** Of so many retries it is told what came of them: each is a question of its own. */
const OUTCOMES = 5;

function Outcome({ of: { _id, count } }: { of: AuditRow }): ReactNode {
  const { data } = useAnswer<ActionOutcome>(`audit/${_id}/outcome`);
  return data && <> · {outcomeText(data, count)}</>;
}
