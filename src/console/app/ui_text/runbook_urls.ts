/**
 * Resolves runbook links. The server supplies a default link for each kind of issue, and the application can add its
 * own links.
 */
import type { Issue } from '../../../admin/contract/index.js';

export type RunbookTopic = Issue['kind'] | 'stuck_key';

/** A link configured for the specific target or schedule takes priority over the link for the issue kind. */
export const runbookUrl = (
  runbook: Readonly<Record<string, string>>,
  topic: RunbookTopic,
  name = '',
): string | undefined => runbook[name] ?? runbook[topic];

/** Returns the name of the target or schedule that an issue refers to. */
export const issueSubject = (issue: Issue): string | undefined =>
  'target' in issue ? issue.target : 'code' in issue ? issue.code : undefined;
