/** Asks before something changes: what will happen, the reason, and afterwards what the server said if it said no. */
import { useEffect, useRef, useState, type FormEvent, type ReactNode } from 'react';
import { refreshChanged } from '../api/answers.js';
import { ApiError } from '../api/client.js';
import { close } from '../state/question.js';
import { tell } from '../state/watch.js';
import { refusalOf, type Refusal } from '../messages/refusal.js';
import { Dialog } from './dialog.js';

/** Tells how far it is. False: somebody has closed the question, and wants no more of it. */
export type Say = (progress: string) => boolean;

interface ConfirmProps {
  title: string;
  yes: string;
  no?: string;
  /** Removes something for good. */
  danger?: boolean;
  /** What must be true first. */
  ready?: boolean;
  reason?: { label: string; placeholder: string; required: boolean };
  act(reason: string | undefined, say: Say): Promise<unknown>;
  children: ReactNode;
}

const REASON = { label: 'Reason', placeholder: 'Others read it in the audit', required: false };

export function Confirm({
  title,
  yes,
  no = 'Cancel',
  danger,
  ready = true,
  reason = REASON,
  act,
  children,
}: ConfirmProps): ReactNode {
  const [refusal, refuse] = useState<Refusal>();
  const [working, work] = useState<string>();
  const [typed, type] = useState(false);
  const field = useRef<HTMLInputElement>(null);
  const open = useRef(true);
  useEffect(() => () => void (open.current = false), []);
  const say: Say = (progress) => {
    work(progress);
    return open.current;
  };

  const submit = async (event: FormEvent): Promise<void> => {
    event.preventDefault();
    if (working !== undefined || !ready) return;
    work('');
    refuse(undefined);
    try {
      await act(field.current?.value.trim() || undefined, say);
      if (open.current) close(); // else another question may be open by now
    } catch (error) {
      const refusal = refusalOf(error instanceof ApiError ? error : new ApiError(400, 'failed', String(error)));
      if (open.current) refuse(refusal);
      else tell({ ...refusal, title: `${title} ${refusal.title}` });
    }
    work(undefined);
    refreshChanged();
  };

  return (
    <Dialog name="ask" stays={typed || working !== undefined}>
      <form onSubmit={(event) => void submit(event)} onInput={() => type(true)}>
        <h2 id="dialog-title" tabIndex={-1} autoFocus={!danger}>
          {title}
        </h2>
        {children}
        <label className="field">
          {reason.label}
          <input
            ref={field}
            name="reason"
            placeholder={reason.placeholder}
            required={reason.required}
            maxLength={500}
            autoComplete="off"
          />
        </label>
        {refusal && (
          <div className="refusal" role="alert">
            <b>{refusal.title}</b> {refusal.text}
          </div>
        )}
        <footer>
          {/* First in the page, so that Enter in a field means it; on the screen it stands last. */}
          {!refusal?.final && (
            <button className={`button main ${danger ? 'danger' : ''}`} disabled={!ready || working !== undefined}>
              {working || yes}
            </button>
          )}
          <button type="button" className="button" onClick={close}>
            {refusal?.final || working === '' ? 'Close' : working ? 'Stop here' : no}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
