/**
 * A checkpoint on its way into a data directory:
 *
 *   <dir>/checkpoint/    its files as they come, with those that are made of what it says of itself
 *   <dir>/INSTALL        once all of it is there, verified and synced: the names that belong to the directory from now on
 *
 *     {"format":1,"files":["tables/CURRENT",…],"checksum":"<XXH64 of the text of files, 16 hex digits>"}
 *
 * The rename that makes INSTALL is the one switch. Before it the directory is what it was.
 * After it the directory is the checkpoint: all other files of log and tables go, the named ones
 * move to their places, and INSTALL goes last. A start goes on with that wherever it was interrupted: a name that is not staged
 * any more has been moved. An INSTALL without files empties the directory. On a full disk it has no bytes, and so needs no block.
 * It then counts only with the empty file checkpoint/DROP, so that a stray or truncated INSTALL removes nothing.
 *
 * A directory that has the checkpoint's frame may take only the tables, and keep its own log from that frame on. Flushes take whole
 * segments, so the frame's segment is staged again without its earlier frames. INSTALL names the later files, which stay in place.
 *
 * Staged tables outlast an interruption, even a crash: the next checkpoint may have them, too. A file has the suffix ".part"
 * until it is whole and synced. The empty file FROM-<source> says in which writer's term the tables got their names.
 */

import { z } from "zod";
import { checksumText } from "../../base/bytes/checksum.ts";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import {
  measureFolder,
  moveFile,
  readConfirmedFile,
  readSmallFile,
  writeSmallFile,
} from "../../base/disk/whole-files.ts";
import { CorruptionError, DiskFullError } from "../../base/errors.ts";
import { LOST_MARK } from "../../lsm/corruption.ts";
import { CURRENT, decodeManifest } from "../../lsm/manifest/manifest.ts";
import type { TableMeta, VersionState } from "../../lsm/manifest/version-edit.ts";
import { BlockCache } from "../../lsm/table/block-cache.ts";
import { OpenFiles } from "../../lsm/table/open-files.ts";
import { PATIENT_PACE } from "../../lsm/table/read-pace.ts";
import { plainBytesOf } from "../../lsm/table/table-format.ts";
import { tableIdOf } from "../../lsm/table/table-writer.ts";
import { openNamedTable } from "../../lsm/versions/table-store.ts";
import { EpochRuns } from "../../wal/epoch-runs.ts";
import {
  frameChecksumAt,
  frameLengthAt,
  newViews,
  readFrame,
  readSegmentHeader,
  SEGMENT_HEADER_BYTES,
  writeSegmentHeader,
} from "../../wal/frame.ts";
import { logMarkName } from "../../wal/log-marks.ts";
import { type Segment, segmentFileName } from "../../wal/segment.ts";
import { readSegmentFile } from "../log/segment-file.ts";
import {
  CHECKPOINT_LOG,
  CHECKPOINT_MANIFEST,
  CHECKPOINT_SEGMENT,
  type CheckpointFacts,
  type CheckpointFile,
  checkpointTables,
  isCheckpoint,
  tableName,
} from "./checkpoint.ts";
import {
  dataFilesIn,
  INSTALLATION,
  LOG_FOLDER,
  STAGING,
  STORE_FOLDERS,
  TABLES_FOLDER,
} from "./layout.ts";

const DROP = `${STAGING}/DROP`;
const SOURCE = "FROM-";
const PARTIAL = ".part";
const FORMAT = 1;
/** Of a table so much is verified in one step. */
const STEP_BYTES = 1024 * 1024;

const schema = z.strictObject({
  format: z.literal(FORMAT),
  files: z.array(z.string().regex(/^(tables|wal)\/[A-Za-z0-9_.-]{1,64}$/)),
  checksum: z.string(),
});

export class CheckpointStaging {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  readonly #staging: string;
  readonly #open = new Map<string, File>();
  readonly #verified = new Set<string>();
  #tables: ReadonlyMap<string, TableMeta> = new Map();
  /** Files of the directory that install() leaves. */
  #keptFiles: readonly string[] = [];
  #isClosed = false;

  /** Begins with the tables that have come from the same `source`. REQUIRES: a source never gives one name to two tables. */
  constructor(fileSystem: FileSystem, directory: string, source?: string) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
    this.#staging = `${directory}/${STAGING}`;
    const marker = `${this.#staging}/${SOURCE}${source}`;
    if (fileSystem.exists(marker)) {
      this.#removeIf((name) => tableIdOf(name) === undefined && !name.startsWith(SOURCE));
      return;
    }
    discardStaged(fileSystem, directory);
    if (source === undefined) return;
    // No table of another source may return under the new marker.
    fileSystem.syncDirectory(this.#staging);
    fileSystem.open(marker, "create").close();
  }

  /** Removes the staged tables that the manifest does not name, and returns the names of the others. Throws CorruptionError. */
  keepNamedTables(): Set<string> {
    const tables = this.#manifest().levels.flat();
    this.#tables = new Map(tables.map((table) => [tableName(table), table]));
    this.#removeIf((name) => tableIdOf(name) !== undefined && !this.#tables.has(name));
    return new Set(this.#fileSystem.list(this.#staging).filter((name) => this.#tables.has(name)));
  }

  /** Does the part of complete() for one finished table, while its bytes are still cached. REQUIRES: keepNamedTables(). */
  *verify(name: string): Generator<void> {
    yield* this.#checkTable(this.#tables.get(name)!);
    this.#verified.add(name);
  }

  #removeIf(isUnwanted: (name: string) => boolean): void {
    for (const name of this.#fileSystem.list(this.#staging).filter(isUnwanted))
      this.#fileSystem.remove(`${this.#staging}/${name}`);
  }

  write(name: string, bytes: Uint8Array, position: number): void {
    let file = this.#open.get(name);
    if (file === undefined) {
      file = this.#fileSystem.open(`${this.#staging}/${name}${PARTIAL}`, "create");
      this.#open.set(name, file);
    }
    file.write(bytes, position);
  }

  /** All of it has come: done when that is durable. */
  async finish(name: string): Promise<void> {
    const file = this.#open.get(name)!;
    // The staging may be dropped meanwhile.
    this.#open.delete(name);
    await file.syncAsync();
    file.close();
    const path = `${this.#staging}/${name}`;
    if (!this.#isClosed) this.#fileSystem.rename(`${path}${PARTIAL}`, path);
  }

  /** What is to come behind the manifest. Throws CorruptionError. */
  tables(): CheckpointFile[] {
    return checkpointTables(this.#manifest());
  }

  /**
   * Verifies every byte, in steps between which others may run, and makes the rest durable. Throws CorruptionError.
   * REQUIRES: all files are finished.
   */
  *complete(facts: CheckpointFacts): Generator<void> {
    const state = this.#manifest();
    if (!isCheckpoint(state)) throw this.#damage(CHECKPOINT_MANIFEST, "a deletion is ahead");
    this.#checkLog(state, facts);
    const tables = state.levels.flat().filter((table) => !this.#verified.has(tableName(table)));
    for (const table of tables) yield* this.#checkTable(table);
    this.#removeIf((name) => name.startsWith(SOURCE));
    if (facts.hasLostKeys) this.#mark(LOST_MARK);
    this.#writeNow(CURRENT, Buffer.from(`${CHECKPOINT_MANIFEST}\n`));
    new EpochRuns(facts.runs).keepBefore(this.#fileSystem, this.#staging, facts.last);
    this.#fileSystem.syncDirectory(this.#staging);
  }

  /**
   * Puts the directory's own log in the place of the checkpoint's. Returns false if it does not continue the staged tables, or if the
   * disk has no room; the staging is of no use then. REQUIRES: as install(); `segments` are those of the closed log.
   */
  keepLog(segments: readonly Segment[], commitIndex: number): boolean {
    const fileSystem = this.#fileSystem;
    const { arena, header, path } = readSegmentFile(
      fileSystem,
      this.#staging,
      CHECKPOINT_LOG,
      newViews,
    );
    const { index, firstSequence } = readFrame(arena, SEGMENT_HEADER_BYTES);
    const at = segments.findIndex((each) => each.firstIndex <= index && index <= each.lastIndex);
    if (header === undefined || at < 0 || firstSequence < this.#manifest().flushedSequence)
      return false;
    const { number, writtenEnd } = segments[at]!;
    const name = segmentFileName(number);
    const own = readSegmentFile(fileSystem, `${this.#directory}/${LOG_FOLDER}`, name, newViews);
    let start = 0;
    for (let { offset } = segments[at]!.markBefore(index); offset < writtenEnd;) {
      const length = frameLengthAt(own.arena, offset, own.size);
      if (length === 0) return false;
      if (frameChecksumAt(own.arena, offset) === frameChecksumAt(arena, SEGMENT_HEADER_BYTES))
        start = offset;
      offset += length;
    }
    if (start === 0) return false;
    own.arena.bytes.copyWithin(SEGMENT_HEADER_BYTES, start, writtenEnd);
    writeSegmentHeader(own.arena, { ...header, number });
    fileSystem.remove(path);
    try {
      this.#writeNow(name, own.arena.bytes.subarray(0, SEGMENT_HEADER_BYTES + writtenEnd - start));
      this.#mark(logMarkName("COMMITTED", commitIndex));
    } catch (error) {
      if (error instanceof DiskFullError) return false;
      throw error;
    }
    fileSystem.syncDirectory(this.#staging);
    this.#keptFiles = segments
      .slice(at + 1)
      .map((each) => `${LOG_FOLDER}/${segmentFileName(each.number)}`);
    return true;
  }

  /** The switch. REQUIRES: complete; nobody uses the directory's log and tables. */
  install(): void {
    const tables = new Set(this.tables().map(({ name }) => name));
    tables.add(CURRENT).add(CHECKPOINT_MANIFEST).add(LOST_MARK);
    const names = this.#fileSystem.list(this.#staging);
    const files = names.map((name) => `${tables.has(name) ? TABLES_FOLDER : LOG_FOLDER}/${name}`);
    switchTo(this.#fileSystem, this.#directory, [...files, ...this.#keptFiles]);
  }

  /** Ends the work, and leaves the finished tables for the next checkpoint. */
  close(): void {
    this.#isClosed = true;
    for (const file of this.#open.values()) file.close();
    this.#open.clear();
  }

  /** Gives up. */
  discard(): void {
    this.close();
    discardStaged(this.#fileSystem, this.#directory);
  }

  #manifest(): VersionState {
    const path = `${this.#staging}/${CHECKPOINT_MANIFEST}`;
    return decodeManifest(this.#read(CHECKPOINT_MANIFEST), path);
  }

  #checkLog(state: VersionState, { seed, runs, last }: CheckpointFacts): void {
    const bytes = this.#read(CHECKPOINT_LOG);
    const views = newViews(bytes.length);
    views.bytes.set(bytes);
    const header = readSegmentHeader(views, bytes.length);
    const isOwn = header?.seed.low === seed.low && header.seed.high === seed.high;
    if (!isOwn || header.number !== CHECKPOINT_SEGMENT || header.firstIndex !== last)
      throw this.#damage(CHECKPOINT_LOG, "not the segment of a checkpoint");
    const length = frameLengthAt(views, SEGMENT_HEADER_BYTES, bytes.length);
    if (length === 0 || SEGMENT_HEADER_BYTES + length !== bytes.length)
      throw this.#damage(CHECKPOINT_LOG, "not one whole frame");
    const { index, epoch, ...frame } = readFrame(views, SEGMENT_HEADER_BYTES);
    const { firstSequence, recordCount } = frame;
    if (index !== last || epoch !== runs.at(-1)?.epoch)
      throw this.#damage(CHECKPOINT_LOG, "another frame than was announced");
    const { flushedSequence } = state;
    if (
      firstSequence > Math.max(1, flushedSequence) ||
      firstSequence + recordCount < flushedSequence
    )
      throw this.#damage(CHECKPOINT_LOG, "not the frame behind the tables");
  }

  *#checkTable(table: TableMeta): Generator<void> {
    const path = `${this.#staging}/${tableName(table)}`;
    const cache = new BlockCache(0);
    const reader = openNamedTable(new OpenFiles(this.#fileSystem, 1), path, table, {
      cache,
      pace: PATIENT_PACE,
    });
    try {
      reader.fingerprints();
      const records = reader.iterator({ readAheadBytes: STEP_BYTES, useCache: false });
      const perStep = Math.ceil((table.recordCount * STEP_BYTES) / plainBytesOf(reader.properties));
      let count = 0;
      for (records.seek(0); records.isValid(); records.next()) {
        count++;
        if (count % perStep === 0) yield;
      }
      if (count !== table.recordCount) throw this.#damage(tableName(table), "records are missing");
      if (!reader.hasNameBlocks) return;
      const names = reader.iterator({
        readAheadBytes: STEP_BYTES / 8,
        useCache: false,
        names: { sieve: undefined },
      });
      for (names.seek(0); names.isValid(); names.next()) if (++count % perStep === 0) yield;
    } finally {
      reader.close();
    }
  }

  #read(name: string): Uint8Array {
    return readSmallFile(this.#fileSystem, `${this.#staging}/${name}`);
  }

  #mark(name: string): void {
    this.#fileSystem.open(`${this.#staging}/${name}`, "create").close();
  }

  #writeNow(name: string, bytes: Uint8Array): void {
    writeSmallFile(this.#fileSystem, `${this.#staging}/${name}`, bytes, "synced");
  }

  #damage(name: string, message: string): CorruptionError {
    return new CorruptionError(message, { path: `${this.#staging}/${name}` });
  }
}

function switchTo(fileSystem: FileSystem, directory: string, files: readonly string[]): void {
  const text = JSON.stringify({
    format: FORMAT,
    files,
    checksum: checksumText(JSON.stringify(files)),
  });
  const path = `${directory}/${INSTALLATION}`;
  const file = fileSystem.open(`${path}.new`, "create");
  try {
    file.write(Buffer.from(`${text}\n`), 0);
  } catch (error) {
    if (files.length > 0 || !(error instanceof DiskFullError)) throw error;
    file.truncate(0);
    fileSystem.open(`${directory}/${DROP}`, "create").close();
    fileSystem.syncDirectory(`${directory}/${STAGING}`);
  }
  file.sync();
  file.close();
  fileSystem.rename(`${path}.new`, path);
  fileSystem.syncDirectory(directory);
  finishInstallation(fileSystem, directory);
}

/** Removes log and tables; a crash leaves all of them or none. REQUIRES: nothing uses them. */
export function dropData(fileSystem: FileSystem, directory: string): void {
  switchTo(fileSystem, directory, []);
}

export function measureStaged(fileSystem: FileSystem, directory: string): number {
  return measureFolder(fileSystem, `${directory}/${STAGING}`);
}

/** Returns true if a later checkpoint could use the staged files. */
export function canContinueStaged(fileSystem: FileSystem, directory: string): boolean {
  const staging = `${directory}/${STAGING}`;
  fileSystem.makeDirectory(staging);
  return fileSystem.list(staging).some((name) => name.startsWith(SOURCE));
}

/** Drops what is staged. REQUIRES: INSTALL is not there. */
export function discardStaged(fileSystem: FileSystem, directory: string): void {
  const staging = `${directory}/${STAGING}`;
  fileSystem.makeDirectory(staging);
  for (const name of fileSystem.list(staging)) fileSystem.remove(`${staging}/${name}`);
}

/** Ends an installation that has been decided, if there is one. Nothing may use the directory yet. */
export function finishInstallation(fileSystem: FileSystem, directory: string): void {
  const isDrop = fileSystem.exists(`${directory}/${DROP}`);
  if (fileSystem.exists(`${directory}/${INSTALLATION}`)) replaceData(fileSystem, directory, isDrop);
  if (isDrop) fileSystem.remove(`${directory}/${DROP}`);
}

function replaceData(fileSystem: FileSystem, directory: string, isDrop: boolean): void {
  const marker = `${directory}/${INSTALLATION}`;
  const files = readMarker(fileSystem, marker, isDrop);
  const stagedOf = (path: string) => `${directory}/${STAGING}/${path.slice(path.indexOf("/") + 1)}`;
  const own = new Set(files);
  // The old files go first: on another volume the new ones need their room.
  for (const folder of STORE_FOLDERS) {
    for (const name of dataFilesIn(fileSystem, `${directory}/${folder}`))
      if (!own.has(`${folder}/${name}`)) fileSystem.remove(`${directory}/${folder}/${name}`);
  }
  for (const path of files)
    if (fileSystem.exists(stagedOf(path)))
      moveFile(fileSystem, stagedOf(path), `${directory}/${path}`);
  // The new names first: a file must not lose the old one before it has the new.
  for (const folder of [...STORE_FOLDERS, STAGING])
    fileSystem.syncDirectory(`${directory}/${folder}`);
  fileSystem.remove(marker);
  fileSystem.syncDirectory(directory);
}

function readMarker(fileSystem: FileSystem, path: string, isDrop: boolean): readonly string[] {
  const bytes = readConfirmedFile(fileSystem, path);
  if (isDrop && bytes.length === 0) return [];
  try {
    const { files, checksum } = schema.parse(JSON.parse(bytes.toString("utf8")));
    if (checksumText(JSON.stringify(files)) !== checksum) throw new Error("wrong checksum");
    return files;
  } catch (cause) {
    const message = "the list of a checkpoint's files cannot be read";
    throw new CorruptionError(message, { path, offset: 0, cause });
  }
}
