/** Starts the test application (shutdown_test_app.main.ts) as a child process, and parses its output. */
import { startChild, type Child } from '../start_child_process.js';
import { abortIdleTransactions } from '../abort_idle_transactions.js';

export interface AppProcessOptions {
  readonly db: string;
  readonly uri?: string;
  readonly handler?: string;
  readonly options?: object;
  readonly mongoose?: object;
  readonly env?: Record<string, string>;
}

export interface OutputLine {
  /** Milliseconds since the first SIGTERM, or `undefined` if the line was printed before it. */
  readonly at: number | undefined;
  readonly event: string;
  readonly detail: string;
}

export interface AppProcessExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  /** Milliseconds from the first SIGTERM to the exit, as measured by the child process. */
  readonly ms: number;
}

export class AppProcess {
  private constructor(
    readonly child: Child,
    private readonly db: string,
  ) {}

  static start(settings: AppProcessOptions): AppProcess {
    return new AppProcess(
      startChild('test/support/app_process/shutdown_test_app.main.ts', {
        NODE_ENV: 'production', // the Kafka client uses different defaults if NODE_ENV is `test`
        MONGO_URI: settings.uri ?? process.env['MONGO_URI']!,
        DB: settings.db,
        QUEUE_REDIS_URL: '',
        HANDLER: settings.handler ?? '0',
        OPTIONS: JSON.stringify({ partitions: 8, ...settings.options }),
        MONGOOSE: JSON.stringify({ appName: settings.db, ...settings.mongoose }),
        ...settings.env,
      }),
      settings.db,
    );
  }

  /** Waits until the application listens, and returns its URL. */
  async waitUntilListening(): Promise<string> {
    await this.child.waitForOutput(' listening ');
    return `http://127.0.0.1:${this.lines().find(({ event }) => event === 'listening')!.detail}`;
  }

  lines(): OutputLine[] {
    return this.child
      .output()
      .split('\n')
      .flatMap((text) => {
        const match = /^(-|\d+) (\w+) (.*)$/.exec(text);
        return match
          ? [{ at: match[1] === '-' ? undefined : Number(match[1]), event: match[2]!, detail: match[3]! }]
          : [];
      });
  }

  /** Returns the `detail` of every output line for this event. */
  detailsOf(event: string): string[] {
    return this.lines()
      .filter((line) => line.event === event)
      .map(({ detail }) => detail);
  }

  /** Returns when the process last printed this event, in ms since SIGTERM. Returns NaN if it did not after SIGTERM. */
  lastAt(event: string): number {
    return this.lines().findLast((line) => line.event === event)?.at ?? NaN;
  }

  async stop(...extraSignals: NodeJS.Signals[]): Promise<AppProcessExit> {
    const ended = this.child.end('SIGTERM');
    for (const signal of extraSignals) {
      await new Promise((resolve) => setTimeout(resolve, 50));
      this.child.process.kill(signal);
    }
    const { code, signal } = await ended;
    return { code, signal, ms: this.lastAt('exit') };
  }

  /** Cleans up after a test: kills the process and aborts the transactions that it left open. */
  async kill(): Promise<void> {
    await this.child.end('SIGKILL');
    await abortIdleTransactions(this.db);
  }
}
