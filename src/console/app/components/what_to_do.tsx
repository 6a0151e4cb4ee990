/** Link to the runbook section for an issue. Opens in a new tab. */
import type { ReactNode } from 'react';
import { settings } from '../settings.js';
import { runbookOf, type Trouble } from '../messages/runbook.js';

export function WhatToDo({ about, of }: { about: Trouble; of?: string }): ReactNode {
  const href = runbookOf(settings.runbook, about, of);
  return (
    href && (
      <a className="runbook-link" href={href} target="_blank" rel="noreferrer">
        Runbook{of && <span className="sr-only"> for {of}</span>}
      </a>
    )
  );
}
