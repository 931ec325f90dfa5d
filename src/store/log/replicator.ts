/**
 * Decides which frames are committed. The pipeline reports how far the log is; the replicator answers how far replies may
 * leave.
 *
 *   pipeline: turn → frame → write ──► onWritten(index) ──► frames may be shipped
 *                              └ sync ► onDurable(index) ──► commit(index): replies leave, tables may have it
 *
 * A frame is durable when it is synced with `appendfsync always`, and when it is written with `everysec` and `no`.
 * Both methods are called once a turn or sync, in order. Their indexes decrease only after a truncation.
 */
export interface Replicator {
  /** The log's files hold all frames up to `index`. */
  onWritten(index: number): void;
  /** All frames up to `index` are as durable on this node as configured. */
  onDurable(index: number): void;
}

/** For a node by itself: a frame is committed as soon as it is durable. */
export class StandaloneReplicator implements Replicator {
  readonly #commit: (index: number) => void;

  constructor(commit: (index: number) => void) {
    this.#commit = commit;
  }

  onWritten(): void {}

  onDurable(index: number): void {
    this.#commit(index);
  }
}
