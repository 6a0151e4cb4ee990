/** Loads data once when a dialog opens and never refreshes it, so that the user confirms the state they have seen. */
import { useEffect, useState } from 'react';

export interface FetchOnceResult<T> {
  data?: T;
  error?: Error;
}

export function useFetchOnce<T>(key: unknown, read: () => Promise<T>): FetchOnceResult<T> {
  const [result, setResult] = useState<FetchOnceResult<T>>({});
  useEffect(() => {
    void read().then(
      (data) => setResult({ data }),
      (error: Error) => setResult({ error }),
    );
  }, [key]);
  return result;
}
