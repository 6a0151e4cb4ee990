/** What stands around every view: where one is, how fresh it is, what is wrong with the connection. */
import type { ReactNode } from 'react';
import { useAnswer, useStale } from './api/answers.js';
import type { Overview } from '../../admin/contract/index.js';
import { askAgain, useLost, useMay, useSession } from './api/session.js';
import { Icon, type IconName } from './components/icon.js';
import { settings } from './settings.js';
import { useGoal } from './state/address.js';
import { useTimes } from './state/times.js';
import { switchLive, switchTheme, switchZone, useLive } from './state/preferences.js';
import { ask } from './state/question.js';
import { countText, sumOf } from './messages/numbers.js';
import { zoneText } from './messages/times.js';

const VIEWS: readonly { path: string; name: string; icon: IconName }[] = [
  { path: '', name: 'Overview', icon: 'home' },
  { path: 'jobs', name: 'Jobs', icon: 'jobs' },
  { path: 'targets', name: 'Targets', icon: 'target' },
  { path: 'schedules', name: 'Schedules', icon: 'late' },
  { path: 'audit', name: 'Audit', icon: 'audit' },
];

const toContent = (): void => document.querySelector('main')?.focus();

export function Header(): ReactNode {
  const {
    path: [here = ''],
  } = useGoal();
  const { state } = useSession();
  const badges = useBadges(state === 'known');
  return (
    <>
      <button type="button" className="skip" onClick={toContent}>
        To the content
      </button>
      <header className="top">
        <a className="brand" href="#/" aria-label="Sidelane, overview">
          <svg viewBox="0 0 20 20" aria-hidden="true">
            <path d="M3 2v16M10 2v3.4m0 3v3.4m0 3V18" />
            <rect x="14" y="5.5" width="4" height="8" rx="1" />
          </svg>
          Sidelane
        </a>
        {settings.environment && <span className="environment">{settings.environment}</span>}
        <nav className="nav" aria-label="Views">
          {VIEWS.map(({ path, name, icon }) => (
            <a key={path} href={`#/${path}`} aria-current={path === here ? 'page' : undefined}>
              <Icon name={icon} />
              {name} {badges[path]}
            </a>
          ))}
        </nav>
        <button
          type="button"
          className="find-button"
          aria-label="Find an order, key or id"
          onClick={() => ask({ kind: 'find' })}
        >
          <Icon name="find" />
          <span>Find an order, key or id</span>
          <kbd>/</kbd>
        </button>
        <Tools />
      </header>
    </>
  );
}

function useBadges(known: boolean): Record<string, ReactNode> {
  const { data } = useAnswer<Overview>(known ? 'overview' : undefined, {
    topics: ['jobs', 'dead', 'changes'],
    every_ms: 10_000,
  });
  if (!data) return {};
  const dead = sumOf(data.targets.map((target) => target.dead));
  const paused = data.targets.filter(({ state }) => state === 'paused').length;
  return {
    jobs: dead.count > 0 && (
      <b className="badge dead">
        {countText(dead)}
        <span className="unseen"> dead</span>
      </b>
    ),
    targets: paused > 0 && (
      <b className="badge">
        {paused}
        <span className="unseen"> paused</span>
      </b>
    ),
  };
}

function Tools(): ReactNode {
  const live = useLive();
  const lost = useLost();
  const times = useTimes();
  const word = lost ? 'No answer' : live ? 'Live' : 'Stopped';
  return (
    <div className="tools">
      <button type="button" onClick={switchLive} title="Stop and go on refreshing (l)">
        <i className={lost ? 'lost' : live ? undefined : 'off'} />
        {word}
      </button>
      <button type="button" className="zone" onClick={switchZone} title={`Local time or UTC (u); now ${times.zone}`}>
        {zoneText(times.now, times.zone)}
      </button>
      <button type="button" onClick={switchTheme} title="Light or dark (t)" aria-label="Light or dark">
        <Icon name="theme" />
      </button>
    </div>
  );
}

export function Banner(): ReactNode {
  const lost = useLost();
  const stale = useStale();
  const times = useTimes();
  const { state, me } = useSession();
  const mayChange = useMay('operate');
  return (
    <div className="banner" role="status">
      {lost && (
        <p>
          {lost.code === 'unavailable' ? (
            <b>The database cannot be reached.</b>
          ) : (
            <>
              <b>No answer.</b> The engine itself may be well.
            </>
          )}{' '}
          {stale && `What you see is from ${times.clock(stale.at, true)}. `}
          <button type="button" className="quiet" onClick={askAgain}>
            Ask now
          </button>
        </p>
      )}
      {!lost && stale && state === 'known' && (
        <p>
          <b>Some of this is as it was at {times.clock(stale.at, true)}.</b> Since then the server says:{' '}
          <span className="error">{stale.error?.message}</span>
        </p>
      )}
      {!lost && state === 'known' && !mayChange && (
        <p>
          You are {me?.actor} and may look at everything. For retries and pauses ask somebody with the role{' '}
          <b>operate</b> or <b>admin</b>.
        </p>
      )}
    </div>
  );
}
