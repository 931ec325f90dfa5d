/**
 * A file system in memory, for tests that would spend their time in fsync. It can die at any change, like a killed
 * process, or be full. It keeps no trace, so it cannot tell what a power failure would lose.
 */

import { DiskError, DiskFullError } from "../../src/base/errors.ts";
import { type Change, TracedFileSystem } from "./traced-file-system.ts";

export class MemoryFileSystem extends TracedFileSystem<undefined> {
  /** Changes (writes, syncs, names) until every further one fails, the last one half done: a process that dies. */
  changesLeft = Number.POSITIVE_INFINITY;
  capacityBytes = Number.MAX_SAFE_INTEGER;
  override syncsNeedOpenFile = true;

  constructor() {
    super(new Map(), () => undefined);
  }

  override beforeWrite(path: string, growth: number, writeHalf: () => void): void {
    if (growth > this.freeBytes()) throw new DiskFullError("cannot write: no space left", { path });
    if (this.changesLeft === 1) writeHalf();
  }

  override record(change: Change, path = ""): void {
    if (change.kind !== "sync-directory") this.countChange("path" in change ? change.path : path);
  }

  countChange(path: string): void {
    if (this.changesLeft > 0) this.changesLeft--;
    if (this.changesLeft === 0) throw new DiskError("the process is dead", { path });
  }

  /** Has the files of all folders below, too. */
  override list(directory: string): string[] {
    const below = this.paths.filter((path) => path.startsWith(`${directory}/`));
    return below.map((path) => path.slice(directory.length + 1)).sort();
  }

  override freeBytes(): number {
    return Math.max(0, this.capacityBytes - this.usedBytes);
  }
}
