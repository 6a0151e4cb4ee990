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
  /** Resolves when the provider accepts the message. An error other than `ProviderError` counts as `failed`. */
  send(message: Message, signal: AbortSignal): Promise<void>;
  /** Checks the configuration at startup. Throws only for permanent problems, such as a wrong password. */
  verify(): Promise<void>;
  close(): void;
}

/** The provider of each channel. Requests for a channel without a provider are rejected. */
export type Providers = Readonly<Partial<Record<Channel, Provider>>>;
export const PROVIDERS = Symbol('notifications.providers');

/**
 * `kind` is `refused` for a permanent rejection, `failed` for a retryable failure, and `away` if the provider is
 * unavailable for all messages. `code` appears in logs and API responses, so use an identifier such as
 * `unknown_recipient` and never the provider's own text.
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
