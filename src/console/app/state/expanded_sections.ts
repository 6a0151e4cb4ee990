/**
 * Remembers which job groups and list pages the user has expanded. The hook works like `useState`, but its value
 * survives navigation to another view.
 */
import { useState } from 'react';

const savedValues = new Map<string, boolean>();

export function useExpandedState(name: string, initial: () => boolean): [boolean, (value: boolean) => void] {
  const [value, set] = useState(() => savedValues.get(name) ?? initial());
  const save = (next: boolean): void => {
    savedValues.set(name, next);
    set(next);
  };
  return [value, save];
}
