/**
 * Checks whether the application's transactions commit with a write concern weaker than `w: majority`. A failover can
 * roll such commits back. The engine's own transactions always use `w: majority`.
 */
import type { mongo } from 'mongoose';
import { fieldOf } from '../errors.js';
import { isDatabaseUnavailable } from './database_unavailable.js';

interface Members {
  readonly hosts?: readonly string[];
  readonly passives?: readonly string[];
  readonly arbiters?: readonly string[];
}

const ANY_MEMBER = { readPreference: 'primaryPreferred' } as const;

/** Returns why commits do not wait for a majority, as text for a warning. Returns `undefined` if they do wait. */
export async function findWeakCommits(client: mongo.MongoClient): Promise<string | undefined> {
  const admin = client.db('admin');
  const { hosts = [], passives = [], arbiters = [] }: Members = await admin.command({ hello: 1 }, ANY_MEMBER);
  const withData = hosts.length + passives.length;
  const majority = Math.floor((withData + arbiters.length) / 2) + 1;
  const isWeak = (w: unknown): w is number => typeof w === 'number' && w < Math.max(2, majority);

  const requested = client.options.writeConcern?.w;
  if (requested !== undefined) return isWeak(requested) ? `the connection string asks for w=${requested}` : undefined;
  const configured = await readDefault(admin);
  if (configured !== undefined)
    return isWeak(configured) ? `the server's default write concern is w:${configured}` : undefined;
  // This is MongoDB's rule for the implicit default write concern.
  return arbiters.length > 0 && withData <= majority
    ? "the replica set has an arbiter, so the server's default write concern is w:1"
    : undefined;
}

/** Returns the cluster's default `w`, or `undefined` if none is set or this user may not read it. */
async function readDefault(admin: mongo.Db): Promise<unknown> {
  try {
    const reply = await admin.command({ getDefaultRWConcern: 1 }, ANY_MEMBER);
    return reply['defaultWriteConcernSource'] === 'implicit' ? undefined : fieldOf(reply['defaultWriteConcern'], 'w');
  } catch (error) {
    if (isDatabaseUnavailable(error)) throw error;
    return undefined;
  }
}
