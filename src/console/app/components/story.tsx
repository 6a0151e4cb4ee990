/** Jobs of one key over all targets: the whole story of an order. */
import type { ReactNode } from 'react';
import type { Job } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { jobLink } from '../state/links.js';
import { troubleFirst } from '../messages/find.js';
import { stateText } from '../messages/job.js';
import { Icon } from './icon.js';

const ICONS = { DONE: 'well', DEAD: 'dead', RUNNING: 'running', PENDING: 'late' } as const;

export function Story({ jobs, here }: { jobs: readonly Job[]; here?: string }): ReactNode {
  const times = useTimes();
  return (
    <ul className="story">
      {troubleFirst(jobs).map((job) => (
        <li key={job._id} className={[job.status.toLowerCase(), job._id === here && 'here'].filter(Boolean).join(' ')}>
          <Icon name={ICONS[job.status]} />
          <p>
            <a href={jobLink(job._id)} aria-current={job._id === here || undefined}>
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
