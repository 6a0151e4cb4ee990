/** Global search dialog. Shows the jobs of an ordering key, and links to matching jobs, targets and schedules. */
import {
  Fragment,
  Suspense,
  useDeferredValue,
  useEffect,
  useRef,
  useState,
  type KeyboardEvent,
  type ReactNode,
} from 'react';
import { useQuery, useSuspenseQuery } from '../api/response_cache.js';
import { withQuery } from '../api/client.js';
import type { SearchResult, List, Overview, Schedule } from '../../../admin/contract/index.js';
import { Icon } from '../components/icon.js';
import { KeyHistory } from '../components/jobs_with_same_key.js';
import { settings } from '../settings_from_server.js';
import { useTimes } from '../state/use_time_formatter.js';
import { jobLink, jobsLink, scheduleLink, targetLink } from '../state/view_urls.js';
import { closeDialog } from '../state/active_dialog.js';
import { searchVariants, noResultsText, commonKey, keySummary } from '../ui_text/search.js';
import { jobName, stateText } from '../ui_text/job_detail.js';
import { countText } from '../ui_text/numbers.js';
import { Dialog } from './base_dialog.js';

const DEBOUNCE_MS = 200;
const MAX_LINKS = 6;

export function SearchDialog({ text = '' }: { text?: string }): ReactNode {
  const [typed, setTyped] = useState(text);
  const term = typed.trim();
  const [debounced, setDebounced] = useState(term);
  const shown = useDeferredValue(debounced); // keeps the previous results visible while loading
  const isStale = shown !== term;
  const links = useNameMatches(shown);
  useEffect(() => {
    const timer = setTimeout(() => setDebounced(term), DEBOUNCE_MS);
    return () => clearTimeout(timer);
  }, [term]);

  const region = useRef<HTMLDivElement>(null);
  const openFirst = (): void => region.current?.querySelector<HTMLElement>('a.main, .result-links a')?.click();
  /** True if the user pressed Enter before the results arrived. */
  const entered = useRef(false);
  useEffect(() => {
    if (isStale || !entered.current) return;
    entered.current = false;
    openFirst();
  }, [isStale]);

  const onKeyDown = (event: KeyboardEvent<HTMLDivElement>): void => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const all = [...event.currentTarget.querySelectorAll<HTMLElement>('input, .found a')];
    const index = all.indexOf(document.activeElement as HTMLElement);
    if (event.key === 'Enter' && index === 0) {
      event.preventDefault();
      entered.current = isStale;
      if (isStale) setDebounced(term);
      else openFirst();
    } else if (step) {
      event.preventDefault();
      all[Math.max(0, Math.min(all.length - 1, index + step))]?.focus();
    }
  };

  return (
    <Dialog name="find" label="Search">
      <div onKeyDown={onKeyDown} onClick={({ target }) => (target as Element).closest('a') && closeDialog()}>
        <label>
          <Icon name="find" />
          <input
            type="search"
            aria-label="Search"
            placeholder="Key, job ID, dedupe key, trace ID, target or schedule"
            value={typed}
            onChange={({ target }) => {
              entered.current = false;
              setTyped(target.value);
            }}
            autoComplete="off"
            spellCheck={false}
            autoFocus
          />
          <kbd>esc</kbd>
        </label>
        <div ref={region} className={isStale ? 'found old' : 'found'} aria-live="polite">
          <Suspense fallback={<p className="muted">Searching…</p>}>
            {shown === '' ? <Hint /> : <Results text={shown} variants={searchVariants(shown)} links={links} />}
          </Suspense>
        </div>
      </div>
    </Dialog>
  );
}

const Hint = (): ReactNode => (
  <p className="muted">Enter a job key (such as an order number), an ID, or the name of a target or schedule.</p>
);

interface ResultsProps {
  text: string;
  /** Variants of the search text. They are tried in order until one has results. */
  variants: readonly string[];
  links: readonly ResultLink[];
}

function Results({ text, variants: [variant = text, ...others], links }: ResultsProps): ReactNode {
  const { data, error } = useSuspenseQuery<SearchResult>(withQuery('search', { q: variant }));
  const jobs = data?.data ?? [];
  if (data && jobs.length === 0 && others.length > 0) return <Results text={text} variants={others} links={links} />;
  const key = commonKey(jobs);
  const named = links.filter(({ name }) => name.toLowerCase() === text.toLowerCase());
  return (
    <>
      {!data && <SearchError message={error?.message} />}
      <ResultLinks links={named} />
      {data && (key === undefined ? <Jobs found={data} /> : <KeyResult found={data} name={key} />)}
      <ResultLinks links={links.filter((link) => !named.includes(link))} />
      {data && jobs.length === 0 && links.length === 0 && (
        <>
          <h3>{noResultsText(text, data)}</h3>
          {data.only_newest !== undefined && (
            <p>
              More jobs are waiting. Before you enqueue the job again, search older jobs for the key{' '}
              {searchVariants(text).map((key, index) => (
                <Fragment key={key}>
                  {index > 0 && ' or '}
                  <OlderJobsLink of={key}>{key}</OlderJobsLink>
                </Fragment>
              ))}
              . That search matches keys only, not trace IDs.
            </p>
          )}
          <p>
            Search needs the complete key or ID. If it is complete
            {data.only_newest !== undefined && ' and no older job is waiting'}, the job has succeeded, was deleted, or
            was never enqueued. Completed jobs appear only while their target retains them. Skipped and cancelled jobs
            are listed in the <a href="#/audit">audit log</a>.
          </p>
        </>
      )}
    </>
  );
}

const SearchError = ({ message = 'no response' }: { message?: string }): ReactNode => (
  <>
    <h3>Search failed.</h3>
    <p>
      Error: <span className="error">{message}</span>. Jobs may still be running normally. Try again in a moment.
    </p>
  </>
);

/**
 * Links to the list of waiting jobs, filtered by an ordering key. The search scans only the newest waiting jobs, but
 * that list also reaches the older ones.
 */
const OlderJobsLink = ({ of, children = 'Search older jobs' }: { of: string; children?: ReactNode }): ReactNode => (
  <a href={jobsLink({ key: of, status: 'PENDING' })}>{children}</a>
);

function KeyResult({ found, name }: { found: SearchResult; name: string }): ReactNode {
  const { data: jobs } = found;
  const times = useTimes();
  const mainJob = jobs.find(({ status }) => status === 'DEAD') ?? jobs[0]!;
  return (
    <>
      <h3>{name}</h3>
      <p className="key-summary">{keySummary(jobs, settings.names, times)}</p>
      <KeyHistory jobs={jobs} />
      <IncompleteNotice found={found} of={name} />
      <a className="button main" href={jobLink(mainJob._id)}>
        Open {mainJob.status === 'DEAD' ? 'the dead job' : 'the newest job'}
      </a>
    </>
  );
}

function Jobs({ found }: { found: SearchResult }): ReactNode {
  const times = useTimes();
  const links = found.data.map((job) => {
    const name = job.key ?? jobName(job, settings.names);
    return { name, description: `${job.target}, ${stateText(job, times)}`, kind: 'job', href: jobLink(job._id) };
  });
  return (
    <>
      <ResultLinks links={links} />
      <IncompleteNotice found={found} />
    </>
  );
}

/**
 * Warns that the search results may be incomplete. The prop `of` is the ordering key that all results share, if any.
 */
const IncompleteNotice = ({
  found: { data, more, only_newest },
  of,
}: {
  found: SearchResult;
  of?: string;
}): ReactNode => (
  <>
    {more && <p className="muted">Not all results are shown.</p>}
    {data.length > 0 && only_newest !== undefined && (
      <p className="muted">
        Only the newest {countText(only_newest)} waiting jobs were searched.{' '}
        {of !== undefined && <OlderJobsLink of={of} />}
      </p>
    )}
  </>
);

interface ResultLink {
  name: string;
  description: string;
  kind: string;
  href: string;
}

/** Finds the targets, schedules and views whose name contains the text. */
function useNameMatches(text: string): ResultLink[] {
  const { data: overview } = useQuery<Overview>('overview');
  const { data: schedules } = useQuery<List<Schedule>>('schedules');
  // The schedule list omits dynamic schedules, because there may be millions. Their full names have the form
  // `target/name`, so if the text contains a slash, fetch the schedule with exactly that name.
  const { data: named } = useQuery<Schedule>(text.includes('/') ? `schedules/${encodeURIComponent(text)}` : undefined);
  const term = text.toLowerCase();
  const targets = (overview?.targets ?? []).map(({ name, state }) => ({
    name,
    description: state === 'open' ? 'active' : state,
    kind: 'target',
    href: targetLink(name),
  }));
  const scheduleLinks = [...(schedules?.data ?? []), ...(named ? [named] : [])].map(({ code, enabled }) => {
    return { name: code, description: enabled ? 'enabled' : 'disabled', kind: 'schedule', href: scheduleLink(code) };
  });
  const views = [
    { name: 'dead jobs', description: 'all jobs to retry or skip', kind: 'view', href: jobsLink({ status: 'DEAD' }) },
  ];
  const found = [...targets, ...scheduleLinks, ...views].filter(({ name }) => name.toLowerCase().includes(term));
  const exact = ({ name }: ResultLink): number => Number(name.toLowerCase() === term);
  return found.sort((a, b) => exact(b) - exact(a)).slice(0, MAX_LINKS);
}

function ResultLinks({ links }: { links: readonly ResultLink[] }): ReactNode {
  if (links.length === 0) return null;
  return (
    <ul className="result-links">
      {links.map(({ name, description, kind, href }) => (
        <li key={href}>
          <a href={href}>
            <b>{name}</b> <span>{description}</span>
            <small>{kind}</small>
          </a>
        </li>
      ))}
    </ul>
  );
}
