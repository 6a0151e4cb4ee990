// The message that `npm run dev` prints when it is ready. Each `curl` command can be pasted into a terminal unchanged.
import { styleText } from 'node:util';
import { TOPICS } from '../demo/receiver_interface.js';
import type { DevPod } from './start_stop_pod.js';
import type { ExampleCommand } from './example_admin_requests.js';

const NEW_ORDER = `{"delivery_no":"DO-'$RANDOM'","channel":"retail","recipient":"Ada Brown","items":[{"sku":"TEA-250G","quantity":1}]}`;

/** Indents a command and dims it in a terminal, so that the descriptions stand out. */
const command = (text: string): string => `    ${process.stdout.isTTY ? styleText('dim', text) : text}`;

export function startupMessage(
  pods: readonly DevPod[],
  env: Record<string, string>,
  examples: readonly ExampleCommand[],
): string {
  const [first] = pods;
  const receiver = env['EVENTS_URL']
    ? `Events   ${env['EVENTS_URL']}, a local HTTP receiver in place of Kafka`
    : `Kafka    ${env['KAFKA_BROKERS']}, topics ${TOPICS.join(' and ')}`;
  return `
The sample application is running in ${pods.length} pods. They restart one at a time when you save a file in src/.

${pods.map(({ name, url, pid }) => `  ${name}    ${url}/health  ${url}/metrics  (pid ${pid})`).join('\n')}
  Console  ${first!.url}/api/jobs-console/
  API      ${first!.url}/api/docs
  MongoDB  ${env['MONGO_URI']}
  ${receiver}

The database has example jobs in every state. Try these commands in another terminal:

${examples.map(({ description, ready, curl }) => `  ${description}${ready ? '' : ' (no data yet)'}\n${command(curl)}`).join('\n')}

  Create an order (its event is printed here)
${command(`curl -sw '\\n' -H 'Content-Type: application/json' ${first!.url}/api/v1/delivery-orders -d '${NEW_ORDER}'`)}
  Recreate example jobs that finished or were deleted
${command(`curl -sw '\\n' -X POST ${first!.url}/api/v1/dev/seed`)}

Ctrl-C stops the pods. The services keep running; stop them with: npm run services -- down
`;
}
