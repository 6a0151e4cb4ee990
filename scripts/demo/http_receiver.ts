// A loopback HTTP server that accepts the sample application's events at `POST /<topic>`.
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { LOOPBACK } from '../local_servers/find_free_port.js';
import { parseArrival, type OnArrival, type Receiver } from './receiver_interface.js';

export async function startHttpReceiver(onArrival: OnArrival): Promise<Receiver> {
  let frozen = Promise.resolve();
  const handle = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const arrival = parseArrival(request.url!.slice(1), await text(request));
    if (arrival) onArrival(arrival);
    await frozen;
    response.writeHead(arrival ? 204 : 400).end();
  };
  // Reading the body fails if the pod is killed in the middle of its request.
  const server = createServer((request, response) => void handle(request, response).catch(() => response.destroy()));
  server.keepAliveTimeout = 0; // closing an idle connection could race with a pod's next request
  await once(server.listen(0, LOOPBACK), 'listening');
  return {
    kind: 'http',
    env: { EVENTS_URL: `http://${LOOPBACK}:${(server.address() as AddressInfo).port}` },
    freeze: (ms) => (frozen = sleep(ms)),
    async stop(): Promise<void> {
      server.close().closeAllConnections();
      await once(server, 'close');
    },
  };
}
