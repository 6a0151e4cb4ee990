// What the command prints when everything is there. Every `curl` line can be pasted into another terminal as it stands.
import { styleText } from 'node:util';
import { TOPICS } from '../demo/receiver.js';
import type { DevPod } from './pod.process.js';
import type { Seen } from './sights.js';

const NEW_ORDER = `{"delivery_no":"DO-'$RANDOM'","channel":"retail","recipient":"Ada Brown","items":[{"sku":"TEA-250G","quantity":1}]}`;

/** In a terminal the commands stand back, so that the words between them can be found. */
const command = (text: string): string => `    ${process.stdout.isTTY ? styleText('dim', text) : text}`;

export function guide(pods: readonly DevPod[], env: Record<string, string>, seen: readonly Seen[]): string {
  const [first] = pods;
  const receiver = env['EVENTS_URL']
    ? `Events   ${env['EVENTS_URL']}, a local HTTP receiver in place of Kafka`
    : `Kafka    ${env['KAFKA_BROKERS']}, topics ${TOPICS.join(' and ')}`;
  return `
The sample application is running in ${pods.length} pods. Save a file in src/ and they restart, one after the other.

${pods.map(({ name, url, pid }) => `  ${name}    ${url}/health  ${url}/metrics  (pid ${pid})`).join('\n')}
  Console  ${first!.url}/api/jobs-console/
  API      ${first!.url}/api/docs
  MongoDB  ${env['MONGO_URI']}
  ${receiver}

There are jobs in every state. To look at them, in another terminal:

${seen.map(({ what, there, curl }) => `  ${what}${there ? '' : ' (not there yet)'}\n${command(curl)}`).join('\n')}

  a new order, whose event then shows up here
${command(`curl -sw '\\n' -H 'Content-Type: application/json' ${first!.url}/api/v1/delivery-orders -d '${NEW_ORDER}'`)}
  what has ended, or what you took away, comes back
${command(`curl -sw '\\n' -X POST ${first!.url}/api/v1/dev/seed`)}

Ctrl-C ends the pods and leaves the services running (npm run services -- down ends them).
`;
}
