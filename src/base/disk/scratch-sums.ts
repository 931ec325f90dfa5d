/** Checksums of a temporary file that is only appended to. They stay in memory: one number for each 64 KiB. */
import { DiskError } from "../errors.ts";
import type { File } from "./file-system.ts";

const BLOCK_BYTES = 64 * 1024;
const scratch = Buffer.allocUnsafeSlow(BLOCK_BYTES);

export class ScratchSums {
  readonly #sums: number[] = [];
  #length = 0;

  /** Called after `bytes` have been appended. */
  add(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) {
      const block = Math.floor(this.#length / BLOCK_BYTES);
      const part = bytes.subarray(at, at + BLOCK_BYTES - (this.#length % BLOCK_BYTES));
      this.#sums[block] = Bun.hash.crc32(part, this.#sums[block] ?? 0);
      this.#length += part.length;
      at += part.length;
    }
  }

  /** As File.read(), but throws DiskError unless the file has the bytes that were appended. */
  read(file: File, into: Uint8Array, position: number): number {
    const end = Math.min(this.#length, position + into.length);
    for (let at = position; at < end;) {
      const start = at - (at % BLOCK_BYTES);
      const block = scratch.subarray(0, this.#length - start);
      const place = { path: file.path, offset: start };
      if (file.read(block, start) < block.length)
        throw new DiskError("the file was cut short by another process", place);
      if (Bun.hash.crc32(block) !== this.#sums[start / BLOCK_BYTES])
        throw new DiskError("the file has other bytes than were written", place);
      at += block.copy(into, at - position, at - start);
    }
    return end - position;
  }
}
