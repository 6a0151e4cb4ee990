/**
 * A fake provider. Like a real one, it delivers each `delivery_key` only once, even if several workers send it. The
 * recipient's address selects a failure to simulate:
 *
 *     refused@…   is always rejected permanently
 *     broken@…    always fails with a retryable error
 *     flaky-2@…   fails twice, then succeeds
 *     hang-1@…    gets no response on the first call
 *     crash-1@…   is delivered, but the first call then kills the worker
 */
import { Inject, Injectable } from '@nestjs/common';
import { InjectConnection } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { once } from 'node:events';
import { CLOCK, type Clock } from '../../../index.js';
import { ProviderError, type Message, type Provider } from '../delivery_provider.types.js';
import { recordCall, recordDelivery, isChannelDown } from './received_messages.store.js';

@Injectable()
export class MockProvider implements Provider {
  constructor(
    @InjectConnection() private readonly connection: Connection,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  async send({ delivery_key: key, channel, recipient, payload }: Message, signal: AbortSignal): Promise<void> {
    if (await isChannelDown(this.connection, channel)) throw new ProviderError('away', 'provider_away');
    const calls = await recordCall(this.connection, key, { recipient, channel, no: payload['no'] });
    const [, scenario, times = Infinity] = /^([a-z]+)(?:-(\d+))?@/.exec(recipient) ?? [];
    const shouldFail = calls <= Number(times);
    if (scenario === 'refused') throw new ProviderError('refused', 'unknown_recipient');
    if ((scenario === 'flaky' || scenario === 'broken') && shouldFail)
      throw new ProviderError('failed', 'provider_busy');
    if (scenario === 'hang' && shouldFail) await once(signal, 'abort');
    else await recordDelivery(this.connection, key, this.clock.now());
    if (scenario === 'crash' && shouldFail) process.kill(process.pid, 'SIGKILL');
  }

  async verify(): Promise<void> {}

  close(): void {}
}
