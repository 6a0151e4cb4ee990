/** The sign-in (401) and access denied (403) pages. */
import { useState, type FormEvent, type ReactNode } from 'react';
import { clearToken, signIn, signInWithToken, type Session } from '../api/session.js';
import { EmptyState } from '../components/basic_components.js';
import { token } from '../state/preferences.js';

export function SignIn({ session: { message, page } }: { session: Session }): ReactNode {
  const [text, setText] = useState('');
  const submit = (event: FormEvent): void => {
    event.preventDefault();
    if (text.trim() !== '') signInWithToken(text);
  };
  return (
    <div className="sign-in">
      <h1>Sign in</h1>
      {page ? (
        <>
          <p>
            <b>Your session has expired.</b> Sign in again to continue.
          </p>
          <p>
            <button type="button" className="button main" onClick={() => location.reload()} autoFocus>
              Sign in again
            </button>
          </p>
          <p>Or paste an access token for this application.</p>
        </>
      ) : (
        <p>Paste your access token for this application.</p>
      )}
      <form onSubmit={submit}>
        <label className="field">
          Token
          <input
            type="password"
            name="token"
            value={text}
            onChange={({ target }) => setText(target.value)}
            autoFocus={!page}
            autoComplete="off"
            spellCheck={false}
            aria-describedby="token-note"
          />
        </label>
        {message && (
          <div className="action-error" role="alert">
            <b>This token was not accepted.</b> Reason: {message}.
          </div>
        )}
        <button className={page ? 'button' : 'button main'}>Open the console</button>
      </form>
      <p id="token-note" className="muted">
        The token is stored only in this tab, until you close it. If the application has its own sign-in page, sign in
        there and{' '}
        <button type="button" className="quiet" onClick={() => void signIn()}>
          try again
        </button>
        .
      </p>
    </div>
  );
}

export const Forbidden = ({ session: { message } }: { session: Session }): ReactNode => (
  <EmptyState title="Access denied.">
    <p>
      You do not have permission to view these jobs{message ? <>: “{message}”</> : ''}. Ask an administrator for access.
    </p>
    <p>
      If you are setting up the console: every route returns 403 until{' '}
      <code>{'JobsAdminModule.forRoot({ guards: […] })'}</code> specifies a guard.
    </p>
    {token.get() !== '' && (
      <p>
        <button type="button" className="button" onClick={clearToken}>
          Use another token
        </button>
      </p>
    )}
  </EmptyState>
);
