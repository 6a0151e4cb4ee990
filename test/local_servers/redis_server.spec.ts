import { afterEach, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LOOPBACK, portOf } from '../../scripts/local_servers/find_free_port.js';
import { terminateProcess, identifyProcess } from '../../scripts/local_servers/identify_and_signal_process.js';
import { redisServer } from '../../scripts/local_servers/redis/start_shared_redis.js';

async function sendCommand(port: number, command: string): Promise<string> {
  const socket = connect({ port, host: LOOPBACK });
  socket.write(`${command}\r\n`);
  const [reply] = (await once(socket, 'data')) as [Buffer];
  socket.destroy();
  return reply.toString();
}

describe('the development Redis server', () => {
  const folder = mkdtempSync(join(tmpdir(), 'sidelane-redis-'));
  let pids: number[] = [];

  afterEach(async () => {
    for (const pid of pids) await terminateProcess(identifyProcess(pid));
    rmSync(folder, { recursive: true, force: true });
  });

  it('listens on loopback, with eviction and persistence disabled', async () => {
    const started = await redisServer.start({ folder, log: () => undefined });
    pids = started.pids;
    const port = portOf(started.address);
    expect(await sendCommand(port, 'PING')).toBe('+PONG\r\n');
    expect(await sendCommand(port, 'CONFIG GET bind')).toContain('127.0.0.1');
    expect(await sendCommand(port, 'CONFIG GET maxmemory-policy')).toContain('noeviction');
    expect(await sendCommand(port, 'CONFIG GET save')).toMatch(/save\r\n\$0\r\n/);
    for (const pid of pids) await terminateProcess(identifyProcess(pid));
    pids = [];
    expect(readdirSync(folder)).toEqual(['redis.log']);
  });
});
