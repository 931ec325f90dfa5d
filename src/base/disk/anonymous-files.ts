/**
 * A file system in memory, for a store that is thrown away. Its files are the kernel's (memfd_create), so they run the same
 * code as files on a disk, and they vanish with the process. Needs Linux.
 */
import { FFIType } from "bun:ffi";
import { closeSync } from "node:fs";
import { basename, dirname } from "node:path";
import { loadFunctions } from "../c-library.ts";
import { DiskError } from "../errors.ts";
import {
  DiskFileSystem,
  type File,
  type FileSystem,
  type OpenMode,
  type PathStatus,
} from "./file-system.ts";

const MFD_CLOEXEC = 1;
const NAME = Buffer.from("dkv-scratch\0");
/** The owner limits what it writes. */
const FREE_BYTES = 2 ** 40;

export class AnonymousFiles implements FileSystem {
  readonly #calls = loadFunctions({
    memfd_create: { args: [FFIType.ptr, FFIType.u32], returns: FFIType.i32 },
  });
  readonly #disk = new DiskFileSystem();
  readonly #descriptors = new Map<string, number>();
  readonly #directories = new Set<string>();

  open(path: string, mode: OpenMode): File {
    if (mode === "create" && !this.#descriptors.has(path)) {
      const descriptor = this.#calls.memfd_create(NAME, MFD_CLOEXEC);
      if (descriptor < 0) throw new DiskError("cannot create a file in memory", { path });
      this.#descriptors.set(path, descriptor);
    }
    return Object.assign(this.#disk.open(this.#linkOf(path), mode), { path });
  }

  exists(path: string): boolean {
    return this.#descriptors.has(path) || this.#directories.has(path);
  }

  status(path: string): PathStatus {
    if (this.#directories.has(path)) return { isDirectory: true, modifiedMs: 0 };
    return this.#disk.status(this.#linkOf(path));
  }

  list(directory: string): string[] {
    return [...this.#descriptors.keys(), ...this.#directories]
      .filter((path) => dirname(path) === directory)
      .map((path) => basename(path))
      .sort();
  }

  makeDirectory(path: string): void {
    this.#directories.add(path);
  }

  rename(from: string, to: string): void {
    const descriptor = this.#descriptorOf(from);
    this.#descriptors.delete(from);
    if (this.#descriptors.has(to)) this.remove(to);
    this.#descriptors.set(to, descriptor);
  }

  remove(path: string): void {
    closeSync(this.#descriptorOf(path));
    this.#descriptors.delete(path);
  }

  removeAll(): void {
    for (const path of this.#descriptors.keys()) this.remove(path);
  }

  syncDirectory(): void {
    return;
  }

  syncDirectoryAsync(): Promise<void> {
    return Promise.resolve();
  }

  freeBytes(): number {
    return FREE_BYTES;
  }

  #linkOf(path: string): string {
    return `/proc/self/fd/${this.#descriptorOf(path)}`;
  }

  #descriptorOf(path: string): number {
    const descriptor = this.#descriptors.get(path);
    if (descriptor === undefined) throw new DiskError("no such file", { path });
    return descriptor;
  }
}
