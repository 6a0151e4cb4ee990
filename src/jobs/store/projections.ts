import type { JobDoc } from './jobs.schema.js';

/** Excludes the engine's internal bookkeeping fields, which are of no use to API clients. */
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

/** The job fields that list queries return. */
export type ListedJob = Omit<JobDoc, keyof typeof LISTED>;
