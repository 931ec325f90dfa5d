/** The side parts and the chains of the open vector set (set-root.ts). */
import { bufferOf, putWord, wordAt } from "../../../base/bytes/bytes.ts";
import { countWork } from "../../../base/progress.ts";
import { CHUNK_BYTES } from "../../../base/record/record.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import type { Records } from "../../records/records.ts";
import { ORDERED_BASE } from "../collections/ordered-pages.ts";
import { LINK_BYTES } from "../trees/item-page.ts";
import { viewOf } from "../trees/tree-key.ts";
import { type SetRoot, SIDE_KINDS, SideKind } from "./set-root.ts";

export const DAMAGED_SET = new Refusal(
  "ERR a part of the vector set is damaged: restore the key from a backup, or delete it",
);
export const FULL_SET = new Refusal(
  "ERR the vector set has reached its limit of 2^30 parts: add further elements to another key",
);
const PIECE_BYTES = CHUNK_BYTES - LINK_BYTES;
const written = Buffer.alloc(CHUNK_BYTES);
const WRITTEN = { bytes: written, view: viewOf(written), fieldBytes: 16 };

export class SetParts {
  readonly #records: Records;
  readonly #root: SetRoot;

  constructor(records: Records, root: SetRoot) {
    this.#records = records;
    this.#root = root;
  }

  /** Returns undefined for a missing or free part. The result is valid until the next use of a part. */
  read(number: number): Uint8Array | undefined {
    countWork(1);
    const part = this.#records.parts.find(this.#root.version, number);
    if (part === undefined || part.valueEnd - part.valueStart <= LINK_BYTES) return undefined;
    return part.bytes.subarray(part.valueStart, part.valueEnd);
  }

  write(number: number, bytes: Uint8Array): void {
    written.set(bytes);
    this.#put(number, bytes.length);
  }

  #put(number: number, length: number): void {
    const root = this.#root;
    if (number < ORDERED_BASE) root.sideEnd = Math.max(root.sideEnd, number + 1);
    this.#records.parts.putValue(root.version, number, WRITTEN, length, false);
  }

  /** Returns the number of an unused side part, which the caller writes. */
  take(kind: number): number {
    const { sides, version } = this.#root;
    const free = sides[2 * kind + 1]!;
    if (free === 0) {
      const number = (sides[2 * kind] || kind) + SIDE_KINDS;
      if (number >= ORDERED_BASE) throw FULL_SET;
      sides[2 * kind] = number;
      return number;
    }
    const part = this.#records.parts.find(version, free);
    if (part === undefined || part.valueEnd - part.valueStart !== LINK_BYTES) throw DAMAGED_SET;
    sides[2 * kind + 1] = wordAt(part.bytes, part.valueStart);
    return free;
  }

  remove(number: number): void {
    const { sides, version } = this.#root;
    const kind = number % SIDE_KINDS;
    const isTaken = number < ORDERED_BASE && kind !== SideKind.PLACES;
    if (isTaken) {
      putWord(written, 0, sides[2 * kind + 1]!);
      sides[2 * kind + 1] = number;
    }
    this.#records.parts.write(version, number, written, 0, isTaken ? LINK_BYTES : 0);
  }

  #linked(number: number): Uint8Array {
    const part = this.read(number);
    if (part === undefined) throw DAMAGED_SET;
    return part;
  }

  /** Returns the first bytes of a chain, valid until the next use of a part. */
  readStart(first: number, length: number): Uint8Array {
    if (length > PIECE_BYTES) return this.readChain(first, length).subarray(0, length);
    return this.#linked(first).subarray(LINK_BYTES, LINK_BYTES + length);
  }

  /** Returns a copy. It ends with the part that completes `wantedBytes`. */
  readChain(first: number, wantedBytes = Number.POSITIVE_INFINITY): Buffer {
    const pieces: Buffer[] = [];
    for (let number = first; number !== 0 && pieces.length * PIECE_BYTES < wantedBytes;) {
      if (pieces.length > this.#root.sideEnd) throw DAMAGED_SET;
      const part = this.#linked(number);
      pieces.push(bufferOf(part, LINK_BYTES, part.length));
      number = wordAt(part, 0);
    }
    return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces);
  }

  /** REQUIRES: `first` begins no chain with further parts. */
  writeChain(first: number, bytes: Buffer): void {
    for (let at = 0, number = first; number !== 0; at += PIECE_BYTES) {
      const next = at + PIECE_BYTES < bytes.length ? this.take(SideKind.REST) : 0;
      putWord(written, 0, next);
      this.#put(number, LINK_BYTES + bytes.copy(written, LINK_BYTES, at));
      number = next;
    }
  }

  /** Frees all parts of a chain but the first. */
  cutChain(first: number): void {
    for (let next = wordAt(this.#linked(first), 0); next !== 0;) {
      const number = next;
      next = wordAt(this.#linked(number), 0);
      this.remove(number);
    }
  }

  /** Lets a chain begin at another part. */
  moveChain(from: number, to: number): void {
    this.write(to, this.#linked(from));
  }
}
