// Simulates network latency by delaying socket writes to the given ports. The writes stay in order. Only connections
// that this process opens while `work` runs are affected.
import net from 'node:net';
import { syncBuiltinESMExports } from 'node:module';

type Connect = typeof net.connect;

/** `delays` maps a port to its delay in milliseconds. */
export async function withLatency<T>(delays: ReadonlyMap<number, number>, work: () => Promise<T>): Promise<T> {
  const { connect, createConnection } = net;
  const slow = ((...args: Parameters<Connect>) => {
    const socket = connect(...args);
    const ms = delays.get(portOf(args));
    return ms === undefined ? socket : delayWrites(socket, ms);
  }) as Connect;
  const patch = (one: Connect, other: Connect): void => {
    net.connect = one;
    net.createConnection = other;
    syncBuiltinESMExports(); // also applies the patch to named imports of `node:net`
  };
  patch(slow, slow);
  try {
    return await work();
  } finally {
    patch(connect, createConnection);
  }
}

function portOf([first]: unknown[]): number {
  if (typeof first === 'number') return first;
  return Number((first as { port?: number | string } | undefined)?.port);
}

function delayWrites(socket: net.Socket, ms: number): net.Socket {
  const write = socket.write.bind(socket) as (...args: unknown[]) => boolean;
  socket.write = ((...args: unknown[]) => {
    setTimeout(() => void (socket.destroyed || write(...args)), ms);
    return true;
  }) as net.Socket['write'];
  return socket;
}
