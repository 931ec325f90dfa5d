/**
 * `repair --give-up-blocks`: makes a standalone directory sound again, at the price of the keys that need a damaged block.
 *
 *     list the lost keys, on an overlay ─► delete them through the log ─► flush ─► drop the blocks, by one new manifest
 *
 * The deletions are ordinary writes, so search indexes follow. The blocks stay until the last step: after a crash each lost
 * key is deleted or still fails, and the same command finishes the work.
 */

import { latin1Of } from "../../base/bytes/bytes.ts";
import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { OverlayFileSystem } from "../../base/disk/overlay-file-system.ts";
import { DiskFullError, StartupError } from "../../base/errors.ts";
import {
  databaseOfQualified,
  keyOfQualified,
  qualifiedKey,
  SYSTEM_DATABASE,
  spaceOfSlot,
} from "../../base/slots/database.ts";
import { LOST_MARK } from "../../lsm/corruption.ts";
import { TUNING_BOUNDS } from "../../lsm/tuning.ts";
import { nameInSlot } from "../../search/index/index-trees.ts";
import { indexesOf, openIndexes } from "../../search/index/indexes.ts";
import { isLabelledSeries, LABELS_KEY } from "../../search/index/label-index.ts";
import { toolStoreOptions } from "../../store/open-read-only.ts";
import { type OpenedStore, openStore } from "../../store/open-store.ts";
import {
  type DamagedTable,
  findDamagedTables,
  withZeroedDamage,
} from "../../store/repair/damaged-tables.ts";
import { dropBlocks, visitRemaining } from "../../store/repair/drop-blocks.ts";
import { LostKeys } from "../../store/repair/lost-keys.ts";
import type { RepairedDirectory } from "../../store/repair/plan-cut.ts";
import { slotsOfDamage, spaceOfDamage } from "../../store/repair/unreadable.ts";
import type { Store } from "../../store/store.ts";

const ROOM_CHECK_MS = 1000;
const LABELS = qualifiedKey(SYSTEM_DATABASE, `${LABELS_KEY}`);

export interface BlockPlan {
  readonly directory: RepairedDirectory;
  readonly damaged: readonly DamagedTable[];
  /** The keys of clients, qualified by their key spaces. */
  readonly keys: readonly string[];
  readonly losesLabels: boolean;
}

/** Returns undefined if there is nothing to give up. Writes only to the empty directory `scratch`. Throws StartupError to refuse. */
export async function planBlocks(
  directory: RepairedDirectory,
  clock: Clock,
  scratch: string,
): Promise<BlockPlan | undefined> {
  const { fileSystem, path, isOfCluster } = directory;
  if (isOfCluster)
    throw new StartupError(
      "a node of a cluster would differ from its replica set. Start it: it takes a copy from a sound member. Without one, restore the backup",
    );
  const damaged = findDamagedTables(directory);
  if (damaged.length === 0 && !fileSystem.exists(`${path}/tables/${LOST_MARK}`)) return undefined;
  for (const table of damaged)
    if (table.index === undefined || (isOfServer(table) && table.names === undefined))
      throw new StartupError(`${table.path} has lost more than blocks of keys. Restore the backup`);
  const overlay = new OverlayFileSystem(withZeroedDamage(fileSystem, damaged), scratch);
  return await withStore(overlay, path, clock, async (opened) => {
    await flush(opened);
    const lost = new LostKeys(opened.parts, damaged);
    const losesLabels = lost.names.delete(LABELS);
    const own = [...lost.names].find((name) => databaseOfQualified(name) === SYSTEM_DATABASE);
    if (own !== undefined)
      throw new StartupError(
        `the server's own key ${JSON.stringify(keyOfQualified(own))} is damaged. If it is a search index, send FT.DROPINDEX and repair again. Otherwise restore the backup`,
      );
    for (const table of damaged)
      if (table.names === undefined && spaceOfDamage(table) === 0)
        await considerDocuments(opened.store, table, lost);
    return { directory, damaged, keys: [...lost.names], losesLabels };
  });
}

export async function giveUpBlocks(plan: BlockPlan, clock: Clock): Promise<void> {
  const { directory, damaged, keys, losesLabels } = plan;
  const { fileSystem, path } = directory;
  await withStore(withZeroedDamage(fileSystem, damaged), path, clock, async (opened) => {
    const { store } = opened;
    for (const name of losesLabels ? [LABELS, ...keys] : keys)
      await store.runUnit(() => removeUnread(store, name));
    // An interrupted repair may have deleted the index of labels.
    const mayLackLabels = damaged.some(isOfServer) || opened.parts.lsm.corruption.hasLostKeys;
    await flush(opened);
    if (losesLabels || mayLackLabels) await indexLabels(opened, damaged);
    await flush(opened);
  });
  dropBlocks({ fileSystem, directory: path, damaged });
}

function isOfServer(table: DamagedTable): boolean {
  return spaceOfDamage(table) === SYSTEM_DATABASE;
}

/** A deletion looks its key up, and a SET does not. */
function removeUnread(store: Store, name: string): void {
  const key = Buffer.from(keyOfQualified(name), "latin1");
  store.space = databaseOfQualified(name);
  store.select(key, 0, key.length);
  store.strings.put(Buffer.alloc(0), 0, 0, 0);
  store.remove();
}

/** A search index may have the only name of a lost key, and has to learn of its deletion. */
async function considerDocuments(store: Store, table: DamagedTable, lost: LostKeys): Promise<void> {
  const [first, last] = slotsOfDamage(table);
  for (let slot = first; slot <= last; slot++) {
    let keys: string[] = [];
    await store.runUnit(() => {
      keys = indexesOf(store).all.flatMap((index) => {
        const { documents } = index
          .open()
          .names.scan(nameInSlot(slot), nameInSlot(slot + 1), Infinity);
        return documents.flatMap((document) => index.headOf(document)?.key ?? []);
      });
    });
    for (const key of keys) lost.consider(key);
  }
}

/** Enters each series of the tables into the index of labels. */
async function indexLabels(
  { store, parts }: OpenedStore,
  damaged: readonly DamagedTable[],
): Promise<void> {
  const names: string[] = [];
  const { state, release } = parts.lsm.snapshot();
  visitRemaining({ ...parts.options, damaged }, state, (record) => {
    const { slot, bytes, keyStart, keyEnd } = record;
    if (isLabelledSeries(record))
      names.push(qualifiedKey(spaceOfSlot(slot), latin1Of(bytes, keyStart, keyEnd)));
  });
  release();
  const indexes = indexesOf(store);
  const { labels } = indexes;
  for (const name of names) {
    await store.runUnit(() => {
      labels.notedKeys.add(name);
      indexes.asStored(() => labels.settle());
    });
    labels.notedKeys.clear();
  }
}

async function flush({ store, parts }: OpenedStore): Promise<void> {
  const { segments, lsm, log } = parts;
  for (const end = log.nextSequence; lsm.flushedSequence < end;) {
    segments.flushAll();
    await store.nextTurn();
    await segments.flush();
  }
  await lsm.waitIdle();
}

/** After a failure of the disk the store stays open, as if its process had ended. */
async function withStore<T>(
  fileSystem: FileSystem,
  directory: string,
  clock: Clock,
  work: (opened: OpenedStore) => Promise<T>,
): Promise<T> {
  const { promise: failure, reject } = Promise.withResolvers<never>();
  const run = async (): Promise<T> => {
    const opened = await openStore({
      ...toolStoreOptions(fileSystem, directory, clock),
      // Filters stay in memory: they tell which keys a damaged block does not have.
      tuning: { isMerging: false, tableMemoryBytes: TUNING_BOUNDS.tableMemoryBytes[1] },
      syncPolicy: "always",
      openIndexes,
      onFatal: reject,
      onDiskFull: reject,
      onRecovering: () => undefined,
    });
    opened.store.keepsExpired = true;
    // A server would wait for room.
    const watch = clock.every(ROOM_CHECK_MS, () => {
      if (opened.parts.log.room.isLacking)
        reject(new DiskFullError("no room for the log", { path: directory }));
    });
    try {
      return await work(opened);
    } finally {
      watch.cancel();
      await opened.store.close();
    }
  };
  return await Promise.race([failure, run()]);
}
