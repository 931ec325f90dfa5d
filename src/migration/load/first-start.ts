/**
 * A start beside Redis's files. A server by itself imports them once, if it has never stored anything. It only reads them.
 *
 *     choose the files ─► IMPORTING ─► store ─► listen, with -LOADING ─► load ─► sync ─► IMPORTED ─► ready
 *                             ▲                                            │
 *                             └──── the next start deletes the store ◄── crash
 *
 * An import that fails deletes its store and IMPORTING, which leaves the directory as Redis had it. Any other start
 * is refused beside files that dkv has not read (files/known-files.ts).
 */
import { DiskError, StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { FIRST_SEQUENCE } from "../../base/record/record.ts";
import { followedSource } from "../../execution/following.ts";
import {
  AofError,
  describeFiles,
  openRedisFiles,
  type RedisFiles,
  type SourceFile,
} from "../../rdb/redis-files.ts";
import type { Server } from "../../server/server.ts";
import { ImportMarker, type ImportRecord } from "../../store/directory/import-marker.ts";
import { IMPORTING_FILE } from "../../store/directory/layout.ts";
import type { Store } from "../../store/store.ts";
import { KnownFiles, type KnownFilesParts } from "../files/known-files.ts";
import { loadRedisFiles, reasonOfFailure } from "./first-start-load.ts";

interface PlaceParts extends KnownFilesParts {
  /** For a check beside the running server: nothing is written. */
  readonly isReadOnly?: boolean;
}

export interface FirstStartParts extends PlaceParts {
  readonly logger: Logger;
  random(bytes: number): Uint8Array;
}

const IDENTITY_RANDOM_BYTES = 24;

/** Returns what each place has. A file that this store has written is left out. Without the store, it is a backup that an operator wants back. */
function findAll(parts: FirstStartParts): RedisFiles[][] {
  const known = new KnownFiles(parts);
  const isForeign = (files: RedisFiles) =>
    !known.imports.hasStore || known.ownFileOf(files) === undefined;
  return known.places
    .map((place) => known.filesIn(place).filter(isForeign))
    .filter((found) => found.length > 0);
}

function fingerprintsOf(parts: PlaceParts, all: readonly RedisFiles[]): string[] {
  const known = new KnownFiles(parts);
  return all.map((files) => known.fingerprintOf(files));
}

function choose(parts: FirstStartParts): RedisFiles | undefined {
  const { config, logger } = parts;
  const places = findAll(parts);
  const shown = places.flat().map(describeFiles).join(" and ");
  if (places.length > 1)
    throw new StartupError(`Redis has left ${shown}: give the directory to import with --dir`);
  const [first, second] = places[0] ?? [];
  if (first === undefined || second === undefined) return first;
  if (!config.isGiven("appendonly"))
    throw new StartupError(
      `Redis has left both ${shown}. Give appendonly as Redis had it: --appendonly yes imports the AOF, --appendonly no the RDB file`,
    );
  const [chosen, other] = config.get("appendonly") ? [second, first] : [first, second];
  logger.child("import").info({}, `${describeFiles(other)} is not read, because of appendonly`);
  return chosen;
}

/** Turns the errors of Redis's files into StartupError. */
function reading<T>(read: () => T): T {
  try {
    return read();
  } catch (cause) {
    if (cause instanceof AofError) throw new StartupError(cause.message, { cause });
    if (!(cause instanceof DiskError)) throw cause;
    throw new StartupError(
      `cannot import Redis's files: ${cause.message}. Let this user read them, or move them away`,
      { cause },
    );
  }
}

/** A full disk must not stop a start: the next one tries again. */
function tryToRemember(parts: PlaceParts, record: ImportRecord): void {
  if (parts.isReadOnly === true) return;
  try {
    markerOf(parts).remember(record);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
  }
}

/**
 * Throws StartupError beside files that dkv has neither read nor written. An import of dkv 0.14 has left no fingerprints, so there
 * a file counts as read if it is older than that import, and than the store's last write.
 */
function refuseUnread(parts: PlaceParts, advice: string, lastWriteMs = Infinity): void {
  const known = new KnownFiles(parts);
  const { imports } = known;
  const unread = reading(() => {
    const found = known.places
      .flatMap((place) => known.filesIn(place))
      .filter((files) => known.isUnread(files));
    if (!imports.isImported || !imports.hasStore || imports.record.files !== undefined)
      return found;
    const readMs = Math.min(imports.importedMs, lastWriteMs);
    const later = found.filter((files) => known.writtenMsOf(files) > readMs);
    if (later.length === 0) tryToRemember(parts, { files: fingerprintsOf(parts, found) });
    return later;
  });
  if (unread.length > 0)
    throw new StartupError(
      `dkv has not read ${unread.map(describeFiles).join(" and ")}. ${advice}`,
    );
}

/** A directory with data follows a new master only if it follows one already. After a cut-over its line may still be there. */
function checkMaster(store: Store, parts: FirstStartParts): void {
  const master = parts.config.getString("replicaof")!;
  if (master === "") return;
  if (followedSource(store) !== undefined) tryToRemember(parts, { master });
  else if (markerOf(parts).record.master !== master)
    throw new StartupError(
      `${parts.directory} has data of its own, which replicaof would delete. To serve it, remove replicaof. To follow that master, use an empty dir`,
    );
}

function markerOf({ fileSystem, directory }: PlaceParts): ImportMarker {
  return new ImportMarker(fileSystem, directory);
}

/** Deletes the store of an import that was interrupted. Returns true if the directory has a store. Throws StartupError. */
export function hasStoreToKeep(parts: FirstStartParts): boolean {
  const marker = markerOf(parts);
  if (marker.isImporting) marker.discardUnfinished();
  return marker.hasStore;
}

function interrupted({ directory }: FirstStartParts, advice: string): StartupError {
  return new StartupError(
    `an import of Redis's files into ${directory} was interrupted. ${advice}; or remove ${IMPORTING_FILE} to start empty`,
  );
}

/** A node of a cluster imports nothing: its data is its replica set's. Throws StartupError beside unread files, and after an interrupted import. */
export function passRedisFiles(parts: FirstStartParts): void {
  if (!hasStoreToKeep(parts) && markerOf(parts).isImporting)
    throw interrupted(parts, "Finish it with cluster-enabled no");
  refuseUnreadInCluster(parts);
}

/** Throws StartupError. */
export function refuseUnreadInCluster(parts: PlaceParts): void {
  refuseUnread(
    parts,
    "A node of a cluster imports no files, so move them away. To keep their data, give them to dkv import once the cluster runs",
  );
}

export class FirstStart {
  readonly #parts: FirstStartParts;
  readonly #marker: ImportMarker;
  readonly #files: RedisFiles;
  readonly #sources: readonly SourceFile[];
  readonly #log: Logger;

  private constructor(parts: FirstStartParts, marker: ImportMarker, files: RedisFiles) {
    this.#parts = parts;
    this.#marker = marker;
    this.#files = files;
    this.#log = parts.logger.child("import");
    this.#sources = reading(() => openRedisFiles(parts.fileSystem, files));
  }

  /** Called after a store that was there has been opened. As prepare(), if nothing was ever written to it; closes it on an error. */
  static async prepareFor(store: Store, given: FirstStartParts): Promise<FirstStart | undefined> {
    const parts = { ...given, nextSequence: store.log.nextSequence };
    try {
      if (parts.nextSequence === FIRST_SEQUENCE) return FirstStart.prepare(parts);
      refuseUnread(
        parts,
        `${parts.directory} has other data, which dkv has stored. To serve that, move the files away; dkv import with --replace then adds their keys. To serve only the files' data, put them into an empty dir`,
        store.log.clockMs,
      );
      checkMaster(store, parts);
      return undefined;
    } catch (error) {
      await store.close();
      throw error;
    }
  }

  /**
   * Called before a store is made. Returns undefined if there is nothing to import. Calls `onBegin` before its first change of the directory.
   * Throws StartupError.
   */
  static prepare(parts: FirstStartParts, onBegin?: () => void): FirstStart | undefined {
    const marker = markerOf(parts);
    if (parts.config.get("replicaof") !== undefined) {
      if (marker.isImporting) throw interrupted(parts, "Finish it without replicaof");
      // The master's copy supersedes the files, as it does in a replica of Redis.
      const all = reading(() => findAll(parts).flat());
      const files = reading(() => fingerprintsOf(parts, all));
      marker.remember({
        source: all[0]?.path,
        files,
        master: parts.config.getString("replicaof")!,
      });
      return undefined;
    }
    const files = reading(() => choose(parts));
    if (files === undefined && marker.isImporting)
      throw interrupted(parts, "Put the files back, to begin it again");
    if (files === undefined) return undefined;
    const fingerprints = reading(() => fingerprintsOf(parts, findAll(parts).flat()));
    const start = new FirstStart(parts, marker, files);
    const slotHash = parts.config.get("cluster-slot-hash");
    onBegin?.();
    marker.begin(
      { source: files.path, files: fingerprints },
      parts.random(IDENTITY_RANDOM_BYTES),
      slotHash,
    );
    return start;
  }

  /**
   * Loads the files. The server refuses clients from this call on, so it has to come in the turn in which the server begins to
   * listen. After a failure, calls `stop`, which closes server and store, and throws StartupError.
   */
  async run(server: Server, stop: () => Promise<void>): Promise<void> {
    const { context } = server;
    this.#log.info({}, `importing ${describeFiles(this.#files)}`);
    try {
      await loadRedisFiles(server, this.#files.kind, this.#sources, this.#log);
      this.#marker.finish();
      // The RDB file beside an AOF may be older than the data.
      if (this.#files.kind === "rdb")
        tryToRemember(this.#parts, { sequence: context.store.log.nextSequence });
      context.saves.inspect();
      context.loading = undefined;
    } catch (cause) {
      const reason = reasonOfFailure(cause, this.#sources);
      if (reason === undefined) throw cause;
      await stop();
      this.#marker.cancel();
      const message = `cannot import ${this.#files.path}: ${reason}`;
      if (context.config.get("logfile") !== "") this.#log.error({}, message);
      throw new StartupError(message, { cause });
    } finally {
      for (const { file } of this.#sources) file.close();
    }
  }
}
