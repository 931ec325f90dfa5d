/**
 * A queue of bytes on disk, which takes a source's commands as fast as they come: Redis drops a replica that falls behind.
 * It consists of files that are removed when they have been read. Nothing is synced: after a crash the mark counts.
 */
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { ScratchSums } from "../../base/disk/scratch-sums.ts";

const FILE_BYTES = 64 * 1024 * 1024;

export class Spool {
  readonly #files: FileSystem;
  readonly #prefix: string;
  readonly #fileBytes: number;
  /** Positions in the chain of files. */
  #written = 0;
  #read = 0;
  /** At most two: the one that is read, and the one that is written. */
  readonly #open = new Map<number, File>();
  readonly #sums = new Map<number, ScratchSums>();

  /** The files are named `prefix` and a number. */
  constructor(files: FileSystem, prefix: string, fileBytes = FILE_BYTES) {
    this.#files = files;
    this.#prefix = prefix;
    this.#fileBytes = fileBytes;
  }

  get bytes(): number {
    return this.#written - this.#read;
  }

  /** Adds all bytes, or throws and adds none. */
  append(bytes: Buffer): void {
    const parts: { number: number; within: number; part: Buffer }[] = [];
    let position = this.#written;
    for (let at = 0; at < bytes.length;) {
      const number = Math.floor(position / this.#fileBytes);
      const within = position % this.#fileBytes;
      const part = bytes.subarray(at, at + this.#fileBytes - within);
      this.#file(number).write(part, within);
      if (within + part.length === this.#fileBytes) this.#close(number);
      parts.push({ number, within, part });
      at += part.length;
      position += part.length;
    }
    for (const { number, within, part } of parts) {
      if (within === 0) this.#sums.set(number, new ScratchSums());
      this.#sums.get(number)!.add(part);
    }
    this.#written = position;
  }

  /** Takes the oldest bytes, and returns their number: 0 if there are none. Throws DiskError if they have changed. */
  read(into: Buffer): number {
    const number = Math.floor(this.#read / this.#fileBytes);
    const within = this.#read % this.#fileBytes;
    const count = Math.min(into.length, this.bytes, this.#fileBytes - within);
    if (count === 0) return 0;
    this.#sums.get(number)!.read(this.#file(number), into.subarray(0, count), within);
    this.#read += count;
    if (within + count === this.#fileBytes) this.#remove(number);
    // A reader that keeps up uses the same pages again and again.
    else if (this.bytes === 0) this.#read = this.#written = number * this.#fileBytes;
    return count;
  }

  remove(): void {
    const last = Math.floor(this.#written / this.#fileBytes) + 1;
    for (let number = Math.floor(this.#read / this.#fileBytes); number <= last; number++)
      this.#remove(number);
    this.#read = this.#written = 0;
  }

  #file(number: number): File {
    let file = this.#open.get(number);
    if (file === undefined) {
      const path = `${this.#prefix}${number}`;
      if (!this.#files.exists(path)) this.#files.open(path, "create").close();
      file = this.#files.open(path, "read-write");
      this.#open.set(number, file);
    }
    return file;
  }

  #close(number: number): void {
    this.#open.get(number)?.close();
    this.#open.delete(number);
  }

  #remove(number: number): void {
    this.#close(number);
    this.#sums.delete(number);
    const path = `${this.#prefix}${number}`;
    if (this.#files.exists(path)) this.#files.remove(path);
  }
}
