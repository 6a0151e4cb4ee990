/** Lists the jobs with one ordering key, such as an order number, across all targets. */
import type { ReactNode } from 'react';
import type { Job } from '../../../admin/contract/index.js';
import { useTimes } from '../state/use_time_formatter.js';
import { jobLink } from '../state/view_urls.js';
import { sortBySeverity } from '../ui_text/search.js';
import { stateText } from '../ui_text/job_detail.js';
import { Icon } from './icon.js';

const ICONS = { DONE: 'success', DEAD: 'dead', RUNNING: 'running', PENDING: 'late' } as const;

export function KeyHistory({ jobs, currentId }: { jobs: readonly Job[]; currentId?: string }): ReactNode {
  const times = useTimes();
  return (
    <ul className="key-history">
      {sortBySeverity(jobs).map((job) => (
        <li
          key={job._id}
          className={[job.status.toLowerCase(), job._id === currentId && 'current'].filter(Boolean).join(' ')}
        >
          <Icon name={ICONS[job.status]} />
          <p>
            <a href={jobLink(job._id)} aria-current={job._id === currentId || undefined}>
              {job.target}
            </a>
            {job.version > 0 && <small> v{job.version}</small>}
          </p>
          <span>{stateText(job, times)}</span>
        </li>
      ))}
    </ul>
  );
}
