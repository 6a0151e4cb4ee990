/** Small components shared by all views. */
import { useEffect, useState, type ButtonHTMLAttributes, type ReactNode } from 'react';
import { useConnectionError, useHasRole } from '../api/session.js';
import type { Role } from '../../../admin/contract/index.js';
import { settings } from '../settings_from_server.js';
import { useTimes } from '../state/use_time_formatter.js';
import { msOf } from '../ui_text/dates_and_durations.js';
import { Icon, type IconName } from './icon.js';

/** Shows an absolute time and, unless `short` is set, the relative time. */
export function Timestamp({ at, short }: { at: string; short?: boolean }): ReactNode {
  const times = useTimes();
  return (
    <time dateTime={at} title={new Date(msOf(at)).toISOString()}>
      {times.date(at)} {!short && <small>{times.relative(at)}</small>}
    </time>
  );
}

interface ActionButtonProps extends ButtonHTMLAttributes<HTMLButtonElement> {
  /** The button is hidden from users who lack this role. Default: `operate`. */
  minRole?: Role;
  variant?: 'main' | 'quiet' | 'danger' | '';
}

/** Button for an admin action. Disabled while the API is unreachable. */
export function ActionButton({ minRole = 'operate', variant = '', children, ...rest }: ActionButtonProps): ReactNode {
  const allowed = useHasRole(minRole);
  const disconnected = useConnectionError() !== undefined;
  if (!allowed) return null;
  return (
    <button type="button" className={`button ${variant}`} disabled={disconnected} {...rest}>
      {children}
    </button>
  );
}

export function CopyButton({
  text,
  children,
  className = 'quiet',
}: {
  text: () => string;
  children: ReactNode;
  className?: string;
}): ReactNode {
  const [status, setStatus] = useState<string>();
  const copy = (): void => {
    // The Clipboard API is available only in secure contexts (HTTPS or localhost).
    const done = navigator.clipboard?.writeText(text()) ?? Promise.reject(new Error('no clipboard'));
    void done.then(
      () => setStatus('Copied'),
      () => setStatus('Clipboard not available'),
    );
  };
  return (
    <button type="button" className={className} onClick={copy}>
      <span role="status">{status ?? children}</span>
    </button>
  );
}

export function EmptyState({ title, children }: { title: string; children?: ReactNode }): ReactNode {
  useTitle(title);
  return (
    <div className="empty-state">
      <h1>{title}</h1>
      <div>{children}</div>
    </div>
  );
}

/** Loading skeleton. It appears after 300 ms, so that fast responses cause no flicker. */
export function Loading(): ReactNode {
  return (
    <div className="loading" role="status" aria-label="Loading">
      <i />
      <i />
      {Array.from({ length: 7 }, (_, i) => (
        <b key={i} />
      ))}
    </div>
  );
}

/**
 * Shows a loading skeleton or an error in place of a view whose data has not loaded. During an outage, the error is
 * omitted, because the page's status banner already reports the outage.
 */
export function LoadingOrError({ error }: { error?: Error }): ReactNode {
  const disconnected = useConnectionError() !== undefined;
  if (!error) return <Loading />;
  return (
    <EmptyState title="Failed to load.">
      <p>
        {disconnected ? (
          'This view loads automatically when the connection is restored.'
        ) : (
          <>
            Error: <span className="error">{error.message}</span>
          </>
        )}
      </p>
    </EmptyState>
  );
}

/** Shows the view's headline as the title of the browser tab. */
function useTitle(title: string): void {
  useEffect(() => {
    document.title = [title, settings.environment, 'Sidelane'].filter(Boolean).join(' · ');
  }, [title]);
}

interface HeadProps {
  /** A status summary such as "3 jobs are dead.", not the name of the view. */
  title: string;
  icon?: IconName;
  lead?: ReactNode;
  children?: ReactNode;
}

export function PageHead({ title, icon, lead, children }: HeadProps): ReactNode {
  useTitle(title);
  return (
    <header className="page-head">
      <h1>
        {icon && <Icon name={icon} />}
        {title}
      </h1>
      {lead && <p>{lead}</p>}
      {children}
    </header>
  );
}
