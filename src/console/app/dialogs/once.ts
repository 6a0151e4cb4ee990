/** Loads data once when a dialog opens and never refreshes it, so that the user confirms the state they have seen. */
import { useEffect, useState } from 'react';

export interface Once<T> {
  data?: T;
  error?: Error;
}

export function useOnce<T>(key: unknown, read: () => Promise<T>): Once<T> {
  const [result, setResult] = useState<Once<T>>({});
  useEffect(() => {
    void read().then(
      (data) => setResult({ data }),
      (error: Error) => setResult({ error }),
    );
  }, [key]);
  return result;
}
