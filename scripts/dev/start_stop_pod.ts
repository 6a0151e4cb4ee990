// Starts and stops the child process of one `npm run dev` pod. The pod is always shut down gracefully. If it were
// killed, its jobs would wait 30 s for its leases to expire.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';

const PROGRAM = ['--import', './scripts/dev/typescript.mjs', 'scripts/dev/pod.main.ts'];

export class DevPod {
  private child: ChildProcess | undefined;
  private stopping = false;
  private closed = false;

  constructor(
    readonly name: string,
    readonly port: number,
    private readonly env: Record<string, string>,
    private readonly write: (text: string) => void,
  ) {}

  get pid(): number | undefined {
    return this.child?.pid;
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  /** Resolves with true once the pod is listening, or false if it exits first. */
  async start(): Promise<boolean> {
    if (this.closed) return false;
    this.stopping = false;
    const child = spawn(process.execPath, PROGRAM, {
      env: { ...process.env, ...this.env, NODE_OPTIONS: '', POD: this.name, PORT: String(this.port) },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream!.on('data', (chunk: Buffer) => this.write(chunk.toString()));
    }
    const exited = once(child, 'close').then(() => {
      if (!this.stopping) this.write(`${this.name} exited with ${describeExit(child)}\n`);
      return false;
    });
    return Promise.race([once(child, 'message').then(() => true), exited]);
  }

  /** Stops the pod and returns its exit code or signal as text. */
  async stop(): Promise<string> {
    this.stopping = true;
    const { child } = this;
    if (!child) return 'nothing';
    if (child.exitCode === null && child.signalCode === null) {
      const exited = once(child, 'close');
      child.kill('SIGTERM');
      await exited;
    }
    return describeExit(child);
  }

  /** Stops the pod permanently. A restart that is in progress will not start it again. */
  close(): Promise<string> {
    this.closed = true;
    return this.stop();
  }
}

const describeExit = ({ exitCode, signalCode }: ChildProcess): string =>
  exitCode === null ? String(signalCode) : `code ${exitCode}`;
