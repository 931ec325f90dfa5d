/**
 * The dump.rdb that a save writes, for jobs that were made for Redis and for the way back to it.
 *
 *     export ─► dump.rdb.dkv-part ─► sync ─► EXPORTED ─► [the AOF] ─► [Redis's file is kept as dump.rdb.before-dkv] ─► dump.rdb
 *
 * With `appendonly yes`, Redis would load an AOF that it has left, and a job may copy that. So the file also becomes the only one of
 * that AOF. Each name is replaced by a rename, so Redis finds whole data after a crash at any step.
 *
 * Clients come first: the file is given up unless it leaves as much room as it takes, beside min-free-disk.
 */
import { basename, dirname, join } from "node:path";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { copyPermissions, tryLink } from "../../base/disk/scratch-files.ts";
import { measureFile, writeSmallFile } from "../../base/disk/whole-files.ts";
import { DiskError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { ServerContext } from "../../execution/handler.ts";
import type { DumpWish, DumpWriter, SavedFile } from "../../execution/saves.ts";
import { describeFiles, type RedisFiles } from "../../rdb/redis-files.ts";
import { dataFilesIn } from "../../store/directory/layout.ts";
import { AOF_BASE, AOF_MANIFEST, KnownFiles, type KnownFilesParts } from "../files/known-files.ts";
import { ExportError } from "./export-error.ts";
import type { SnapshotExports } from "./snapshot-export.ts";

export const PART_SUFFIX = ".dkv-part";
export const KEPT_SUFFIX = ".before-dkv";
/** A file on its way into the AOF. */
const AOF_PART_SUFFIX = `.aof${PART_SUFFIX}`;
/** A path, or a name like those of the store's own files, such as IDENTITY. */
const REFUSED_NAME = /\/|^[A-Z_-]+$/;
/** The file is synced in steps, as by Redis, so that the log's syncs never wait behind much of it. */
const STEP_BYTES = 4 << 20;
/** Room beside min-free-disk, for the next step and for the store's own growth meanwhile. */
const SPARE_DISK_BYTES = 16 * STEP_BYTES;

export interface DumpFileParts extends KnownFilesParts {
  readonly logger: Logger;
  readonly exports: Pick<SnapshotExports, "run">;
  /** Default: a hard link on the real disk. */
  tryLink?(from: string, to: string): boolean;
}

export class DumpFile implements DumpWriter<ServerContext> {
  readonly #parts: DumpFileParts;
  readonly #fileSystem: FileSystem;
  readonly #known: KnownFiles;
  readonly #tryLink: typeof tryLink;

  constructor(parts: DumpFileParts) {
    this.#parts = parts;
    this.#fileSystem = parts.fileSystem;
    this.#known = new KnownFiles(parts);
    this.#tryLink = parts.tryLink ?? tryLink;
    this.#removeParts();
  }

  /** Jobs expect the file where the import has found Redis's. */
  get #place(): string {
    const { source } = this.#known.imports.record;
    return (
      this.#known.places.findLast((place) => source?.startsWith(join(place, "/"))) ??
      this.#parts.directory
    );
  }

  get #path(): string {
    return join(this.#place, this.#parts.config.getString("dbfilename")!);
  }

  /** Returns the files that a save replaces. */
  #replaced(): RedisFiles[] {
    const hasAof = this.#parts.config.get("appendonly");
    return this.#known.filesIn(this.#place).filter(({ kind }) => kind === "rdb" || hasAof);
  }

  inspect(): SavedFile | undefined {
    try {
      const all = this.#replaced();
      if (all.length === 0) return undefined;
      const sequences = new Set(all.map((files) => this.#sequenceOf(files)));
      return {
        savedMs: Math.min(...all.map(({ modifiedMs }) => modifiedMs)),
        sequence: sequences.size === 1 ? [...sequences][0] : undefined,
        hasAof: all.some(({ kind }) => kind === "aof"),
        isInherited: this.#known.imports.isImported,
      };
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      // The next save reports it.
      return { savedMs: 0, sequence: undefined, hasAof: false, isInherited: false };
    }
  }

  #sequenceOf(files: RedisFiles): number | undefined {
    const known = this.#known;
    const own = known.ownFileOf(files);
    if (own !== undefined) return known.sequenceIn(own);
    return known.isUnread(files) ? undefined : known.imports.record.sequence;
  }

  async write(server: ServerContext, wish: DumpWish): Promise<string | undefined> {
    const { exports, logger } = this.#parts;
    let part: File | undefined;
    let bytes = 0;
    let syncedBytes = 0;
    const receiver = {
      get isWanted() {
        return wish.isWanted();
      },
      takesOwnCopy: wish.isLast,
      take: async (chunk: Buffer) => {
        part ??= this.#createPart();
        if (bytes === syncedBytes) this.#checkRoom(bytes);
        part.write(chunk, bytes);
        bytes += chunk.length;
        if (bytes - syncedBytes < STEP_BYTES) return;
        await part.syncAsync();
        syncedBytes = bytes;
      },
      finish: async () => {
        await part!.syncAsync();
        const path = this.#path;
        this.#install(part!.path, path);
        await this.#fileSystem.syncDirectoryAsync(dirname(path));
        logger.info({ path, bytes }, "the RDB file is written");
      },
    };
    const problem = await exports.run(server, receiver, false);
    part?.close();
    if (problem !== undefined) this.#removeParts();
    return problem;
  }

  #createPart(): File {
    const name = this.#parts.config.getString("dbfilename")!;
    if (name === "")
      throw new ExportError("dbfilename is empty: give it a name, or set bgsave-rdb no");
    if (REFUSED_NAME.test(name))
      throw new ExportError("dbfilename could name a file of the store: use a name like dump.rdb");
    this.#refuseUnread();
    return this.#fileSystem.open(this.#path + PART_SUFFIX, "create");
  }

  #refuseUnread(): void {
    const unread = this.#replaced().find((files) => this.#known.isUnread(files));
    if (unread !== undefined)
      throw new ExportError(
        `dkv has not read ${describeFiles(unread)}, and does not replace it: stop a Redis that uses this directory, and move it away`,
      );
  }

  /** `bytes` of the new file are written. The former file of dkv goes in the end. */
  #checkRoom(bytes: number): void {
    const fileSystem = this.#fileSystem;
    const rdb = this.#replaced().find(({ kind }) => kind === "rdb");
    const former = rdb && this.#known.ownFileOf(rdb);
    const growth = Math.max(
      0,
      bytes - (former === undefined ? 0 : measureFile(fileSystem, former)),
    );
    const needed = this.#parts.config.get("min-free-disk") + SPARE_DISK_BYTES + growth;
    if (fileSystem.freeBytes(this.#place) < needed)
      throw new ExportError(
        "the disk has no room for the RDB file and the next one, beside min-free-disk: free some space, or use redis-cli --rdb",
      );
  }

  #install(part: string, path: string): void {
    const fileSystem = this.#fileSystem;
    const known = this.#known;
    if (fileSystem.exists(path) && fileSystem.status(path).isDirectory)
      throw new ExportError(`${path} is a directory: remove it, or choose another dbfilename`);
    this.#refuseUnread();
    const replaced = this.#replaced();
    const all = known.places.flatMap((place) => known.filesIn(place));
    const own = all.flatMap((files) => known.ownFileOf(files) ?? []);
    if (replaced.length > 0) copyPermissions(replaced[0]!.path, part);
    known.exports.write([...own, part], known.sequenceIn(part) ?? 0);
    const aof = replaced.find(({ kind }) => kind === "aof");
    if (aof !== undefined) this.#renewAof(aof, part, own);
    this.#replace(part, path, own);
  }

  #renewAof({ path, hasManifest }: RedisFiles, part: string, own: readonly string[]): void {
    const fileSystem = this.#fileSystem;
    const second = this.#path + AOF_PART_SUFFIX;
    if (!this.#tryLink(part, second))
      throw new ExportError(
        `the AOF ${path} cannot be renewed without hard links: move it away, or set appendonly no`,
      );
    const folder = dirname(path);
    const base = hasManifest ? join(folder, AOF_BASE) : path;
    this.#replace(second, base, hasManifest ? [base] : own);
    const sync = (): void => {
      for (const each of new Set([dirname(second), folder])) fileSystem.syncDirectory(each);
    };
    sync();
    if (!hasManifest) return;
    const kept = folder + KEPT_SUFFIX;
    const others = dataFilesIn(fileSystem, folder).filter(
      (name) => ![AOF_BASE, basename(path)].includes(name),
    );
    if (others.length > 0) fileSystem.makeDirectory(kept);
    if (!own.includes(base)) {
      this.#tryLink(path, join(kept, basename(path)));
      writeSmallFile(fileSystem, second, AOF_MANIFEST, "synced");
      copyPermissions(path, second);
      fileSystem.rename(second, path);
      sync();
    }
    for (const name of others)
      fileSystem.rename(join(folder, name), this.#freeName(join(kept, name)));
  }

  /** Keeps the file at `path`, unless it is among `own`. */
  #replace(part: string, path: string, own: readonly string[]): void {
    const fileSystem = this.#fileSystem;
    const exists = fileSystem.exists(path);
    const isOwn = exists && own.includes(path);
    if (exists && !isOwn) this.#keep(path);
    // The last close frees the blocks on another thread. The rename would do it on this one.
    const former = isOwn ? fileSystem.open(path, "read") : undefined;
    try {
      fileSystem.rename(part, path);
    } finally {
      former?.close();
    }
  }

  #keep(path: string): void {
    const kept = this.#freeName(path + KEPT_SUFFIX);
    if (!this.#tryLink(path, kept)) this.#fileSystem.rename(path, kept);
    this.#fileSystem.syncDirectory(dirname(path));
    this.#parts.logger.info(
      { path: kept },
      "Redis's file is kept: remove it when you no longer need it",
    );
  }

  #freeName(wanted: string): string {
    let path = wanted;
    for (let number = 2; this.#fileSystem.exists(path); number++) path = `${wanted}.${number}`;
    return path;
  }

  #removeParts(): void {
    const fileSystem = this.#fileSystem;
    try {
      for (const part of [PART_SUFFIX, AOF_PART_SUFFIX].map((suffix) => this.#path + suffix))
        if (fileSystem.exists(part)) fileSystem.remove(part);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#parts.logger.warn({ error }, "cannot remove the part of an RDB file: delete it");
    }
  }
}
