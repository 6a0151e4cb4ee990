// One pod as the command sees it: a process that is started, ended in order and started anew. Never killed: leases that
// are not given back would keep its work waiting for half a minute.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';

const PROGRAM = ['--import', './scripts/dev/typescript.mjs', 'scripts/dev/pod.main.ts'];

export class DevPod {
  private child: ChildProcess | undefined;
  private stopping = false;
  private over = false;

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

  /** True when it answers requests; false when it ended before. */
  async start(): Promise<boolean> {
    if (this.over) return false;
    this.stopping = false;
    const child = spawn(process.execPath, PROGRAM, {
      env: { ...process.env, ...this.env, NODE_OPTIONS: '', POD: this.name, PORT: String(this.port) },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream!.on('data', (chunk: Buffer) => this.write(chunk.toString()));
    }
    const ended = once(child, 'close').then(() => {
      if (!this.stopping) this.write(`${this.name} ended with ${endOf(child)}\n`);
      return false;
    });
    return Promise.race([once(child, 'message').then(() => true), ended]);
  }

  /** Answers how it ended. */
  async stop(): Promise<string> {
    this.stopping = true;
    const { child } = this;
    if (!child) return 'nothing';
    if (child.exitCode === null && child.signalCode === null) {
      const ended = once(child, 'close');
      child.kill('SIGTERM');
      await ended;
    }
    return endOf(child);
  }

  /** For good: a restart that is under way starts it no more. */
  end(): Promise<string> {
    this.over = true;
    return this.stop();
  }
}

const endOf = ({ exitCode, signalCode }: ChildProcess): string =>
  exitCode === null ? String(signalCode) : `code ${exitCode}`;
