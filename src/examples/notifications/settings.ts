/**
 * Environment variables of the service. If any values are invalid, the startup fails with one error that lists them.
 * The operator routes also need `ADMIN_TOKENS`. The guard in ../admin_auth reads that variable.
 */
import { z } from 'zod';

const integer = (min: number, max: number) => z.coerce.number().int().min(min).max(max);
const secret = z.string().min(16);

const SETTINGS = z.object({
  MONGO_URI: z.string().min(1),
  PORT: integer(0, 65_535).default(3_000),
  HOST: z.string().default('127.0.0.1'),
  /** `api` only accepts requests. `worker` only delivers, and serves `/health` and `/metrics`. `all` does both. */
  APP_ROLE: z.enum(['api', 'worker', 'all']).default('all'),
  MAX_ATTEMPTS: integer(1, 100).default(6),
  BASE_RETRY_DELAY_MS: integer(1, 3_600_000).default(1_000),
  MAX_RETRY_DELAY_MS: integer(1, 86_400_000).default(600_000),
  /** A notification is dead-lettered after this many workers have crashed while delivering it. */
  MAX_CRASHES: integer(1, 100).default(3),
  /** How long the notifications of a crashed worker wait before another worker takes them over. */
  LEASE_SECONDS: integer(2, 3_600).default(30),
  PROVIDER_TIMEOUT_MS: integer(10, 600_000).default(10_000),
  /** Maximum concurrent deliveries per worker and channel. */
  CONCURRENCY: integer(1, 1_000).default(20),
  /** Maximum notifications per recipient within `RECIPIENT_WINDOW_SECONDS`, across all channels and workers. */
  RECIPIENT_LIMIT: integer(1, 100_000).default(10),
  RECIPIENT_WINDOW_SECONDS: integer(1, 30 * 86_400).default(3_600),
  /** HMAC key for hashing recipients, so that rate-limit keys do not identify a person. */
  RECIPIENT_SECRET: secret,
  /** Receives a webhook when a notification is sent or has failed. An empty value disables webhooks. */
  WEBHOOK_URL: z.union([z.url({ protocol: /^https?$/ }), z.literal('')]).default(''),
  WEBHOOK_SECRET: secret,
  WEBHOOK_MAX_ATTEMPTS: integer(1, 100).default(10),
  /** Format: `smtps://user:password@host`. An empty value disables SMTP. */
  SMTP_URL: z.string().default(''),
  SMTP_FROM: z.string().default('notifications@localhost'),
  /** Finished notifications are deleted after this many days. */
  KEEP_DAYS: integer(1, 3_650).default(90),
  /**
   * If `on`, channels without a provider use the mock provider, and `/webhooks/mock` accepts webhooks. Never enable
   * this for untrusted clients: special recipient addresses make the mock fail or kill the worker process.
   */
  DEMO: z.enum(['on', 'off']).default('off'),
});

export type Settings = z.output<typeof SETTINGS>;
export const SETTINGS_TOKEN = Symbol('notifications.settings');

export const readSettings = (environment: Readonly<Record<string, string | undefined>>): Settings =>
  SETTINGS.parse(environment);
