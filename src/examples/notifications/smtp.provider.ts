/**
 * Sends e-mail over SMTP. The payload has a `subject`, and a body in `text` or `html`.
 *
 * SMTP has no idempotency keys. If a timeout or a worker crash occurs before the server's response arrives, the e-mail
 * may be sent twice. Both copies have the same Message-ID.
 */
import { createTransport } from 'nodemailer';
import { ProviderError, type Message, type Provider } from './delivery_provider.types.js';
import type { Settings } from './settings.js';

type SmtpSettings = Pick<Settings, 'SMTP_URL' | 'SMTP_FROM' | 'PROVIDER_TIMEOUT_MS'>;

const asString = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);

export class SmtpProvider implements Provider {
  private readonly transport;
  private readonly from: string;

  constructor({ SMTP_URL, SMTP_FROM, PROVIDER_TIMEOUT_MS }: SmtpSettings) {
    this.from = SMTP_FROM;
    // Allow half of the timeout for the connection and greeting, which leaves the other half for sending.
    const connecting = { connectionTimeout: PROVIDER_TIMEOUT_MS / 4, greetingTimeout: PROVIDER_TIMEOUT_MS / 4 };
    const limits = { ...connecting, socketTimeout: PROVIDER_TIMEOUT_MS };
    this.transport = createTransport({ url: SMTP_URL, ...limits, disableFileAccess: true, disableUrlAccess: true });
  }

  async send({ delivery_key, recipient, payload }: Message): Promise<void> {
    const messageId = `<${delivery_key}@${this.from.split('@').at(-1)}>`;
    const content = {
      subject: asString(payload['subject']),
      text: asString(payload['text']),
      html: asString(payload['html']),
    };
    // Pass an object, because a string could be parsed as a list of recipients.
    const to = { name: '', address: recipient };
    await this.transport.sendMail({ from: this.from, to, messageId, ...content }).catch(asProviderError);
  }

  async verify(): Promise<void> {
    await this.transport
      .verify()
      .catch(asProviderError)
      .catch((error: ProviderError) => {
        // Only a rejected login fails the startup. Other errors may be a temporary outage.
        if (error.code === 'smtp_login_refused') throw error;
      });
  }

  close(): void {
    this.transport.close();
  }
}

const CONNECTION_ERRORS = new Set(['ECONNECTION', 'EDNS', 'ESOCKET', 'ECONNREFUSED', 'ETIMEDOUT']);

/** In SMTP, 4xx responses are temporary failures and 5xx responses are permanent. */
function asProviderError({ responseCode, code }: { responseCode?: number; code?: string }): never {
  if (code === 'EAUTH') throw new ProviderError('away', 'smtp_login_refused');
  if (code !== undefined && CONNECTION_ERRORS.has(code)) throw new ProviderError('away', 'smtp_away');
  if (responseCode === undefined) throw new ProviderError('failed', 'smtp_failed');
  throw new ProviderError(responseCode >= 500 ? 'refused' : 'failed', `smtp_${responseCode}`);
}
