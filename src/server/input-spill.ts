/**
 * A file for input that has arrived although memory is scarce. The ring reads no more of a socket than its session wants. But the
 * runtime, which serves epoll and TLS, hands over up to 512 KiB at once, and thousands of clients may wait.
 *
 * The file has slots of equal length and no name. It is never synced, and is closed once it is unused.
 */
import type { File, FileSystem } from "../base/disk/file-system.ts";
import { DiskError } from "../base/errors.ts";

const SLOT_BYTES = 512 * 1024;

export interface InputSpillParts {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  minFreeDiskBytes(): number;
}

/** The bytes [start, end) of a slot. */
export interface SpilledChunk {
  readonly slot: number;
  start: number;
  readonly end: number;
}

export class InputSpill {
  readonly #parts: InputSpillParts;
  #file: File | undefined = undefined;
  #slotCount = 0;
  readonly #freeSlots: number[] = [];

  constructor(parts: InputSpillParts) {
    this.#parts = parts;
  }

  /** Returns undefined if the bytes have to stay in memory. */
  put(bytes: Buffer): SpilledChunk | undefined {
    const { fileSystem, directory, minFreeDiskBytes } = this.#parts;
    if (bytes.length > SLOT_BYTES) return undefined;
    const slot = this.#freeSlots.at(-1) ?? this.#slotCount;
    try {
      if (fileSystem.freeBytes(directory) < 2 * (minFreeDiskBytes() + SLOT_BYTES)) return undefined;
      if (this.#file === undefined) {
        this.#file = fileSystem.open(`${directory}/input.tmp`, "create");
        fileSystem.remove(this.#file.path);
      }
      this.#file.write(bytes, slot * SLOT_BYTES);
    } catch (error) {
      if (error instanceof DiskError) return undefined;
      throw error;
    }
    if (this.#freeSlots.pop() === undefined) this.#slotCount++;
    return { slot, start: 0, end: bytes.length };
  }

  /** Removes and returns up to `bytesMax` from the start of the chunk. Returns undefined if the disk fails. */
  take(chunk: SpilledChunk, bytesMax: number): Buffer | undefined {
    const bytes = Buffer.allocUnsafeSlow(Math.min(bytesMax, chunk.end - chunk.start));
    try {
      if (this.#file!.read(bytes, chunk.slot * SLOT_BYTES + chunk.start) < bytes.length)
        return undefined;
    } catch (error) {
      if (error instanceof DiskError) return undefined;
      throw error;
    }
    chunk.start += bytes.length;
    return bytes;
  }

  drop({ slot }: SpilledChunk): void {
    this.#freeSlots.push(slot);
  }

  /** Called once a second. */
  closeIfUnused(): void {
    if (this.#freeSlots.length < this.#slotCount) return;
    this.#file?.close();
    this.#file = undefined;
    this.#freeSlots.length = this.#slotCount = 0;
  }
}
