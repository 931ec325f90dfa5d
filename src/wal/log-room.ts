/**
 * The log's room on the disk. A failed write of the log is final, so a record is taken only when its file has the blocks.
 *
 *     active file   | frames … | allocated … |
 *     RESERVE       | allocated … |               empty: only its inode and its blocks count
 *
 * Allocation leaves the size of a file as it is, and sees quotas. After a refusal the log lacks room until probe() finds some.
 * Meanwhile only urgent work gets a new file: a deletion, a start, an election. If need be, RESERVE becomes that file.
 * It is renamed, so no other program can take its room.
 */
import type { File, FileSystem } from "../base/disk/file-system.ts";
import { DiskFullError, fitsDisk } from "../base/errors.ts";
import type { Segment } from "./segment.ts";

export const RESERVE_FILE = "RESERVE";
/** Enough for some thousand deletions. */
export const RESERVE_BYTES = 256 * 1024;
/** A file gets this share of its size ahead, within the bounds. A segment that ends early wastes no more. */
const AHEAD_SHARE = 1 / 8;
const AHEAD_BYTES_MIN = 32 * 1024;
const AHEAD_BYTES_MAX = 1024 * 1024;

interface AllocatedFile {
  readonly file: File;
  readonly bytes: number;
}

export class LogRoom {
  readonly #fileSystem: FileSystem;
  readonly #reservePath: string;
  /** 0 if this log keeps no reserve. */
  readonly reserveBytes: number;
  /** Bytes that RESERVE is known to have. */
  #heldBytes = 0;
  isLacking = false;

  constructor(fileSystem: FileSystem, directory: string, reserveBytes = 0) {
    this.#fileSystem = fileSystem;
    this.#reservePath = `${directory}/${RESERVE_FILE}`;
    this.reserveBytes = reserveBytes;
  }

  /** Returns true if the segment's file has blocks up to `end`. */
  extend(segment: Segment, end: number): boolean {
    if (end <= segment.allocatedEnd) return true;
    const { segmentBytes } = segment.arena;
    const ahead = Math.min(
      AHEAD_BYTES_MAX,
      Math.max(AHEAD_BYTES_MIN, Math.ceil(end * AHEAD_SHARE)),
    );
    const wanted = end > segmentBytes ? end + ahead : Math.min(segmentBytes, end + ahead);
    return fitsDisk(() => segment.allocate(wanted)) || this.attempt(() => segment.allocate(end));
  }

  /** Returns an empty file with its first blocks. Throws DiskFullError. */
  create(path: string, isUrgent: boolean): AllocatedFile {
    try {
      return { file: this.#create(path), bytes: AHEAD_BYTES_MIN };
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      this.isLacking = true;
      if (!isUrgent || this.#heldBytes === 0) throw error;
    }
    const bytes = this.#heldBytes;
    this.#heldBytes = 0;
    if (!this.#fileSystem.exists(this.#reservePath)) return this.create(path, false);
    this.#fileSystem.rename(this.#reservePath, path);
    return { file: this.#fileSystem.open(path, "read-write"), bytes };
  }

  /** Recovery drops the empty file that a crash may leave. */
  #create(path: string): File {
    const file = this.#fileSystem.open(path, "create");
    try {
      file.allocate?.(0, AHEAD_BYTES_MIN);
      return file;
    } catch (error) {
      file.close();
      this.#fileSystem.remove(path);
      throw error;
    }
  }

  /** Makes the reserve, unless it is there. */
  keepReserve(): void {
    if (this.#heldBytes === this.reserveBytes) return;
    this.attempt(() => {
      const mode = this.#fileSystem.exists(this.#reservePath) ? "read-write" : "create";
      const file = this.#fileSystem.open(this.#reservePath, mode);
      try {
        if (file.size() > 0) file.truncate(0);
        file.allocate?.(0, this.reserveBytes);
        this.#heldBytes = this.reserveBytes;
      } finally {
        file.close();
      }
    });
  }

  /** Ends the lack if there is room for the reserve, and for a file at `nextPath`. */
  probe(nextPath: string): void {
    this.isLacking = false;
    this.keepReserve();
    this.attempt(() => {
      this.#create(nextPath).close();
      this.#fileSystem.remove(nextPath);
    });
  }

  /** Returns false, and the log lacks room from then on, if `action` throws DiskFullError. */
  attempt(action: () => void): boolean {
    const fits = fitsDisk(action);
    this.isLacking ||= !fits;
    return fits;
  }
}
