// Builds the environment variables for the pods of `npm run dev`, and starts the services if needed. Only MongoDB is
// required. A pod started from a debugger uses the same database, so it joins the other pods.
import { startHttpReceiver } from '../demo/http_receiver.js';
import { consumeTopics } from '../demo/kafka_receiver.js';
import type { Arrival } from '../demo/receiver_interface.js';
import { up, upIfAvailable, type Log } from '../local_servers/start_and_stop_servers.js';

/** The admin API token for development. It is public, so use it only for pods that listen on loopback. */
export const ADMIN_TOKEN = 'sidelane-dev-admin';

/**
 * Starts the services and returns the pods' environment variables. Until the process ends, `showEvent` is called with
 * one line of text for each event that the sample application delivers.
 */
export async function devEnvironment(log: Log, showEvent: Log = log): Promise<Record<string, string>> {
  const { mongoUri } = await up(['mongo'], log);
  const { kafkaBrokers, redisUrl = '' } = await upIfAvailable(['kafka', 'redis'], log);
  const show = ({ topic, delivery_no, status, version }: Arrival): void =>
    showEvent(`${kafkaBrokers ? 'Kafka' : 'HTTP'}  ${topic}: ${delivery_no} is ${status} (version ${version})`);
  const receiver = await (kafkaBrokers ? consumeTopics(kafkaBrokers, show) : startHttpReceiver(show));
  const uri = new URL(mongoUri!);
  uri.pathname = `/${process.env['DEV_DATABASE'] || 'sidelane_dev'}`;
  return {
    ...receiver.env,
    MONGO_URI: uri.href,
    QUEUE_REDIS_URL: redisUrl,
    ADMIN_TOKENS: `dev:admin:${ADMIN_TOKEN}`,
    // Keep restarts fast: the ten-minute example job is interrupted and runs again after the restart.
    SHUTDOWN_GRACE_MS: process.env['SHUTDOWN_GRACE_MS'] || '500',
  };
}
