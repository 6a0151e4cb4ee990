interface Closable {
  close(): Promise<void>;
}

export async function closeAll(parts: readonly Closable[]): Promise<void> {
  await Promise.all(parts.map((part) => part.close()));
}

/** Like `Promise.all`, but if one server or replica set fails to start, it closes those that did start. */
export async function startAll<T extends Closable>(starts: readonly Promise<T>[]): Promise<T[]> {
  const results = await Promise.allSettled(starts);
  const started = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  if (started.length < starts.length) await closeAll(started);
  return Promise.all(starts);
}
