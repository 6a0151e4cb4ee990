/** Admin API types that are not specific to one resource: counts, lists, errors and the caller's role. */

/** A count that stops at a limit, so that it stays cheap on a large backlog. */
export interface Count {
  count: number;
  /** True if counting stopped early, so `count` is a lower bound. */
  at_least: boolean;
}

export interface List<T> {
  data: T[];
  /** Absent on the last page. A short or empty page can still have a next page. */
  next_cursor?: string;
  total: number;
  /** True if `total` is a lower bound. */
  total_at_least: boolean;
}

export interface ErrorBody {
  statusCode: number;
  code: string;
  message: string[];
}

/** The time of a change, the admin who made it, and the admin's reason. */
export interface Attribution<Time = string> {
  at: Time;
  actor: string;
  reason?: string;
}

/** Each role includes the permissions of the previous roles. */
export const ROLES = ['view', 'operate', 'admin'] as const;
export type Role = (typeof ROLES)[number];

export interface Me<Time = string> {
  actor: string;
  role: Role;
  at: Time;
}
