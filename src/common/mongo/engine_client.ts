/**
 * A second client beside the host's, with a few connections of its own. A host's updates that wait for a lock may keep every
 * connection of its pool for a minute; what renews leases and writes outcomes must not wait behind them.
 */
import type { Connection, mongo } from 'mongoose';

/** Opened as they are needed. */
const MOST_CONNECTIONS = 32;
const TOLD = ['commandStarted', 'commandSucceeded', 'commandFailed'] as const;

/** Goes where the host's client goes, once it is connected. */
export function ownClient(connection: Connection): mongo.MongoClient {
  const host = connection.getClient();
  // Of the host's own driver: a workspace may hold several copies of it, and each refuses what another one has made.
  const Client = host.constructor as typeof mongo.MongoClient;
  const own = new Client('mongodb://localhost');
  // As the driver has read them, from the connection string, from code and from files.
  const options = { ...host.options, hosts: [...host.options.hosts] };
  Object.assign(own.options, options, { maxPoolSize: MOST_CONNECTIONS, minPoolSize: 0 });
  // Whoever watches the host's commands sees the engine's among them.
  for (const event of TOLD) own.on(event, (told: never) => void host.emit(event, told));
  return own;
}
