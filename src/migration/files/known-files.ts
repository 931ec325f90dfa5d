/**
 * Tells the files of Redis beside a store that dkv has read or written from those with other data. Only their content counts, so
 * a copy of the directory changes nothing.
 *
 *     own       EXPORTED names it; or its field `dkv-origin` names this store, and it is neither older than the last save nor newer
 *               than the store: neither of them was put back
 *     read      IMPORTED has its fingerprint: the sizes, beginnings and ends of its files
 *     unread    any other. It stops a start, and no save replaces it
 */
import { dirname, join } from "node:path";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import type { Config } from "../../config/config.ts";
import { headFieldsOf } from "../../rdb/rdb-file.ts";
import { findRedisFiles, type RedisFiles } from "../../rdb/redis-files.ts";
import { ExportMarker } from "../../store/directory/export-marker.ts";
import { readIdentity } from "../../store/directory/identity.ts";
import { ImportMarker } from "../../store/directory/import-marker.ts";
import { dataFilesIn, IDENTITY_FILE } from "../../store/directory/layout.ts";

/** An auxiliary field of a whole export of one store: `<directory id> <next sequence>`. */
export const ORIGIN_FIELD = "dkv-origin";
/** An AOF that dkv keeps has one file, which is a second name of its RDB file. */
export const AOF_BASE = "dkv.base.rdb";
export const AOF_MANIFEST = `file ${AOF_BASE} seq 1 type b\n`;
const EDGE_BYTES = 4096;

export interface KnownFilesParts {
  readonly config: Config;
  readonly fileSystem: FileSystem;
  readonly directory: string;
  /** The log's next sequence at the start; undefined if the store is not open. */
  readonly nextSequence?: number;
}

function bytesAt(file: File, offset: number): Buffer {
  const bytes = Buffer.alloc(EDGE_BYTES);
  return bytes.subarray(0, file.read(bytes, Math.max(0, offset)));
}

/** All methods throw DiskError. */
export class KnownFiles {
  readonly #parts: KnownFilesParts;
  readonly imports: ImportMarker;
  readonly exports: ExportMarker;

  constructor(parts: KnownFilesParts) {
    this.#parts = parts;
    this.imports = new ImportMarker(parts.fileSystem, parts.directory);
    this.exports = new ExportMarker(parts.fileSystem, parts.directory);
  }

  /** Without `dir`, Redis uses the working directory, and dkv ./data. */
  get places(): string[] {
    const { config, directory } = this.#parts;
    const isDefault = !config.isGiven("dir") && directory === config.get("dir");
    return isDefault ? [dirname(directory), directory] : [directory];
  }

  filesIn(place: string): RedisFiles[] {
    const { config, fileSystem } = this.#parts;
    return findRedisFiles(fileSystem, place, {
      dbfilename: config.getString("dbfilename")!,
      appenddirname: config.getString("appenddirname")!,
      appendfilename: config.getString("appendfilename")!,
    });
  }

  /** Returns the path of its one file if dkv has written it. */
  ownFileOf({ path, hasManifest }: RedisFiles): string | undefined {
    const { fileSystem, nextSequence = Infinity } = this.#parts;
    const base = hasManifest ? join(dirname(path), AOF_BASE) : path;
    if (!fileSystem.exists(path) || !fileSystem.exists(base)) return undefined;
    if (hasManifest && this.#read(path, (file) => `${bytesAt(file, 0)}`) !== AOF_MANIFEST)
      return undefined;
    if (this.exports.names(base)) return base;
    const sequence = this.sequenceIn(base) ?? -1;
    return sequence >= this.exports.sequence && sequence <= nextSequence ? base : undefined;
  }

  isUnread(files: RedisFiles): boolean {
    if (this.ownFileOf(files) !== undefined) return false;
    return this.imports.record.files?.includes(this.fingerprintOf(files)) !== true;
  }

  /** Returns the log's next sequence in an export of this store; undefined for any other file. */
  sequenceIn(path: string): number | undefined {
    const { fileSystem, directory } = this.#parts;
    const [id, sequence] = this.#read(path, headFieldsOf).get(ORIGIN_FIELD)?.split(" ") ?? [];
    if (id === undefined || !fileSystem.exists(join(directory, IDENTITY_FILE))) return undefined;
    return id === readIdentity(fileSystem, directory).directoryId ? Number(sequence) : undefined;
  }

  /** Leaves out the file that an interrupted save has added to an AOF. */
  fingerprintOf({ path, hasManifest }: RedisFiles): string {
    const folder = dirname(path);
    const names = hasManifest ? dataFilesIn(this.#parts.fileSystem, folder) : undefined;
    const paths = names?.filter((name) => name !== AOF_BASE).map((name) => join(folder, name));
    const hasher = new Bun.CryptoHasher("sha1");
    for (const each of paths?.sort() ?? [path])
      this.#read(each, (file) => {
        const size = file.size();
        hasher
          .update(`${size} `)
          .update(bytesAt(file, 0))
          .update(bytesAt(file, size - EDGE_BYTES));
      });
    return hasher.digest("hex");
  }

  /** Returns the time in an RDB file if that is earlier than the file system's, as in a copy. */
  writtenMsOf({ kind, path, modifiedMs }: RedisFiles): number {
    const seconds = kind === "rdb" ? Number(this.#read(path, headFieldsOf).get("ctime")) : 0;
    return Math.min(modifiedMs, 1000 * seconds || Infinity);
  }

  #read<T>(path: string, read: (file: File) => T): T {
    const file = this.#parts.fileSystem.open(path, "read");
    try {
      return read(file);
    } finally {
      file.close();
    }
  }
}
