/** A model of a large store: many tables in the last level, each with one key that has an expiry. */
import type { FileSystem } from "../../src/base/disk/file-system.ts";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import type { Lsm } from "../../src/lsm/lsm.ts";
import { Manifest } from "../../src/lsm/manifest/manifest.ts";
import { EMPTY_STATE } from "../../src/lsm/manifest/version-edit.ts";
import { DEFAULT_TABLE_OPTIONS } from "../../src/lsm/table/table-format.ts";
import { TableWriter } from "../../src/lsm/table/table-writer.ts";
import type { StorageExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf } from "../support/arena.ts";
import { openLsm } from "./lsm-support.ts";
import { plain, positionOfPlain, viewOf } from "./table-support.ts";

interface Place {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly executor: StorageExecutor;
}

export function openManyTables(place: Place, length: number): Lsm {
  const { fileSystem, directory } = place;
  fileSystem.makeDirectory(directory);
  const ids = { directory, firstTableId: 1, tableIdCount: 2 * length };
  const shape = { targetTableBytes: 1, partitions: 1, cuts: [], level: 6, clockMs: 0 };
  const writer = new TableWriter(fileSystem, { ...DEFAULT_TABLE_OPTIONS, ...ids, ...shape }, 0);
  const records = Array.from({ length }, (_, key) => {
    const { slot, hash } = queryOf(`${key}`);
    return plain({ slot, hash, key: `${key}`, value: "v".repeat(500), expiry: 1000 + key });
  });
  for (const record of records.sort((a, b) => positionOfPlain(a) - positionOfPlain(b)))
    writer.add(viewOf(record));
  const levels = EMPTY_STATE.levels.with(6, writer.finish());
  const state = { ...EMPTY_STATE, levels, flushedSequence: 2, nextTableId: 3 * length };
  Manifest.create(fileSystem, directory, { id: 1, state, bytesMax: 0 }).close();
  const tuning = { level0Trigger: 12 };
  return openLsm({ ...place, tuning, compression: () => "none" }).lsm;
}

/** Flushes the deletion of some keys. While space is short, each of their tables is then rewritten. */
export async function flushDeletions(lsm: Lsm, first: number, count: number): Promise<void> {
  const arena = new ArenaBuilder(lsm.flushedSequence, 64 * count);
  for (let key = first; key < first + count; key++)
    arena.add({ type: RecordType.TOMBSTONE, key: `${key}` });
  await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
}

/** Does what each second and INFO ask of the tables. */
export function lookAtTables(lsm: Lsm, nowMs: number): unknown {
  lsm.maintain("short");
  return [lsm.info, lsm.expiring(nowMs), lsm.sweeps.next(nowMs)];
}
