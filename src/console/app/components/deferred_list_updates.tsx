/**
 * Keeps the rows of a list from moving while the list is in use. A list is in use if it is hovered or focused, has
 * selected rows, or shows more than one page.
 *
 * During that time, an update that adds, removes or reorders rows is deferred. The list shows a notice, and a click on
 * the notice applies the update. All other updates appear immediately.
 */
import { useRef, useState, type ReactNode, type RefObject } from 'react';
import type { QueryResult } from '../api/response_cache.js';
import type { Count } from '../../../admin/contract/index.js';
import { useTimes } from '../state/use_time_formatter.js';
import { pendingUpdateText } from '../ui_text/job_lists.js';

export interface StableList<T> extends QueryResult<T> {
  region: RefObject<HTMLDivElement | null>;
  /** The "N more since …" notice. A click on it applies the deferred update. Undefined if no update is pending. */
  notice?: ReactNode;
}

interface Shown<T> {
  path: string;
  result: QueryResult<T>;
}

export interface StableListOptions<T> {
  path: string;
  rows(data: T): readonly string[];
  total(data: T): Count;
  /** If true, updates are deferred even if the list is neither hovered nor focused. Pass true if rows are selected. */
  frozen?: boolean;
}

const isInUse = (list: Element | null): boolean =>
  list !== null && (list.matches(':hover, :focus-within') || list.querySelector('.next-page') !== null);

export function useStableList<T>(
  result: QueryResult<T>,
  { path, rows, total, frozen = false }: StableListOptions<T>,
): StableList<T> {
  const region = useRef<HTMLDivElement>(null);
  const times = useTimes();
  const [, rerender] = useState(0);
  const shown = useRef<Shown<T>>({ path, result });
  const { data: old, at } = shown.current.result;
  const { data: fresh } = result;
  const same = shown.current.path === path && old !== undefined && fresh !== undefined;
  const moved = same && old !== fresh && rows(old).join() !== rows(fresh).join();
  const busy = !result.after_action && (frozen || isInUse(region.current));
  if (!moved || !busy) shown.current = { path, result };
  const isDeferred = moved && busy;
  const applyUpdate = (): void => {
    shown.current = { path, result };
    rerender((n) => n + 1);
  };
  const notice = isDeferred && (
    <p className="pending-update" role="status">
      <button type="button" className="quiet" onClick={applyUpdate}>
        {pendingUpdateText(total(old), total(fresh), times.clock(at, true))}
      </button>
    </p>
  );
  return { ...result, ...shown.current.result, loading: result.loading, region, ...(notice && { notice }) };
}
