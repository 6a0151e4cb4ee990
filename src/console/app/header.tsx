/** The header and status banner shown on every view: navigation, search, display settings and connection errors. */
import type { ReactNode } from 'react';
import { useQuery, useStale } from './api/response_cache.js';
import type { Overview } from '../../admin/contract/index.js';
import { reconnect, useConnectionError, useHasRole, useSession } from './api/session.js';
import { Icon, type IconName } from './components/icon.js';
import { settings } from './settings_from_server.js';
import { useRequestedRoute } from './state/router.js';
import { useTimes } from './state/use_time_formatter.js';
import { switchLive, switchTheme, switchZone, useLive } from './state/preferences.js';
import { openDialog } from './state/active_dialog.js';
import { countText, sumOf } from './ui_text/numbers.js';
import { zoneText } from './ui_text/dates_and_durations.js';

const VIEWS: readonly { path: string; name: string; icon: IconName }[] = [
  { path: '', name: 'Overview', icon: 'home' },
  { path: 'jobs', name: 'Jobs', icon: 'jobs' },
  { path: 'targets', name: 'Targets', icon: 'target' },
  { path: 'schedules', name: 'Schedules', icon: 'late' },
  { path: 'audit', name: 'Audit', icon: 'audit' },
];

const focusContent = (): void => document.querySelector('main')?.focus();

export function Header(): ReactNode {
  const {
    path: [currentPath = ''],
  } = useRequestedRoute();
  const { state } = useSession();
  const badges = useBadges(state === 'signed_in');
  return (
    <>
      <button type="button" className="skip" onClick={focusContent}>
        Skip to content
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
            <a key={path} href={`#/${path}`} aria-current={path === currentPath ? 'page' : undefined}>
              <Icon name={icon} />
              {name} {badges[path]}
            </a>
          ))}
        </nav>
        <button
          type="button"
          className="find-button"
          aria-label="Search by key or ID"
          onClick={() => openDialog({ kind: 'search' })}
        >
          <Icon name="find" />
          <span>Search by key or ID</span>
          <kbd>/</kbd>
        </button>
        <Tools />
      </header>
    </>
  );
}

function useBadges(signedIn: boolean): Record<string, ReactNode> {
  const { data } = useQuery<Overview>(signedIn ? 'overview' : undefined, {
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
        <span className="sr-only"> dead</span>
      </b>
    ),
    targets: paused > 0 && (
      <b className="badge">
        {paused}
        <span className="sr-only"> paused</span>
      </b>
    ),
  };
}

function Tools(): ReactNode {
  const live = useLive();
  const connectionError = useConnectionError();
  const times = useTimes();
  const label = connectionError ? 'Offline' : live ? 'Live' : 'Not live';
  return (
    <div className="tools">
      <button type="button" onClick={switchLive} title="Toggle live updates (l)">
        <i className={connectionError ? 'lost' : live ? undefined : 'off'} />
        {label}
      </button>
      <button
        type="button"
        className="zone"
        onClick={switchZone}
        title={`Toggle local time and UTC (u). Current: ${times.zone}`}
      >
        {zoneText(times.now, times.zone)}
      </button>
      <button type="button" onClick={switchTheme} title="Toggle dark mode (t)" aria-label="Toggle dark mode">
        <Icon name="theme" />
      </button>
    </div>
  );
}

export function Banner(): ReactNode {
  const connectionError = useConnectionError();
  const stale = useStale();
  const times = useTimes();
  const { state, me } = useSession();
  const mayChange = useHasRole('operate');
  return (
    <div className="banner" role="status">
      {connectionError && (
        <p>
          {connectionError.code === 'unavailable' ? (
            <b>The database is unavailable.</b>
          ) : (
            <>
              <b>The admin API is not responding.</b> Jobs may still be running normally.
            </>
          )}{' '}
          {stale && `Showing data from ${times.clock(stale.at, true)}. `}
          <button type="button" className="quiet" onClick={reconnect}>
            Reconnect
          </button>
        </p>
      )}
      {!connectionError && stale && state === 'signed_in' && (
        <p>
          <b>Some data was last updated at {times.clock(stale.at, true)}.</b> Refresh failed:{' '}
          <span className="error">{stale.error?.message}</span>
        </p>
      )}
      {!connectionError && state === 'signed_in' && !mayChange && (
        <p>
          Signed in as {me?.actor} with read-only access. Retrying and pausing require the role <b>operate</b> or{' '}
          <b>admin</b>.
        </p>
      )}
    </div>
  );
}
