// The adapter interface for a peer: another queue library that the benchmarks compare Sidelane with.
export interface PeerListener {
  /** Called when a handler starts. `i` is the index that was passed to `enqueue`. */
  onStart(i: number): void;
  /** Called when a job has finished and left the queue. */
  onDone(): void;
}

export interface Peer {
  readonly name: string;
  /** Opens an empty queue. */
  open(): Promise<void>;
  enqueue(i: number): Promise<void>;
  enqueueMany?(from: number, to: number): Promise<void>;
  start(listener: PeerListener): Promise<void>;
  stop(): Promise<void>;
  close?(): Promise<void>;
}
