/** Builds the job for one occurrence (slot) of a schedule. */
import type { ScheduleDoc } from './schedules.schema.js';

/** The payload of a declared schedule's job. */
export interface SlotPayload {
  slot: string;
  /** Set for a manual run ("Run now"). Such a job is never skipped as late. */
  run_now?: true;
}

export type SlotSource = Pick<ScheduleDoc, 'code' | 'target' | 'name' | 'payload' | 'key'>;

export interface SlotJob {
  readonly target: string;
  readonly payload: unknown;
  readonly dedupe_key: string;
  readonly code?: string;
  readonly key?: string;
  readonly headers?: Record<string, string>;
}

/**
 * Builds the job for one scheduled time. For a manual run, pass a unique id as `run_now`. The dedupe key then contains
 * that id instead of the scheduled time.
 */
export function buildSlotJob(
  { code, target, name, payload, key }: SlotSource,
  at: Date,
  { run_now }: { run_now?: string } = {},
): SlotJob {
  const slot = at.toISOString();
  const dedupe_key = `${code}:${run_now === undefined ? slot : `now:${run_now}`}`;
  if (name === undefined) {
    const slotPayload: SlotPayload = { slot, ...(run_now !== undefined && { run_now: true }) };
    return { target, payload: slotPayload, code, dedupe_key };
  }
  return { target, payload, dedupe_key, headers: { schedule: name, slot }, ...(key !== undefined && { key }) };
}
