/** Finds anything: what a support person asks first. An order gets its story; all else a place to go. */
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
import { useAnswer, useNeeded } from '../api/answers.js';
import { query } from '../api/client.js';
import type { Found, List, Overview, Schedule } from '../../../admin/contract/index.js';
import { Icon } from '../components/icon.js';
import { Story } from '../components/story.js';
import { settings } from '../settings.js';
import { useTimes } from '../state/times.js';
import { jobLink, jobsLink, scheduleLink, targetLink } from '../state/links.js';
import { close } from '../state/question.js';
import { formsOf, nothingText, oneStory, storyText } from '../messages/find.js';
import { jobName, stateText } from '../messages/job.js';
import { countText } from '../messages/numbers.js';
import { Dialog } from './dialog.js';

const CALM_MS = 200;
const PLACES = 6;

export function Find({ text = '' }: { text?: string }): ReactNode {
  const [typed, type] = useState(text);
  const wanted = typed.trim();
  const [asked, ask] = useState(wanted);
  const shown = useDeferredValue(asked); // the last answer stays until the next one is there
  const old = shown !== wanted;
  const places = usePlaces(shown);
  useEffect(() => {
    const timer = setTimeout(() => ask(wanted), CALM_MS);
    return () => clearTimeout(timer);
  }, [wanted]);

  const region = useRef<HTMLDivElement>(null);
  const openFirst = (): void => region.current?.querySelector<HTMLElement>('a.main, .places a')?.click();
  /** Pressed before the answer was there. */
  const entered = useRef(false);
  useEffect(() => {
    if (old || !entered.current) return;
    entered.current = false;
    openFirst();
  }, [old]);

  const keys = (event: KeyboardEvent<HTMLDivElement>): void => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const all = [...event.currentTarget.querySelectorAll<HTMLElement>('input, .found a')];
    const at = all.indexOf(document.activeElement as HTMLElement);
    if (event.key === 'Enter' && at === 0) {
      event.preventDefault();
      entered.current = old;
      if (old) ask(wanted);
      else openFirst();
    } else if (step) {
      event.preventDefault();
      all[Math.max(0, Math.min(all.length - 1, at + step))]?.focus();
    }
  };

  return (
    <Dialog name="find" label="Find">
      <div onKeyDown={keys} onClick={({ target }) => (target as Element).closest('a') && close()}>
        <label>
          <Icon name="find" />
          <input
            type="search"
            aria-label="Find"
            placeholder="Order, key, id, dedupe key, trace, target, schedule"
            value={typed}
            onChange={({ target }) => {
              entered.current = false;
              type(target.value);
            }}
            autoComplete="off"
            spellCheck={false}
            autoFocus
          />
          <kbd>esc</kbd>
        </label>
        <div ref={region} className={old ? 'found old' : 'found'} aria-live="polite">
          <Suspense fallback={<p className="soft">Looking…</p>}>
            {shown === '' ? <Hint /> : <Answers text={shown} forms={formsOf(shown)} places={places} />}
          </Suspense>
        </div>
      </div>
    </Dialog>
  );
}

const Hint = (): ReactNode => (
  <p className="soft">An order number, a key, an id, or the name of a target or schedule: as it stands in the mail.</p>
);

interface AnswersProps {
  text: string;
  /** Asked for one after the other, until one is known. */
  forms: readonly string[];
  places: readonly Place[];
}

function Answers({ text, forms: [form = text, ...others], places }: AnswersProps): ReactNode {
  const { data, error } = useNeeded<Found>(query('search', { q: form }));
  const jobs = data?.data ?? [];
  if (data && jobs.length === 0 && others.length > 0) return <Answers text={text} forms={others} places={places} />;
  const key = oneStory(jobs);
  const named = places.filter(({ name }) => name.toLowerCase() === text.toLowerCase());
  return (
    <>
      {!data && <Unanswered why={error?.message} />}
      <Places places={named} />
      {data && (key === undefined ? <Jobs found={data} /> : <OneStory found={data} name={key} />)}
      <Places places={places.filter((place) => !named.includes(place))} />
      {data && jobs.length === 0 && places.length === 0 && (
        <>
          <h3>{nothingText(text, data)}</h3>
          {data.only_newest !== undefined && (
            <p>
              More wait than that. Before you send it again, look further for the key{' '}
              {formsOf(text).map((key, index) => (
                <Fragment key={key}>
                  {index > 0 && ' or '}
                  <FurtherLink of={key}>{key}</FurtherLink>
                </Fragment>
              ))}
              . That list knows keys only, no trace ids.
            </p>
          )}
          <p>
            It has to be the whole number. If it is{data.only_newest !== undefined && ' and no older one waits'}, the
            job went through, somebody removed it, or it was never enqueued. Jobs that went through can be found while
            their target keeps them; what people removed stands in the <a href="#/audit">audit</a>.
          </p>
        </>
      )}
    </>
  );
}

const Unanswered = ({ why = 'no answer' }: { why?: string }): ReactNode => (
  <>
    <h3>Nobody could look for it.</h3>
    <p>
      The server said: <span className="error">{why}</span>. The engine itself may be well; try again in a moment.
    </p>
  </>
);

/** Page by page through all that wait. */
const FurtherLink = ({ of, children = 'Look further' }: { of: string; children?: ReactNode }): ReactNode => (
  <a href={jobsLink({ key: of, status: 'PENDING' })}>{children}</a>
);

function OneStory({ found, name }: { found: Found; name: string }): ReactNode {
  const { data: jobs } = found;
  const times = useTimes();
  const open = jobs.find(({ status }) => status === 'DEAD') ?? jobs[0]!;
  return (
    <>
      <h3>{name}</h3>
      <p className="answer">{storyText(jobs, settings.names, times)}</p>
      <Story jobs={jobs} />
      <Rest found={found} of={name} />
      <a className="button main" href={jobLink(open._id)}>
        Open {open.status === 'DEAD' ? 'the dead job' : 'the newest job'}
      </a>
    </>
  );
}

function Jobs({ found }: { found: Found }): ReactNode {
  const times = useTimes();
  const places = found.data.map((job) => {
    const name = job.key ?? jobName(job, settings.names);
    return { name, say: `${job.target}, ${stateText(job, times)}`, kind: 'job', href: jobLink(job._id) };
  });
  return (
    <>
      <Places places={places} />
      <Rest found={found} />
    </>
  );
}

/** What may be missing of what was found; `of`: its key, where it has one. */
const Rest = ({ found: { data, more, only_newest }, of }: { found: Found; of?: string }): ReactNode => (
  <>
    {more && <p className="soft">There are more.</p>}
    {data.length > 0 && only_newest !== undefined && (
      <p className="soft">
        Of all that wait, only the newest {countText(only_newest)} were looked at.{' '}
        {of !== undefined && <FurtherLink of={of} />}
      </p>
    )}
  </>
);

interface Place {
  name: string;
  say: string;
  kind: string;
  href: string;
}

/** Names that this page knows anyway. */
function usePlaces(text: string): Place[] {
  const { data: overview } = useAnswer<Overview>('overview');
  const { data: schedules } = useAnswer<List<Schedule>>('schedules');
  // Of schedules from data there may be a million: no list has them, but each can be asked for by its full name.
  const { data: named } = useAnswer<Schedule>(text.includes('/') ? `schedules/${encodeURIComponent(text)}` : undefined);
  const wanted = text.toLowerCase();
  const targets = (overview?.targets ?? []).map(({ name, state }) => ({
    name,
    say: state,
    kind: 'target',
    href: targetLink(name),
  }));
  const known = [...(schedules?.data ?? []), ...(named ? [named] : [])].map(({ code, enabled }) => {
    return { name: code, say: enabled ? 'on' : 'off', kind: 'schedule', href: scheduleLink(code) };
  });
  const views = [
    { name: 'dead jobs', say: 'all that wait for somebody', kind: 'view', href: jobsLink({ status: 'DEAD' }) },
  ];
  const found = [...targets, ...known, ...views].filter(({ name }) => name.toLowerCase().includes(wanted));
  const exact = ({ name }: Place): number => Number(name.toLowerCase() === wanted);
  return found.sort((a, b) => exact(b) - exact(a)).slice(0, PLACES);
}

function Places({ places }: { places: readonly Place[] }): ReactNode {
  if (places.length === 0) return null;
  return (
    <ul className="places">
      {places.map(({ name, say, kind, href }) => (
        <li key={href}>
          <a href={href}>
            <b>{name}</b> <span>{say}</span>
            <small>{kind}</small>
          </a>
        </li>
      ))}
    </ul>
  );
}
