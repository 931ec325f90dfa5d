/**
 * How far a replica is behind its writer, as a time: how long it takes to commit what the writer has committed. A number of
 * frames would not tell, since a frame may have one record or a whole segment. Nothing of replication is decided by it.
 *
 * One commit index at a time is the goal. When the replica has reached it, the newest one that it has heard of is the next.
 */
export class Lag {
  #epoch = 0;
  /** The highest commit index that the writer of that epoch has named. */
  #heard = 0;
  #goal = 0;
  /** When the goal was set; undefined while there is none. */
  #goalMs: number | undefined = undefined;
  /** The time that the last goal took. */
  #tookMs = Number.POSITIVE_INFINITY;

  /** Infinite until this node has once had all that its writer had committed. */
  ms(nowMs: number): number {
    return Math.max(this.#tookMs, nowMs - (this.#goalMs ?? nowMs));
  }

  onHeard(epoch: number, commit: number, nowMs: number): void {
    // After a takeover the log may end before what an earlier writer had committed.
    if (epoch !== this.#epoch) {
      this.#epoch = epoch;
      this.#heard = commit;
      this.#goal = commit;
    }
    this.#heard = Math.max(this.#heard, commit);
    if (this.#goalMs !== undefined) return;
    this.#goal = this.#heard;
    this.#goalMs = nowMs;
  }

  onCommitted(commit: number, nowMs: number): void {
    if (this.#goalMs === undefined || commit < this.#goal) return;
    this.#tookMs = commit >= this.#heard ? 0 : nowMs - this.#goalMs;
    this.#goalMs = undefined;
  }

  /** This node serves as the writer, so it lacks nothing. */
  onServing(): void {
    this.#tookMs = 0;
    this.#goalMs = undefined;
  }
}
