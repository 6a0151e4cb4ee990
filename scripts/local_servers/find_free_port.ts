// Finds free ports and checks for open ports, on the loopback interface only.
import { randomInt } from 'node:crypto';
import { connect, createServer } from 'node:net';
import type { AddressInfo } from 'node:net';

export const LOOPBACK = '127.0.0.1';
const CONNECT_TIMEOUT_MS = 500;

function tryListen(port: number): Promise<number | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen({ port, host: LOOPBACK, exclusive: true }, () => {
      const { port: taken } = server.address() as AddressInfo;
      server.close(() => resolve(taken));
    });
  });
}

/** Stay below the ephemeral range (32768 and up), so that the OS does not assign the port before we bind it. */
const MIN_PORT = 20_000;
const MAX_PORT = 32_000;
const MAX_TRIES = 100;
/**
 * The ports that `freePort` has returned in this process. Its random search skips them, because a caller may not have
 * bound its port yet. Two Jest worker processes must not pick the same port either, so one worker uses odd ports and
 * the other uses even ports.
 */
const reserved = new Set<number>();
const PORT_PARITY = Number(process.env['JEST_WORKER_ID'] ?? 0) % 2;

/** Returns the preferred port if it is free, otherwise a random free port. */
export async function freePort(preferred = 0): Promise<number> {
  let port = preferred !== 0 && !(await isPortOpen(preferred)) ? await tryListen(preferred) : undefined;
  for (let tries = 0; port === undefined && tries < MAX_TRIES; tries++) {
    const candidate = 2 * randomInt(MIN_PORT / 2, MAX_PORT / 2) + PORT_PARITY;
    if (!reserved.has(candidate)) port = await tryListen(candidate);
  }
  if (port === undefined) throw new Error('no free port on the loopback interface');
  reserved.add(port);
  return port;
}

export function isPortOpen(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: LOOPBACK });
    const settle = (open: boolean): void => {
      socket.destroy();
      resolve(open);
    };
    socket.setTimeout(CONNECT_TIMEOUT_MS, () => settle(false));
    socket.once('connect', () => settle(true));
    socket.once('error', () => settle(false));
  });
}

/** Extracts the port from a loopback address such as `mongodb://127.0.0.1:27017/`. */
export function portOf(address: string): number {
  const port = /127\.0\.0\.1:(\d+)/.exec(address)?.[1];
  if (port === undefined) throw new Error(`no loopback port in ${address}`);
  return Number(port);
}
