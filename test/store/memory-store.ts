/** What stores in memory are opened with by tests that have sizes of their own. */

import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { openIndexes } from "../../src/search/index/indexes.ts";
import type { StoreOptions } from "../../src/store/store-options.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const KIB = 1024;

/** Nothing is synced by itself; what is fatal is thrown. */
export function memoryStoreOptions(fileSystem = new MemoryFileSystem()): StoreOptions {
  return {
    fileSystem,
    directory: "/data",
    clock: new SimulatedClock(1_700_000_000_000, true),
    executor: new InlineExecutor(fileSystem),
    random: new Uint8Array(24).fill(1),
    syncPolicy: "no",
    segmentBytes: 256 * KIB,
    segmentPoolBytes: 1024 * KIB,
    tuning: {},
    minFreeDiskBytes: () => 0,
    valueBytesMax: 64 * KIB,
    account: new MemoryAccount(8192 * KIB),
    onFatal: (error) => {
      throw error;
    },
    onCommitted: () => undefined,
    openIndexes,
    onRecovering: () => undefined,
  };
}
