/**
 * A snapshot: a data directory with all that a running store has committed, and nothing else.
 *
 *     IDENTITY, wal/EPOCHS, tables/CURRENT, the manifest     written from memory
 *     tables, and the log before the last committed frame    hard links, since these files no longer change
 *     the log's file with that frame                         copied up to its end
 *
 * The names are taken within one turn. A file that cannot be linked is opened then, and copied afterwards. Nothing is synced.
 */

import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { readSmallFile, writeSmallFile } from "../../base/disk/whole-files.ts";
import { CorruptionError } from "../../base/errors.ts";
import { CURRENT, encodeManifestRecord } from "../../lsm/manifest/manifest.ts";
import { snapshotEdit } from "../../lsm/manifest/version-edit.ts";
import { EPOCHS_FILE } from "../../wal/epoch-runs.ts";
import { segmentFileName } from "../../wal/segment.ts";
import type { StoreParts } from "../store-parts.ts";
import { CHECKPOINT_MANIFEST, checkpointTables } from "./checkpoint.ts";
import { IDENTITY_FILE } from "./layout.ts";

const COPY_BYTES = 1 << 20;

/** `name` is relative to the directory. `bytes` of a file that may still grow are its first ones. */
export type SnapshotFile =
  | { readonly name: string; readonly content: Uint8Array }
  | { readonly name: string; readonly bytes: number; readonly isFinal: boolean };

export function snapshotFilesOf({ lsm, log, pipeline, options }: StoreParts): SnapshotFile[] {
  const { fileSystem, directory } = options;
  const { state, release } = lsm.snapshot();
  release();
  const { segment: last, end } = pipeline.committedPlace;
  const small = [IDENTITY_FILE, `wal/${EPOCHS_FILE}`].filter((name) =>
    fileSystem.exists(`${directory}/${name}`),
  );
  return [
    ...small.map((name) => ({ name, content: readSmallFile(fileSystem, `${directory}/${name}`) })),
    { name: `tables/${CURRENT}`, content: Buffer.from(`${CHECKPOINT_MANIFEST}\n`) },
    { name: `tables/${CHECKPOINT_MANIFEST}`, content: encodeManifestRecord(snapshotEdit(state)) },
    ...checkpointTables(state).map(({ name, bytes }) => ({
      name: `tables/${name}`,
      bytes,
      isFinal: true,
    })),
    ...log.segments
      .filter(({ number }) => number <= last)
      .map(({ number, writtenEnd }) => ({
        name: `wal/${segmentFileName(number)}`,
        bytes: number < last ? writtenEnd : Math.min(end, writtenEnd),
        isFinal: number < last,
      })),
  ];
}

export interface SnapshotEffects {
  readonly fileSystem: FileSystem;
  /** The store's directory, and the new one. */
  readonly from: string;
  readonly to: string;
  /** Returns false if the file cannot get a second name. */
  tryLink(from: string, to: string): boolean;
  /** Called with the bytes that are still to be copied, before each piece of them. May throw. */
  onCopy(leftBytes: number): void;
}

/** REQUIRES: the call is in the turn that has listed the `files`. */
export async function writeSnapshot(
  files: readonly SnapshotFile[],
  effects: SnapshotEffects,
): Promise<void> {
  const { fileSystem, from, to } = effects;
  const copies: { source: File; path: string; bytes: number }[] = [];
  try {
    for (const folder of ["wal", "tables"]) fileSystem.makeDirectory(`${to}/${folder}`);
    for (const file of files) {
      const [source, path] = [`${from}/${file.name}`, `${to}/${file.name}`];
      if ("content" in file) writeSmallFile(fileSystem, path, file.content, "unsynced");
      else if (!file.isFinal || !effects.tryLink(source, path))
        copies.push({ source: fileSystem.open(source, "read"), path, bytes: file.bytes });
    }
    let leftBytes = copies.reduce((sum, { bytes }) => sum + bytes, 0);
    for (const { source, path, bytes } of copies) {
      await copy(source, fileSystem.open(path, "create"), bytes, (done) =>
        effects.onCopy(leftBytes - done),
      );
      leftBytes -= bytes;
    }
  } finally {
    for (const { source } of copies) source.close();
  }
}

/** Closes `target`. */
async function copy(source: File, target: File, bytes: number, onPiece: (done: number) => void) {
  const piece = Buffer.allocUnsafe(Math.min(bytes, COPY_BYTES));
  try {
    for (let offset = 0; offset < bytes;) {
      onPiece(offset);
      const count = await source.readAsync(piece.subarray(0, bytes - offset), offset);
      if (count === 0)
        throw new CorruptionError("file is cut short", { path: source.path, offset });
      target.write(piece.subarray(0, count), offset);
      offset += count;
    }
  } finally {
    target.close();
  }
}
