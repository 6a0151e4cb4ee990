/** One job: what happened to it, did it arrive, what is in it, how are the others of its key? */
import type { ReactNode } from 'react';
import { useAnswer, useNeeded } from '../../api/answers.js';
import { query } from '../../api/client.js';
import type { Found, JobDetail } from '../../../../admin/contract/index.js';
import { Json } from '../../components/json.js';
import { CopyButton, Failed, Nothing, PageHead } from '../../components/small.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { Story } from '../../components/story.js';
import { settings } from '../../settings.js';
import { useTimes } from '../../state/times.js';
import { jobLink, jobsLink } from '../../state/links.js';
import { neighboursOf } from '../../state/neighbours.js';
import { troubleFirst } from '../../messages/find.js';
import { jobHeadline } from '../../messages/job.js';
import { Actions } from './actions.js';
import { Facts } from './facts.js';
import { Road } from './road.js';

const ID = /^[0-9a-f]{24}$/i;

export const JobView = ({ id }: { id: string }): ReactNode => (ID.test(id) ? <KnownJob id={id} /> : <Gone id={id} />);

function KnownJob({ id }: { id: string }): ReactNode {
  const times = useTimes();
  const answer = useNeeded<JobDetail>(`jobs/${encodeURIComponent(id)}`, {
    topics: ['dead', 'changes'],
    every_ms: 3_000,
  });
  const { data: job, error, at } = answer;
  if (error?.status === 404) return <Gone last={job} id={id} />;
  if (!job) return <Failed error={error} />;
  const { icon, title, lead } = jobHeadline(job, settings.names, times);
  return (
    <>
      <Crumbs job={job} />
      <PageHead
        title={title}
        icon={icon}
        lead={
          job.status === 'DEAD' ? (
            <>
              {lead} <WhatToDo about="dead_jobs" of={job.target} />
            </>
          ) : (
            lead
          )
        }
      >
        <Actions job={job} seen_at={at} />
      </PageHead>
      <div className="split job">
        <div>
          <Road job={job} />
          {job.key !== undefined && <Others of={job.key} here={job._id} />}
        </div>
        <div>
          <section className="payload">
            <h2>
              Payload <CopyButton text={() => JSON.stringify(job.payload, null, 2)}>Copy</CopyButton>
            </h2>
            <pre tabIndex={0} aria-label="Payload">
              <Json value={job.payload} />
            </pre>
          </section>
          <Facts job={job} />
        </div>
      </div>
    </>
  );
}

const LISTS = { DEAD: 'Dead', PENDING: 'Waiting', RUNNING: 'Running', DONE: 'Finished' } as const;

function Crumbs({ job: { _id, status, target } }: { job: JobDetail }): ReactNode {
  const { before, after, list } = neighboursOf(_id);
  return (
    <nav className="crumbs" aria-label="List">
      <a href={list ?? jobsLink({ status, target })}>
        {LISTS[status]} jobs of {target}
      </a>
      <span>
        {before && (
          <a rel="prev" href={jobLink(before)}>
            Previous
          </a>
        )}
        {after && (
          <a rel="next" href={jobLink(after)}>
            Next
          </a>
        )}
      </span>
    </nav>
  );
}

const SHOWN = 20;

function Others({ of, here }: { of: string; here: string }): ReactNode {
  const { data } = useAnswer<Found>(query('search', { q: of }), { topics: ['jobs', 'dead'], every_ms: 10_000 });
  const jobs = troubleFirst(data?.data.filter(({ key }) => key === of) ?? []);
  if (jobs.length < 2) return null;
  const more = data?.more || jobs.length > SHOWN ? 'There are more' : data?.only_newest && 'An older one may wait';
  return (
    <section>
      <h2>Everything of {of}</h2>
      <Story jobs={jobs.slice(0, SHOWN)} here={here} />
      {more && <a href={jobsLink({ key: of, status: 'PENDING' })}>{more}</a>}
    </section>
  );
}

/** Most jobs are removed when they went through: so this is the good end. */
const Gone = ({ last, id }: { last?: JobDetail; id: string }): ReactNode => (
  <Nothing title={last?._id === id ? 'It is gone: it went through, or somebody removed it.' : 'This job is not here.'}>
    <p>
      A job that went through is removed, unless its target keeps it. What people removed stands in the{' '}
      <a href="#/audit">audit</a>.
    </p>
    {last?.key !== undefined && last._id === id && (
      <p>
        <a href={jobsLink({ key: last.key, status: 'DEAD' })}>Other jobs of {last.key}</a>
      </p>
    )}
  </Nothing>
);
