/**
 * A file system that changes nothing of what it finds. So a store can be opened, with its recovery, on a directory that has to
 * stay as it is. New files go to a scratch directory; renames and removals exist only in memory; nothing is synced.
 *
 * A write to a file that was found is dropped. Recovery writes only bytes that such a file has already.
 */
import { basename, dirname } from "node:path";
import { DiskError } from "../errors.ts";
import type { File, FileSystem, OpenMode, PathStatus } from "./file-system.ts";

function overlaid(file: File, path: string, isWritable: boolean): File {
  return {
    path,
    read: (into, position) => file.read(into, position),
    readAsync: (into, position) => file.readAsync(into, position),
    write: (bytes, position) => isWritable && file.write(bytes, position),
    sync: () => undefined,
    syncAsync: () => Promise.resolve(),
    size: () => file.size(),
    truncate: (bytes) => isWritable && file.truncate(bytes),
    close: () => file.close(),
  };
}

export class OverlayFileSystem implements FileSystem {
  readonly #base: FileSystem;
  readonly #scratch: string;
  /** The real files of the paths that have changed; undefined for one that was removed. */
  readonly #changed = new Map<string, string | undefined>();
  readonly #own = new Set<string>();
  #nextName = 1;

  /** `scratch` is an empty directory of `base`. */
  constructor(base: FileSystem, scratch: string) {
    this.#base = base;
    this.#scratch = scratch;
  }

  open(path: string, mode: OpenMode): File {
    if (mode === "create") {
      this.remove(path);
      const created = `${this.#scratch}/${this.#nextName++}`;
      const file = this.#base.open(created, mode);
      this.#own.add(created);
      this.#changed.set(path, created);
      return overlaid(file, path, true);
    }
    const real = this.#realOf(path);
    const isOwn = this.#own.has(real);
    return overlaid(this.#base.open(real, isOwn ? mode : "read"), path, isOwn);
  }

  exists(path: string): boolean {
    return this.#changed.has(path)
      ? this.#changed.get(path) !== undefined
      : this.#base.exists(path);
  }

  status(path: string): PathStatus {
    return this.#base.status(this.#realOf(path));
  }

  list(directory: string): string[] {
    const names = new Set(this.#base.exists(directory) ? this.#base.list(directory) : []);
    for (const [path, real] of this.#changed) {
      if (dirname(path) !== directory) continue;
      if (real === undefined) names.delete(basename(path));
      else names.add(basename(path));
    }
    return [...names].sort();
  }

  /** A directory that does not exist is an empty one. */
  makeDirectory(): void {
    return;
  }

  rename(from: string, to: string): void {
    const real = this.#realOf(from);
    this.remove(to);
    this.#changed.set(to, real).set(from, undefined);
  }

  remove(path: string): void {
    const real = this.#changed.get(path);
    if (real !== undefined && this.#own.delete(real)) this.#base.remove(real);
    this.#changed.set(path, undefined);
  }

  syncDirectory(): void {
    return;
  }

  syncDirectoryAsync(): Promise<void> {
    return Promise.resolve();
  }

  freeBytes(): number {
    return this.#base.freeBytes(this.#scratch);
  }

  #realOf(path: string): string {
    const real = this.#changed.has(path) ? this.#changed.get(path) : path;
    if (real === undefined) throw new DiskError("cannot open: the file was removed", { path });
    return real;
  }
}
