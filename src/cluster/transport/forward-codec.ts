/**
 * Forwarded requests and their replies, as one part of a message on purpose `forward`, channel 1 or 2: entries, one
 * after the other,
 *
 *   offset  size
 *        0     4  message  number of the message of requests, as its sender counts them within the link
 *        4     4  index    of the request in that message, counted from 0
 *        8     4  length   of the bytes
 *       12     1  kind     of a reply: 0 replied, 1 not run, 2 unknown, 3 not run since its watches are gone, 4 deferred;
 *                          of a request: 1 if it may be deferred, else 0
 *       13     3  flags    of a request to a node that takes pieces (forward-pieces.ts); else zero
 *       16     …  bytes    what the layers above understand; of replies of kinds 1 to 4 none
 *
 * All integers are little-endian. A message of requests is whole: what is in it is begun together, in order.
 *
 * A run is one entry for several requests. The indexes after its own are left free, one for each. The owner answers either the run,
 * or each of its requests under that index. A node takes runs if the index of its greeting is GREETS_WITH_RUNS.
 *
 * Each request runs with the database, protocol and user that it carries, in order. A sender of 0.14.0 relies on that only after a first
 * greeting with the index GREETS_WITH_CHANGES.
 */
import { assert } from "../../base/assert.ts";
import { copyFewBytes, putWord, wordAt } from "../../base/bytes/bytes.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { MESSAGE_BYTES_MAX } from "./transport.ts";

export const CHANNEL_REQUESTS = 1;
export const CHANNEL_REPLIES = 2;

export const KIND_REPLIED = 0;
export const KIND_NOT_RUN = 1;
export const KIND_UNKNOWN = 2;
export const KIND_UNWATCHED = 3;
export const KIND_DEFERRED = 4;
/** The kind of a request that may be answered with KIND_DEFERRED. */
export const KIND_MAY_DEFER = 1;

/** The sender takes a long reply in pieces. */
export const TAKES_PIECES = 1 << 8;
/** The sender's memory is scarce. */
export const IS_SCARCE = 2 << 8;
/** The entry has only the beginning of the request, and then the number of its other bytes (4). */
export const IS_CUT = 4 << 8;
const FLAGS = TAKES_PIECES | IS_SCARCE | IS_CUT;
export const NUMBER_BYTES = 4;

export const GREETS_WITH_RUNS = 1;
export const GREETS_WITH_CHANGES = 2;
export const RUN_REQUESTS_MAX = 32;

export const ENTRY_BYTES = 16;
/** Of one request or reply: a value of 64 MiB and what is around it. */
export const FORWARD_BYTES_MAX = 65 * 1024 * 1024;
/** Of all entries of one message. */
export const FORWARD_MESSAGE_BYTES_MAX = MESSAGE_BYTES_MAX;

const BATCH_BYTES_MIN = 4 * 1024;
/** A buffer up to this size is used for the next batch. */
const BATCH_BYTES_KEPT = 256 * 1024;
const EMPTY = Buffer.alloc(0);

/** Entries that will leave together. Hot. */
export class ForwardBatch {
  count = 0;
  #buffer: Buffer = Buffer.allocUnsafeSlow(BATCH_BYTES_MIN);
  #length = 0;
  /** Where the open entry begins. */
  #entry = 0;

  get length(): number {
    return this.#length;
  }

  /** The buffer of the entries, until the next call that adds bytes. */
  get buffer(): Buffer {
    return this.#buffer;
  }

  begin(message: number, index: number, kind: number): void {
    const start = this.extend(ENTRY_BYTES);
    const buffer = this.#buffer;
    putWord(buffer, start, message);
    putWord(buffer, start + 4, index);
    putWord(buffer, start + 12, kind);
    this.#entry = start;
    this.count++;
  }

  /** Adds `count` bytes to the entry, which the caller writes to `buffer`. Returns where they start. */
  extend(count: number): number {
    const start = this.#length;
    if (start + count > this.#buffer.length) this.#grow(start + count);
    this.#length = start + count;
    return start;
  }

  append(bytes: Uint8Array, start = 0, end = bytes.length): void {
    const at = this.extend(end - start);
    copyFewBytes(bytes, start, end, this.#buffer, at);
  }

  appendNumber(number: number): void {
    const at = this.extend(NUMBER_BYTES);
    putWord(this.#buffer, at, number);
  }

  end(): void {
    const length = this.#length - this.#entry - ENTRY_BYTES;
    assert(length <= FORWARD_BYTES_MAX, "an entry too large to forward");
    putWord(this.#buffer, this.#entry + 8, length);
  }

  /** The entries; the batch is empty again. They must be given back() once nobody reads them. */
  take(): Buffer {
    const bytes = this.#buffer.subarray(0, this.#length);
    this.#buffer = EMPTY;
    this.#length = 0;
    this.count = 0;
    return bytes;
  }

  /** Frees a long buffer at once: the collector would let hundreds of megabytes of them gather. */
  giveBack(bytes: Buffer): void {
    const isLong = bytes.buffer.byteLength > BATCH_BYTES_KEPT;
    if (isLong || this.#buffer.length > 0) freeBuffer(Buffer.from(bytes.buffer));
    else this.#buffer = Buffer.from(bytes.buffer);
  }

  #grow(bytes: number): void {
    const doubled = Math.min(2 * this.#buffer.length, FORWARD_MESSAGE_BYTES_MAX);
    const buffer = Buffer.allocUnsafeSlow(Math.max(bytes, doubled, BATCH_BYTES_MIN));
    this.#buffer.copy(buffer, 0, 0, this.#length);
    freeBuffer(this.#buffer);
    this.#buffer = buffer;
  }
}

/** The entries of a message's parts, one at a time; their bytes are [start, end) of `bytes`. Hot. */
export class EntryReader {
  readonly bytes: Buffer;
  message = 0;
  index = 0;
  kind = 0;
  flags = 0;
  start = 0;
  end = 0;
  isMalformed: boolean;

  /** Borrows the parts. */
  constructor(parts: readonly Uint8Array[]) {
    const part = parts[0] ?? EMPTY;
    this.bytes = Buffer.from(part.buffer, part.byteOffset, part.byteLength);
    this.isMalformed = parts.length !== 1;
  }

  /** The number that the entry ends with; 0 if it is too short for one. */
  get number(): number {
    return this.end - this.start < NUMBER_BYTES
      ? 0
      : wordAt(this.bytes, this.end - NUMBER_BYTES) >>> 0;
  }

  /** False at the end, and where the bytes are no entry. */
  next(): boolean {
    const { bytes } = this;
    const at = this.end;
    if (this.isMalformed || at === bytes.length) return false;
    this.isMalformed = bytes.length - at < ENTRY_BYTES;
    if (this.isMalformed) return false;
    this.message = wordAt(bytes, at) >>> 0;
    this.index = wordAt(bytes, at + 4) >>> 0;
    const word = wordAt(bytes, at + 12);
    this.kind = (word & ~FLAGS) >>> 0;
    this.flags = word & FLAGS;
    this.start = at + ENTRY_BYTES;
    this.end = this.start + (wordAt(bytes, at + 8) >>> 0);
    this.isMalformed = this.end > bytes.length || this.kind > KIND_DEFERRED;
    return !this.isMalformed;
  }
}
