import type { mongo } from 'mongoose';
import { setImmediate as turn } from 'node:timers/promises';
import { ENGINE_CLIENT } from '../../src/jobs/jobs.module.js';
import type { FakeClock } from './fake_clock.js';
import type { TestPod } from './test_pod.js';

/** Tracks a pod's pending MongoDB commands, so that a test advances its fake clock only while the pod is idle. */
export class CommandTracker {
  readonly names: string[] = [];
  /** Number of commands that the test is delaying on purpose. `settled` does not wait for them. */
  held = 0;
  private readonly pending = new Set<number>();
  /** For each client, the ids of the connections that are still being opened. */
  private readonly pools: Set<number | string>[] = [];

  constructor(pod: TestPod) {
    const client = pod.connection.getClient();
    client.on('commandStarted', ({ commandName, requestId }: { commandName: string; requestId: number }) => {
      this.pending.add(requestId);
      this.names.push(commandName);
    });
    client.on('commandSucceeded', ({ requestId }: { requestId: number }) => this.pending.delete(requestId));
    client.on('commandFailed', ({ requestId }: { requestId: number }) => this.pending.delete(requestId));
    for (const each of new Set([client, pod.module.get<typeof client>(ENGINE_CLIENT)])) this.watchPool(each);
  }

  /**
   * Tracks the connections that are being opened. A command that waits for a connection is pending too, but has not
   * emitted `commandStarted` yet.
   */
  private watchPool(client: mongo.MongoClient): void {
    const opening = new Set<number | string>();
    this.pools.push(opening);
    client.on('connectionCreated', ({ connectionId }) => void opening.add(connectionId));
    client.on('connectionReady', ({ connectionId }) => void opening.delete(connectionId));
    client.on('connectionClosed', ({ connectionId }) => void opening.delete(connectionId));
  }

  /** Advances the clock by `ms` in steps. After each step, waits for the commands that it triggered. */
  async advance(clock: FakeClock, ms: number, step_ms = 500): Promise<void> {
    for (let elapsed = 0; elapsed < ms; elapsed += step_ms) {
      clock.advance(step_ms);
      await this.settled();
    }
  }

  async settled(): Promise<void> {
    for (let idleTurns = 0; idleTurns < 10;) {
      await turn();
      const isConnecting = this.pools.some(({ size }) => size > 0);
      idleTurns = this.pending.size === this.held && !isConnecting ? idleTurns + 1 : 0;
    }
  }
}
