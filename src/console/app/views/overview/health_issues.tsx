/** The overview's two issue lists: issues that need attention, and issues that the engine handles automatically. */
import type { ReactNode } from 'react';
import type { Issue } from '../../../../admin/contract/index.js';
import { Icon } from '../../components/icon.js';
import { ActionButton, Timestamp } from '../../components/basic_components.js';
import { RunbookLink } from '../../components/runbook_link.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { openDialog } from '../../state/active_dialog.js';
import { describeIssue } from '../../ui_text/health_issues.js';
import { issueSubject } from '../../ui_text/runbook_urls.js';

/** Identifies an issue across refreshes, even if its counts change. */
export const issueId = (issue: Issue): string =>
  [issue.kind, 'target' in issue && issue.target, 'code' in issue && issue.code, 'pod' in issue && issue.pod].join();

export const OpenIssues = ({ issues }: { issues: readonly Issue[] }): ReactNode => (
  <ol className="issues">
    {issues.map((issue) => (
      <IssueCard key={issueId(issue)} issue={issue} />
    ))}
  </ol>
);

function IssueCard({ issue }: { issue: Issue }): ReactNode {
  const { icon, subject, title, text, since, action, href } = describeIssue(issue, useTimes());
  return (
    <li>
      <Icon name={icon} />
      <div>
        <h2>
          {title} {subject && <span>{subject}</span>}
        </h2>
        <p>
          {text} <RunbookLink about={issue.kind} of={issueSubject(issue)} />
        </p>
      </div>
      <div className="issue-side">
        {since && <Timestamp at={since} />}
        {issue.kind === 'target_paused' ? (
          <ActionButton onClick={() => openDialog({ kind: 'resume', target: issue.target })}>{action}</ActionButton>
        ) : (
          <a className="button" href={href}>
            {action}
          </a>
        )}
      </div>
    </li>
  );
}

export const HandledIssues = ({ issues }: { issues: readonly Issue[] }): ReactNode => (
  <section className="handled">
    <h2>Handled automatically</h2>
    <ul>
      {issues.map((issue) => (
        <IssueLine key={issueId(issue)} issue={issue} />
      ))}
    </ul>
  </section>
);

function IssueLine({ issue }: { issue: Issue }): ReactNode {
  const { icon, subject, line, href } = describeIssue(issue, useTimes());
  return (
    <li>
      <Icon name={icon} />
      <p>
        {subject && <a href={href}>{subject}</a>} {line}
      </p>
    </li>
  );
}
