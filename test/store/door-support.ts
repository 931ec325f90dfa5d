/** A store in memory whose records the test writes itself, and log files whose frames it changes. */

import { spyOn } from "bun:test";
import type { FileSystem } from "../../src/base/file-system.ts";
import { InlineExecutor } from "../../src/lsm/storage-executor.ts";
import { type CheckReport, checkDirectory } from "../../src/store/check/check-directory.ts";
import { Records } from "../../src/store/records.ts";
import type { Store } from "../../src/store/store.ts";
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

export async function openOn(fileSystem: FileSystem): Promise<Store> {
  const { store } = await openStore({
    ...memoryStoreOptions(),
    fileSystem,
    executor: new InlineExecutor(fileSystem),
    segmentBytes: MIB,
    segmentPoolBytes: 4 * MIB,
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
    store.put(bytes, 0, bytes.length, 0);
  });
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
