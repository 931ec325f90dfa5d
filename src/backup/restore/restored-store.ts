/** Counts and changes the data of a restore before any server sees it. The store replays the whole log for that. */

import type { Clock } from "../../base/clock.ts";
import { MemoryAccount } from "../../base/memory/memory-account.ts";
import { firstSlotOf, SYSTEM_DATABASE } from "../../base/slots/database.ts";
import { InlineExecutor } from "../../lsm/worker/storage-executor.ts";
import { openIndexes } from "../../search/index/indexes.ts";
import { readIdentity, slotHashOf } from "../../store/directory/identity.ts";
import type { FeedSource } from "../../store/log/feed-sources.ts";
import { openStore } from "../../store/open-store.ts";
import type { Store } from "../../store/store.ts";
import type { DirectoryPlace } from "./restore-directory.ts";

const MIB = 1024 * 1024;
const SEGMENT_COUNT = 4;
const CACHE_BYTES = 8 * MIB;
const TABLE_MEMORY_BYTES = 32 * MIB;
const OPEN_TABLES_MAX = 128;

export interface RestoredPlace extends DirectoryPlace {
  readonly clock: Clock;
  /** As RestoredSet has it. */
  readonly segmentBytes: number;
  /** Called after each file of the log that is replayed. */
  onRecovering?(doneBytes: number, totalBytes: number): void;
}

/** Runs `action` with the store as a writer. What it has written is durable when this resolves. */
export async function withRestoredStore<T>(
  place: RestoredPlace,
  action: (store: Store) => Promise<T>,
): Promise<T> {
  const { fileSystem, directory, clock, segmentBytes } = place;
  const failure = Promise.withResolvers<never>();
  // Recovery reports a fault here, and rejects with it too.
  failure.promise.catch(() => undefined);
  const { store } = await openStore({
    fileSystem,
    directory,
    clock,
    segmentBytes,
    isRestoring: true,
    executor: new InlineExecutor(fileSystem),
    random: new Uint8Array(0),
    slotHash: slotHashOf(readIdentity(fileSystem, directory)),
    syncPolicy: "no",
    segmentPoolBytes: SEGMENT_COUNT * segmentBytes,
    tuning: {
      cacheBytes: CACHE_BYTES,
      tableMemoryBytes: TABLE_MEMORY_BYTES,
      openTablesMax: OPEN_TABLES_MAX,
    },
    minFreeDiskBytes: () => 0,
    account: new MemoryAccount(8 * segmentBytes),
    valueBytesMax: 0,
    onFatal: failure.reject,
    onDamage: failure.reject,
    onCommitted: () => undefined,
    openIndexes,
    onRecovering: (done, total) => place.onRecovering?.(done, total),
  });
  return await Promise.race([failure.promise, action(store).finally(() => store.close())]);
}

/** Returns the number of keys in all databases. As in DBSIZE, an expired key counts until it is removed. */
export async function countKeys(store: Store): Promise<number> {
  const bySlot = await store.databases.countBySlot();
  return bySlot.subarray(0, firstSlotOf(SYSTEM_DATABASE)).reduce((sum, keys) => sum + keys, 0);
}

/**
 * Ends the feeds that the log has recorded, after a call of `onFeed` with each. Otherwise the server of a drill would connect to the original's master,
 * whose next copy would replace the restored keys; and it would refuse writes, and remove no expired key.
 */
export async function endFeeds(store: Store, onFeed: (feed: FeedSource) => void): Promise<void> {
  for (const feed of store.feeds.sources.all) {
    onFeed(feed);
    await store.runUnit(() => void store.feeds.close(feed.name));
  }
}
