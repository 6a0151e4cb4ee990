/**
 * The engine's own MongoDB client, with a separate connection pool. If the application's updates wait for a lock, they
 * can occupy the application's whole pool for a minute. The engine must still be able to renew leases and store job
 * results during that time.
 */
import type { Connection, mongo } from 'mongoose';

/** Connections are opened on demand, up to this limit. */
const MAX_CONNECTIONS = 32;
const FORWARDED_EVENTS = ['commandStarted', 'commandSucceeded', 'commandFailed'] as const;

/** Creates an unconnected client with the same servers and options as the application's client. */
export function createEngineClient(connection: Connection): mongo.MongoClient {
  const appClient = connection.getClient();
  // Use the application's copy of the MongoDB driver package. Several copies can be installed, and one copy rejects
  // objects that another copy created.
  const Client = appClient.constructor as typeof mongo.MongoClient;
  const client = new Client('mongodb://localhost');
  // Copy the parsed options, which include those from the connection string, from code and from files.
  const options = { ...appClient.options, hosts: [...appClient.options.hosts] };
  Object.assign(client.options, options, { maxPoolSize: MAX_CONNECTIONS, minPoolSize: 0 });
  // Forward the events, so that the application's command monitoring also sees the engine's commands.
  for (const event of FORWARDED_EVENTS) client.on(event, (details: never) => void appClient.emit(event, details));
  return client;
}
