/** Instead of a view: the guard wants to know who this is, or knows it and says no. */
import { useState, type FormEvent, type ReactNode } from 'react';
import { forgetToken, signIn, useToken as enterToken, type Session } from '../api/session.js';
import { Nothing } from '../components/small.js';
import { token } from '../state/preferences.js';

export function SignIn({ session: { message, page } }: { session: Session }): ReactNode {
  const [text, type] = useState('');
  const submit = (event: FormEvent): void => {
    event.preventDefault();
    if (text.trim() !== '') enterToken(text);
  };
  return (
    <div className="gate">
      <h1>Who are you?</h1>
      {page ? (
        <>
          <p>
            <b>Your session has ended.</b> Instead of an answer came a page to sign in. It comes up when this one is
            loaded anew.
          </p>
          <p>
            <button type="button" className="button main" onClick={() => location.reload()} autoFocus>
              Sign in again
            </button>
          </p>
          <p>Or did you get a token for this application? Paste it here.</p>
        </>
      ) : (
        <p>This application shows its jobs to people whom it knows. Paste the token that you got for it.</p>
      )}
      <form onSubmit={submit}>
        <label className="field">
          Token
          <input
            type="password"
            name="token"
            value={text}
            onChange={({ target }) => type(target.value)}
            autoFocus={!page}
            autoComplete="off"
            spellCheck={false}
            aria-describedby="token-note"
          />
        </label>
        {message && (
          <div className="refusal" role="alert">
            <b>This token was not accepted.</b> The application said: {message}.
          </div>
        )}
        <button className={page ? 'button' : 'button main'}>Open the console</button>
      </form>
      <p id="token-note" className="soft">
        It stays in this tab and is gone when you close it. Do you sign in on a page of this application? Do it there,
        then{' '}
        <button type="button" className="quiet" onClick={() => void signIn()}>
          try again
        </button>
        .
      </p>
    </div>
  );
}

export const Forbidden = ({ session: { message } }: { session: Session }): ReactNode => (
  <Nothing title="You may not look at these jobs.">
    <p>
      The guard of this application knows you and says no{message ? <>: “{message}”</> : ''}. Ask whoever runs it for a
      role that may.
    </p>
    <p>
      Setting it up right now? Every route answers 403 until <code>{'JobsAdminModule.forRoot({ guards: […] })'}</code>{' '}
      names a guard.
    </p>
    {token.get() !== '' && (
      <p>
        <button type="button" className="button" onClick={forgetToken}>
          Use another token
        </button>
      </p>
    )}
  </Nothing>
);
