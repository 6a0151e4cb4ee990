/** A test application that serves the admin API over HTTP with a real guard. Jobs run only when the test runs them. */
import { VersioningType, type CanActivate, type ExecutionContext, type INestApplication } from '@nestjs/common';
import type { ModuleMetadata } from '@nestjs/common';
import { MongooseModule } from '@nestjs/mongoose';
import type { NestExpressApplication } from '@nestjs/platform-express';
import { Test } from '@nestjs/testing';
import mongoose from 'mongoose';
import type { Server } from 'node:http';
import request from 'supertest';
import { CLOCK } from '../../src/common/ports/clock.js';
import { RANDOM } from '../../src/common/ports/random.js';
import { JobsAdminModule, type JobsAdminModuleOptions } from '../../src/entries/admin.js';
import { JobsModule, type JobsModuleOptions } from '../../src/index.js';
import { deathOf } from '../../src/jobs/policy/dead_job_causes.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import { JobTargetsRegistry } from '../../src/jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { FakeClock } from './fake_clock.js';
import { TestPod, type TestDatabase } from './test_pod.js';

/** Base path of the admin routes, including the test application's global prefix and API version. */
export const ADMIN_PATH = '/api/v1/sidelane';

/** An application guard that reads the user's name and role from request headers, and allows only admins. */
export class HeaderRoleGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const http = context.switchToHttp().getRequest<{ headers: Record<string, string | undefined>; user?: object }>();
    http.user = { id: http.headers['x-user'], role: http.headers['x-role'] };
    return http.headers['x-role'] === 'admin';
  }
}

export interface AdminAppOptions {
  jobs?: JobsModuleOptions;
  targets?: JobTargetOptions[];
  /** Default: `HeaderRoleGuard`. */
  guards?: JobsAdminModuleOptions['guards'];
  origins?: JobsAdminModuleOptions['origins'];
  role?: JobsAdminModuleOptions['role'];
  /** Additional modules of the application. */
  imports?: ModuleMetadata['imports'];
  providers?: ModuleMetadata['providers'];
  logger?: { log(): void; warn(text: string): void; error(text: string): void };
  setUp?(app: NestExpressApplication): void;
}

const SILENT_LOGGER = { log: () => undefined, error: () => undefined, warn: () => undefined };

export class AdminApp {
  private constructor(
    readonly app: INestApplication<Server>,
    readonly pod: TestPod,
    readonly clock: FakeClock,
  ) {}

  static async start(database: TestDatabase, options: AdminAppOptions = {}): Promise<AdminApp> {
    const clock = new FakeClock();
    const { jobs = {}, targets = [], guards = [HeaderRoleGuard], logger = SILENT_LOGGER } = options;
    const { imports = [], providers = [], origins = [], role } = options;
    const module = await Test.createTestingModule({
      providers,
      imports: [
        MongooseModule.forRoot(database.uri, {
          dbName: database.name,
          appName: database.name,
          monitorCommands: true,
          maxPoolSize: 30,
        }),
        JobsModule.forRoot({ workers: 'manual', partitions: 4, ...jobs }),
        JobsAdminModule.forRoot({ guards, origins, ...(role && { role }) }),
        ...imports,
      ],
    })
      .overrideProvider(CLOCK)
      .useValue(clock)
      .overrideProvider(RANDOM)
      .useValue(() => 0)
      .setLogger(logger)
      .compile();
    for (const target of targets) module.get(JobTargetsRegistry).register(target);
    const app = module.createNestApplication<NestExpressApplication>();
    app.setGlobalPrefix('api');
    app.enableVersioning({ type: VersioningType.URI });
    options.setUp?.(app);
    await app.listen(0, '127.0.0.1');
    return new AdminApp(app, new TestPod(module, clock), clock);
  }

  get(path: string, role = 'admin'): request.Test {
    return this.call('get', path, undefined, role);
  }

  post(path: string, body?: object, role = 'admin'): request.Test {
    return this.call('post', path, body, role);
  }

  call(method: 'get' | 'post' | 'put' | 'delete', path: string, body?: object, role = 'admin'): request.Test {
    const server = request(this.app.getHttpServer());
    const call = server[method](`${ADMIN_PATH}${path}`).set('x-role', role).set('x-user', 'ada');
    return body === undefined ? call : call.send(body);
  }

  /** Returns the audit log without ids, timestamps and the `jobs` field, which audit.spec.ts tests. */
  async audit(): Promise<Record<string, unknown>[]> {
    return this.pod.collections.audit.find({}, { projection: { _id: 0, at: 0, jobs: 0 }, sort: { _id: 1 } }).toArray();
  }

  /** Inserts a job in any state directly into the database, without running it. */
  async insert(job: Partial<JobDoc>): Promise<JobDoc> {
    const [doc] = await this.insertMany([job]);
    return doc!;
  }

  async insertMany(jobs: Partial<JobDoc>[]): Promise<JobDoc[]> {
    const now = this.clock.now();
    const docs = jobs.map((job): JobDoc => {
      const _id = job._id ?? new mongoose.Types.ObjectId();
      const dedupe_key = job.dedupe_key ?? _id.toHexString();
      return {
        _id,
        code: 'ship',
        target: 'orders:ship',
        lane: 'fast',
        order_key: job.key ?? dedupe_key,
        partition: 0,
        version: 0,
        payload: { secret: 'never in a list' },
        dedupe_key,
        status: 'PENDING',
        attempts: 0,
        crashes: 0,
        priority: 2,
        run_at: now,
        next_run_at: now,
        bytes: 100,
        created_at: now,
        updated_at: now,
        ...(job.status === 'DEAD' && {
          closed_at: now,
          attempts: 6,
          death: deathOf({ target: 'orders:ship', code: 'ship', ...job }, 'answered', job.last_error ?? 'no'),
        }),
        ...job,
      };
    });
    await this.pod.jobs.insertMany(docs);
    return docs;
  }

  async find(job: Pick<JobDoc, '_id'>): Promise<JobDoc | null> {
    return this.pod.jobs.findOne({ _id: job._id });
  }

  async close(): Promise<void> {
    await this.app.close();
  }
}
