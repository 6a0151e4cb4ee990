/** A replica set for failover tests. The first member is its first primary. */
import { poll } from './retry_until_success.js';
import { Server } from './mongo_process.js';
import { closeAll, startAll } from './start_and_close_servers.js';

export interface ReplicaSetOptions {
  name?: string;
  /** Number of members, including the arbiter. Default 3. */
  size?: number;
  /** If true, the last member is an arbiter. */
  arbiter?: boolean;
  /** Round-trip time between members. If it is set, even to 0, every member runs behind a TCP proxy (`Server.link`). */
  delay_ms?: number;
  /** Election timeout. Default 10,000, as in MongoDB. */
  election_ms?: number;
  /** Heartbeat interval between members. Default: a fifth of the election timeout, at most 2,000. */
  heartbeat_ms?: number;
  /** Extra arguments for every mongod. */
  args?: readonly string[];
}

export class ReplicaSet {
  constructor(
    readonly name: string,
    readonly members: readonly Server[],
    readonly arbiter: Server | undefined,
  ) {}

  get hosts(): string {
    return this.members.map(({ host }) => host).join();
  }

  uri(db = ''): string {
    return `mongodb://${this.hosts}/${db}?replicaSet=${this.name}`;
  }

  /** Waits until a running member accepts writes. */
  primary(): Promise<Server> {
    return poll(`a primary of ${this.name}`, async () => {
      for (const member of this.members) if (member.up && (await isPrimary(member))) return member;
      return undefined;
    });
  }

  others(member: Server): Server[] {
    return this.members.filter((other) => other !== member);
  }

  /** The other members that store data. */
  secondaries(primary: Server): Server[] {
    return this.others(primary).filter((member) => member !== this.arbiter);
  }

  /** Waits until no member is starting or rolling back, and returns the primary. */
  async healthy(): Promise<Server> {
    await Promise.all(this.members.map(waitUntilReady));
    return this.primary();
  }

  /** Makes one of the candidates the primary without waiting for the election timeout. */
  async stepUp(...candidates: Server[]): Promise<void> {
    let attempts = 0;
    await poll(`an election in ${this.name}`, async () => {
      for (const member of candidates) if (await isElected(member)) return isPrimary(member);
      await candidates[attempts++ % candidates.length]!.command({ replSetStepUp: 1 });
      return false;
    });
  }

  /** Stops or resumes oplog fetching on `members`. They still vote. */
  async replication(members: readonly Server[], on: boolean): Promise<void> {
    await Promise.all(members.map((member) => member.failPoint('stopReplProducer', on ? 'off' : 'alwaysOn')));
  }

  close(): Promise<void> {
    return closeAll(this.members);
  }
}

export async function startReplicaSet(options: ReplicaSetOptions = {}): Promise<ReplicaSet> {
  const { name = 'rs0', size = 3, arbiter, delay_ms, args = [] } = options;
  // The proxies start without a delay, because the initial sync needs many round trips. `delay_ms` is applied
  // afterwards.
  const open = () => Server.open('mongod', ['--replSet', name, ...args], delay_ms === undefined ? undefined : 0);
  const members = await startAll(Array.from({ length: size }, open));
  const set = new ReplicaSet(name, members, arbiter ? members.at(-1) : undefined);
  try {
    await initiate(set, options);
  } catch (error) {
    await set.close();
    throw error;
  }
  if (delay_ms) for (const { link } of members) link.delay_ms = delay_ms;
  return set;
}

async function initiate(
  set: ReplicaSet,
  { election_ms = 10_000, heartbeat_ms, args = [] }: ReplicaSetOptions,
): Promise<void> {
  const first = set.members[0]!;
  await first.command({
    replSetInitiate: {
      _id: set.name,
      configsvr: args.includes('--configsvr'),
      members: set.members.map((member, _id) => ({ _id, host: member.host, arbiterOnly: member === set.arbiter })),
      settings: {
        electionTimeoutMillis: election_ms,
        heartbeatIntervalMillis: heartbeat_ms ?? Math.min(2_000, Math.round(election_ms / 5)),
      },
    },
  });
  await Promise.all(set.members.map(waitUntilReady));
  await set.stepUp(first);
  const w = set.members.length - (set.arbiter ? 1 : 0);
  await first.command({ appendOplogNote: 1, data: { started: true }, writeConcern: { w, wtimeout: 60_000 } });
}

const isPrimary = async (member: Server): Promise<boolean> =>
  (await member.command({ hello: 1 }))['isWritablePrimary'] === true;

/** Returns true if the member has won the election. It may not accept writes yet, because it must catch up first. */
const isElected = async (member: Server): Promise<boolean> =>
  (await member.command({ replSetGetStatus: 1 }))['myState'] === 1;

const waitUntilReady = (member: Server): Promise<boolean> =>
  poll(`${member.host} to join its replica set`, async () => {
    const hello = await member.command({ hello: 1 });
    return ['isWritablePrimary', 'secondary', 'arbiterOnly'].some((state) => hello[state] === true);
  });
