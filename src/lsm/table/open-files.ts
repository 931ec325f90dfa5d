/**
 * Files of tables, open only as long as there are not too many: a file is opened when it is read, and one that has not been
 * read for a while is closed. There is a limit for the process, and a store of terabytes has more tables than that.
 */

import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { Cached } from "../../base/disk/page-cache.ts";
import { RunningCalls } from "../../base/disk/running-calls.ts";
import { CorruptionError, isBadSector } from "../../base/errors.ts";

/** Throws CorruptionError if the file is missing. */
export function openTableFile(fileSystem: FileSystem, path: string): File {
  try {
    return fileSystem.open(path, "read");
  } catch (cause) {
    if (fileSystem.exists(path)) throw cause;
    throw new CorruptionError("a table is missing", { path, cause });
  }
}

export class OpenFiles {
  readonly #fileSystem: FileSystem;
  filesMax: number;
  readonly reads = new RunningCalls();
  /** In the order in which they are looked at when one must be closed. */
  readonly #open = new Set<TableFile>();
  readonly #waiters: (() => void)[] = [];

  constructor(fileSystem: FileSystem, filesMax: number) {
    this.#fileSystem = fileSystem;
    this.filesMax = filesMax;
  }

  /** Opens the file, and closes another one if need be. If all are being read it is one more, for a moment. */
  open(file: TableFile): File {
    this.makeRoom();
    const direct = file.isDirect ? this.#fileSystem.openDirect?.(file.path) : undefined;
    const opened = direct ?? openTableFile(this.#fileSystem, file.path);
    this.#open.add(file);
    return opened;
  }

  /** Resolves when a file has been closed, or can be, so that makeRoom() may be true. */
  changed(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  /** A file has been closed, or can be. */
  noteIdle(): void {
    this.#waiters.shift()?.();
  }

  forget(file: TableFile): void {
    this.#open.delete(file);
    this.noteIdle();
  }

  /** Whether one more file can be opened. Files that have been read since they were looked at last stay for another round. */
  makeRoom(): boolean {
    for (let left = 2 * this.#open.size; left > 0 && this.#open.size >= this.filesMax; left--) {
      const [file] = this.#open;
      if (file!.isBusy || file!.wasRead) {
        file!.wasRead = false;
        this.#open.delete(file!);
        this.#open.add(file!);
      } else file!.close();
    }
    return this.#open.size < this.filesMax;
  }
}

/** One file, to be read at any time until its table is closed for good. A bad sector is a CorruptionError. */
export class TableFile {
  readonly path: string;
  /** See FileSystem.openDirect(). */
  readonly isDirect: boolean;
  readonly #files: OpenFiles;
  #file: File | undefined = undefined;
  /** Asynchronous reads that are under way. */
  #readers = 0;
  wasRead = false;

  constructor(files: OpenFiles, path: string, isDirect = false) {
    this.#files = files;
    this.path = path;
    this.isDirect = isDirect;
  }

  /** Returns the same file for direct reads. It has a descriptor of its own. */
  asDirect(): TableFile {
    return new TableFile(this.#files, this.path, true);
  }

  get isOpen(): boolean {
    return this.#file !== undefined;
  }

  get isBusy(): boolean {
    return this.#readers > 0;
  }

  size(): number {
    return this.#opened().size();
  }

  read(into: Uint8Array, position: number): number {
    try {
      return this.#opened().read(into, position);
    } catch (error) {
      throw this.#errorOf(error, position);
    }
  }

  readUncached(into: Uint8Array, position: number): number {
    try {
      const file = this.#opened();
      return file.readUncached?.(into, position) ?? file.read(into, position);
    } catch (error) {
      throw this.#errorOf(error, position);
    }
  }

  dropCached(): void {
    this.#opened().dropCached?.();
  }

  readCached(into: Uint8Array, position: number): Cached {
    return this.#opened().readCached?.(into, position) ?? Cached.UNKNOWN;
  }

  async readAsync(into: Uint8Array, position: number): Promise<number> {
    while (this.#file === undefined && !this.#files.makeRoom()) await this.#files.changed();
    this.#readers++;
    try {
      // An open that fails has to wake the next waiter, too.
      return await this.#files.reads.watch(this.#opened().readAsync(into, position));
    } catch (error) {
      throw this.#errorOf(error, position);
    } finally {
      this.#readers--;
      if (this.#readers === 0) this.#files.noteIdle();
    }
  }

  /** Until it is read again. */
  close(): void {
    if (this.#file === undefined) return;
    this.#file.close();
    this.#file = undefined;
    this.#files.forget(this);
  }

  #errorOf(cause: unknown, offset: number): unknown {
    if (!isBadSector(cause)) return cause;
    return new CorruptionError("the disk cannot read a table", { path: this.path, offset, cause });
  }

  #opened(): File {
    this.wasRead = true;
    this.#file ??= this.#files.open(this);
    return this.#file;
  }
}
