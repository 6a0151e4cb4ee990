/** The overview's two issue lists: issues that need attention, and issues that the engine handles automatically. */
import type { ReactNode } from 'react';
import type { Matter } from '../../../../admin/contract/index.js';
import { Icon } from '../../components/icon.js';
import { Change, When } from '../../components/small.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { useTimes } from '../../state/times.js';
import { ask } from '../../state/question.js';
import { matterWords } from '../../messages/matters.js';
import { nameIn } from '../../messages/runbook.js';

/** Identifies an issue across refreshes, even if its counts change. */
export const matterId = (issue: Matter): string =>
  [issue.kind, 'target' in issue && issue.target, 'code' in issue && issue.code, 'pod' in issue && issue.pod].join();

export const Needs = ({ issues }: { issues: readonly Matter[] }): ReactNode => (
  <ol className="issues">
    {issues.map((issue) => (
      <IssueCard key={matterId(issue)} issue={issue} />
    ))}
  </ol>
);

function IssueCard({ issue }: { issue: Matter }): ReactNode {
  const { icon, subject, title, text, since, action, href } = matterWords(issue, useTimes());
  return (
    <li>
      <Icon name={icon} />
      <div>
        <h2>
          {title} {subject && <span>{subject}</span>}
        </h2>
        <p>
          {text} <WhatToDo about={issue.kind} of={nameIn(issue)} />
        </p>
      </div>
      <div className="issue-side">
        {since && <When at={since} />}
        {issue.kind === 'target_paused' ? (
          <Change onClick={() => ask({ kind: 'resume', target: issue.target })}>{action}</Change>
        ) : (
          <a className="button" href={href}>
            {action}
          </a>
        )}
      </div>
    </li>
  );
}

export const Handled = ({ issues }: { issues: readonly Matter[] }): ReactNode => (
  <section className="handled">
    <h2>Handled automatically</h2>
    <ul>
      {issues.map((issue) => (
        <IssueLine key={matterId(issue)} issue={issue} />
      ))}
    </ul>
  </section>
);

function IssueLine({ issue }: { issue: Matter }): ReactNode {
  const { icon, subject, line, href } = matterWords(issue, useTimes());
  return (
    <li>
      <Icon name={icon} />
      <p>
        {subject && <a href={href}>{subject}</a>} {line}
      </p>
    </li>
  );
}
