/** Keys that are about to be looked up, for Store.warm(): bytes[starts[i], ends[i]). Hot. */
import { WARMED_MAX } from "../../lsm/memtable/warmer.ts";

export class KeyBatch {
  bytes: Uint8Array = new Uint8Array(0);
  readonly starts = new Int32Array(WARMED_MAX);
  readonly ends = new Int32Array(WARMED_MAX);
  count = 0;

  get isFull(): boolean {
    return this.count === WARMED_MAX;
  }

  /** REQUIRES: !isFull. */
  add(start: number, end: number): void {
    this.starts[this.count] = start;
    this.ends[this.count++] = end;
  }
}
