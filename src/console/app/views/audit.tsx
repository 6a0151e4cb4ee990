/** The audit log page: who changed what, why, and with what result. */
import type { ReactNode } from 'react';
import { useQuery, useSuspenseQuery } from '../api/response_cache.js';
import { withQuery } from '../api/client.js';
import type { AuditEntry, List } from '../../../admin/contract/index.js';
import { Filters } from '../components/filter_bar.js';
import { useStableList } from '../components/deferred_list_updates.js';
import { ShowMore } from '../components/pagination.js';
import { LoadingOrError, EmptyState, PageHead } from '../components/basic_components.js';
import { navigate, requestedRoute, useVisibleRoute, useFilters } from '../state/router.js';
import { useTimes } from '../state/use_time_formatter.js';
import { linkTo } from '../state/view_urls.js';
import { auditParts, auditTitle, dayTitle } from '../ui_text/audit.js';
import { outcomeText, type Outcome as ActionOutcome } from '../ui_text/retry_jobs.js';

export function Audit(): ReactNode {
  const times = useTimes();
  const {
    params: { actor, about },
  } = useVisibleRoute();
  const path = withQuery('audit', { actor, about, limit: 50 });
  const result = useSuspenseQuery<List<AuditEntry>>(path, { topics: ['changes'] });
  const { data, error, region, notice } = useStableList(result, {
    path,
    rows: (list) => list.data.map(({ _id }) => _id),
    total: ({ total, total_at_least }) => ({ count: total, at_least: total_at_least }),
  });
  if (!data) return <LoadingOrError error={error} />;
  const isFiltered = Boolean(actor ?? about);
  return (
    <>
      <PageHead
        title={isFiltered ? filteredTitle(actor, about) : auditTitle(data.data, times)}
        lead="Every admin action is recorded here with its reason."
      />
      <AuditFilters entries={data.data} actor={actor} about={about} />
      {notice}
      <div ref={region}>
        {data.data.length === 0 && (
          <EmptyState title={isFiltered ? 'No matching changes.' : 'The audit log is empty.'}>
            {isFiltered && <a href="#/audit">Show all changes</a>}
          </EmptyState>
        )}
        <Days rows={data.data} />
        <ShowMore<AuditEntry> path={path} cursor={data.next_cursor}>
          {(rows) => <Days rows={rows} />}
        </ShowMore>
      </div>
    </>
  );
}

const filteredTitle = (actor?: string, about?: string): string =>
  `Changes${actor ? ` by ${actor}` : ''}${about ? ` matching ${about}` : ''}`;

/**
 * The filter bar of the audit log. If the input is the name of a user in the displayed entries, the list is filtered by
 * that user (`actor`). Any other input becomes a general search (`about`).
 */
function AuditFilters({
  entries,
  actor,
  about,
}: {
  entries: readonly AuditEntry[];
  actor?: string;
  about?: string;
}): ReactNode {
  const filters = useFilters();
  const actors = [...new Set(entries.map((entry) => entry.actor))];
  const applyFilter = (text: string): void =>
    navigate(
      linkTo('audit', { ...requestedRoute().params, ...(actors.includes(text) ? { actor: text } : { about: text }) }),
    );
  const chips = [
    { name: 'by', value: actor, without: linkTo('audit', { ...filters, actor: undefined }) },
    { name: 'matching', value: about, without: linkTo('audit', { ...filters, about: undefined }) },
  ];
  return (
    <Filters
      chips={chips}
      placeholder="Filter by user, target, schedule, key or job"
      suggestions={actors}
      applyFilter={applyFilter}
    />
  );
}

function Days({ rows }: { rows: readonly AuditEntry[] }): ReactNode {
  const times = useTimes();
  const idsWithOutcome = new Set(
    rows
      .filter(({ action }) => action.endsWith('.retry'))
      .slice(0, MAX_OUTCOMES)
      .map(({ _id }) => _id),
  );
  const days = new Map<string, AuditEntry[]>();
  for (const entry of rows) {
    const day = dayTitle(entry.at, times);
    days.set(day, [...(days.get(day) ?? []), entry]);
  }
  return [...days].map(([day, changes]) => (
    <section key={day} className="audit">
      <h2>{day}</h2>
      <ul>
        {changes.map((entry) => (
          <li key={entry._id}>
            <time dateTime={entry.at}>{times.clock(entry.at)}</time>
            <p>
              <b>{entry.actor}</b>{' '}
              {auditParts(entry).map((part, i) =>
                typeof part === 'string' ? (
                  part
                ) : 'strong' in part ? (
                  <b key={i}>{part.strong}</b>
                ) : (
                  <code key={i}>{part.code}</code>
                ),
              )}
              <span>
                {entry.reason ? <q>{entry.reason}</q> : 'no reason given'}
                {idsWithOutcome.has(entry._id) && <Outcome of={entry} />}
              </span>
            </p>
          </li>
        ))}
      </ul>
    </section>
  ));
}

/**
 * Audit entries for a retry can show what happened to the retried jobs. Each of them needs an extra request, so this
 * limit applies per page.
 */
const MAX_OUTCOMES = 5;

function Outcome({ of: { _id, count } }: { of: AuditEntry }): ReactNode {
  const { data } = useQuery<ActionOutcome>(`audit/${_id}/outcome`);
  return data && <> · {outcomeText(data, count)}</>;
}
