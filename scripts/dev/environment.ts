// The environment of a pod of `npm run dev`. Starts the services if needed; only MongoDB is required. A pod that is
// started alone, in a debugger, gets the same database and so joins the others.
import { startHttpReceiver } from '../demo/http_receiver.js';
import { consumeTopics } from '../demo/kafka_receiver.js';
import type { Arrival } from '../demo/receiver.js';
import { up, upIfAvailable, type Log } from '../services/services.js';

/** Opens the admin API; good for nothing else than pods on the loopback interface. */
export const ADMIN_TOKEN = 'sidelane-dev-admin';

/** `showEvent` gets one line for each event that the sample delivers, until the process ends. */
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
    // A restart must not wait for the report that takes ten minutes: it is given back, and runs again.
    SHUTDOWN_GRACE_MS: process.env['SHUTDOWN_GRACE_MS'] || '500',
  };
}
