/** An alternative to `KafkaModule` that sends the example's events to the HTTP endpoint `EVENTS_URL`. */
import { Inject, Module, type OnModuleInit } from '@nestjs/common';
import { JobTargetsRegistry, TargetOutcomeUnknown, TargetUnreachable, type Job } from '../../index.js';
import { DELIVERY_ORDER_TOPICS, eventsUrl, targetOf } from './delivery_order.events.js';

@Module({})
export class HttpEventsModule implements OnModuleInit {
  constructor(@Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry) {}

  onModuleInit(): void {
    for (const { default_topic: topic, delivery_mode, keep_done_ms } of DELIVERY_ORDER_TOPICS) {
      const url = topicUrl(topic);
      this.targets.register({
        name: targetOf(topic),
        delivery_mode,
        keep_done_ms,
        handler: (job, { signal }) => post(url, job, signal),
      });
    }
  }
}

function topicUrl(topic: string): URL {
  const url = `${eventsUrl().replace(/\/$/, '')}/${topic}`;
  if (/^https?:\/\//i.test(url) && URL.canParse(url)) return new URL(url);
  throw new Error('EVENTS_URL: expected a URL that begins with http:// or https://');
}

/** These errors occur before the request is sent. After any other network error the event may have arrived. */
const CONNECT_ERRORS: readonly unknown[] = ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'UND_ERR_CONNECT_TIMEOUT'];

async function post(url: URL, { payload }: Job, signal: AbortSignal): Promise<void> {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(payload),
    signal,
  };
  const response = await fetch(url, request).catch((cause: { cause?: { code?: string } }) => {
    if (CONNECT_ERRORS.includes(cause.cause?.code))
      throw new TargetUnreachable(`cannot connect to ${url.host}`, { cause });
    throw new TargetOutcomeUnknown(`no response from ${url.host}`, { cause });
  });
  // Only the status code matters. A connection error in the response body must not cause a retry.
  await response.body?.cancel().catch(() => undefined);
  if (!response.ok) throw new Error(`${url.host} responded with status ${response.status}`);
}
