import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import net from 'node:net';
import { monotonicMs } from './harness/event_log.js';
import { TcpProxy } from './harness/tcp_fault_proxy.js';

/** Resolves when the socket closes, with or without an error. */
const waitForClose = (socket: net.Socket): Promise<unknown> => new Promise((resolve) => socket.once('close', resolve));

describe('TcpProxy', () => {
  let echo: net.Server;
  let proxy: TcpProxy;
  let client: net.Socket;
  let seen = '';

  beforeEach(async () => {
    echo = net.createServer((socket) => socket.on('error', () => undefined).pipe(socket)).listen(0, '127.0.0.1');
    await once(echo, 'listening');
    proxy = await TcpProxy.open((echo.address() as net.AddressInfo).port, (chunk) => void (seen += chunk.toString()));
    client = net.connect(proxy.port, '127.0.0.1').on('error', () => undefined);
    client.write('?');
    await readReply(1); // ensures that the proxy has accepted the connection
    seen = '';
  });
  afterEach(async () => {
    client.destroy();
    await proxy.close();
    echo.close();
  });

  /** Waits for 20 direct round trips. Any data that the proxy forwards would have arrived by then. */
  async function roundTrips(): Promise<void> {
    const direct = net.connect((echo.address() as net.AddressInfo).port, '127.0.0.1');
    for (let n = 0; n < 20; n++) {
      direct.write('.');
      await once(direct, 'data');
    }
    direct.destroy();
  }

  /** Reads from the client socket until `length` characters have arrived. */
  async function readReply(length: number): Promise<string> {
    let text = '';
    while (text.length < length) text += ((await once(client, 'data')) as [Buffer])[0].toString();
    return text;
  }

  it('forwards data and passes client data to onData', async () => {
    client.write('a');
    expect(await readReply(1)).toBe('a');
    expect(seen).toBe('a');
  });

  it('delays data and keeps it in order', async () => {
    const held = new Promise<void>((resolve) => {
      const delay = { get: () => (resolve(), 100), configurable: true };
      Object.defineProperty(proxy, 'delayMs', delay);
    });
    proxy.become('delay');
    const startedAt = monotonicMs();
    client.write('a');
    await held;
    proxy.become('pass');
    client.write('b');
    expect(await readReply(2)).toBe('ab');
    expect(monotonicMs() - startedAt).toBeGreaterThan(95);
  });

  it('drops data in a black hole, and resets the connections afterwards', async () => {
    proxy.become('hole');
    client.write('a');
    await roundTrips();
    const closed = waitForClose(client);
    proxy.become('pass');
    await closed;
    expect(seen).toBe('');
  });

  it('resets open and new connections', async () => {
    const closed = waitForClose(client);
    proxy.become('reset');
    await closed;
    const next = net.connect(proxy.port, '127.0.0.1').on('error', () => undefined);
    next.write('a');
    await waitForClose(next);
    await roundTrips();
    expect(seen).toBe('');
  });

  it('forwards the request, drops its reply and resets only that connection', async () => {
    const other = net.connect(proxy.port, '127.0.0.1');
    proxy.loseReply((sent) => (sent.includes('b') ? 'b' : undefined));
    client.write('a');
    expect(await readReply(1)).toBe('a');
    let received = '';
    client.on('data', (chunk: Buffer) => void (received += chunk.toString()));
    const closed = waitForClose(client);
    client.write('b');
    await closed;
    expect([seen, received, proxy.lost]).toEqual(['ab', '', ['b']]);
    other.write('b');
    expect(String(await once(other, 'data'))).toBe('b');
    other.destroy();
  });

  it('forwards other replies that arrive before the one to drop', async () => {
    proxy.loseReply((sent) => (sent.includes('a') ? 'b' : undefined));
    client.write('a');
    expect(await readReply(1)).toBe('a');
    const closed = waitForClose(client);
    client.write('b');
    await closed;
    expect(proxy.lost).toEqual(['b']);
  });
});
