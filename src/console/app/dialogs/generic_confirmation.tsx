/** Generic confirmation dialog: describes an action, asks for a reason, runs the action and shows any error. */
import { useEffect, useRef, useState, type FormEvent, type ReactNode } from 'react';
import { refetchAfterAction } from '../api/response_cache.js';
import { ApiError } from '../api/client.js';
import { closeDialog } from '../state/active_dialog.js';
import { showNotice } from '../state/action_progress.js';
import { describeActionError, type ActionErrorMessage } from '../ui_text/action_errors.js';
import { Dialog } from './base_dialog.js';

/** Shows a progress message. Returns false if the user has closed the dialog, which means the action should stop. */
export type ReportProgress = (progress: string) => boolean;

interface ConfirmProps {
  title: string;
  confirmLabel: string;
  dismissLabel?: string;
  /** Marks the action as destructive. */
  danger?: boolean;
  /** The confirm button is disabled while this is false. */
  ready?: boolean;
  reason?: { label: string; placeholder: string; required: boolean };
  onConfirm(reason: string | undefined, reportProgress: ReportProgress): Promise<unknown>;
  children: ReactNode;
}

const DEFAULT_REASON = { label: 'Reason', placeholder: 'Recorded in the audit log', required: false };

export function Confirm({
  title,
  confirmLabel,
  dismissLabel = 'Cancel',
  danger,
  ready = true,
  reason = DEFAULT_REASON,
  onConfirm,
  children,
}: ConfirmProps): ReactNode {
  const [failure, setFailure] = useState<ActionErrorMessage>();
  const [progressText, setProgressText] = useState<string>();
  const [isDirty, setDirty] = useState(false);
  const field = useRef<HTMLInputElement>(null);
  const open = useRef(true);
  useEffect(() => () => void (open.current = false), []);
  const reportProgress: ReportProgress = (progress) => {
    setProgressText(progress);
    return open.current;
  };

  const submit = async (event: FormEvent): Promise<void> => {
    event.preventDefault();
    if (progressText !== undefined || !ready) return;
    setProgressText('');
    setFailure(undefined);
    try {
      await onConfirm(field.current?.value.trim() || undefined, reportProgress);
      // If the user has already closed this dialog, `closeDialog()` could close another dialog that is open now.
      if (open.current) closeDialog();
    } catch (error) {
      const failure = describeActionError(
        error instanceof ApiError ? error : new ApiError(400, 'failed', String(error)),
      );
      if (open.current) setFailure(failure);
      else showNotice({ ...failure, title: `${title} ${failure.title}` });
    }
    setProgressText(undefined);
    refetchAfterAction();
  };

  return (
    <Dialog name="confirm" keepOpen={isDirty || progressText !== undefined}>
      <form onSubmit={(event) => void submit(event)} onInput={() => setDirty(true)}>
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
        {failure && (
          <div className="action-error" role="alert">
            <b>{failure.title}</b> {failure.text}
          </div>
        )}
        <footer>
          {/* First in the DOM so that Enter in a field triggers it. CSS displays it last. */}
          {!failure?.final && (
            <button className={`button main ${danger ? 'danger' : ''}`} disabled={!ready || progressText !== undefined}>
              {progressText || confirmLabel}
            </button>
          )}
          <button type="button" className="button" onClick={closeDialog}>
            {failure?.final || progressText === '' ? 'Close' : progressText ? 'Stop' : dismissLabel}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
