/**
 * One part of the engine tells others to look or to stop, at once. Every receiver is called. What a receiver throws
 * goes to `onError`, never to the sender: the sender may stand between a send and its outcome.
 */
export class Signal<T = void> {
  private readonly receivers = new Set<(value: T) => void>();

  constructor(private readonly onError: (error: unknown) => void) {}

  /** Returns the function that ends the subscription. */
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
