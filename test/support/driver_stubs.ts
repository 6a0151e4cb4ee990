/** For tests that replace a method of the driver's collection underneath the engine. */
import { EventEmitter } from 'node:events';

export const stubCursor = (toArray: () => Promise<unknown>): never =>
  Object.assign(new EventEmitter(), { toArray }) as never;

/** The arguments of a command that the test sends late. The engine has ended its session by then. */
export function withoutSession<Args extends unknown[]>(args: Args): Args {
  return [...args.slice(0, -1), { ...(args.at(-1) as object), session: undefined }] as Args;
}
