/** Shared helpers for the notification service tests. */
import { readSettings, type Settings } from '../../../src/examples/notifications/settings.js';
import { startChild, type Child } from '../../support/start_child_process.js';
import type { TestDatabase } from '../../support/test_pod.js';

export const TOKENS = {
  operate: 'operator-token-for-tests',
  view: 'viewer-token-for-tests',
  admin: 'admin-token-for-the-tests',
  environment:
    'olga:operate:operator-token-for-tests,vera:view:viewer-token-for-tests,ada:admin:admin-token-for-the-tests',
};

/** Returns the test settings as environment variables. */
export const environmentFor = (
  database: TestDatabase,
  overrides: Record<string, string> = {},
): Record<string, string> => {
  const uri = new URL(database.uri);
  uri.pathname = `/${database.name}`;
  uri.searchParams.set('appName', database.name);
  return {
    MONGO_URI: uri.href,
    RECIPIENT_SECRET: 'secret of recipients',
    WEBHOOK_SECRET: 'secret of webhooks',
    DEMO: 'on',
    MAX_ATTEMPTS: '4',
    // Keep the data for a long time, so that MongoDB does not delete it during the test. TTL indexes use real time, but
    // the test clock may be in the past.
    KEEP_DAYS: '3650',
    ...overrides,
  };
};

export const settingsFor = (database: TestDatabase, overrides?: Record<string, string>): Settings =>
  readSettings(environmentFor(database, overrides));

/** A child process that runs the service. `start` resolves once it is listening. */
export class ServiceProcess {
  private constructor(
    private readonly child: Child,
    readonly url: string,
  ) {}

  static async start(environment: Record<string, string>): Promise<ServiceProcess> {
    const child = startChild('src/examples/notifications/main.ts', { PORT: '0', JOBS_WORKERS: '', ...environment });
    await child.waitForOutput('listening ');
    return new ServiceProcess(child, `http://127.0.0.1:${/listening (\d+)/.exec(child.output())![1]}`);
  }

  get output(): string {
    return this.child.output();
  }

  get alive(): boolean {
    return this.child.process.exitCode === null && this.child.process.signalCode === null;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.process.kill(signal);
  }

  end(signal?: NodeJS.Signals) {
    return this.child.end(signal);
  }
}
