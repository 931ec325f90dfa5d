/** A store in memory whose records the test writes itself, also those that only dkv 0.2.0 took. */

import { spyOn } from "bun:test";
import type { FileSystem } from "../../src/base/disk/file-system.ts";
import {
  CHUNK_SUB_KEY_BYTES,
  RECORD_HEADER_BYTES,
  RecordType,
  recordBytes,
} from "../../src/base/record/record.ts";
import * as form from "../../src/base/record/record-form.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { type CheckReport, checkDirectory } from "../../src/store/check/check-directory.ts";
import { Records } from "../../src/store/records/records.ts";
import type { Store } from "../../src/store/store.ts";
import type { ReplicationStart } from "../../src/store/store-options.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { type DiskImage, TracedFileSystem } from "../support/traced-file-system.ts";
import { memoryStoreOptions } from "./memory-store.ts";

export const DIRECTORY = "/data";
const MIB = 1024 * 1024;

export class Disk extends TracedFileSystem<undefined> {
  constructor(image: DiskImage = new Map()) {
    super(image, () => undefined);
  }
}

export async function openOn(
  fileSystem: FileSystem,
  replication?: ReplicationStart,
): Promise<Store> {
  const { store } = await openStore({
    ...memoryStoreOptions(),
    fileSystem,
    executor: new InlineExecutor(fileSystem),
    segmentBytes: MIB,
    segmentPoolBytes: 8 * MIB,
    ...(replication === undefined ? {} : { replication }),
  });
  return store;
}

export function checkOf(fileSystem: FileSystem): CheckReport {
  return checkDirectory({ fileSystem, directory: DIRECTORY, onProgress: () => undefined });
}

/** A store shows its Records to no caller, but passes this call on to it. */
export function recordsOf(store: Store): Records {
  let found: Records | undefined;
  const spy = spyOn(Records.prototype, "beginBatch").mockImplementation(function (this: Records) {
    found = this;
  });
  store.beginBatch();
  spy.mockRestore();
  return found!;
}

/** Runs one unit in a frame of its own. */
export async function inFrame(store: Store, action: (records: Records) => void): Promise<void> {
  const records = recordsOf(store);
  await store.runUnit(() => action(records));
  store.pipeline.endTurn();
}

export function put(
  store: Store,
  key: string | Buffer,
  value: string | Buffer,
  database = 0,
): Promise<void> {
  const [name, bytes] = [Buffer.from(key), Buffer.from(value)];
  return inFrame(store, () => {
    store.database = database;
    store.select(name, 0, name.length);
    store.strings.put(bytes, 0, bytes.length, 0);
  });
}

/**
 * Writes the keys "first", `key` and "last" in one frame, and returns its index. `key` is longer than 65,535 bytes, and gets
 * records of `types` as dkv 0.2.0 wrote them: with the high bits of its length in the length of the sub-key.
 */
export async function putOverlongKey(
  store: Store,
  key: string,
  types: readonly number[] = [RecordType.PACKED],
): Promise<number> {
  const { log, memtable, counts } = partsOf(store);
  const name = Buffer.from(key);
  const subKey = Buffer.alloc(CHUNK_SUB_KEY_BYTES);
  const valueBytes = 72;
  const putShort = (records: Records, text: string): void => {
    records.select(Buffer.from(text), 0, text.length);
    records.append(RecordType.VALUE, 0, name, 0, 1, 0);
  };
  const unchecked = spyOn(form, "findMalformed").mockReturnValue(undefined);
  await inFrame(store, (records) => {
    putShort(records, "first");
    records.select(name, 0, name.length);
    for (const type of types) {
      const subKeyBytes = type === RecordType.CHUNK ? subKey.length : 0;
      records.selectPart(subKey, 0, subKeyBytes);
      const length = recordBytes(0, name.length, subKeyBytes, valueBytes);
      const offset = log.reserve(length);
      const { bytes, words } = log.active;
      bytes.fill(0, offset, offset + length).set(name, offset + RECORD_HEADER_BYTES);
      const header = [
        type | (records.slot << 16),
        records.query.hash,
        valueBytes,
        name.length | (subKeyBytes << 16),
      ];
      words.set(header, offset >>> 2);
      memtable.insertUnindexed(offset);
    }
    counts.add(records.slot, 1);
    putShort(records, "last");
  }).finally(() => unchecked.mockRestore());
  return log.openIndex - 1;
}

export async function has(store: Store, key: string | Buffer, database = 0): Promise<boolean> {
  const name = Buffer.from(key);
  let isFound = false;
  await store.runUnit(() => {
    store.database = database;
    store.select(name, 0, name.length);
    isFound = store.findAny();
  });
  return isFound;
}

/** Overwrites the key "filler" until the log has begun another segment. */
export async function fillSegment(store: Store): Promise<void> {
  const { log } = partsOf(store);
  const { number } = log.active;
  while (log.active.number === number) await put(store, "filler", Buffer.alloc(32_000));
}

/** Puts all that has been written into tables. */
export async function flushAll(store: Store): Promise<void> {
  await fillSegment(store);
  await partsOf(store).segments.flush();
}
