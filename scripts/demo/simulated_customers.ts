// Simulated customers that create orders and update the order status through any live pod.
import { setTimeout as wait } from 'node:timers/promises';
import type { Pod } from './spawn_sample_app.js';

const STEPS = ['picked', 'shipped', 'delivered'] as const;

export interface Tally {
  orders: number;
  changes: number;
  /** How many times the sample application refused to change an order's status and rolled back the transaction. */
  rolled_back: number;
}

export class Customers {
  readonly tally: Tally = { orders: 0, changes: 0, rolled_back: 0 };
  private nextPod = 0;

  constructor(
    private readonly pods: () => Pod[],
    private readonly prefix: string,
  ) {}

  /** Creates an order and moves it through every status. Every fifth order also attempts an invalid transition. */
  async order(number: number): Promise<void> {
    const delivery_no = `${this.prefix}-${number}`;
    const channel = number % 2 === 0 ? 'retail' : 'wholesale';
    const items = [{ sku: 'TEA-250G', quantity: 1 }];
    await this.send('POST', '', { delivery_no, channel, recipient: 'Ada Brown', items });
    this.tally.orders++;
    if (number % 5 === 0) {
      const httpStatus = await this.send('PATCH', `/${delivery_no}/status`, { status: 'delivered' });
      if (httpStatus === 409) this.tally.rolled_back++;
    }
    for (const status of STEPS) {
      await this.send('PATCH', `/${delivery_no}/status`, { status });
      this.tally.changes++;
    }
  }

  /**
   * Sends a request and returns the HTTP status. If the request fails, retries on another pod. The retry returns 409 if
   * the first pod had already committed the change.
   */
  private async send(method: string, path: string, body: object): Promise<number> {
    for (let attempt = 0; attempt < 100; attempt++) {
      const pods = this.pods().filter((pod) => pod.alive);
      const pod = pods[this.nextPod++ % pods.length];
      try {
        const headers = { 'content-type': 'application/json' };
        const response = await fetch(`${pod!.url}${path}`, { method, headers, body: JSON.stringify(body) });
        if (response.status < 500) return response.status;
      } catch {
        // The pod is down. Retry on the next one.
      }
      await wait(100);
    }
    throw new Error(`no pod responded to ${method} ${path}`);
  }
}
