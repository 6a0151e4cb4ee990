/** Shards `jobs` with one chunk per target, and moves these chunks between two shards. */
import { runCli } from '../../../src/cli/run_cli.js';
import type { Server } from '../../support/cluster/mongo_process.js';
import { FAST_TARGETS, isAtMostOnce, LONG_TARGETS, PAIR_TARGET } from './pod_settings.js';

export const CHUNK_TARGETS: readonly string[] = [...FAST_TARGETS, ...LONG_TARGETS, PAIR_TARGET];

export class JobChunks {
  private readonly shards = new Map<string, number>();

  private constructor(
    private readonly router: Server,
    private readonly namespace: string,
  ) {}

  /**
   * Shards the `jobs` collection and splits it into chunks. The chunks of at-most-once targets move to the second
   * shard. Their jobs are then on a different shard from the partition documents, which store the leases and list the
   * jobs in flight.
   */
  static async create(router: Server, db: string, uri: string): Promise<JobChunks> {
    const chunks = new JobChunks(router, `${db}.jobs`);
    await router.command({ balancerStop: 1 }); // the balancer would merge the chunks again
    await shardJobs(uri);
    for (const target of [...CHUNK_TARGETS, 'schedule:'])
      await router.command({ split: chunks.namespace, middle: { target } });
    for (const target of CHUNK_TARGETS.filter(isAtMostOnce)) await chunks.move(target);
    return chunks;
  }

  /** The index of the shard that stores the target's jobs. */
  shardOf(target: string): number {
    return this.shards.get(target) ?? 0;
  }

  /** Moves the target's chunk to the other shard. */
  async move(target: string): Promise<void> {
    const to = 1 - this.shardOf(target);
    await this.router.command({ moveChunk: this.namespace, find: { target }, to: `shard${to}` });
    this.shards.set(target, to);
  }

  /**
   * Counts the chunk moves in MongoDB's changelog. A successful `moveChunk` does not prove a move, because it also
   * succeeds if the chunk is already at its destination.
   */
  async committedMoves(): Promise<number> {
    const query = { what: 'moveChunk.commit', ns: this.namespace };
    return (await this.router.command({ count: 'changelog', query }, 'config'))['n'] as number;
  }
}

async function shardJobs(uri: string): Promise<void> {
  const output: string[] = [];
  const say = (line: string): void => void output.push(line);
  const code = await runCli(['shard'], { env: { MONGO_URI: uri }, print: say, printError: say });
  if (code !== 0) throw new Error(`sidelane shard exited with code ${code}:\n${output.join('\n')}`);
}
