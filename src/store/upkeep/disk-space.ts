/**
 * The order in which disk space gives way. Clients come first: space that is held for others counts as free, so no write is
 * refused and no key is evicted for it. As the disk fills, the holders give it up from the top:
 *
 *   holder   holds                                         gives way below           and then
 *   burst    old values in a deep level 0                  some gigabytes            merges run sooner (write-burst.ts)
 *   nodes    log for absent and slow nodes                 3 × min-free-disk         such a node needs a copy
 *   backup   merged tables that a base has not sent        2 × min-free-disk         the base is taken again
 *   backup   log that is not archived                      2 × min-free-disk         the backup has a gap
 *   export   merged tables and old log in its snapshot     min-free-disk             the export fails
 *   copy     merged tables and log for a node's copy       min-free-disk             the copy continues from newer tables
 *
 * They also give way if a flush or a merge has no room. Down to `min-free-disk` itself each keeps a few segments of log: a flush
 * may come before a healthy replica or repository has got them.
 *
 * A file that several hold counts for the last of them.
 *
 * Spill files are no holder, since they cannot give way: see Eviction.configure(). Nor is a staged copy: only a replica has one,
 * which evicts no key, and it goes when the node has caught up.
 */
import type { LogKeeper } from "../../wal/log-files.ts";
import type { TableHold } from "../store-options.ts";
import type { StoreParts } from "../store-parts.ts";

export const DISK_HOLDERS = ["nodes", "backup", "export", "copy"] as const;
export type DiskHolder = (typeof DISK_HOLDERS)[number];
type TableHolder = Exclude<DiskHolder, "nodes">;

const NODES_FACTOR = 3;
const BACKUP_FACTOR = 2;
/** One flush takes at most so many segments. With a tiny `min-free-disk` they still have room: a write of the log must not fail. */
const FLUSH_SEGMENTS = 8;
/** Even a full disk keeps so many segments for other nodes, within this share of its room. A copy would need far more. */
const LAST_SEGMENTS = 2;
const LAST_SHARE = 0.25;
/** Merges that have no room end a copy at this pressure. At 1, writes would be refused. */
const COPY_PRESSURE_MAX = 0.9;
/** Each sync walks the kept files, and a start reads them. */
const KEPT_FILES_MAX = 4096;
/** Files that are at least so full reach their budget of bytes before that of files. */
const FILLED_SHARE = 0.5;

type SpaceParts = Pick<StoreParts, "log" | "lsm" | "memtable" | "options" | "segments">;

export class DiskSpace {
  /** Free space at the last look, without and with the space of the holders. */
  unusedBytes = 0;
  freeBytes = 0;
  /** The disk can take so much more before a copy has to give way. */
  copyRoomBytes = 0;
  /** True if the last look has freed space. */
  hasGivenWay = false;
  readonly #parts: SpaceParts;
  readonly #holds: Partial<Record<TableHolder, TableHold | undefined>>;
  readonly #mergedBytes = { nodes: 0, backup: 0, export: 0, copy: 0 };
  /** The next look is due when the log has written so many bytes. */
  #dueBytes = Number.POSITIVE_INFINITY;

  constructor(parts: SpaceParts) {
    this.#parts = parts;
    const { backup } = parts.options;
    this.#holds = { backup };
    if (backup === undefined) return;
    parts.log.kept.backup.retention = {
      get from() {
        return backup.firstIndex;
      },
      get bytesMax() {
        return backup.logBytesMax;
      },
      filesMax: backup.logFilesMax,
    };
  }

  /** Notes the tables that stay on the disk for `holder`. Undefined ends that. */
  hold(holder: "export" | "copy", hold: TableHold | undefined): void {
    this.#holds[holder] = hold;
    this.#mergedBytes[holder] = 0;
  }

  /** Notes that an export has linked all present tables and files of the log. */
  holdSnapshot(onShortOfRoom: () => void): void {
    const logFiles = this.#parts.log.segments.map(({ number, writtenEnd }) => ({
      number,
      bytes: writtenEnd,
    }));
    this.hold("export", { tables: this.#parts.lsm.tables, logFiles, onShortOfRoom });
  }

  /** True while a merge would leave its input on the disk for a copy. */
  get isCopying(): boolean {
    return this.#holds.copy !== undefined;
  }

  heldBytes(holder: DiskHolder): number {
    const logBytes = holder === "export" ? 0 : this.#parts.log.kept[holder].bytes;
    return logBytes + this.#mergedBytes[holder];
  }

  /** Bytes of the log files that only others need. */
  get keptLogBytes(): number {
    const { nodes, backup, copy } = this.#parts.log.kept;
    return nodes.bytes + backup.bytes + copy.bytes;
  }

  /** Fast writers fill a small disk between two looks by the clock. */
  onCommitted(): void {
    const { log, memtable } = this.#parts;
    if (log.writtenBytes + memtable.copiedBytes >= this.#dueBytes) this.look();
  }

  /** Measures the disk, and frees the space that may no longer be held. */
  look(): void {
    const { options, log, segments } = this.#parts;
    this.unusedBytes = options.fileSystem.freeBytes(options.directory);
    this.freeBytes = this.unusedBytes;
    this.hasGivenWay = false;
    if (!(options.replication || options.backup || this.#holds.export)) return;
    this.#dueBytes =
      log.writtenBytes + this.#parts.memtable.copiedBytes + segments.arenas.segmentBytes;
    this.#limitFiles("nodes");
    this.#limitFiles("copy");
    this.#deleteLog();
    this.#measureTables();
    this.freeBytes += this.#allHeldBytes;
    this.#giveWay();
    this.hasGivenWay = this.#spareAbove(this.unusedBytes) > 0;
  }

  #giveWay(): void {
    const { options, log, lsm, segments } = this.#parts;
    const { segmentBytes } = segments.arenas;
    const minFreeBytes = options.minFreeDiskBytes();
    const flushBytes = FLUSH_SEGMENTS * segmentBytes;
    const lineAt = (bytes: number, isStuck: boolean) =>
      isStuck || segments.isDiskFull ? Number.POSITIVE_INFINITY : Math.max(bytes, flushBytes);
    // A wide unit needs twice its size above min-free-disk.
    const wideBytes = minFreeBytes + 2 * (options.unitBytesMax ?? 0);
    const nodesLine = lineAt(Math.max(NODES_FACTOR * minFreeBytes, wideBytes), lsm.lacksRoom);
    const backupLine = lineAt(BACKUP_FACTOR * minFreeBytes, lsm.lacksRoom);
    const lastLine = lineAt(minFreeBytes, lsm.lacksRoom && lsm.writePressure >= COPY_PRESSURE_MAX);
    const fewBytes = Math.min(flushBytes, this.#logRoomAbove(lineAt(minFreeBytes, false)));
    const lastBytes = segments.isDiskFull
      ? 0
      : Math.min(LAST_SEGMENTS * segmentBytes, LAST_SHARE * this.#logRoomAbove(0));

    this.#limitLog("nodes", nodesLine, Math.max(fewBytes, lastBytes));
    this.#releaseTables("backup", backupLine);
    this.#limitLog("backup", backupLine, fewBytes);
    // An export is a way to leave a full disk, so it ends only if that lets writes continue.
    if (this.freeBytes >= minFreeBytes) this.#releaseTables("export", lastLine);
    this.#releaseTables("copy", lastLine);
    this.#limitLog("copy", lastLine, lastBytes);

    const { retention, bytes, filesMax, fileCount } = log.kept.copy;
    const budgetBytes = (retention?.bytesMax ?? Number.POSITIVE_INFINITY) - bytes;
    const diskBytes = this.freeBytes - this.heldBytes("copy") - lastLine;
    const fileBytes = (filesMax - fileCount) * segmentBytes;
    this.copyRoomBytes = Math.max(0, Math.min(budgetBytes, diskBytes, fileBytes));
  }

  get #allHeldBytes(): number {
    return DISK_HOLDERS.reduce((sum, holder) => sum + this.heldBytes(holder), 0);
  }

  /** Includes the space that this look has freed, which the file system may show only later. */
  #spareAbove(lineBytes: number): number {
    return this.freeBytes - this.#allHeldBytes - lineBytes;
  }

  #logRoomAbove(lineBytes: number): number {
    return Math.max(0, this.keptLogBytes + this.#spareAbove(lineBytes));
  }

  /** A segment that images have filled has a short file, so a budget of bytes does not limit the open files. */
  #limitFiles(keeper: LogKeeper): void {
    const { log, options, segments } = this.#parts;
    const kept = log.kept[keeper];
    const bytesMax = kept.retention?.bytesMax ?? Number.POSITIVE_INFINITY;
    kept.filesMax = Math.max(
      Math.min(KEPT_FILES_MAX, options.keptFilesMax ?? KEPT_FILES_MAX),
      Math.ceil(bytesMax / (FILLED_SHARE * segments.arenas.segmentBytes)),
    );
  }

  #limitLog(keeper: LogKeeper, lineBytes: number, bytesMin: number): void {
    const roomBytes = Math.max(bytesMin, this.#logRoomAbove(lineBytes));
    this.#parts.log.kept[keeper].roomBytes = roomBytes;
    if (roomBytes < this.keptLogBytes) this.#deleteLog();
  }

  /** Without this, the files that a start has found would stay until the next flush. */
  #deleteLog(): void {
    const { log, segments } = this.#parts;
    const firstNeeded = segments.unflushed[0];
    if (firstNeeded !== undefined) log.deleteBefore(firstNeeded.segment);
  }

  #releaseTables(holder: TableHolder, lineBytes: number): void {
    if (this.#mergedBytes[holder] === 0 || this.#spareAbove(lineBytes) >= 0) return;
    this.#mergedBytes[holder] = 0;
    this.#holds[holder]!.onShortOfRoom();
  }

  #measureTables(): void {
    const counted = new Set<number>();
    for (const holder of ["copy", "export", "backup"] as const) {
      this.#mergedBytes[holder] = 0;
      for (const { number, bytes } of this.#holds[holder]?.logFiles ?? [])
        if (number < this.#parts.log.segments[0]!.number) this.#mergedBytes[holder] += bytes;
      for (const { id, bytes } of this.#holds[holder]?.tables ?? []) {
        if (this.#parts.lsm.hasTable(id) || counted.has(id)) continue;
        this.#mergedBytes[holder] += bytes;
        counted.add(id);
      }
    }
  }
}
