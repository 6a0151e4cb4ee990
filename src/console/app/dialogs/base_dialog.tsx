/** Wraps the native modal `<dialog>`, which traps the focus and closes on Esc. */
import { useEffect, useRef, type ReactNode } from 'react';
import { closeDialog } from '../state/active_dialog.js';

interface DialogProps {
  name: string;
  label?: string;
  /** Ignores clicks on the backdrop, so that typed input or a running action is not lost. */
  keepOpen?: boolean;
  children: ReactNode;
}

export function Dialog({ name, label, keepOpen = false, children }: DialogProps): ReactNode {
  const dialog = useRef<HTMLDialogElement>(null);
  /** True if the click began on the backdrop. A text selection that only ends there must not close the dialog. */
  const outside = useRef(false);
  useEffect(() => {
    const element = dialog.current;
    const opener = document.activeElement as HTMLElement | null;
    element?.showModal();
    element?.querySelector<HTMLElement>('[data-first]')?.focus();
    return () => {
      element?.close();
      // The action may have removed the button that opened the dialog. In that case, focus `<main>`.
      (opener?.isConnected && opener !== document.body ? opener : document.querySelector('main'))?.focus({
        preventScroll: true,
      });
    };
  }, []);
  const labelled = label ? { 'aria-label': label } : { 'aria-labelledby': 'dialog-title' };
  return (
    <dialog
      ref={dialog}
      className={name}
      {...labelled}
      onClose={closeDialog}
      onPointerDown={({ target }) => (outside.current = target === dialog.current)}
      onClick={({ target }) => !keepOpen && outside.current && target === dialog.current && closeDialog()}
    >
      {children}
    </dialog>
  );
}
