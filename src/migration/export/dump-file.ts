/**
 * The dump.rdb that SAVE and BGSAVE write with `bgsave-rdb`, for jobs that were made for Redis.
 *
 *     export ─► dump.rdb.dkv-part ─► sync ─► EXPORTED ─► [a file of Redis becomes dump.rdb.before-dkv] ─► rename to dump.rdb
 *
 * Clients come first: the file is given up before it takes the room that min-free-disk keeps.
 */
import { dirname, join } from "node:path";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { copyPermissions } from "../../base/disk/scratch-files.ts";
import { DiskError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { Config } from "../../config/config.ts";
import type { ServerContext } from "../../execution/handler.ts";
import type { DumpWriter } from "../../execution/saves.ts";
import { ExportMarker } from "../../store/directory/export-marker.ts";
import { ImportMarker } from "../../store/directory/import-marker.ts";
import { ExportError } from "./export-error.ts";
import type { SnapshotExports } from "./snapshot-export.ts";

export const PART_SUFFIX = ".dkv-part";
export const KEPT_SUFFIX = ".before-dkv";
/** A path, or a name like those of the store's own files, such as IDENTITY. */
const REFUSED_NAME = /\/|^[A-Z_-]+$/;
/** The file is synced in steps, as by Redis, so that the log's syncs never wait behind much of it. */
const STEP_BYTES = 4 << 20;
/** Room beside min-free-disk, for the next step and for the store's own growth meanwhile. */
const SPARE_DISK_BYTES = 16 * STEP_BYTES;

export interface DumpFileParts {
  readonly config: Config;
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly logger: Logger;
  readonly exports: Pick<SnapshotExports, "run">;
}

export class DumpFile implements DumpWriter<ServerContext> {
  readonly #parts: DumpFileParts;
  readonly #imports: ImportMarker;
  #isStopping = false;

  constructor(parts: DumpFileParts) {
    this.#parts = parts;
    this.#imports = new ImportMarker(parts.fileSystem, parts.directory);
    if (this.isOn) this.#removePart();
  }

  get isOn(): boolean {
    const { config } = this.#parts;
    const choice = config.get("bgsave-rdb");
    if (choice !== "auto") return choice === "yes";
    return config.getString("dbfilename") !== "" && this.#imports.isImported;
  }

  /** Without `dir`, an import also looks in the working directory. Jobs then expect the file there. */
  get #path(): string {
    const { config, directory } = this.#parts;
    const source = config.isGiven("dir") ? undefined : this.#imports.source;
    const isIn = (folder: string) => source?.startsWith(join(folder, "/")) === true;
    const place = isIn(dirname(directory)) && !isIn(directory) ? dirname(directory) : directory;
    return join(place, config.getString("dbfilename")!);
  }

  async write(server: ServerContext): Promise<string | undefined> {
    const { fileSystem, exports, logger } = this.#parts;
    const isWanted = (): boolean => !this.#isStopping;
    let part: File | undefined;
    let bytes = 0;
    let syncedBytes = 0;
    const receiver = {
      get isWanted() {
        return isWanted();
      },
      take: async (chunk: Buffer) => {
        part ??= this.#createPart();
        if (bytes === syncedBytes) this.#checkRoom(dirname(part.path));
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
        await fileSystem.syncDirectoryAsync(dirname(path));
        logger.info({ path, bytes }, "the RDB file is written");
      },
    };
    const problem = await exports.run(server, receiver, false);
    part?.close();
    if (problem !== undefined) this.#removePart();
    return problem;
  }

  stop(): void {
    this.#isStopping = true;
  }

  #createPart(): File {
    const { config, fileSystem } = this.#parts;
    const name = config.getString("dbfilename")!;
    if (name === "")
      throw new ExportError("dbfilename is empty: give it a name, or set bgsave-rdb no");
    if (REFUSED_NAME.test(name))
      throw new ExportError("dbfilename could name a file of the store: use a name like dump.rdb");
    return fileSystem.open(this.#path + PART_SUFFIX, "create");
  }

  #checkRoom(folder: string): void {
    const { config, fileSystem } = this.#parts;
    if (fileSystem.freeBytes(folder) < config.get("min-free-disk") + SPARE_DISK_BYTES)
      throw new ExportError(
        "the disk has no room for the RDB file beside min-free-disk: free some space, or use redis-cli --rdb",
      );
  }

  #install(part: string, path: string): void {
    const { fileSystem, directory } = this.#parts;
    const marker = new ExportMarker(fileSystem, directory);
    const exists = fileSystem.exists(path);
    if (exists && fileSystem.status(path).isDirectory)
      throw new ExportError(`${path} is a directory: remove it, or choose another dbfilename`);
    if (exists) copyPermissions(path, part);
    const isOwn = exists && marker.names(path);
    marker.write(isOwn ? [path, part] : [part]);
    if (exists && !isOwn) this.#keep(path);
    // The last close frees the blocks on another thread. The rename would do it on this one.
    const replaced = isOwn ? fileSystem.open(path, "read") : undefined;
    try {
      fileSystem.rename(part, path);
    } finally {
      replaced?.close();
    }
  }

  #keep(path: string): void {
    const { fileSystem, logger } = this.#parts;
    let kept = path + KEPT_SUFFIX;
    for (let number = 2; fileSystem.exists(kept); number++)
      kept = `${path}${KEPT_SUFFIX}.${number}`;
    fileSystem.rename(path, kept);
    fileSystem.syncDirectory(dirname(path));
    logger.info(
      { path: kept },
      "the earlier RDB file is kept: remove it when you no longer need it",
    );
  }

  #removePart(): void {
    const { fileSystem, logger } = this.#parts;
    try {
      const part = this.#path + PART_SUFFIX;
      if (fileSystem.exists(part)) fileSystem.remove(part);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      logger.warn({ error }, "cannot remove the part of an RDB file: delete it");
    }
  }
}
