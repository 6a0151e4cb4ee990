/** Tests that a pod shuts down gracefully and releases its leases even if the application does not handle signals. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Agent, request, type IncomingMessage } from 'node:http';
import { createServer } from 'node:net';
import { freePort } from '../../../scripts/local_servers/find_free_port.js';
import { startChild, type Child } from '../../support/start_child_process.js';
import { waitFor } from '../../support/wait_for.js';

const started: Child[] = [];
afterEach(async () => {
  for (const child of started.splice(0)) await child.end('SIGKILL');
});

async function start(path: string, env: Record<string, string>, readyText: string): Promise<Child> {
  const child = startChild(path, env);
  started.push(child);
  await child.waitForOutput(readyText);
  return child;
}

async function canListen(port: number): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}

describe('on a signal', () => {
  const startEngines = (ENGINES: string, ELSE: string, SIGNALS = 'on'): Promise<Child> =>
    start('test/support/signal_test_app.main.ts', { ENGINES, ELSE, SIGNALS }, 'ready');
  const linesOf = (child: Child): string[] => child.output().trim().split('\n').slice(1);

  it.each([
    ['there is no other listener, stops the engine and exits', '100', 'nobody', 0, ['stopped']],
    ['there are several engines, exits after the last one stops', '400 100', 'nobody', 0, ['stopped', 'stopped']],
    [
      'the application has a once listener, lets the application exit',
      '10',
      'once',
      0,
      ['stopped', 'application stopped'],
    ],
    [
      'the application has a listener, lets the application exit',
      '10',
      'always',
      7,
      ['stopped', 'application stopped'],
    ],
    ['another application closes first, still stops the engine', '600', 'nest', 0, ['stopped']],
    ['only signal-exit listens, exits and runs its hook', '100', 'signal_exit', 0, ['stopped', 'exit hook ran']],
  ])(
    'when %s',
    async (_, stops, others, code, lines) => {
      const child = await startEngines(stops, others);
      expect(await child.end('SIGTERM')).toEqual({ code, signal: null });
      expect(linesOf(child)).toEqual(lines);
    },
    60_000,
  );

  it('frees the port immediately and finishes an in-flight request', async () => {
    const child = await startEngines('8000', 'server');
    const port = Number(/port (\d+)/.exec(child.output())![1]);
    const pendingRequest = request({ port, host: '127.0.0.1', method: 'POST', agent: new Agent({ keepAlive: true }) });
    pendingRequest.write('half of it');
    await child.waitForOutput('request received');
    const ended = child.end('SIGTERM');
    await waitFor('the port', () => canListen(port));
    expect(child.output()).not.toContain('stopped');
    pendingRequest.end();
    const [response] = (await once(pendingRequest, 'response')) as [IncomingMessage];
    expect(response.statusCode).toBe(200);
    expect(await ended).toEqual({ code: 0, signal: null });
  }, 60_000);

  it('does not handle the signal with `signals: off`', async () => {
    const child = await startEngines('10', 'nobody', 'off');
    expect(await child.end('SIGTERM')).toEqual({ code: null, signal: 'SIGTERM' });
  }, 60_000);

  it('treats two simultaneous signals as one, and exits immediately on a later signal', async () => {
    const child = await startEngines('never', 'nobody');
    child.process.kill('SIGINT');
    child.process.kill('SIGTERM');
    await child.waitForOutput('waiting up to 25 s for running jobs to finish. Send the signal again to exit now');
    expect(await child.end('SIGINT')).toEqual({ code: 1, signal: null });
    expect(linesOf(child)).not.toContain('stopped');
  }, 60_000);
});

describe('the example application without shutdown hooks', () => {
  let connection: Connection;
  let uri: string;
  beforeAll(async () => {
    const url = new URL(process.env['MONGO_URI']!);
    url.pathname = `t_${randomUUID().slice(0, 12).replaceAll('-', '')}`;
    uri = url.href;
    connection = await mongoose.createConnection(uri).asPromise();
  });
  afterAll(async () => {
    await connection.dropDatabase();
    await connection.close();
  });

  it('releases its partitions on SIGINT and SIGTERM, so the next process takes them immediately', async () => {
    const env = { NODE_ENV: 'development', MONGO_URI: uri, PORT: `${await freePort()}`, ADMIN_TOKENS: '' };
    const partitions = connection.collection('job_partitions');
    for (const signal of ['SIGINT', 'SIGTERM'] as const) {
      const pod = await start('test/support/app_process/no_shutdown_hooks.main.ts', env, 'listening');
      await pod.waitForOutput('partitions taken');
      expect(await partitions.countDocuments({ owner: null })).toBe(0);
      expect(await pod.end(signal)).toEqual({ code: 0, signal: null });
      expect(await partitions.countDocuments({ owner: { $ne: null } })).toBe(0);
      expect(await connection.collection('job_workers').countDocuments()).toBe(0);
    }
  }, 90_000);
});
