/** Polls the database for targets that the engine has paused automatically (circuit breaker open). */
import { until } from './lease_wait_helpers.js';
import type { World } from './scenario_environment.js';

export class CircuitBreakerWatcher {
  /** The pause tokens seen so far. A target gets a new token each time a pod finds it unreachable. */
  private readonly known = new Set<string>();

  private constructor(
    private readonly world: Pick<World, 'connection'>,
    private readonly targets: readonly string[],
  ) {}

  /**
   * Creates a watcher that counts how often a target's circuit breaker opens or its trial run fails. Earlier failures
   * are not counted.
   */
  static async of(world: Pick<World, 'connection'>, targets: readonly string[]): Promise<CircuitBreakerWatcher> {
    const breakers = new CircuitBreakerWatcher(world, targets);
    await breakers.pollNewPauses();
    return breakers;
  }

  /**
   * Waits until pods have found each target unreachable the given number of times. Counts only failures since the last
   * call. Resolves with false if the timeout (`ms`) expires first.
   */
  async waitForPauses(times: number, ms: number): Promise<boolean> {
    const counts = new Map(this.targets.map((target) => [target, 0]));
    return until(async () => {
      for (const target of await this.pollNewPauses()) counts.set(target, counts.get(target)! + 1);
      return [...counts.values()].every((count) => count >= times);
    }, ms);
  }

  /** Waits until none of the targets is paused automatically. Resolves with false after `ms`. */
  waitForResume(ms: number): Promise<boolean> {
    return until(async () => (await this.paused()).length === 0, ms);
  }

  /** Returns the targets that pods have found unreachable since the last poll. */
  private async pollNewPauses(): Promise<string[]> {
    const found = (await this.paused()).filter(({ token }) => !this.known.has(token));
    for (const { token } of found) this.known.add(token);
    return found.map(({ target }) => target);
  }

  private async paused(): Promise<{ target: string; token: string }[]> {
    const docs = await this.world.connection
      .collection('job_targets')
      .find({ state: 'paused', by: 'engine' })
      .toArray();
    const all = docs.map((doc) => ({ target: String(doc._id), token: String(doc['token']) }));
    return all.filter(({ target }) => this.targets.includes(target));
  }
}
