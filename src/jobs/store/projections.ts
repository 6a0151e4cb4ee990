import type { JobDoc } from './jobs.schema.js';

/** What fences the engine's writes, and says nothing to people. */
export const INTERNAL = {
  'death.group': 0,
  claim_token: 0,
  outcome_token: 0,
  running_code: 0,
  deferrals: 0,
  on_end_tries: 0,
  ticket_at: 0,
} as const;
export const LISTED = { ...INTERNAL, payload: 0, history: 0, first_failure: 0, headers: 0 } as const;

/** A job as lists show it. */
export type ListedJob = Omit<JobDoc, keyof typeof LISTED>;
