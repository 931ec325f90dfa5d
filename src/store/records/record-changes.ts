/**
 * What records of the open frame and dirty images were before the open unit changed them where they lie. Hot: allocates nothing.
 */
import { copyFewBytes } from "../../base/bytes/bytes.ts";

/** A unit that changes more copies records instead: so a long script needs little memory. */
const SAVED_BYTES_MAX = 64 * 1024;
const CHANGES_MAX = 2048;

export class RecordChanges {
  readonly #saved = Buffer.alloc(SAVED_BYTES_MAX);
  /** Offset and length of each saved record, oldest first. */
  readonly #places = new Int32Array(2 * CHANGES_MAX);
  readonly #arenas: Uint8Array[] = new Array(CHANGES_MAX).fill(this.#saved);
  #count = 0;
  #savedBytes = 0;

  /** Forgets all: a unit begins. */
  clear(): void {
    this.#count = 0;
    this.#savedBytes = 0;
  }

  hasRoomForWords(count: number): boolean {
    return this.#count + count <= CHANGES_MAX && this.#savedBytes + 4 * count <= SAVED_BYTES_MAX;
  }

  /** Keeps arena[offset, offset + length) for undo(); false: there is no room. */
  save(arena: Uint8Array, offset: number, length: number): boolean {
    const count = this.#count;
    if (count === CHANGES_MAX || this.#savedBytes + length > SAVED_BYTES_MAX) return false;
    copyFewBytes(arena, offset, offset + length, this.#saved, this.#savedBytes);
    this.#arenas[count] = arena;
    this.#places[2 * count] = offset;
    this.#places[2 * count + 1] = length;
    this.#count = count + 1;
    this.#savedBytes += length;
    return true;
  }

  /** Puts all of it back, newest first: a record may have been changed several times. */
  undo(): void {
    while (this.#count > 0) {
      this.#count--;
      const offset = this.#places[2 * this.#count]!;
      const length = this.#places[2 * this.#count + 1]!;
      const arena = this.#arenas[this.#count]!;
      this.#savedBytes -= length;
      copyFewBytes(this.#saved, this.#savedBytes, this.#savedBytes + length, arena, offset);
    }
  }
}
