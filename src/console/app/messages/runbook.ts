/** Resolves runbook links. The server supplies a default for each issue kind, and the application can add its own. */
import type { Matter } from '../../../admin/contract/index.js';

export type Trouble = Matter['kind'] | 'stuck_key';

/** A link configured for the specific target or schedule takes priority over the link for the issue kind. */
export const runbookOf = (runbook: Readonly<Record<string, string>>, topic: Trouble, name = ''): string | undefined =>
  runbook[name] ?? runbook[topic];

/** Returns the target name or schedule code that an issue refers to. */
export const nameIn = (issue: Matter): string | undefined =>
  'target' in issue ? issue.target : 'code' in issue ? issue.code : undefined;
