/** Helpers for tests that stub a collection method of the MongoDB driver. */
import { EventEmitter } from 'node:events';

export const stubCursor = (toArray: () => Promise<unknown>): never =>
  Object.assign(new EventEmitter(), { toArray }) as never;

/**
 * Removes the session from the arguments of a driver call that the test delays. This is needed because the engine has
 * already ended that session when the delayed call is sent.
 */
export function withoutSession<Args extends unknown[]>(args: Args): Args {
  return [...args.slice(0, -1), { ...(args.at(-1) as object), session: undefined }] as Args;
}
