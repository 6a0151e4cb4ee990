/** Controls a pod's child process from the test: starts, freezes, stops and kills it, and sends it IPC messages. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { CrashPoint } from '../../../src/common/ports/crash_points.js';
import { monotonicMs } from './event_log.js';
import type { MongoProxy } from './mongo_fault_proxy.js';
import { compiledPathOf } from '../../support/compile_for_child_processes.js';
import type { FromPod, PodSettings, ToPod } from './pod_settings.js';

const CHECKOUT = fileURLToPath(new URL('../../..', import.meta.url));
const MAX_OUTPUT_LENGTH = 64 * 1024;
/** Startup timeout. It allows for a machine that is busy with many pods. */
const BOOT_TIMEOUT_MS = 90_000;

export interface PodEnd {
  readonly at: number;
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** The IPC messages that a pod replies to. */
type Calls = Extract<ToPod, { call: number }>;
type WithoutCall<T> = T extends unknown ? Omit<T, 'call'> : never;

export class PodProcess {
  /** True if the test killed the pod, or configured the pod to kill itself. */
  expectsKill = false;
  /** True once the pod has reported that it is ready. */
  isUp = false;
  stopping = false;
  end: PodEnd | undefined;
  output = '';
  readonly ended: Promise<PodEnd>;
  private readonly child: ChildProcess;
  private readonly startedAt = monotonicMs();
  /** How long the last pod took to boot. */
  static bootMs = 2_500;
  /** The process id. It is part of the owner name that the pod writes to its partitions. */
  get pid(): string {
    return String(this.child.pid);
  }

  private readonly calls = new Map<number, (reply: string | undefined) => void>();
  private readonly up: Promise<boolean>;
  private nextCall = 0;

  constructor(
    readonly settings: PodSettings,
    readonly proxy: MongoProxy,
    readonly crash?: { point: CrashPoint; nth: number },
  ) {
    this.expectsKill = crash !== undefined;
    this.child = spawn(
      process.execPath,
      [compiledPathOf('test/faults/harness/pod.main.ts'), JSON.stringify(settings)],
      {
        cwd: CHECKOUT,
        env: {
          ...process.env,
          NODE_OPTIONS: '',
          NODE_ENV: 'production', // the Kafka client uses different defaults if this is `test`
          QUEUE_REDIS_URL: '',
          SIDELANE_CRASH_POINT: crash ? `${crash.point}:${crash.nth}` : '',
        },
        stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      },
    );
    for (const stream of [this.child.stdout!, this.child.stderr!]) {
      stream.on('data', (chunk: Buffer) => (this.output = (this.output + chunk.toString()).slice(-MAX_OUTPUT_LENGTH)));
    }
    this.ended = this.waitForEnd();
    const timeout = sleep(BOOT_TIMEOUT_MS, false, { ref: false });
    this.up = Promise.race([this.waitForReady(), this.ended.then(() => false), timeout]);
    this.child.on('message', (message: FromPod) => {
      if (message.is === 'done') this.calls.get(message.call)?.(message.error);
    });
  }

  get name(): string {
    return this.settings.name;
  }

  get alive(): boolean {
    return this.end === undefined;
  }

  /** Resolves with true when the pod is ready, or with false if it exits first or its startup times out. */
  ready(): Promise<boolean> {
    return this.up;
  }

  send(message: ToPod): void {
    if (this.alive && this.child.connected) this.child.send(message, () => undefined);
  }

  /** Sends a request to the pod. Resolves with an error message if the request fails or the pod exits first. */
  async call(message: WithoutCall<Calls>): Promise<string | undefined> {
    const call = this.nextCall++;
    const reply = new Promise<string | undefined>((resolve) => this.calls.set(call, resolve));
    this.send({ ...message, call } as Calls);
    return Promise.race([reply, this.ended.then(() => 'the pod ended')]);
  }

  kill(): void {
    this.expectsKill = true;
    this.child.kill('SIGKILL');
  }

  freeze(): void {
    this.child.kill('SIGSTOP');
  }

  resume(): void {
    this.child.kill('SIGCONT');
  }

  terminate(): void {
    this.stopping = true;
    this.child.kill('SIGCONT');
    this.child.kill('SIGTERM');
  }

  /** Kills the process if it still runs, and closes its proxy. */
  async dispose(): Promise<void> {
    if (this.alive) this.kill();
    await this.ended;
    await this.proxy.close();
  }

  private waitForReady(): Promise<boolean> {
    return new Promise((resolve) => {
      this.child.on('message', (message: FromPod) => {
        if (message.is !== 'ready') return;
        this.isUp = true;
        PodProcess.bootMs = monotonicMs() - this.startedAt;
        resolve(true);
      });
    });
  }

  private async waitForEnd(): Promise<PodEnd> {
    const [code, signal] = (await once(this.child, 'exit')) as [number | null, NodeJS.Signals | null];
    this.end = { at: monotonicMs(), code, signal };
    return this.end;
  }
}
