/** Where it says what to do. The server knows the section for each kind of trouble; the host may have pages of its own. */
import type { Matter } from '../../../admin/contract/index.js';

export type Trouble = Matter['kind'] | 'stuck_key';

/** The page about this very target or schedule goes before that about its kind of trouble. */
export const runbookOf = (runbook: Readonly<Record<string, string>>, trouble: Trouble, name = ''): string | undefined =>
  runbook[name] ?? runbook[trouble];

/** What a matter is about, as a host would name a page for it. */
export const nameIn = (matter: Matter): string | undefined =>
  'target' in matter ? matter.target : 'code' in matter ? matter.code : undefined;
