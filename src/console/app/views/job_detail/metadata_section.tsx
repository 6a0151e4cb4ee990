/** The Details section of the job page: ids, target, attempts and size. */
import type { ReactNode } from 'react';
import type { JobDetail } from '../../../../admin/contract/index.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { scheduleLink, targetLink } from '../../state/view_urls.js';
import { scheduleOf } from '../../ui_text/job_detail.js';
import { targetKind } from '../../ui_text/targets.js';

const FORMAT = new Intl.NumberFormat('en-GB', { maximumFractionDigits: 1 });
const bytesText = (bytes: number): string => (bytes < 1_000 ? `${bytes} bytes` : `${FORMAT.format(bytes / 1_000)} kB`);

export function JobDetails({ job }: { job: JobDetail }): ReactNode {
  const times = useTimes();
  const code = (text: string | undefined): ReactNode => text && <code>{text}</code>;
  const kind = targetKind(job);
  const schedule = scheduleOf(job);
  const fields: [string, ReactNode][] = [
    ['ID', code(job._id)],
    [
      'Target',
      <>
        <a href={targetLink(job.target)}>{job.target}</a>
        {kind && `, ${kind}`}
      </>,
    ],
    ['Schedule', schedule && <a href={scheduleLink(schedule)}>{schedule}</a>],
    ['Code', code(job.code)],
    [
      'Key',
      job.key !== undefined && (
        <>
          {code(job.key)}
          {job.version > 0 && `, version ${job.version}`}
        </>
      ),
    ],
    ['Dedupe key', !job.generated_key && code(job.dedupe_key)],
    ['Trace ID', code(job.trace_id)],
    ['Partition', job.partition],
    [
      'Attempts',
      `${job.attempts}${job.max_attempts ? ` of ${job.max_attempts}` : ''}${job.crashes > 0 ? `, ${job.crashes} interrupted by a crash` : ''}`,
    ],
    ['Size', bytesText(job.bytes)],
    ['Retained until', job.expire_at && times.date(job.expire_at)],
  ];
  return (
    <section className="details">
      <h2>Details</h2>
      <dl>
        {fields.map(
          ([name, value]) =>
            value !== undefined &&
            value !== false &&
            value !== '' && (
              <div key={name}>
                <dt>{name}</dt>
                <dd>{value}</dd>
              </div>
            ),
        )}
      </dl>
    </section>
  );
}
