/**
 * The keys of a stream's trees: names, and IDs. An ID is 16 bytes, milliseconds and sequence as u64 BE, so IDs compare as bytes.
 *
 * Hot: keys are reused, and only numbers beyond 2^53 allocate.
 */

import { copyFewBytes } from "../../../base/bytes/bytes.ts";
import { STREAM_NAME_BYTES_MAX } from "../../../base/record/record.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import { TreeKey } from "../trees/tree-key.ts";

export const ID_BYTES = 16;
/** Offsets of the two numbers of an ID. */
export const MS = 0;
export const SEQUENCE = 8;
export const NAME_BYTES_MAX = STREAM_NAME_BYTES_MAX;
export const LONG_NAME = new CommandError(
  `ERR names of groups and consumers have at most ${NAME_BYTES_MAX} bytes: use a shorter one`,
);
const TWO_32 = 0x1_0000_0000;

/** The name of a group or consumer. */
export class NameKey extends TreeKey {
  constructor() {
    super(Buffer.alloc(NAME_BYTES_MAX + 1));
  }

  /** A name that is too long is cut behind its first excess byte: it then equals no stored name. */
  set(bytes: Uint8Array, start: number, end: number): this {
    this.length = Math.min(end - start, NAME_BYTES_MAX + 1);
    copyFewBytes(bytes, start, start + this.length, this.bytes, 0);
    return this;
  }
}

export class StreamId extends TreeKey {
  constructor(bytes: Buffer = Buffer.alloc(ID_BYTES)) {
    super(bytes);
  }

  /** Returns the number at MS or SEQUENCE, rounded if it is beyond 2^53. */
  part(offset: number): number {
    return this.view.getUint32(offset) * TWO_32 + this.view.getUint32(offset + 4);
  }

  setPart(offset: number, value: number): void {
    this.view.setUint32(offset, Math.floor(value / TWO_32));
    this.view.setUint32(offset + 4, value >>> 0);
  }

  readFrom(source: DataView, at: number): this {
    for (let i = 0; i < ID_BYTES; i += 4) this.view.setInt32(i, source.getInt32(at + i));
    return this;
  }

  writeTo(target: DataView, at: number): void {
    for (let i = 0; i < ID_BYTES; i += 4) target.setInt32(at + i, this.view.getInt32(i));
  }

  set(other: StreamId): this {
    return this.readFrom(other.view, 0);
  }

  get isZero(): boolean {
    return this.compare(LEAST_ID) === 0;
  }

  hasSameMs({ view }: StreamId): boolean {
    return this.view.getInt32(0) === view.getInt32(0) && this.view.getInt32(4) === view.getInt32(4);
  }

  /** Moves to the next or the previous ID. Returns false, and wraps around, if there is none. */
  step(by: 1 | -1): boolean {
    const wrapped = by === 1 ? 0 : -1;
    for (let at = ID_BYTES - 4; at >= 0; at -= 4) {
      const word = (this.view.getInt32(at) + by) | 0;
      this.view.setInt32(at, word);
      if (word !== wrapped) return true;
    }
    return false;
  }
}

export const LEAST_ID = new StreamId();
export const GREATEST_ID = new StreamId(Buffer.alloc(ID_BYTES, 0xff));
