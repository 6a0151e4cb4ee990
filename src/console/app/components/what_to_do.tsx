/** A link to the page that says what to do about something. It opens beside the console, which stays as it is. */
import type { ReactNode } from 'react';
import { settings } from '../settings.js';
import { runbookOf, type Trouble } from '../messages/runbook.js';

export function WhatToDo({ about, of }: { about: Trouble; of?: string }): ReactNode {
  const href = runbookOf(settings.runbook, about, of);
  return (
    href && (
      <a className="what-to-do" href={href} target="_blank" rel="noreferrer">
        What to do{of && <span className="unseen"> about {of}</span>}
      </a>
    )
  );
}
