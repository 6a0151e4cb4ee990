// Counts the commands that a MongoDB client sends. The client needs `monitorCommands`. Monitoring has a cost, so the
// benchmarks enable it for every implementation that they compare.
import type { mongo } from 'mongoose';

/** Commands that are not counted, because the driver sends them for its own housekeeping. */
const IGNORED_COMMANDS = new Set(['endSessions']);

export class CommandCount {
  private readonly counts = new Map<string, number>();

  constructor(private readonly client: mongo.MongoClient) {
    client.on('commandStarted', this.count);
  }

  private readonly count = ({ commandName }: { commandName: string }): void => {
    if (!IGNORED_COMMANDS.has(commandName)) this.counts.set(commandName, (this.counts.get(commandName) ?? 0) + 1);
  };

  get total(): number {
    return [...this.counts.values()].reduce((sum, count) => sum + count, 0);
  }

  get byName(): Record<string, number> {
    return Object.fromEntries(this.counts);
  }

  reset(): void {
    this.counts.clear();
  }

  stop(): void {
    this.client.off('commandStarted', this.count);
  }
}
