/** Small parts that every view uses. */
import { useEffect, useState, type ButtonHTMLAttributes, type ReactNode } from 'react';
import { useLost, useMay } from '../api/session.js';
import type { Role } from '../../../admin/contract/index.js';
import { settings } from '../settings.js';
import { useTimes } from '../state/times.js';
import { msOf } from '../messages/times.js';
import { Icon, type IconName } from './icon.js';

/** Absolute first, the distance beside it. */
export function When({ at, short }: { at: string; short?: boolean }): ReactNode {
  const times = useTimes();
  return (
    <time dateTime={at} title={new Date(msOf(at)).toISOString()}>
      {times.date(at)} {!short && <small>{times.away(at)}</small>}
    </time>
  );
}

interface ChangeProps extends ButtonHTMLAttributes<HTMLButtonElement> {
  /** What is needed for it: people who may not do it do not see it. */
  needs?: Role;
  look?: 'main' | 'quiet' | 'danger' | '';
}

/** A button that changes something: switched off while nobody answers. */
export function Change({ needs = 'operate', look = '', children, ...rest }: ChangeProps): ReactNode {
  const may = useMay(needs);
  const lost = useLost() !== undefined;
  if (!may) return null;
  return (
    <button type="button" className={`button ${look}`} disabled={lost} {...rest}>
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
  const [said, say] = useState<string>();
  const copy = (): void => {
    // Without https a browser has no clipboard for a page.
    const done = navigator.clipboard?.writeText(text()) ?? Promise.reject(new Error('no clipboard'));
    void done.then(
      () => say('Copied'),
      () => say('This browser does not let a page copy'),
    );
  };
  return (
    <button type="button" className={className} onClick={copy}>
      <span role="status">{said ?? children}</span>
    </button>
  );
}

export function Nothing({ title, children }: { title: string; children?: ReactNode }): ReactNode {
  useTitle(title);
  return (
    <div className="nothing">
      <h1>{title}</h1>
      <div>{children}</div>
    </div>
  );
}

/** The shape of what comes; it shows after 300 ms, so that a quick answer shows none of it. */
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

/** Instead of a view that could not be read. While nothing is answered, the line above the view says why. */
export function Failed({ error }: { error?: Error }): ReactNode {
  const lost = useLost() !== undefined;
  if (!error) return <Loading />;
  return (
    <Nothing title="This could not be read.">
      <p>
        {lost ? (
          'It comes by itself as soon as there is an answer.'
        ) : (
          <>
            The server said: <span className="error">{error.message}</span>
          </>
        )}
      </p>
    </Nothing>
  );
}

/** The answer of a view stands in the tab as well. */
function useTitle(title: string): void {
  useEffect(() => {
    document.title = [title, settings.environment, 'Sidelane'].filter(Boolean).join(' · ');
  }, [title]);
}

interface HeadProps {
  /** The answer to the question of the view, not its name. */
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
