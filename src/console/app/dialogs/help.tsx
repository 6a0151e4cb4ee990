/** Help dialog: keyboard shortcuts and the signed-in user. */
import type { ReactNode } from 'react';
import { clearToken, useSession } from '../api/session.js';
import { token } from '../state/preferences.js';
import { closeDialog } from '../state/active_dialog.js';
import { Dialog } from './base_dialog.js';

const SHORTCUTS: readonly (readonly [keys: string, description: string])[] = [
  ['/', 'Search'],
  ['g o', 'Overview'],
  ['g j', 'Jobs'],
  ['g t', 'Targets'],
  ['g s', 'Schedules'],
  ['g a', 'Audit'],
  ['j k', 'Next or previous row or job'],
  ['enter', 'Open the row'],
  ['x', 'Select the row'],
  ['r', 'Retry the selected jobs'],
  ['esc', 'Close the dialog or clear the selection'],
  ['l', 'Toggle live updates'],
  ['u', 'Toggle local time and UTC'],
  ['t', 'Toggle dark mode'],
  ['?', 'Show keyboard shortcuts'],
];

export function Help(): ReactNode {
  const { me } = useSession();
  return (
    <Dialog name="help">
      <form method="dialog">
        <h2 id="dialog-title" tabIndex={-1} autoFocus>
          Keyboard shortcuts{' '}
        </h2>
        <dl>
          {SHORTCUTS.map(([keys, description]) => (
            <div key={keys}>
              <dt>
                {keys.split(' ').map((key) => (
                  <kbd key={key}>{key}</kbd>
                ))}
              </dt>
              <dd>{description}</dd>
            </div>
          ))}
        </dl>
        {me && (
          <p>
            Signed in as <b>{me.actor}</b> with the role <b>{me.role}</b>.{' '}
            {token.get() !== '' && (
              <button type="button" className="quiet" onClick={() => (closeDialog(), clearToken())}>
                Clear token
              </button>
            )}
          </p>
        )}
        <p>
          <a href="runbook.html" target="_blank" rel="noreferrer">
            Runbook
          </a>{' '}
          with troubleshooting steps for each issue
        </p>
        <footer>
          <button className="button">Close</button>
        </footer>
      </form>
    </Dialog>
  );
}
