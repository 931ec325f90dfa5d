/** The bytes of a table's file, for a copy or a scrub. Each block and section that a read touches is verified, so no damage is copied. */

import { firstNotBefore } from "../../base/binary-search.ts";
import { CHECKSUM_BYTES, checksumMatches } from "../../base/bytes/checksum.ts";
import type { File } from "../../base/disk/file-system.ts";
import { CorruptionError } from "../../base/errors.ts";
import { checkSection, decodeFooter, FOOTER_BYTES, type Footer } from "./table-format.ts";
import { TableIndex } from "./table-index.ts";

const SECTIONS = ["fingerprints", "filter", "index", "properties"] as const;

export class VerifiedTableBytes {
  readonly #file: Pick<File, "path" | "read">;
  readonly #footer: Footer;
  /** Has the checksums of all keys and of the time at which the table was made. */
  readonly footerBytes: Uint8Array;
  #index: TableIndex | undefined = undefined;

  /** Throws CorruptionError unless the file is a table of `bytes`. */
  constructor(file: Pick<File, "path" | "read">, bytes: number) {
    this.#file = file;
    this.footerBytes = this.#fill(new Uint8Array(FOOTER_BYTES), bytes - FOOTER_BYTES);
    this.#footer = decodeFooter(this.footerBytes, file.path, bytes);
  }

  /** Fills `into` from `start`. Throws CorruptionError or DiskError. */
  read(into: Uint8Array, start: number): void {
    this.#verify(this.#fill(into, start), start);
  }

  /** Verifies the bytes from `start` to `end` in reads of at most the length of `buffer`. Yields the length of each. */
  *verifyRange(start: number, end: number, buffer: Uint8Array): Generator<number> {
    for (let at = start; at < end;) {
      const length = Math.min(end, this.#pieceEnd(at, buffer.length)) - at;
      const piece = length <= buffer.length ? buffer.subarray(0, length) : new Uint8Array(length);
      for (let done = 0; done < length; done += buffer.length)
        yield this.#fill(piece.subarray(done, done + buffer.length), at + done).length;
      this.#verify(piece, at);
      at += length;
    }
  }

  /** Returns the last end of a block or section within `bytes` of `start`, or else the first one after. So none is read twice. */
  #pieceEnd(start: number, bytes: number): number {
    const index = this.#loadedIndex();
    const block = this.#blockAt(start + bytes);
    const ends = [
      index.offsetOf(block),
      index.offsetOf(Math.min(block + 1, index.storedBlockCount)),
      ...SECTIONS.map((name) => this.#footer[name].offset + this.#footer[name].bytes),
      this.#footer.fileBytes,
    ].filter((end) => end > start);
    return ends.findLast((end) => end <= start + bytes) ?? ends[0]!;
  }

  /** Returns the block that holds the byte at `offset`; after the last block, their count. */
  #blockAt(offset: number): number {
    const index = this.#loadedIndex();
    return firstNotBefore(index.storedBlockCount, (block) => index.offsetOf(block + 1) <= offset);
  }

  #verify(into: Uint8Array, start: number): void {
    const { path } = this.#file;
    const end = start + into.length;
    // A part that reaches beyond `into` is completed from the file.
    const whole = (offset: number, bytes: number): Uint8Array => {
      const inside = into.subarray(Math.max(0, offset - start), offset + bytes - start);
      if (inside.length === bytes) return inside;
      const part = this.#fill(new Uint8Array(bytes), offset);
      part.set(inside, Math.max(0, start - offset));
      return part;
    };
    const index = this.#loadedIndex();
    for (let block = this.#blockAt(start); block < index.storedBlockCount; block++) {
      const offset = index.offsetOf(block);
      const bytes = index.storedBytesOf(block);
      if (offset >= end) break;
      const stored = whole(offset, bytes);
      const covered = bytes - CHECKSUM_BYTES;
      if (!checksumMatches(stored.subarray(0, covered), stored, covered))
        throw new CorruptionError("block checksum mismatch", { path, offset });
    }
    for (const name of SECTIONS) {
      const { offset, bytes } = this.#footer[name];
      if (offset < end && offset + bytes > start)
        checkSection(name, whole(offset, bytes), this.footerBytes, { path, offset });
    }
    const { fileBytes } = this.#footer;
    if (end > fileBytes - FOOTER_BYTES)
      decodeFooter(whole(fileBytes - FOOTER_BYTES, FOOTER_BYTES), path, fileBytes);
  }

  #loadedIndex(): TableIndex {
    if (this.#index !== undefined) return this.#index;
    const { index } = this.#footer;
    const place = { path: this.#file.path, offset: index.offset };
    const section = this.#fill(new Uint8Array(index.bytes), index.offset);
    checkSection("index", section, this.footerBytes, place);
    this.#index = new TableIndex(section, this.#footer, place);
    return this.#index;
  }

  #fill(into: Uint8Array, offset: number): Uint8Array {
    if (this.#file.read(into, offset) === into.length) return into;
    throw new CorruptionError("table is cut short", { path: this.#file.path, offset });
  }
}
