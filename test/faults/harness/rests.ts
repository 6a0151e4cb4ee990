/** Watches in the database which targets rest because a pod found them down. */
import { until } from './takeover.js';
import type { World } from './world.js';

export class Rests {
  /** Tokens that were seen: each time that a pod finds a target down, the target's row gets a new one. */
  private readonly known = new Set<string>();

  private constructor(
    private readonly world: Pick<World, 'connection'>,
    private readonly targets: readonly string[],
  ) {}

  /** Counts only what pods find from now on. */
  static async of(world: Pick<World, 'connection'>, targets: readonly string[]): Promise<Rests> {
    const rests = new Rests(world, targets);
    await rests.findings();
    return rests;
  }

  /** True once each target was found down `times` times since the last call; false after `ms`. */
  async found(times: number, ms: number): Promise<boolean> {
    const counts = new Map(this.targets.map((target) => [target, 0]));
    return until(async () => {
      for (const target of await this.findings()) counts.set(target, counts.get(target)! + 1);
      return [...counts.values()].every((count) => count >= times);
    }, ms);
  }

  /** Resolves when none of the targets rests. */
  over(ms: number): Promise<boolean> {
    return until(async () => (await this.paused()).length === 0, ms);
  }

  /** Targets that were found down since the last look. */
  private async findings(): Promise<string[]> {
    const found = (await this.paused()).filter(({ token }) => !this.known.has(token));
    for (const { token } of found) this.known.add(token);
    return found.map(({ target }) => target);
  }

  private async paused(): Promise<{ target: string; token: string }[]> {
    const rows = await this.world.connection
      .collection('job_targets')
      .find({ state: 'paused', by: 'engine' })
      .toArray();
    const all = rows.map((row) => ({ target: String(row._id), token: String(row['token']) }));
    return all.filter(({ target }) => this.targets.includes(target));
  }
}
