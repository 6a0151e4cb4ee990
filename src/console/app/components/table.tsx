/** A table laid out with CSS grid. On narrow screens each row wraps to two or three lines. */
import type { MouseEvent, ReactNode } from 'react';
import type { Job } from '../../../admin/contract/index.js';
import { navigate } from '../state/router.js';
import { jobLink } from '../state/view_urls.js';

export function Table({ name, heads, children }: { name: string; heads: ReactNode[]; children: ReactNode }): ReactNode {
  return (
    <table className={`table ${name}-table`} role="table">
      <thead role="rowgroup">
        <tr role="row">
          {heads.map((head, i) => (
            <th key={i} role="columnheader" scope="col">
              {head || <span className="sr-only">Actions</span>}
            </th>
          ))}
        </tr>
      </thead>
      <tbody role="rowgroup">{children}</tbody>
    </table>
  );
}

/** A click anywhere in the row follows its link. */
export function Row({ cells, href, kind }: { cells: ReactNode[]; href?: string; kind?: string }): ReactNode {
  const open = ({ target }: MouseEvent): void => {
    const control = (target as Element).closest('a, button, input, label');
    if (href && !control && !getSelection()?.toString()) navigate(href);
  };
  return (
    <tr role="row" className={[kind, href && 'link'].filter(Boolean).join(' ') || undefined} onClick={open}>
      {cells.map((cell, i) => (
        <td key={i} role="cell">
          {cell}
        </td>
      ))}
    </tr>
  );
}

/** Links to a job. The label is the job's key, or the end of its id if it has no key. */
export function KeyLink({ job }: { job: Pick<Job, '_id' | 'key' | 'version'> }): ReactNode {
  return (
    <>
      <a className="key" href={jobLink(job._id)}>
        {job.key ?? `…${job._id.slice(-8)}`}
      </a>
      {job.version > 0 && <small className="version"> v{job.version}</small>}
    </>
  );
}
