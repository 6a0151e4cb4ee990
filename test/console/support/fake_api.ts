/**
 * A fake admin API that also serves the console. It simulates situations that are hard to produce with the real API:
 * dropped connections, lost responses and concurrent changes.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type * as Api from '../../../src/admin/contract/index.js';
import { CONSOLE_DEFAULTS } from '../../../src/console/console.options.js';
import { ConsoleServer } from '../../../src/console/console.middleware.js';
import { list, createFixtures, type ConsoleFixtures } from './api_fixtures.js';

const BASE = '/api/v1/sidelane/';

export interface RecordedAction {
  method: string;
  path: string;
  body: Record<string, unknown>;
}

interface ChangeBody {
  /**
   * A retry or skip request sends the job's `closed_at` that the user saw. If the value has changed, the API returns
   * 409.
   */
  closed_at?: string;
  /** A resume request sends the pause's start time that the user saw. If the value has changed, the API returns 409. */
  since?: string;
  filter?: Api.BulkFilter;
  limit?: number;
  dry_run?: boolean;
  rate_per_s?: number;
}

type Reply = object | { status: number; code: string; message: string };
const statusOf = (reply: Reply): number => ('status' in reply && typeof reply.status === 'number' ? reply.status : 200);

export class FakeApi {
  data: ConsoleFixtures;
  role: Api.Role = 'admin';
  /** If set, every request must carry this bearer token. */
  token: string | undefined;
  /** Simulates a proxy in front of the API. Returns true if it has sent the response itself. */
  proxy: ((request: IncomingMessage, response: ServerResponse) => boolean) | undefined;
  /**
   * Fixed responses for requests whose "METHOD path" matches the pattern. The value `undefined` drops the connection.
   */
  readonly overrides = new Map<RegExp, Reply | undefined>();
  readonly changes: RecordedAction[] = [];
  /** Paths of all GET requests received. */
  readonly reads: string[] = [];
  readonly streams = new Set<ServerResponse>();
  /** Maximum number of jobs that one bulk request changes. */
  batchSize = Infinity;
  /** Ids of in-flight jobs, which a bulk cancel does not delete. */
  readonly sending = new Set<string>();
  private retried = 0;
  private readonly server: Server;

  private constructor(now: number) {
    this.data = createFixtures(now);
    const page = new ConsoleServer(
      {
        ...CONSOLE_DEFAULTS,
        environment: 'production',
        zone: '+07:00',
        names: { 'http:invoices': 'invoice', 'email:customers': 'mail', 'kafka:orders': 'order' },
      },
      { basePath: BASE.slice(0, -1), headers: {} },
    );
    this.server = createServer((request, response) => {
      if (request.url!.startsWith(BASE)) void this.handle(request, response);
      else page.handle(request, response, () => response.writeHead(404).end());
    });
  }

  static async start(now = Date.now()): Promise<FakeApi> {
    const api = new FakeApi(now);
    await new Promise<void>((resolve) => api.server.listen(0, '127.0.0.1', resolve));
    return api;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}/api/jobs-console/`;
  }

  pulse(changed: Partial<Api.ChangeNotification>): void {
    const data = JSON.stringify({ at: new Date().toISOString(), ...changed });
    for (const stream of this.streams) stream.write(`event: pulse\ndata: ${data}\n\n`);
  }

  async close(): Promise<void> {
    this.server.closeAllConnections();
    await new Promise((resolve) => this.server.close(resolve));
  }

  private async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (this.proxy?.(request, response)) return;
    const { pathname, searchParams } = new URL(request.url!, 'http://x');
    const path = decodeURIComponent(pathname.slice(BASE.length).replace(/\/$/, ''));
    const method = request.method!;
    let text = '';
    for await (const chunk of request) text += String(chunk);
    const body = JSON.parse(text || '{}') as Record<string, unknown>;
    if (method === 'GET') this.reads.push(path);
    else this.changes.push({ method, path, body });
    const send = (status: number, reply: object): void => {
      response.writeHead(status, { 'Content-Type': 'application/json' }).end(JSON.stringify(reply));
    };
    const authorized = this.token === undefined || request.headers.authorization === `Bearer ${this.token}`;
    if (!authorized) return send(401, { statusCode: 401, code: 'unauthorized', message: ['a bearer token is needed'] });
    for (const [pattern, reply] of this.overrides) {
      if (!pattern.test(`${method} ${path}`)) continue;
      if (reply === undefined) return void request.socket.destroy();
      return send(statusOf(reply), reply);
    }
    if (path === 'events') {
      response.writeHead(200, { 'Content-Type': 'text/event-stream' }).write(': hello\n\n');
      this.streams.add(response);
      response.on('close', () => this.streams.delete(response));
      return;
    }
    const reply = method === 'GET' ? this.read(path, searchParams) : this.change(path, body);
    if (reply) send(statusOf(reply), reply);
    else send(404, { statusCode: 404, code: 'not_found', message: ['nothing has this name or id'] });
  }

  private read(path: string, params: URLSearchParams): object | undefined {
    const { data } = this;
    const [first, second] = path.split('/');
    const at = new Date().toISOString();
    const count = (status: string): Api.Count => {
      const all = this.data.targets.map(({ counts }) => counts[status as Api.Status]);
      return { count: all.reduce((sum, each) => sum + each.count, 0), at_least: all.some(({ at_least }) => at_least) };
    };
    switch (path) {
      case 'me':
        return { actor: 'ada', role: this.role, at };
      case 'overview':
        return { ...data.overview, at };
      case 'jobs':
        return this.page(this.find(params), params);
      case 'jobs/stats':
        return {
          at,
          statuses: { DEAD: count('DEAD'), PENDING: count('PENDING'), RUNNING: count('RUNNING'), DONE: count('DONE') },
          targets: data.targets,
        };
      case 'jobs/wait_reasons':
        return {
          at,
          reasons: {
            target_paused: { count: 1_522, at_least: false },
            rate_limited: { count: 96, at_least: false },
            behind_key: { count: 12, at_least: false },
            retry: { count: 7, at_least: false },
          },
        };
      case 'jobs/dead/groups':
        return list(this.groups(params));
      case 'jobs/blocked':
        return list(data.held.filter(({ target }) => !params.get('target') || target === params.get('target')));
      case 'jobs/running':
        return list(
          data.jobs
            .filter(({ status }) => status === 'RUNNING')
            .map((job) => ({ ...job, pod: job.claimed_by, since: job.started_at })),
        );
      case 'search':
        return {
          data: data.jobs
            .filter(({ key, _id }) => [key, _id].includes(params.get('q')!))
            .map((job) => ({ ...job, found_by: 'key' })),
          more: false,
        };
      case 'stats/history':
        return {
          step: 'minute',
          from: at,
          to: at,
          bounds_ms: [],
          data: params.get('target') ? data.history.slice(300) : data.history,
        };
      case 'targets':
        return list(data.targets);
      case 'schedules':
        return list(data.schedules.filter(({ name }) => name === undefined));
      case 'audit':
        return list(
          data.audit.filter(
            ({ actor, subject, jobs = [] }) =>
              [actor, null].includes(params.get('actor')) &&
              [subject, null].includes(params.get('subject')) &&
              [actor, subject, ...jobs.flatMap(({ target, key }) => [target, key]), null].includes(params.get('about')),
          ),
        );
    }
    if (first === 'schedules') return data.schedules.find(({ code }) => path === `schedules/${code}`);
    if (first === 'audit')
      return { done: Math.min(100, this.retried), waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 };
    if (first === 'jobs') {
      const job = data.jobs.find(({ _id }) => _id === second);
      return job && data.detail(job);
    }
    const target = first === 'targets' ? data.targets.find(({ name }) => name === second) : undefined;
    const settings = {
      max_attempts: 6,
      retry_delays_ms: [60_000, 120_000, 240_000],
      timeout_ms: 15_000,
      rate_limit: { limit: 50, window_ms: 60_000 },
      keep_done_ms: 604_800_000,
    };
    return target && { ...target, pods: ['jobs-2kq8d:1:a'], settings, wait_reasons: { due: target.counts.PENDING } };
  }

  private page(jobs: Api.Job[], params: URLSearchParams): Api.List<Api.Job> {
    const from = jobs.findIndex(({ _id }) => _id === params.get('cursor')) + 1;
    const to = from + Number(params.get('limit') ?? 50);
    return { ...list(jobs.slice(from, to), jobs.length), ...(to < jobs.length && { next_cursor: jobs[to - 1]!._id }) };
  }

  private find(params: URLSearchParams): Api.Job[] {
    const matches = (job: Api.Job): boolean =>
      (['status', 'target', 'code', 'key'] as const).every((name) => [job[name], null].includes(params.get(name))) &&
      [job.death?.class as string, null].includes(params.get('class')) &&
      [job.death?.error as string, null].includes(params.get('error'));
    return this.data.jobs.filter(matches);
  }

  private groups(params: URLSearchParams): Api.DeadGroup[] {
    const groups = new Map<string, Api.DeadGroup>();
    for (const { target, code, death, closed_at } of this.find(new URLSearchParams([...params, ['status', 'DEAD']]))) {
      const { class: kind, error } = death!;
      const id = [target, kind, error].join();
      const group = groups.get(id) ?? {
        target,
        code,
        class: kind,
        error,
        last_error: error,
        count: { count: 0, at_least: false },
        first: closed_at!,
        last: closed_at!,
      };
      group.count.count++;
      group.first = closed_at!;
      groups.set(id, group);
    }
    return [...groups.values()].sort((a, b) => b.count.count - a.count.count);
  }

  /** Applies an admin action. Retried jobs succeed immediately, so they are deleted just like skipped jobs. */
  private change(
    path: string,
    { filter, limit = Infinity, dry_run = false, rate_per_s, closed_at, since }: ChangeBody,
  ): object | undefined {
    const [first, second, third] = path.split('/');
    if (third === 'resume') {
      const { since: now, actor, reason } = this.data.targets.find(({ name }) => name === second)!;
      if (since !== now)
        return { status: 409, code: 'invalid_status', message: [`the target was paused by ${actor}: ${reason}`] };
    }
    if (first !== 'jobs') return { done: true };
    if (second !== 'bulk') {
      const job = this.data.jobs.find(({ _id }) => _id === second);
      if (!job) return undefined;
      if (closed_at !== undefined && closed_at !== job.closed_at)
        return {
          status: 409,
          code: 'died_again',
          message: ['the job was retried and has become DEAD again; check its new error first'],
        };
      this.data.jobs = this.data.jobs.filter(({ _id }) => _id !== second);
      const at = new Date().toISOString();
      this.data.audit.unshift({ _id: 'a1', at, actor: 'ada', action: `job.${third}`, subject: second!, count: 1 });
      this.retried = 1;
      return { _id: second, [third!]: true };
    }
    const cancels = third === 'cancel';
    const { ids, ...others } = filter as Record<string, string>;
    const params = new URLSearchParams({ ...others, status: cancels ? 'PENDING' : 'DEAD' });
    const found = this.find(params).filter(({ _id }) => !ids || ids.includes(_id));
    const sent = cancels && !dry_run ? found.filter(({ _id }) => this.sending.has(_id)) : [];
    const taken = dry_run ? [] : found.slice(0, Math.min(limit, this.batchSize)).filter((job) => !sent.includes(job));
    this.data.jobs = this.data.jobs.filter((job) => !taken.includes(job));
    this.retried = taken.length;
    return {
      changed: taken.length,
      remaining: found.length - taken.length - sent.length,
      remaining_at_least: false,
      in_flight: sent.length,
      ...(sent.length > 0 && { in_flight_ids: sent.map(({ _id }) => _id) }),
      dry_run,
      ...(rate_per_s && { until: '2026-03-12T03:14:20.000Z' }),
      action_id: 'a1',
    };
  }
}
