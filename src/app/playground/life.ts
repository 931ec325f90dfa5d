/**
 * The clock and the disk of one run of a playground's node. They can be taken away at any moment, which is as near to kill -9
 * as a node gets that shares its process with others:
 *
 *     after end()    no timer fires, nothing is written, renamed, removed or synced, and no pending operation completes
 *
 * Bytes that were written and not synced stay in the files, as they do after kill -9. This is not a loss of power.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { File, FileSystem, OpenMode } from "../../base/disk/file-system.ts";
import { Scheduler } from "../../base/scheduler.ts";

const NO_TIMER: Timer = { cancel: () => undefined };

/** Each caller gets its own promise: a shared one would keep every ended node in memory. */
function never<T>(): Promise<T> {
  return new Promise(() => undefined);
}

export class NodeLifetime {
  readonly clock: Clock;
  readonly fileSystem: FileSystem;
  readonly #timers = new Set<Timer>();
  readonly #files = new Set<File>();
  readonly #pending = new Set<Promise<unknown>>();
  #hasEnded = false;

  constructor(clock: Clock, fileSystem: FileSystem) {
    this.clock = this.#clockOf(clock);
    this.fileSystem = this.#fileSystemOf(fileSystem);
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Takes effect at once. Resolves when the node's files are closed. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    // Another thread may still use a descriptor.
    await Promise.allSettled(this.#pending);
    for (const file of this.#files) file.close();
    this.#files.clear();
  }

  #run(action: () => void): void {
    if (!this.#hasEnded) action();
  }

  async #complete<T>(begin: () => Promise<T>): Promise<T> {
    if (this.#hasEnded) return never();
    const operation = begin();
    this.#pending.add(operation);
    await Promise.allSettled([operation]);
    this.#pending.delete(operation);
    return this.#hasEnded ? never() : operation;
  }

  #keep(timer: Timer): Timer {
    this.#timers.add(timer);
    return {
      cancel: () => {
        this.#timers.delete(timer);
        timer.cancel();
      },
    };
  }

  #clockOf(clock: Clock): Clock {
    const own: Omit<Clock, "scheduler"> = {
      wallMs: () => clock.wallMs(),
      monotonicMs: () => clock.monotonicMs(),
      monotonicMicros: () => clock.monotonicMicros(),
      after: (delayMs, action) => {
        if (this.#hasEnded) return NO_TIMER;
        const timer = clock.after(delayMs, () => {
          this.#timers.delete(timer);
          action();
        });
        return this.#keep(timer);
      },
      every: (intervalMs, action) =>
        this.#hasEnded ? NO_TIMER : this.#keep(clock.every(intervalMs, action)),
      immediate: (action) => clock.immediate(() => this.#run(action)),
    };
    return { ...own, scheduler: new Scheduler(own) };
  }

  #fileSystemOf(disk: FileSystem): FileSystem {
    return {
      open: (path, mode) => this.#open(disk, path, mode),
      exists: (path) => disk.exists(path),
      status: (path) => disk.status(path),
      list: (directory) => disk.list(directory),
      freeBytes: (path) => disk.freeBytes(path),
      makeDirectory: (path) => this.#run(() => disk.makeDirectory(path)),
      rename: (from, to) => this.#run(() => disk.rename(from, to)),
      remove: (path) => this.#run(() => disk.remove(path)),
      syncDirectory: (path) => this.#run(() => disk.syncDirectory(path)),
      syncDirectoryAsync: (path) => this.#complete(() => disk.syncDirectoryAsync(path)),
    };
  }

  #open(disk: FileSystem, path: string, mode: OpenMode): File {
    // Undefined only after the end, when no method uses it.
    const file = (this.#hasEnded ? undefined : disk.open(path, mode))!;
    this.#run(() => this.#files.add(file));
    return {
      path,
      read: (into, position) => (this.#hasEnded ? 0 : file.read(into, position)),
      readAsync: (into, position) => this.#complete(() => file.readAsync(into, position)),
      write: (bytes, position) => this.#run(() => file.write(bytes, position)),
      sync: () => this.#run(() => file.sync()),
      syncAsync: () => this.#complete(() => file.syncAsync()),
      size: () => (this.#hasEnded ? 0 : file.size()),
      truncate: (bytes) => this.#run(() => file.truncate(bytes)),
      close: () =>
        this.#run(() => {
          this.#files.delete(file);
          file.close();
        }),
    };
  }
}
