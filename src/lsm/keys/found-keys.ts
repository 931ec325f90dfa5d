/** Keys that a job has found in tables, packed for the way from the Worker to the event loop. */
import { copyBytes } from "../../base/bytes/bytes.ts";
import type { RecordView } from "./order-key.ts";

const BYTES_INITIAL = 4096;
const BYTES_MAX = 1024 * 1024;

/** Key i is bytes[ends[i − 1] ?? 0, ends[i]). A newer record of it may exist. */
export interface FoundKeys {
  readonly slots: Uint16Array;
  readonly ends: Uint32Array;
  readonly bytes: Uint8Array;
}

export class KeyCollector {
  readonly #countMax: number;
  readonly #slots: number[] = [];
  readonly #ends: number[] = [];
  #bytes = new Uint8Array(0);
  #end = 0;

  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  /** Whether the job should end at the next place where it can. */
  get isFull(): boolean {
    return this.#slots.length >= this.#countMax || this.#end >= BYTES_MAX;
  }

  add({
    bytes,
    keyStart,
    keyEnd,
    slot,
  }: Pick<RecordView, "bytes" | "keyStart" | "keyEnd" | "slot">): void {
    const end = this.#end + keyEnd - keyStart;
    if (end > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(2 * end, BYTES_INITIAL));
      grown.set(this.#bytes);
      this.#bytes = grown;
    }
    copyBytes(bytes, keyStart, keyEnd, this.#bytes, this.#end);
    this.#end = end;
    this.#ends.push(end);
    this.#slots.push(slot);
  }

  finish(): FoundKeys {
    return {
      slots: Uint16Array.from(this.#slots),
      ends: Uint32Array.from(this.#ends),
      bytes: this.#bytes.slice(0, this.#end),
    };
  }
}
