/**
 * Nothing moves under the pointer: while somebody points at a list, works in it with the keyboard, has selected some of
 * it or reads its further pages, rows that came or went wait behind one line. Rows that only changed are changed in place.
 */
import { useRef, useState, type ReactNode, type RefObject } from 'react';
import type { Answer } from '../api/answers.js';
import type { Count } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { newText } from '../messages/jobs.js';

export interface Held<T> extends Answer<T> {
  region: RefObject<HTMLDivElement | null>;
  /** The line under which the new rows wait; undefined when there are none. */
  line?: ReactNode;
}

interface Shown<T> {
  path: string;
  answer: Answer<T>;
}

export interface HeldOptions<T> {
  path: string;
  rows(data: T): readonly string[];
  total(data: T): Count;
  /** Something of it is selected. */
  frozen?: boolean;
}

const isInUse = (list: Element | null): boolean =>
  list !== null && (list.matches(':hover, :focus-within') || list.querySelector('.next-page') !== null);

export function useHeld<T>(answer: Answer<T>, { path, rows, total, frozen = false }: HeldOptions<T>): Held<T> {
  const region = useRef<HTMLDivElement>(null);
  const times = useTimes();
  const [, again] = useState(0);
  const shown = useRef<Shown<T>>({ path, answer });
  const { data: old, at } = shown.current.answer;
  const { data: fresh } = answer;
  const same = shown.current.path === path && old !== undefined && fresh !== undefined;
  const moved = same && old !== fresh && rows(old).join() !== rows(fresh).join();
  const busy = !answer.wanted && (frozen || isInUse(region.current));
  if (!moved || !busy) shown.current = { path, answer };
  const waits = moved && busy;
  const take = (): void => {
    shown.current = { path, answer };
    again((n) => n + 1);
  };
  const line = waits && (
    <p className="newer" role="status">
      <button type="button" className="quiet" onClick={take}>
        {newText(total(old), total(fresh), times.clock(at, true))}
      </button>
    </p>
  );
  return { ...answer, ...shown.current.answer, loading: answer.loading, region, ...(line && { line }) };
}
