import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { errorText } from '../../../src/common/errors.js';
import { RedisConnection } from '../../../src/common/redis/redis_connection.js';
import { TestRedis } from '../../support/redis_server.js';
import { waitFor } from '../../support/wait_for.js';

describe('a Redis connection during outages', () => {
  let server: TestRedis;
  let link: RedisConnection;
  let states: string[];

  beforeEach(async () => {
    server = await TestRedis.start();
    states = [];
    link = new RedisConnection(
      server.url,
      (state, error) => void states.push(error ? `${state} ${errorText(error)}` : state),
    );
    await link.firstAttempt;
  });
  afterEach(async () => {
    link.close();
    await server.dispose();
  });
  const restartServer = async (): Promise<void> => {
    await server.start();
    await waitFor('the link is up', () => link.up);
  };

  it('fails a command immediately while Redis is down, and does not send it later', async () => {
    await server.stop();
    await waitFor('the link is down', () => !link.up);
    const startedAt = performance.now();
    await expect(link.client.incr('n')).rejects.toThrow();
    // If the command had been queued, it would fail only after its timeout of 5 s.
    expect(performance.now() - startedAt).toBeLessThan(4_000);
    await restartServer();
    expect(await link.client.exists('n')).toBe(0);
  });

  it('fails a command whose connection breaks, and does not resend it', async () => {
    server.freeze();
    const sent = link.client.incr('n').catch((error: unknown) => error);
    await server.stop();
    expect(await sent).toBeInstanceOf(Error);
    await restartServer();
    expect(await link.client.exists('n')).toBe(0);
  });

  it('reconnects if the master becomes a replica', async () => {
    const first = await link.client.client('ID');
    await link.client.replicaof('127.0.0.1', '1');
    await expect(link.client.incr('n')).rejects.toThrow('READONLY');
    await waitFor('a new connection', async () => (await link.client.client('ID').catch(() => first)) !== first);
    await link.client.replicaof('NO', 'ONE');
    expect(await link.client.incr('n')).toBe(1);
  });

  it('disconnects from a frozen server and reconnects when it resumes', async () => {
    server.freeze();
    await expect(link.client.ping()).rejects.toThrow();
    expect(link.up).toBe(false);
    server.resume();
    await waitFor('the link is up', () => link.up);
    expect(await link.client.ping()).toBe('PONG');
  });

  it('does not apply the socket timeout of the previous connection to a new one', async () => {
    const client = link.client;
    server.freeze();
    const unanswered = client.ping().catch(() => undefined);
    await server.stop();
    await unanswered;
    await restartServer();
    server.freeze();
    const startedAt = performance.now();
    await expect(client.ping()).rejects.toThrow();
    expect(performance.now() - startedAt).toBeGreaterThan(4_990);
  });

  it('reports each state change once, regardless of reconnect attempts', async () => {
    await server.stop();
    await waitFor('the link is down', () => link.state === 'down');
    await waitFor(
      'a reconnect attempt has failed',
      () => link.lastError !== undefined && /ECONNREFUSED/.test(link.lastError.message),
    );
    await restartServer();
    link.close();
    await waitFor('the client has closed', () => link.client.status === 'end');
    expect(states.map((each) => each.split(' ')[0])).toEqual(['up', 'down', 'up']);
  });
});
