/**
 * The manifest: the log of version edits. `CURRENT` names the one in use.
 *
 *   MANIFEST-000007:  record*
 *   record:           payload length u32 LE | XXH64 of the payload u64 LE | payload (JSON, version-edit.ts)
 *   CURRENT:          "MANIFEST-000007\n"
 *
 * The first record is a snapshot. A new manifest is written whole and synced, then CURRENT is replaced by
 * write, sync, rename, directory sync. A last record that is cut short or does not match its checksum, with
 * nothing after it, is a write that never finished: it is ignored. Anything else is corruption, by offset.
 * Only the other files show if that record was once whole: then a table or log that the earlier state needs is gone.
 *
 * The manifest of a copy ends with an edit without any content if its counts are a guess (recount.ts). Older versions ignore that.
 */
import { xxh64 } from "../../base/bytes/checksum.ts";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { hasContent, readConfirmedFile, removeIfPresent } from "../../base/disk/whole-files.ts";
import { CorruptionError, fitsDisk, isBadSector } from "../../base/errors.ts";
import {
  applyEdit,
  decodeEdit,
  EMPTY_STATE,
  encodeEdit,
  snapshotEdit,
  type VersionEdit,
  type VersionState,
} from "./version-edit.ts";

export const CURRENT = "CURRENT";
const CURRENT_TEMPORARY = "CURRENT.tmp";
const MANIFEST_PATTERN = /^MANIFEST-(\d{6,15})$/;
const RECORD_HEADER_BYTES = 12;
/** Bounds what a broken length can make recovery allocate: a million tables fit. */
const EDIT_BYTES_MAX = 512 * 1024 * 1024;
const EDIT_BYTES_MIN = '{"added":[],"removed":[]}'.length;
/** A manifest may grow to this many times its snapshot, whatever its limit, or it would be rewritten at each edit. */
const GROWTH_MIN = 4;
const VERIFIED_BYTES = 256 * 1024;
const CURRENT_BYTES_MAX = 64;
const LOST_EDIT =
  "the last edit of the manifest is damaged, and the files that it replaced are gone";

/** Blocks for the next edits, so that FLUSHALL can free a disk that has none left. */
const AHEAD_BYTES = 32 * 1024;
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true });

export function manifestName(id: number): string {
  return `MANIFEST-${String(id).padStart(6, "0")}`;
}

/** Whether a file of this name belongs to the manifest's machinery. */
export function isManifestFile(name: string): boolean {
  return MANIFEST_PATTERN.test(name) || name === CURRENT || name === CURRENT_TEMPORARY;
}

export function encodeManifestRecord(edit: VersionEdit): Uint8Array {
  const payload = encoder.encode(encodeEdit(edit));
  const bytes = new Uint8Array(RECORD_HEADER_BYTES + payload.length);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, payload.length, true);
  view.setBigUint64(4, xxh64(payload), true);
  bytes.set(payload, RECORD_HEADER_BYTES);
  return bytes;
}

/** Returns a whole manifest for another directory. */
export function encodeCopy(state: VersionState, hasGuessedCounts: boolean): Uint8Array {
  const snapshot = encodeManifestRecord(snapshotEdit(state));
  if (!hasGuessedCounts) return snapshot;
  return Buffer.concat([snapshot, encodeManifestRecord({ added: [], removed: [] })]);
}

/** The state that the bytes of a manifest add up to. Throws CorruptionError. */
export function decodeManifest(bytes: Uint8Array, path: string): VersionState {
  return decodeRecords(bytes, path).state;
}

interface ManifestContent {
  readonly state: VersionState;
  readonly hasGuessedCounts: boolean;
  /** Undefined unless the last record was ignored. The error to throw if files show that its edit was carried out. */
  readonly lostEdit: CorruptionError | undefined;
}

function decodeRecords(bytes: Uint8Array, path: string): ManifestContent {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let state: VersionState | undefined;
  let hasGuessedCounts = false;
  let offset = 0;
  while (offset < bytes.length) {
    const payload = payloadAt(bytes, view, offset, path);
    if (payload === undefined) break;
    const edit = decodeEdit(decodeText(payload, path, offset));
    if (typeof edit === "string") throw new CorruptionError(`bad edit: ${edit}`, { path, offset });
    const next = applyEdit(state ?? EMPTY_STATE, edit);
    if (typeof next === "string") throw new CorruptionError(`edit ${next}`, { path, offset });
    state = next;
    hasGuessedCounts = payload.length === EDIT_BYTES_MIN;
    offset += RECORD_HEADER_BYTES + payload.length;
  }
  // The snapshot was synced before CURRENT named the file, so it cannot be a torn write.
  if (state === undefined)
    throw new CorruptionError("manifest has no snapshot", { path, offset: 0 });
  const isWhole = offset === bytes.length;
  return {
    state,
    hasGuessedCounts,
    lostEdit: isWhole ? undefined : new CorruptionError(LOST_EDIT, { path, offset }),
  };
}

/** The record's payload; undefined for a torn last record. */
function payloadAt(
  bytes: Uint8Array,
  view: DataView,
  offset: number,
  path: string,
): Uint8Array | undefined {
  const payload = validPayloadAt(bytes, view, offset);
  if (payload !== undefined) return payload;
  // Appends are synced one by one, so whatever a broken record holds, a valid one after it proves that it was
  // once whole. JSON text never looks like a plausible length, so the search is cheap.
  for (let next = offset + 1; next < bytes.length; next++) {
    if (validPayloadAt(bytes, view, next) === undefined) continue;
    throw new CorruptionError("edit does not match its checksum", { path, offset });
  }
  return undefined;
}

function validPayloadAt(bytes: Uint8Array, view: DataView, offset: number): Uint8Array | undefined {
  const left = bytes.length - offset - RECORD_HEADER_BYTES;
  if (left < EDIT_BYTES_MIN) return undefined;
  const length = view.getUint32(offset, true);
  if (length < EDIT_BYTES_MIN || length > left || length > EDIT_BYTES_MAX) return undefined;
  const start = offset + RECORD_HEADER_BYTES;
  const payload = bytes.subarray(start, start + length);
  return xxh64(payload) === view.getBigUint64(offset + 4, true) ? payload : undefined;
}

function decodeText(payload: Uint8Array, path: string, offset: number): string {
  try {
    return decoder.decode(payload);
  } catch (cause) {
    throw new CorruptionError("edit is not UTF-8", { path, offset, cause });
  }
}

/** The manifest that CURRENT names, or undefined in a new directory. Throws CorruptionError. */
export function readManifest(
  fileSystem: FileSystem,
  directory: string,
): (ManifestContent & { id: number }) | undefined {
  const currentPath = `${directory}/${CURRENT}`;
  if (!fileSystem.exists(currentPath)) {
    // CURRENT is never removed: a manifest without it lost its directory, not a fresh start.
    const orphan = fileSystem.list(directory).find((name) => name.endsWith(".table"));
    if (orphan === undefined) return undefined;
    throw new CorruptionError(`CURRENT is missing beside ${orphan}`, { path: currentPath });
  }
  const text = new TextDecoder().decode(
    readConfirmedFile(fileSystem, currentPath).subarray(0, CURRENT_BYTES_MAX),
  );
  const match = MANIFEST_PATTERN.exec(text.trimEnd());
  if (match === null || !text.endsWith("\n")) {
    throw new CorruptionError("CURRENT does not name a manifest", { path: currentPath, offset: 0 });
  }
  const path = `${directory}/${match[0]}`;
  if (!fileSystem.exists(path)) {
    throw new CorruptionError(`${match[0]}, which CURRENT names, is missing`, { path });
  }
  return { id: Number(match[1]), ...decodeRecords(readConfirmedFile(fileSystem, path), path) };
}

/**
 * Puts the manifest that readManifest() has read on stable storage; needs no room. Its last edit may never have got there,
 * whatever the system shows: after a sync that has failed another one alone does nothing.
 */
export function secureManifest(fileSystem: FileSystem, directory: string, id: number): void {
  const path = `${directory}/${manifestName(id)}`;
  const bytes = readConfirmedFile(fileSystem, path);
  const file = fileSystem.open(path, "read-write");
  try {
    file.write(bytes, 0);
    file.sync();
  } finally {
    file.close();
  }
  fileSystem.syncDirectory(directory);
}

/** The manifest in use: appends edits, and starts a new file when this one grows long and the disk has room. */
export class Manifest {
  readonly #fileSystem: FileSystem;
  readonly #directory: string;
  readonly #bytesMax: number;
  #file: File;
  #id: number;
  #bytes: number;
  #rollBytes: number;
  /** CRC-32 of all that has been written to the file. */
  #sum = 0;

  private constructor(
    fileSystem: FileSystem,
    directory: string,
    bytesMax: number,
    id: number,
    mode: "create" | "read",
  ) {
    this.#fileSystem = fileSystem;
    this.#directory = directory;
    this.#bytesMax = bytesMax;
    this.#id = id;
    this.#file = fileSystem.open(`${directory}/${manifestName(id)}`, mode);
    this.#bytes = 0;
    this.#rollBytes = bytesMax;
  }

  /**
   * Starts manifest `id` with a snapshot of `state` and makes it the current one. Throws DiskFullError, and then the old one
   * still is.
   */
  static create(
    fileSystem: FileSystem,
    directory: string,
    options: { id: number; state: VersionState; bytesMax: number },
  ): Manifest {
    const manifest = new Manifest(fileSystem, directory, options.bytesMax, options.id, "create");
    try {
      for (const file of manifest.#begin(options.state)) {
        if (file === "directory") fileSystem.syncDirectory(directory);
        else file.sync();
      }
    } catch (error) {
      manifest.close();
      throw error;
    }
    return manifest;
  }

  /** Keeps the current manifest `id` without a write. The first edit starts a new file, since this one may end with a torn edit. */
  static keep(
    fileSystem: FileSystem,
    directory: string,
    options: { id: number; bytesMax: number },
  ): Manifest {
    const manifest = new Manifest(fileSystem, directory, options.bytesMax, options.id, "read");
    manifest.#bytes = Number.POSITIVE_INFINITY;
    return manifest;
  }

  /** True from keep(), or from the finding of damage, until the next edit. */
  get isKept(): boolean {
    return this.#bytes === Number.POSITIVE_INFINITY;
  }

  get id(): number {
    return this.#id;
  }

  get path(): string {
    return this.#file.path;
  }

  /** Returns true if the disk has room for append(). `state` is the one before the edit. */
  hasRoomFor(edit: VersionEdit, state: VersionState): boolean {
    const { length } = encodeManifestRecord(edit);
    if (this.#bytes <= this.#rollBytes) return this.#allocate(length);
    const files: File[] = [];
    const fits = fitsDisk(() => {
      for (const name of [manifestName(this.#id + 1), CURRENT_TEMPORARY])
        files.push(this.#fileSystem.open(`${this.#directory}/${name}`, "create"));
      files[0]!.allocate?.(
        0,
        encodeManifestRecord(snapshotEdit(state)).length + length + AHEAD_BYTES,
      );
    });
    // The files stay for the roll, and a start removes them.
    for (const file of files) file.close();
    return fits;
  }

  #allocate(bytes: number): boolean {
    return fitsDisk(() => this.#file.allocate?.(this.#bytes, this.#bytes + bytes));
  }

  /** Resolves once the edit, which led to `state`, is on stable storage. One call at a time. */
  async append(edit: VersionEdit, state: VersionState): Promise<void> {
    if (this.isKept || (this.#bytes > this.#rollBytes && this.hasRoomFor(edit, state))) {
      await this.#roll(state);
      return;
    }
    const bytes = encodeManifestRecord(edit);
    this.#file.write(bytes, this.#bytes);
    this.#sum = Bun.hash.crc32(bytes, this.#sum);
    this.#bytes += bytes.length;
    this.#allocate(AHEAD_BYTES);
    await this.#file.syncAsync();
  }

  /** Returns false if this file or CURRENT is damaged. The next edit then starts a new one. REQUIRES: no append() runs. */
  async verify(): Promise<boolean> {
    if (this.isKept) return true;
    const current = `${this.#directory}/${CURRENT}`;
    const isNamed = hasContent(this.#fileSystem, current, `${manifestName(this.#id)}\n`);
    if (isNamed && this.#fileSystem.exists(this.path) && (await this.#hasOwnBytes())) return true;
    this.#bytes = Number.POSITIVE_INFINITY;
    return false;
  }

  async #hasOwnBytes(): Promise<boolean> {
    const piece = new Uint8Array(Math.min(this.#bytes, VERIFIED_BYTES));
    this.#file.dropCached?.();
    try {
      for (let at = 0, sum = 0; ;) {
        const count = await this.#file.readAsync(piece, at);
        if (count === 0) return at === this.#bytes && sum === this.#sum;
        sum = Bun.hash.crc32(piece.subarray(0, count), sum);
        at += count;
      }
    } catch (error) {
      if (isBadSector(error)) return false;
      throw error;
    }
  }

  close(): void {
    this.#file.close();
  }

  /** Writes the snapshot and CURRENT. The caller syncs what is yielded before it continues. */
  *#begin(state: VersionState): Generator<File | "directory", void, void> {
    const bytes = encodeManifestRecord(snapshotEdit(state));
    this.#file.write(bytes, 0);
    this.#sum = Bun.hash.crc32(bytes);
    this.#bytes = bytes.length;
    this.#rollBytes = Math.max(this.#bytesMax, GROWTH_MIN * bytes.length);
    yield this.#file;
    const temporary = `${this.#directory}/${CURRENT_TEMPORARY}`;
    const current = this.#fileSystem.open(temporary, "create");
    try {
      current.write(encoder.encode(`${manifestName(this.#id)}\n`), 0);
      yield current;
    } finally {
      current.close();
    }
    this.#allocate(AHEAD_BYTES);
    // The manifest's own name must be durable before CURRENT can name it.
    yield "directory";
    this.#fileSystem.rename(temporary, `${this.#directory}/${CURRENT}`);
    yield "directory";
  }

  async #roll(state: VersionState): Promise<void> {
    const old = this.#file;
    this.#id += 1;
    this.#file = this.#fileSystem.open(`${this.#directory}/${manifestName(this.#id)}`, "create");
    for (const file of this.#begin(state)) {
      if (file === "directory") await this.#fileSystem.syncDirectoryAsync(this.#directory);
      else await file.syncAsync();
    }
    old.close();
    removeIfPresent(this.#fileSystem, old.path);
    await this.#fileSystem.syncDirectoryAsync(this.#directory);
  }
}
