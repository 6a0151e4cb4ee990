// Runs one pod of the sample application as a child process.
import { spawn, type ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';

export class Pod {
  private constructor(
    private readonly child: ChildProcess,
    readonly origin: string,
  ) {}

  /** The URL of the delivery orders API. */
  get url(): string {
    return `${this.origin}/api/v1/delivery-orders`;
  }

  get metricsUrl(): string {
    return `${this.origin}/metrics`;
  }

  static async start(env: Record<string, string>, main = 'dist/main.js'): Promise<Pod> {
    const child = spawn(process.execPath, [main], {
      env: { ...process.env, PORT: '0', HOST: '127.0.0.1', ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let stderr = '';
    child.stderr.on('data', (chunk: Buffer) => (stderr = (stderr + chunk.toString()).slice(-4_000)));
    const port = await new Promise<string>((resolve, reject) => {
      child.once('exit', (code) => reject(new Error(`a pod exited during startup with code ${code}: ${stderr}`)));
      createInterface({ input: child.stdout }).on('line', (line) => {
        const found = /^listening (\d+)$/.exec(line);
        if (found) resolve(found[1]!);
      });
    });
    return new Pod(child, `http://127.0.0.1:${port}`);
  }

  get alive(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** Simulates a crash: the pod releases no leases and writes no outcomes. */
  kill(): void {
    this.child.kill('SIGKILL');
  }

  /** Shuts the pod down gracefully and returns its exit code or signal. */
  async stop(): Promise<number | string> {
    if (this.alive) {
      const exited = new Promise((resolve) => this.child.once('exit', resolve));
      this.child.kill('SIGTERM');
      await exited;
    }
    return this.child.exitCode ?? this.child.signalCode ?? 'nothing';
  }
}
