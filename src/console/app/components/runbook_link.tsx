/** Link to the runbook section for an issue. Opens in a new tab. */
import type { ReactNode } from 'react';
import { settings } from '../settings_from_server.js';
import { runbookUrl, type RunbookTopic } from '../ui_text/runbook_urls.js';

export function RunbookLink({ about, of }: { about: RunbookTopic; of?: string }): ReactNode {
  const href = runbookUrl(settings.runbook, about, of);
  return (
    href && (
      <a className="runbook-link" href={href} target="_blank" rel="noreferrer">
        Runbook{of && <span className="sr-only"> for {of}</span>}
      </a>
    )
  );
}
