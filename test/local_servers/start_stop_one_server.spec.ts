import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isAlive, identifyProcess } from '../../scripts/local_servers/identify_and_signal_process.js';
import type { Provider, Service, ServiceName } from '../../scripts/local_servers/servers.types.js';
import { down, ServiceMissingError, status, up } from '../../scripts/local_servers/start_and_stop_servers.js';
import { readRecord, writeRecord } from '../../scripts/local_servers/running_servers.store.js';

const IDLE = ['-e', 'setInterval(() => undefined, 1000)'];

describe('starting a service', () => {
  let folder: string;
  let server: Server;
  let address: string;
  let lines: string[];
  const children: number[] = [];
  const log = (line: string): void => void lines.push(line);

  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'sidelane-state-'));
    server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    address = `redis://127.0.0.1:${(server.address() as AddressInfo).port}`;
    lines = [];
  });

  afterEach(() => {
    for (const pid of children.splice(0)) {
      try {
        process.kill(pid, 'SIGKILL');
      } catch {
        // The test already stopped this process.
      }
    }
    server.close();
    rmSync(folder, { recursive: true, force: true });
  });

  function idleProcess(): number {
    const child = spawn(process.execPath, IDLE, { stdio: 'ignore' });
    if (child.pid === undefined) throw new Error('no child');
    children.push(child.pid);
    return child.pid;
  }

  function provider(name: string, extra: Partial<Provider> = {}): Provider & { starts: number } {
    const fake = {
      name,
      starts: 0,
      unavailable: async (): Promise<string | undefined> => undefined,
      start: async () => {
        fake.starts += 1;
        return { address, pids: [idleProcess()] };
      },
      ...extra,
    };
    return fake;
  }

  function createConfig(providers: Provider[], env: NodeJS.ProcessEnv = {}) {
    const service = (name: ServiceName, key: Service['key']): Service => ({
      name,
      title: name,
      variable: `${name.toUpperCase()}_ADDRESS`,
      key,
      providers,
    });
    const catalog = {
      mongo: service('mongo', 'mongoUri'),
      kafka: service('kafka', 'kafkaBrokers'),
      redis: service('redis', 'redisUrl'),
    };
    return { folder, env, catalog };
  }

  it('prefers the address in the environment variable', async () => {
    const unused = provider('unused');
    const config = createConfig([unused], { REDIS_ADDRESS: 'redis://elsewhere:1' });
    expect(await up(['redis'], log, config)).toEqual({ redisUrl: 'redis://elsewhere:1' });
    expect(unused.starts).toBe(0);
  });

  it('uses the first provider that starts successfully', async () => {
    const absent = provider('absent', { unavailable: async () => 'not here' });
    const broken = provider('broken', {
      start: async () => {
        throw new Error('it broke');
      },
    });
    const [good, never] = [provider('good'), provider('never')];
    expect(await up(['redis'], log, createConfig([absent, broken, good, never]))).toEqual({ redisUrl: address });
    expect([absent.starts, good.starts, never.starts]).toEqual([0, 1, 0]);
  });

  it('reports a missing service and its environment variable in one line', async () => {
    const absent = provider('absent', { unavailable: async () => 'not here' });
    const failure = up(['redis'], log, createConfig([absent]));
    await expect(failure).rejects.toThrow(ServiceMissingError);
    await expect(failure).rejects.toThrow(/^redis is missing: set REDIS_ADDRESS to use your own \(absent: not here\)$/);
  });

  it('names every missing service when several are missing', async () => {
    const absent = provider('absent', { unavailable: async () => 'not here' });
    await expect(up(['redis', 'kafka'], log, createConfig([absent]))).rejects.toThrow(
      /REDIS_ADDRESS.*\n.*KAFKA_ADDRESS/,
    );
  });

  it('reuses a running service', async () => {
    const good = provider('good');
    await up(['redis'], log, createConfig([good]));
    await up(['redis'], log, createConfig([good]));
    expect(good.starts).toBe(1);
  });

  it('starts the service only once for concurrent calls', async () => {
    const good = provider('good');
    const both = await Promise.all([1, 2].map(() => up(['redis'], log, createConfig([good]))));
    expect(both).toEqual([{ redisUrl: address }, { redisUrl: address }]);
    expect(good.starts).toBe(1);
  });

  it('takes over the lock of a process that died', async () => {
    writeFileSync(join(folder, 'lock'), JSON.stringify({ pid: 1, birth: 'long ago' }));
    const good = provider('good');
    expect(await up(['redis'], log, createConfig([good]))).toEqual({ redisUrl: address });
  });

  it('skips a failed provider until `down` if a fallback worked', async () => {
    let checks = 0;
    const slow = provider('slow', { unavailable: async () => `asked ${++checks}` });
    const config = createConfig([slow, provider('good')]);
    await up(['redis'], log, config);
    await up(['kafka'], log, config);
    expect(checks).toBe(1);
    await down(['redis', 'kafka'], log, config);
    await up(['redis'], log, config);
    expect(checks).toBe(2);
  });

  it('does not cache failures if every provider failed', async () => {
    let checks = 0;
    const config = createConfig([provider('absent', { unavailable: async () => `asked ${++checks}` })]);
    await expect(up(['redis'], log, config)).rejects.toThrow('asked 1');
    await expect(up(['redis'], log, config)).rejects.toThrow('asked 2');
  });

  it('ignores the record of a process that died', async () => {
    const good = provider('good');
    const config = createConfig([good]);
    writeRecord(folder, 'redis', { provider: 'good', address, processes: [{ pid: 2 ** 22 + 1, birth: 'gone' }] });
    expect(await status(['redis'], config)).toEqual([expect.stringContaining('the next start replaces it')]);
    await up(['redis'], log, config);
    expect(good.starts).toBe(1);
  });

  it('ignores a record that cannot be read', async () => {
    writeFileSync(join(folder, 'redis.json'), '{"provider":');
    const good = provider('good');
    await up(['redis'], log, createConfig([good]));
    expect(good.starts).toBe(1);
  });

  it('replaces a process that an unknown provider started', async () => {
    await up(['redis'], log, createConfig([provider('old')]));
    const [old] = readRecord(folder, 'redis')?.processes ?? [];
    const good = provider('good');
    await up(['redis'], log, createConfig([good]));
    expect(good.starts).toBe(1);
    expect(old && isAlive(old)).toBe(false);
  });

  it('replaces a live process whose port is closed', async () => {
    const good = provider('good');
    const config = createConfig([good]);
    const unresponsive = identifyProcess(idleProcess());
    server.close();
    await once(server, 'close');
    writeRecord(folder, 'redis', { provider: 'good', address, processes: [unresponsive] });
    await up(['redis'], log, config);
    expect(good.starts).toBe(1);
    expect(isAlive(unresponsive)).toBe(false);
  });

  it('stops the recorded processes on `down`', async () => {
    const config = createConfig([provider('good')]);
    await up(['redis'], log, config);
    const [started] = readRecord(folder, 'redis')?.processes ?? [];
    await down(['redis'], log, config);
    expect(started && isAlive(started)).toBe(false);
    expect(readRecord(folder, 'redis')).toBeUndefined();
    expect(lines.at(-1)).toBe('redis: stopped');
  });

  it('never stops an unrelated process that reused a recorded pid', async () => {
    const foreign = identifyProcess(idleProcess());
    const config = createConfig([provider('good')]);
    writeRecord(folder, 'redis', { provider: 'good', address, processes: [{ pid: foreign.pid, birth: 'another' }] });
    await down(['redis'], log, config);
    expect(isAlive(foreign)).toBe(true);
    expect(lines.at(-1)).toBe('redis: was not running');
  });
});
