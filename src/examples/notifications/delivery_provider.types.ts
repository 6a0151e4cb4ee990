/** The interface to external delivery services (providers). Each channel has one provider. */
import type { Channel } from './notification.policy.js';

export interface Message {
  /** Stays the same across retries, so that the provider can deduplicate. */
  delivery_key: string;
  channel: Channel;
  recipient: string;
  payload: Readonly<Record<string, unknown>>;
}

export interface Provider {
  /** Resolves when the provider accepts the message. Any error other than a `ProviderError` is treated as retryable. */
  send(message: Message, signal: AbortSignal): Promise<void>;
  /** Checks the configuration at startup. Throws only for permanent problems, such as a wrong password. */
  verify(): Promise<void>;
  close(): void;
}

/** The provider of each channel. Requests for a channel without a provider are rejected. */
export type Providers = Readonly<Partial<Record<Channel, Provider>>>;
export const PROVIDERS = Symbol('notifications.providers');

/**
 * A provider's failure. `kind` is one of:
 * - `refused`: the provider rejected this message permanently.
 * - `failed`: this attempt failed, but a retry may succeed.
 * - `away`: the provider is unavailable for all messages.
 *
 * `code` appears in logs and API responses. Use an identifier such as `unknown_recipient`, never the provider's text.
 */
export class ProviderError extends Error {
  constructor(
    readonly kind: 'refused' | 'failed' | 'away',
    readonly code: string,
    readonly retry_after_ms?: number,
  ) {
    super(code);
    this.name = 'ProviderError';
  }
}
