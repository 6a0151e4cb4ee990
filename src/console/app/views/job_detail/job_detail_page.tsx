/** The job detail page: status, timeline, payload and other jobs with the same key. */
import type { ReactNode } from 'react';
import { useQuery, useSuspenseQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { SearchResult, JobDetail } from '../../../../admin/contract/index.js';
import { Json } from '../../components/json_viewer.js';
import { CopyButton, LoadingOrError, EmptyState, PageHead } from '../../components/basic_components.js';
import { RunbookLink } from '../../components/runbook_link.js';
import { KeyHistory } from '../../components/jobs_with_same_key.js';
import { settings } from '../../settings_from_server.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { jobLink, jobsLink } from '../../state/view_urls.js';
import { neighboursOf } from '../../state/previous_next_job.js';
import { sortBySeverity } from '../../ui_text/search.js';
import { jobHeadline } from '../../ui_text/job_detail.js';
import { Actions } from './action_buttons.js';
import { JobDetails } from './metadata_section.js';
import { Timeline } from './timeline.js';

const ID = /^[0-9a-f]{24}$/i;

export const JobView = ({ id }: { id: string }): ReactNode =>
  ID.test(id) ? <JobPage id={id} /> : <JobNotFound id={id} />;

function JobPage({ id }: { id: string }): ReactNode {
  const times = useTimes();
  const result = useSuspenseQuery<JobDetail>(`jobs/${encodeURIComponent(id)}`, {
    topics: ['dead', 'changes'],
    every_ms: 3_000,
  });
  const { data: job, error, at } = result;
  if (error?.status === 404) return <JobNotFound last={job} id={id} />;
  if (!job) return <LoadingOrError error={error} />;
  const { icon, title, lead } = jobHeadline(job, settings.names, times);
  return (
    <>
      <Breadcrumbs job={job} />
      <PageHead
        title={title}
        icon={icon}
        lead={
          job.status === 'DEAD' ? (
            <>
              {lead} <RunbookLink about="dead_jobs" of={job.target} />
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
          <Timeline job={job} />
          {job.key !== undefined && <RelatedJobs of={job.key} currentId={job._id} />}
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
          <JobDetails job={job} />
        </div>
      </div>
    </>
  );
}

const LISTS = { DEAD: 'Dead', PENDING: 'Waiting', RUNNING: 'Running', DONE: 'Completed' } as const;

function Breadcrumbs({ job: { _id, status, target } }: { job: JobDetail }): ReactNode {
  const { before, after, list } = neighboursOf(_id);
  return (
    <nav className="crumbs" aria-label="List">
      <a href={list ?? jobsLink({ status, target })}>
        {LISTS[status]} jobs in {target}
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

const MAX_RELATED_JOBS = 20;

function RelatedJobs({ of, currentId }: { of: string; currentId: string }): ReactNode {
  const { data } = useQuery<SearchResult>(withQuery('search', { q: of }), {
    topics: ['jobs', 'dead'],
    every_ms: 10_000,
  });
  const jobs = sortBySeverity(data?.data.filter(({ key }) => key === of) ?? []);
  if (jobs.length < 2) return null;
  const more =
    data?.more || jobs.length > MAX_RELATED_JOBS ? 'Show more' : data?.only_newest && 'Search older waiting jobs';
  return (
    <section>
      <h2>Jobs with key {of}</h2>
      <KeyHistory jobs={jobs.slice(0, MAX_RELATED_JOBS)} currentId={currentId} />
      {more && <a href={jobsLink({ key: of, status: 'PENDING' })}>{more}</a>}
    </section>
  );
}

/** Shown if the job does not exist. Usually the job has succeeded, because most jobs are deleted when they succeed. */
const JobNotFound = ({ last, id }: { last?: JobDetail; id: string }): ReactNode => (
  <EmptyState title={last?._id === id ? 'This job has completed or was deleted.' : 'Job not found.'}>
    <p>
      Completed jobs are deleted unless their target retains them. Skipped and cancelled jobs are listed in the{' '}
      <a href="#/audit">audit log</a>.
    </p>
    {last?.key !== undefined && last._id === id && (
      <p>
        <a href={jobsLink({ key: last.key, status: 'DEAD' })}>Other jobs with key {last.key}</a>
      </p>
    )}
  </EmptyState>
);
