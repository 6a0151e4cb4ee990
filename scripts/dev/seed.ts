// Seeds the development database through the sample application's API: orders, example jobs, a paused target and a
// disabled schedule. Safe to run repeatedly.
import { ADMIN_TOKEN } from './pod_env_vars.js';

type Send = (method: string, path: string, body?: object) => Promise<void>;

export async function seed(origin: string): Promise<void> {
  const send: Send = async (method, path, body = {}) => {
    const headers = { 'content-type': 'application/json', authorization: `Bearer ${ADMIN_TOKEN}` };
    const response = await fetch(`${origin}/api/v1${path}`, { method, headers, body: JSON.stringify(body) });
    // 409 means that an earlier run already created or updated this order.
    if (!response.ok && response.status !== 409) throw new Error(`${method} ${path}: ${await response.text()}`);
  };
  await createOrder(send, 'DO-1001', 'retail', ['picked', 'shipped']);
  await createOrder(send, 'DO-1002', 'wholesale', ['picked']);
  const reason = 'mail server maintenance until 20:00';
  await send('POST', '/sidelane/targets/mails:send/pause', { reason });
  await send('POST', '/dev/seed');
  await send('POST', '/sidelane/schedules/weekly_invoices/disable', { reason: 'the new price list is not ready' });
}

async function createOrder(send: Send, delivery_no: string, channel: string, steps: string[]): Promise<void> {
  const items = [{ sku: 'TEA-250G', quantity: 2 }];
  await send('POST', '/delivery-orders', { delivery_no, channel, recipient: 'Ada Brown', items });
  for (const status of steps) await send('PATCH', `/delivery-orders/${delivery_no}/status`, { status });
}
