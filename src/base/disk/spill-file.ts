/**
 * Blocks on the disk for bytes that wait for a client (spool.ts). Their files have no names, are never synced, and are closed
 * once they are empty. All bytes are encrypted with a key that only this process has, since they may have come by TLS.
 * Each read verifies its whole block, by a checksum that stays in memory.
 */

import { createCipheriv, createHmac } from "node:crypto";
import { DiskError } from "../errors.ts";
import { notePassing } from "../memory/passing-buffer.ts";
import { freeBuffer } from "../memory/slab-pool.ts";
import type { File, FileSystem } from "./file-system.ts";

export const SPILL_BLOCK_BYTES = 64 * 1024;
export const SPILL_KEY_BYTES = 32;
/** One slow client keeps a whole file. */
const FILE_BLOCKS = 2048;
const CIPHER_BLOCK_BYTES = 16;
const NAME_DIGITS = 24;

export interface SpillFileParts {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  /** SPILL_KEY_BYTES random bytes. */
  readonly key: Uint8Array;
  bytesMax(): number;
  minFreeDiskBytes(): number;
}

interface Extent {
  readonly file: File;
  readonly freeBlocks: number[];
  blockCount: number;
}

/** The bytes [start, end) of a block. No two uses of a block have the same nonce. */
export interface SpillBlock {
  readonly extent: Extent;
  readonly index: number;
  readonly nonce: number;
  start: number;
  end: number;
  /** CRC-32 of the stored bytes [0, end). An append can continue it, unlike XXH64. */
  checksum: number;
}

export class SpillFile {
  readonly #parts: SpillFileParts;
  #extents: Extent[] = [];
  #lastNonce = 0;
  /** After a failure the disk gets no bytes until the next tidy(). */
  #hasFailed = false;
  usedBytes = 0;
  /** Bytes written since the start. */
  writtenBytes = 0;

  constructor(parts: SpillFileParts) {
    this.#parts = parts;
  }

  get diskBytes(): number {
    return this.#extents.reduce((sum, { blockCount }) => sum + blockCount * SPILL_BLOCK_BYTES, 0);
  }

  /** The files take at most half of the disk that is free above twice min-free-disk. */
  hasRoom(bytes = 0): boolean {
    const { fileSystem, directory, bytesMax, minFreeDiskBytes } = this.#parts;
    const wanted = this.usedBytes + bytes + SPILL_BLOCK_BYTES;
    if (this.#hasFailed || wanted > bytesMax()) return false;
    const freeBytes = this.#attempt(() => fileSystem.freeBytes(directory)) ?? 0;
    return 2 * wanted <= freeBytes + this.diskBytes - 2 * minFreeDiskBytes();
  }

  /** Returns an empty block; undefined if there is no room. */
  take(): SpillBlock | undefined {
    if (!this.hasRoom()) return undefined;
    const extent =
      this.#extents.find((each) => each.blockCount - each.freeBlocks.length < FILE_BLOCKS) ??
      this.#attempt(() => this.#open());
    if (extent === undefined) return undefined;
    this.usedBytes += SPILL_BLOCK_BYTES;
    const index = extent.freeBlocks.pop() ?? extent.blockCount++;
    return { extent, index, nonce: ++this.#lastNonce, start: 0, end: 0, checksum: 0 };
  }

  give({ extent, index }: SpillBlock): void {
    extent.freeBlocks.push(index);
    this.usedBytes -= SPILL_BLOCK_BYTES;
  }

  /** Appends as many of `bytes` as fit the block, and returns their number: 0 if the disk fails. */
  append(block: SpillBlock, bytes: Buffer): number {
    const { extent, index, end } = block;
    const sealed = this.#crypt(block, end, bytes.subarray(0, SPILL_BLOCK_BYTES - end));
    this.#attempt(() => {
      extent.file.write(sealed, index * SPILL_BLOCK_BYTES + end);
      block.end += sealed.length;
      if (sealed.length > 0) block.checksum = Bun.hash.crc32(sealed, block.checksum);
    });
    freeBuffer(sealed, 0);
    this.writtenBytes += block.end - end;
    return block.end - end;
  }

  /** Returns `count` bytes from `offset` after the block's start. Throws a DiskError if the disk does not give them back. */
  read(block: SpillBlock, offset: number, count: number): Buffer {
    const { file } = block.extent;
    const at = block.start + offset;
    const sealed = scratch.subarray(0, block.end);
    if (file.read(sealed, block.index * SPILL_BLOCK_BYTES) < block.end)
      throw new DiskError("the file is shorter than it was written", { path: file.path });
    if (Bun.hash.crc32(sealed) !== block.checksum)
      throw new DiskError("the file has other bytes than were written", { path: file.path });
    return this.#crypt(block, at, sealed.subarray(at, at + count));
  }

  /** Called once a second. */
  tidy(): void {
    this.#hasFailed = false;
    this.#extents = this.#extents.filter(({ file, freeBlocks, blockCount }) => {
      if (freeBlocks.length === blockCount) file.close();
      return freeBlocks.length < blockCount;
    });
  }

  #open(): Extent {
    const { fileSystem, directory, key } = this.#parts;
    // A gateway shares its directory with other programs, which cannot foresee this name.
    const name = createHmac("sha256", key)
      .update(`${++this.#lastNonce}`)
      .digest("hex");
    const file = fileSystem.open(`${directory}/dkv-${name.slice(0, NAME_DIGITS)}.tmp`, "create");
    fileSystem.remove(file.path);
    this.#extents.push({ file, freeBlocks: [], blockCount: 0 });
    return this.#extents.at(-1)!;
  }

  /** Encrypts or decrypts the bytes that are stored from `at` on. */
  #crypt({ nonce }: SpillBlock, at: number, bytes: Buffer): Buffer {
    const counter = Buffer.alloc(CIPHER_BLOCK_BYTES);
    counter.writeDoubleBE(nonce);
    counter.writeUInt32BE(Math.floor(at / CIPHER_BLOCK_BYTES), 12);
    const cipher = createCipheriv("aes-256-ctr", this.#parts.key, counter);
    cipher.update(counter.subarray(0, at % CIPHER_BLOCK_BYTES));
    const result = cipher.update(bytes);
    // Frees the state of the cipher.
    cipher.final();
    notePassing(bytes.length);
    return result;
  }

  #attempt<T>(action: () => T): T | undefined {
    try {
      return action();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#hasFailed = true;
      return undefined;
    }
  }
}

const scratch = Buffer.allocUnsafeSlow(SPILL_BLOCK_BYTES);
