/**
 * Restores one replica set, or a server by itself, up to a frame. It only lays out files; the ordinary recovery does the rest.
 *
 *     the newest base before the frame ─► its manifest and frame ─► the log after it ─► its tables ─► users ─► the switch
 *
 * The log comes before the tables, so that a broken chain shows early. If the base or one of its pieces is damaged, the next older
 * base takes its place, as long as the log reaches the frame from there. Log objects that overlap a damaged one take its place.
 * restore-directory.ts says what a crash leaves.
 */

import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { encodeManifestRecord } from "../../lsm/manifest/manifest.ts";
import { EMPTY_STATE, snapshotEdit } from "../../lsm/manifest/version-edit.ts";
import { CHECKPOINT_LOG, CHECKPOINT_MANIFEST } from "../../store/directory/checkpoint.ts";
import { writeUsersFile } from "../../store/directory/users-file.ts";
import { logBytes } from "../../store/log/recovery.ts";
import { EpochRuns } from "../../wal/epoch-runs.ts";
import { FORMAT_MAX } from "../../wal/frame.ts";
import { BadFrameError } from "../../wal/received-frames.ts";
import type { LogPosition } from "../../wal/segment.ts";
import { chainTo, type RestoreChain, type RestorePoint } from "../repository/catalog.ts";
import type { BackupHistory, BaseContent, BaseTable } from "../repository/documents.ts";
import { DamagedObjectError, RepositoryError } from "../repository/format.ts";
import { baseName, type LogEntry, logName, ownerOfName } from "../repository/names.ts";
import type { Repository } from "../repository/repository.ts";
import { Damage } from "./damage.ts";
import { LogPacker } from "./log-packer.ts";
import { type DirectoryPlace, RestoreDirectory, type RestoredSet } from "./restore-directory.ts";
import { RestoreError } from "./restore-error.ts";
import { restoredUsers } from "./restored-users.ts";
import { WholeFile, writeWhole } from "./whole-file.ts";

/** Objects are read ahead up to about so many bytes, judged by the last one. */
const AHEAD_BYTES = 32 * 1024 * 1024;
const AHEAD_OBJECTS_MIN = 2;
const AHEAD_OBJECTS_MAX = 8;

export interface RestoreTarget extends DirectoryPlace {
  /** What was asked for, in the caller's words. It is noted in the directory (RestoreNote). */
  readonly request?: string;
  /** Whether the file USERS is left out. */
  readonly skipsUsers?: boolean;
  /** Whether it gets the users of the restored moment, and not the newest ones. */
  readonly takesOldUsers?: boolean;
  /** That moment; by default the point's. */
  readonly usersMs?: number;
  /** Counts only the work of this run. The total is an estimate until the log has been read. May throw. */
  onProgress?(doneBytes: number, totalBytes: number): void;
  /** Called with a thing that the operator should know, though the restore continues. */
  note?(text: string): void;
  /** Called when all files are whole, before the switch; after a crash, again. See restored-store.ts. */
  settle?(restored: RestoredSet): Promise<void>;
}

/**
 * Fills an empty directory, or continues in one that an earlier call has left. Its identity gets a new id, so its backup is a new
 * history. Throws RestoreError, DiskError or ObjectStoreError.
 * REQUIRES: no other process uses the directory; a hold keeps prune away.
 */
export async function restoreSet(
  repository: Repository,
  point: RestorePoint,
  target: RestoreTarget,
): Promise<RestoredSet> {
  const directory = new RestoreDirectory(target, repository.random(16));
  const restored =
    directory.reachedOf(point, target.request) ??
    (await new SetFiles(repository, point, target).write(directory));
  await target.settle?.(restored);
  directory.finish();
  return restored;
}

/** Makes the checks of restoreSet() that need no table and no frame. Throws RestoreError and RepositoryError. */
export async function checkPoint(repository: Repository, point: RestorePoint): Promise<void> {
  requireFormat(await repository.readBaseObject((await chainTo(repository, point)).base));
}

function requireFormat({ format }: BaseContent): void {
  if (format > FORMAT_MAX)
    throw new RestoreError(
      `the backup has data of format ${format}, and this dkv reads up to ${FORMAT_MAX}: restore it with a newer version`,
    );
}

class SetFiles {
  readonly #repository: Repository;
  readonly #point: RestorePoint;
  readonly #target: RestoreTarget;
  readonly #damage: Damage;
  #doneBytes = 0;

  constructor(repository: Repository, point: RestorePoint, target: RestoreTarget) {
    this.#repository = repository;
    this.#point = point;
    this.#target = target;
    this.#damage = new Damage(repository);
  }

  async write(directory: RestoreDirectory): Promise<RestoredSet> {
    const point = this.#point;
    const damage = this.#damage;
    const history = await this.#repository.history(point.history);
    const { base, end } = await this.#writeFromNewestGoodBase(directory, history);
    const { fileSystem, skipsUsers, takesOldUsers, usersMs } = this.#target;
    const momentMs = usersMs ?? point.timeMs ?? end.clockMs;
    if (skipsUsers !== true) await this.#writeUsers(takesOldUsers ? momentMs : undefined);
    const restored = {
      clockMs: end.clockMs,
      format: end.format,
      segmentBytes: base.segmentBytes,
      bytes: bytesOf(base.tables) + logBytes(fileSystem, `${this.#target.directory}/wal`),
    };
    await directory.seal(restored, {
      format: Math.max(base.format, end.format),
      hashSeed: [...history.hashSeed],
      ...(history.slotHash === "crc16" && { slotHash: history.slotHash }),
    });
    for (const { message, object } of damage.errors) {
      const other = ownerOfName(object) === undefined ? "an older base" : "another log object";
      this.#target.note?.(`${message}, so ${other} was used: run dkv backup verify`);
    }
    return restored;
  }

  async #writeFromNewestGoodBase(directory: RestoreDirectory, history: BackupHistory) {
    const point = this.#point;
    const damage = this.#damage;
    for (;;) {
      const chain = await this.#nextChain();
      try {
        const base = await damage.readBase(chain.base);
        requireFormat(base);
        await directory.begin(point, baseName(chain.base), this.#target.request);
        return { base, end: await this.#writeChain(chain, base, history) };
      } catch (error) {
        if (!(error instanceof DamagedObjectError)) throw error;
        if (!damage.add(error, chain.base)) throw await damage.explain(point);
      }
    }
  }

  /** Returns the chain from the newest base, without the objects that have proved damaged. */
  async #nextChain(): Promise<RestoreChain> {
    const damage = this.#damage;
    try {
      return await chainTo(this.#repository, this.#point, damage.names);
    } catch (error) {
      if (error instanceof DamagedObjectError) damage.add(error);
      if (!(error instanceof RepositoryError) || damage.errors.length === 0) throw error;
      throw await damage.explain(this.#point);
    }
  }

  async #writeChain(chain: RestoreChain, base: BaseContent, history: BackupHistory) {
    const { fileSystem, directory } = this.#target;
    const wal = `${directory}/wal`;
    const hasBaseFrame = chain.base.index > 0;
    const tables = base.tables.filter(({ name }) => !fileSystem.exists(this.#tablePath(name)));
    const freeBytes = fileSystem.freeBytes(directory);
    if (freeBytes < bytesOf(tables))
      throw new RestoreError(
        `the tables need ${bytesOf(tables)} bytes, and ${directory} has ${freeBytes} free: make room, and run the same command again`,
      );
    const manifest = hasBaseFrame ? base.manifest : encodeManifestRecord(snapshotEdit(EMPTY_STATE));
    await writeWhole(fileSystem, this.#tablePath(CHECKPOINT_MANIFEST), manifest);
    if (hasBaseFrame) await writeWhole(fileSystem, `${wal}/${CHECKPOINT_LOG}`, base.segment);
    new EpochRuns(base.runs).keepBefore(fileSystem, wal, chain.base.index);
    const packer = new LogPacker({
      fileSystem,
      directory: wal,
      hasBaseFrame,
      seed: { low: history.hashSeed[0], high: history.hashSeed[1] },
      segmentBytes: base.segmentBytes,
      lastIndex: this.#point.index,
    });
    this.#doneBytes = 0;
    const end = await this.#writeLog(packer, chain.log, bytesOf(tables)).finally(() =>
      packer.close(),
    );
    await this.#writeTables(tables);
    return end;
  }

  async #writeLog(
    packer: LogPacker,
    log: readonly LogEntry[],
    tableBytes: number,
  ): Promise<LogPosition> {
    const entries = log.filter(({ last }) => last >= packer.position.nextIndex);
    const read = async (entry: LogEntry) => (await this.#repository.readLog(entry)).bytes;
    let count = 0;
    for await (const [entry, frames] of readAhead(entries, read)) {
      await packer.add(frames).catch((error: unknown) => {
        if (!(error instanceof BadFrameError)) throw error;
        throw new DamagedObjectError(logName(entry), `is of no use here (${error.message})`);
      });
      count++;
      this.#doneBytes += frames.length;
      const estimate = (this.#doneBytes * entries.length) / count;
      this.#target.onProgress?.(this.#doneBytes, tableBytes + estimate);
    }
    await packer.finish();
    return packer.position;
  }

  async #writeTables(tables: readonly BaseTable[]): Promise<void> {
    const { fileSystem } = this.#target;
    const totalBytes = this.#doneBytes + bytesOf(tables);
    const pieces = tables.flatMap((table) => table.pieces.map(({ id }) => ({ id, table })));
    const read = (piece: { id: string }) => this.#repository.readPiece(this.#point, piece);
    let file: WholeFile | undefined;
    // A table is synced while the next one is written.
    let finishing = Promise.resolve();
    try {
      for await (const [{ table }, bytes] of readAhead(pieces, read)) {
        file ??= new WholeFile(fileSystem, this.#tablePath(table.name));
        file.append(bytes);
        if (file.bytes === table.bytes) {
          await finishing;
          finishing = file.finish();
          // A failure is thrown at the next await.
          finishing.catch(() => undefined);
          file = undefined;
        }
        this.#doneBytes += bytes.length;
        this.#target.onProgress?.(this.#doneBytes, totalBytes);
      }
    } finally {
      file?.close();
      await finishing;
    }
  }

  async #writeUsers(atMs: number | undefined): Promise<void> {
    const { fileSystem, directory } = this.#target;
    const lines = await restoredUsers(this.#repository, this.#point.history, atMs);
    if (lines.size > 0) writeUsersFile(fileSystem, directory, { clusterId: "", lines });
  }

  #tablePath(name: string): string {
    return `${this.#target.directory}/tables/${name}`;
  }
}

function bytesOf(tables: readonly BaseTable[]): number {
  return tables.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Yields each item with its bytes, in order, while the next ones are being read. It frees the bytes afterwards. */
async function* readAhead<T>(
  items: readonly T[],
  read: (item: T) => Promise<Buffer>,
): AsyncGenerator<[T, Buffer]> {
  const reading: Promise<Buffer>[] = [];
  let depth = AHEAD_OBJECTS_MIN;
  let next = 0;
  for (const item of items) {
    for (; next < items.length && reading.length < depth; next++) {
      const bytes = read(items[next]!);
      // A failure is thrown in its turn, or not at all.
      bytes.catch(() => undefined);
      reading.push(bytes);
    }
    const bytes = await reading.shift()!;
    const fitting = Math.floor(AHEAD_BYTES / bytes.length);
    depth = Math.max(AHEAD_OBJECTS_MIN, Math.min(AHEAD_OBJECTS_MAX, depth + 1, fitting));
    yield [item, bytes];
    freeBuffer(bytes);
  }
}
