/** Tests `SmtpProvider` and its error mapping against a local SMTP server. */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { createServer, type AddressInfo } from 'node:net';
import { SMTPServer } from 'smtp-server';
import { SmtpProvider } from '../../../src/examples/notifications/smtp.provider.js';

const mails: string[] = [];
let server: SMTPServer;
let provider: SmtpProvider;

const providerAt = (port: number, { login = '', PROVIDER_TIMEOUT_MS = 20_000 } = {}): SmtpProvider =>
  new SmtpProvider({
    SMTP_URL: `smtp://${login}127.0.0.1:${port}`,
    SMTP_FROM: 'shop@example.com',
    PROVIDER_TIMEOUT_MS,
  });
const smtpError = (responseCode: number): Error => Object.assign(new Error('no'), { responseCode });

beforeAll(async () => {
  server = new SMTPServer({
    authOptional: true,
    allowInsecureAuth: true,
    onAuth: (_auth, _session, done) => done(smtpError(535)),
    disabledCommands: ['STARTTLS'],
    onRcptTo: ({ address }, _session, done) =>
      done(address.startsWith('nobody') ? smtpError(550) : address.startsWith('full') ? smtpError(452) : undefined),
    onData: (stream, _session, done) => {
      const chunks: Buffer[] = [];
      stream.on('data', (chunk: Buffer) => chunks.push(chunk));
      stream.on('end', () => {
        mails.push(Buffer.concat(chunks).toString());
        done();
      });
    },
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.server.address() as AddressInfo;
  provider = providerAt(port);
  await provider.verify();
});
afterAll(async () => {
  provider?.close();
  await new Promise<void>((resolve) => server.close(() => resolve()));
});

const send = (recipient: string, payload: Record<string, unknown> = { subject: 'Hello', text: 'It is on its way.' }) =>
  provider.send({ delivery_key: 'key-1', channel: 'EMAIL', recipient, payload });

it('sends an e-mail to one recipient with the delivery key in its Message-ID', async () => {
  await send('ada@example.com');
  expect(mails).toHaveLength(1);
  expect(mails[0]).toMatch(/^Message-ID: <key-1@example\.com>\r$/m);
  expect(mails[0]).toMatch(/^To: ada@example\.com\r$/m);
  expect(mails[0]).toMatch(/^It is on its way\.\r$/m);
});

it.each([
  ['nobody@example.com', { kind: 'refused', code: 'smtp_550' }],
  ['full@example.com', { kind: 'failed', code: 'smtp_452' }],
])('maps the SMTP response for %s to a permanent or retryable error', (recipient, error) =>
  expect(send(recipient)).rejects.toMatchObject(error),
);

it('reports the server as unavailable if the connection is refused', async () => {
  const unavailable = providerAt(1);
  const message = { delivery_key: 'key-2', channel: 'EMAIL', recipient: 'ada@example.com', payload: {} } as const;
  await expect(unavailable.send(message)).rejects.toMatchObject({ kind: 'away' });
  unavailable.close();
});

it('reports the server as unavailable if it sends no greeting', async () => {
  const silent = createServer((socket) => socket.resume());
  await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve));
  const unavailable = providerAt((silent.address() as AddressInfo).port, { PROVIDER_TIMEOUT_MS: 400 });
  const message = { delivery_key: 'key-3', channel: 'EMAIL', recipient: 'ada@example.com', payload: {} } as const;
  await expect(unavailable.send(message)).rejects.toMatchObject({ kind: 'away' });
  unavailable.close();
  await new Promise<void>((resolve) => silent.close(() => resolve()));
});

it('verify() rejects for a wrong password but not for an unavailable server', async () => {
  const { port } = server.server.address() as AddressInfo;
  await expect(providerAt(port, { login: 'ada:wrong@' }).verify()).rejects.toMatchObject({
    code: 'smtp_login_refused',
  });
  await expect(providerAt(1).verify()).resolves.toBeUndefined();
});
