/**
 * The files that tell whether a directory's data came from Redis's files (migration/load/first-start.ts). Both have one line of JSON:
 * the identity's `directoryId`, and an ImportRecord.
 *
 *     IMPORTING   an import has begun: the store has only a part of the data, and must not be served
 *     IMPORTED    the same file, renamed when all data was durable; or that of a start with `replicaof`
 *
 * During an import the identity has at least FEED_FORMAT, so a version that does not know IMPORTING refuses the directory.
 */

import { z } from "zod";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { readConfirmedFile, replaceSmallFile } from "../../base/disk/whole-files.ts";
import { StartupError } from "../../base/errors.ts";
import { FEED_FORMAT, WRITTEN_FORMAT } from "../../base/record/formats.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import {
  type Identity,
  newIdentity,
  openIdentity,
  readIdentity,
  writeIdentity,
} from "./identity.ts";
import {
  dataFilesIn,
  EXPORTED_FILE,
  IDENTITY_FILE,
  IMPORTED_FILE,
  IMPORTING_FILE,
  removeParts,
  STORE_FOLDERS,
} from "./layout.ts";
import { refuseOtherStamps, removeStamps } from "./stamps.ts";

/** So many bytes of IMPORTING have the id of the directory. */
const NAMING_BYTES = 64;
const MARKER_BYTES_MAX = 8192;

const recordSchema = z.looseObject({
  /** The path of the files that were imported, or that a master has superseded. */
  source: z.string().optional(),
  /** The fingerprints of all of Redis's files at that time. dkv 0.14 and older wrote none. */
  files: z.array(z.string()).optional(),
  /** The log's next sequence after the import. */
  sequence: z.int().optional(),
  /** The last address of the directive `replicaof` that the directory has followed. */
  master: z.string().optional(),
});

export type ImportRecord = z.infer<typeof recordSchema>;

export class ImportMarker {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;

  constructor(fileSystem: FileSystem, directory: string) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
  }

  get isImporting(): boolean {
    return this.#has(IMPORTING_FILE);
  }

  get isImported(): boolean {
    return this.#has(IMPORTED_FILE);
  }

  /** Whether a store was made here, even if only a part of it is left. */
  get hasStore(): boolean {
    const hasFiles = (folder: string) =>
      dataFilesIn(this.#fileSystem, this.#path(folder)).length > 0;
    return this.#has(IDENTITY_FILE) || STORE_FOLDERS.some(hasFiles);
  }

  /** When the import of the store began. REQUIRES: isImported. */
  get importedMs(): number {
    return this.#fileSystem.status(this.#path(IMPORTED_FILE)).modifiedMs;
  }

  /** Empty if nothing was imported, or the file cannot be understood. */
  get record(): ImportRecord {
    if (!this.isImported) return {};
    try {
      return (
        recordSchema.safeParse(JSON.parse(`${this.#startOf(IMPORTED_FILE, MARKER_BYTES_MAX)}`))
          .data ?? {}
      );
    } catch (error) {
      if (error instanceof SyntaxError) return {};
      throw error;
    }
  }

  /** Adds to the record of IMPORTED, durably. REQUIRES: not isImporting. */
  remember(more: ImportRecord): void {
    const before = this.record;
    const record = { ...before, ...more };
    if (!Bun.deepEquals(record, before))
      replaceSmallFile(this.#fileSystem, this.#path(IMPORTED_FILE), `${JSON.stringify(record)}\n`);
  }

  /** Gives the directory an identity if it has none, and marks it durably. `random` has 24 random bytes. REQUIRES: no data. */
  begin(record: ImportRecord, random: Uint8Array, slotHash: SlotHash): void {
    const fileSystem = this.#fileSystem;
    if (this.isImported) this.#remove(IMPORTED_FILE);
    if (this.#has(EXPORTED_FILE)) this.#remove(EXPORTED_FILE);
    const identity = this.#has(IDENTITY_FILE)
      ? openIdentity(fileSystem, this.#directory, random, slotHash)
      : newIdentity(random, slotHash);
    const text = `${JSON.stringify({ directoryId: identity.directoryId, ...record })}\n`;
    // The marker comes first: that of a discarded import names another identity.
    replaceSmallFile(fileSystem, this.#path(IMPORTING_FILE), text);
    const format = Math.max(identity.format, WRITTEN_FORMAT);
    writeIdentity(fileSystem, this.#directory, { ...identity, format });
  }

  /** REQUIRES: all data is durable. */
  finish(): void {
    this.#fileSystem.rename(this.#path(IMPORTING_FILE), this.#path(IMPORTED_FILE));
    this.#fileSystem.syncDirectory(this.#directory);
  }

  /**
   * Deletes the store of an import that has not finished. Beside an earlier format it deletes IMPORTING instead: begin() has
   * crashed, and an older version may have written since. Throws StartupError for any other store. REQUIRES: isImporting; the store is closed.
   */
  discardUnfinished(): void {
    if (this.hasStore) this.#discardStore();
    if (!this.hasStore) removeStamps({ fileSystem: this.#fileSystem, directory: this.#directory });
  }

  #discardStore(): void {
    const fileSystem = this.#fileSystem;
    refuseOtherStamps({ fileSystem, directory: this.#directory });
    const hasIdentity = this.#has(IDENTITY_FILE);
    const identity = hasIdentity ? readIdentity(fileSystem, this.#directory) : undefined;
    if (identity !== undefined && identity.format < FEED_FORMAT) {
      this.#remove(IMPORTING_FILE);
      return;
    }
    if (identity === undefined || this.isImported || !this.#names(identity))
      throw new StartupError(
        `${this.#directory} has the file ${IMPORTING_FILE} beside data that is not of that import, as after one copy over another. If the data is complete, remove ${IMPORTING_FILE}. To import again, remove ${IDENTITY_FILE}, ${STORE_FOLDERS.join(" and ")}`,
      );
    removeParts(fileSystem, this.#directory, "store");
  }

  /** Leaves the directory without a store and a marker. REQUIRES: the store is closed. */
  cancel(): void {
    this.discardUnfinished();
    this.#remove(IMPORTING_FILE);
  }

  #names({ directoryId }: Identity): boolean {
    return this.#startOf(IMPORTING_FILE, NAMING_BYTES).includes(directoryId);
  }

  #startOf(name: string, bytesMax: number): Buffer {
    return readConfirmedFile(this.#fileSystem, this.#path(name), bytesMax);
  }

  #remove(name: string): void {
    this.#fileSystem.remove(this.#path(name));
    this.#fileSystem.syncDirectory(this.#directory);
  }

  #has(name: string): boolean {
    return this.#fileSystem.exists(this.#path(name));
  }

  #path(name: string): string {
    return `${this.#directory}/${name}`;
  }
}
