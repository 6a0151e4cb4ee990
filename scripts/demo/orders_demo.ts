// The main demo. Two pods change delivery orders in MongoDB transactions, and send an event for each change to a
// receiver (Kafka or an HTTP server). Meanwhile, the demo kills one pod and freezes the receiver. All events must still
// arrive, in the right order. An at-most-once event must not arrive twice.
import type { Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { upIfAvailable } from '../local_servers/start_and_stop_servers.js';
import type { OrdersOptions } from './arguments.js';
import { Customers } from './simulated_customers.js';
import { startHttpReceiver } from './http_receiver.js';
import { consumeTopics, startKafkaReceiver } from './kafka_receiver.js';
import { scrape } from './scrape_metrics.js';
import { Pod } from './spawn_sample_app.js';
import type { Arrival, Receiver } from './receiver_interface.js';
import { countEvents, violations, type Counts, type DemoJob } from './delivery_checks.js';

const CUSTOMERS = 8;
/** Another pod takes over a killed pod's partitions within this time. */
const TAKEOVER_MS = 40_000;
const DRAIN_TIMEOUT_MS = 3 * TAKEOVER_MS;
const POLL_MS = 1_000;
const FREEZE_MS = 4_000;

const ABOUT_DEAD_JOBS =
  'A DEAD job is an at-most-once send that was interrupted and may have arrived, so Sidelane keeps it for an operator instead of sending it again.';

export class OrdersDemo {
  private readonly pods: Pod[] = [];
  private readonly arrivals: Arrival[] = [];
  /** A random prefix for order numbers. It identifies this demo's events if the Kafka broker is shared. */
  private readonly prefix = `DO-${randomUUID().slice(0, 8)}`;
  private readonly customers = new Customers(() => this.pods, this.prefix);

  constructor(
    private readonly connection: Connection,
    private readonly mongoUri: string,
    private readonly options: OrdersOptions,
  ) {}

  /** Returns whether every invariant held. */
  async run(): Promise<boolean> {
    const { hints } = this.options;
    const { redisUrl = '' } = hints === 'on' ? await upIfAvailable(['redis'], this.log) : {};
    if (redisUrl === '') this.log("Without Redis, the pods find each other's jobs by polling.");
    const receiver = await this.openReceiver();
    const env = { MONGO_URI: this.mongoUri, QUEUE_REDIS_URL: redisUrl, JOBS_HINTS: hints, ...receiver.env };
    const progress = setInterval(() => this.showProgress(), 10_000);
    try {
      await this.startPod(env);
      await this.startPod(env);
      const began = performance.now();
      await Promise.all([this.placeOrders(), this.injectFaults(receiver, env)]);
      this.log('All orders are placed. Waiting for the last events.');
      const counts = await this.drain();
      return await this.report(receiver, counts, Math.round((performance.now() - began) / 100) / 10);
    } finally {
      clearInterval(progress);
      await Promise.all(this.pods.map((pod) => pod.stop()));
      await receiver.stop();
    }
  }

  private readonly log = (line: string): void => (this.options.json ? console.error : console.log)(line);

  private async openReceiver(): Promise<Receiver> {
    const record = (arrival: Arrival): void => {
      if (arrival.delivery_no.startsWith(this.prefix)) this.arrivals.push(arrival);
    };
    const { receiver: wanted } = this.options;
    const brokers = process.env['KAFKA_BROKERS'];
    if (wanted !== 'http') {
      try {
        const kafka = await (brokers ? consumeTopics(brokers, record) : startKafkaReceiver(record, this.log));
        this.log(`Events go to Kafka at ${kafka.env['KAFKA_BROKERS']}.`);
        return kafka;
      } catch (error) {
        if (brokers || wanted === 'kafka') throw error;
        this.log((error as Error).message);
      }
    }
    const http = await startHttpReceiver(record);
    this.log(`Events go to a local HTTP receiver at ${http.env['EVENTS_URL']} instead of Kafka.`);
    return http;
  }

  private async startPod(env: Record<string, string>): Promise<void> {
    const pod = await Pod.start(env);
    this.pods.push(pod);
    this.log(`Pod ${this.pods.length} is running; metrics at ${pod.metricsUrl}`);
  }

  private async placeOrders(): Promise<void> {
    let next = 0;
    const customer = async (): Promise<void> => {
      while (next < this.options.orders) await this.customers.order(++next);
    };
    await Promise.all(Array.from({ length: CUSTOMERS }, customer));
  }

  /**
   * Injects the demo's two faults. When a third of the orders are placed, kills the first pod, which always owns
   * partitions. When two thirds are placed, freezes the event receiver (Kafka or HTTP).
   */
  private async injectFaults(receiver: Receiver, env: Record<string, string>): Promise<void> {
    await this.ordersPlaced(1 / 3);
    this.log('Killing pod 1 with SIGKILL. Its partitions wait until their 30 s leases expire.');
    this.log('If it had a transaction open, that order waits until MongoDB aborts the transaction, for up to 90 s.');
    this.pods[0]!.kill();
    await Promise.all([this.startPod(env), this.ordersPlaced(2 / 3).then(() => this.freeze(receiver))]);
  }

  private async freeze(receiver: Receiver): Promise<void> {
    if (!receiver.freeze)
      return this.log('Skipping the broker freeze, because KAFKA_BROKERS points to an external broker.');
    // The demo has just killed a pod. If that pod owned every partition, no events are sent until another pod takes
    // over. Freezing the receiver would then have no effect, so first wait until events arrive again.
    const before = this.arrivals.length;
    const deadline = performance.now() + TAKEOVER_MS;
    while (this.arrivals.length === before && performance.now() < deadline) await sleep(5);
    this.log(`Freezing the receiver for ${FREEZE_MS / 1_000} s.`);
    await receiver.freeze(FREEZE_MS);
  }

  private async ordersPlaced(share: number): Promise<void> {
    while (this.customers.tally.orders < this.options.orders * share) await sleep(20);
  }

  /** Waits until no event is still queued or missing, then waits one more poll interval to catch late duplicates. */
  private async drain(): Promise<Counts> {
    const deadline = performance.now() + DRAIN_TIMEOUT_MS;
    for (let settled = false; !settled && performance.now() < deadline; await sleep(POLL_MS)) {
      const { waiting, lost } = await this.count();
      settled = waiting + lost === 0;
    }
    return this.count();
  }

  private async count(): Promise<Counts> {
    const changes = await this.connection.collection<{ event_id: string }>('delivery_activity_logs').find().toArray();
    const jobs = await this.connection.collection<DemoJob>('jobs').find({ lane: 'fast' }).toArray();
    return countEvents({ committed: changes.map(({ event_id }) => event_id), arrivals: this.arrivals, jobs });
  }

  private async report({ kind }: Receiver, counts: Counts, seconds: number): Promise<boolean> {
    const result = { receiver: kind, hints: this.options.hints, ...this.customers.tally, ...counts, seconds };
    const metrics = await scrape(this.pods.filter((pod) => pod.alive));
    const broken = violations(counts);
    const held = broken.length === 0;
    if (this.options.json) {
      console.log(JSON.stringify({ ...result, metrics, held }));
      return held;
    }
    console.table(result);
    const runs = Object.entries(metrics.ended).map(([outcome, count]) => `${count} ${outcome}`);
    this.log(
      `Metrics of the surviving pods: ${metrics.enqueued} enqueued; runs: ${runs.join(', ')}; ${metrics.dead} DEAD`,
    );
    this.log(ABOUT_DEAD_JOBS);
    this.log(held ? 'every invariant held' : `AN INVARIANT BROKE: ${broken.join(', ')}`);
    return held;
  }

  private showProgress(): void {
    this.log(
      `  ${this.customers.tally.orders} of ${this.options.orders} orders placed, ${this.arrivals.length} events arrived`,
    );
  }
}
