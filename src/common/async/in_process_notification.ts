/**
 * A synchronous notification between parts of the engine, such as "poll now" or "stop". If a receiver throws, the error
 * goes to `onError` and never to the sender. An exception would interrupt the sender's remaining work, such as storing
 * the outcome of a job.
 */
export class Signal<T = void> {
  private readonly receivers = new Set<(value: T) => void>();

  constructor(private readonly onError: (error: unknown) => void) {}

  /** Subscribes `receiver`. Returns a function that unsubscribes it. */
  on(receiver: (value: T) => void): () => void {
    this.receivers.add(receiver);
    return () => this.receivers.delete(receiver);
  }

  send(value: T): void {
    for (const receiver of this.receivers) {
      try {
        receiver(value);
      } catch (error) {
        this.onError(error);
      }
    }
  }
}
