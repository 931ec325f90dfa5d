/**
 * Restores the replica sets of a cluster's backup into directories: one set, or all as one server.
 *
 *     the set with most slots ─► the directory, by files
 *     each other set ─► <directory>/merging, by files ─► its slots, as in a move ─► hidden until all sets are there
 *
 * After a crash, the sets that were copied completely are not copied again.
 */

import type { Repository } from "../../backup/repository/repository.ts";
import { type ClusterPlan, type CutSet, latestMsOf } from "../../backup/restore/cluster-plan.ts";
import {
  copySlots,
  hasCopy,
  openCopies,
  withCutStore,
} from "../../backup/restore/cluster-slots.ts";
import type { RestoredSet } from "../../backup/restore/restore-directory.ts";
import { restoreSet } from "../../backup/restore/restore-set.ts";
import { countKeys, endFeeds } from "../../backup/restore/restored-store.ts";
import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { slotCount } from "../../base/slots/slot-ranges.ts";
import {
  FunctionLibraries,
  type LibraryVersion,
  newestVersions,
} from "../../execution/scripts/function-libraries.ts";
import type { IndexCatalog } from "../../search/index/catalog.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { RESTORING_FILE } from "../../store/directory/layout.ts";
import type { FeedSource } from "../../store/log/feed-sources.ts";
import type { Store } from "../../store/store.ts";

const MERGING_FOLDER = "merging";

export interface SetsRestore {
  readonly repository: Repository;
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  /** See RestoreTarget. */
  readonly request?: string;
  readonly skipsUsers?: boolean;
  readonly takesOldUsers?: boolean;
  readonly usersMs?: number;
  /** Called with each feed that is ended. Undefined: feeds stay. */
  readonly onFeed: ((feed: FeedSource) => void) | undefined;
  removeTree(path: string): Promise<void>;
  /** `totalBytes` is 0 if it is not known. May throw. */
  onProgress(work: string, doneBytes: number, totalBytes: number): void;
  note(text: string): void;
}

interface SetWork {
  readonly directory: string;
  /** For the progress. */
  readonly name: string;
  /** The sets whose unfinished copies stay in the directory. */
  readonly copied?: readonly CutSet[];
  /** Called before the switch, when the store has exactly the set's slots. */
  use?(store: Store): Promise<void> | void;
}

/** Restores one set, with no move open. Throws the errors of restoreSet(). */
export function restoreCutSet(run: SetsRestore, set: CutSet, work: SetWork): Promise<RestoredSet> {
  const { directory, name } = work;
  const onRecovering = (done: number, total: number) =>
    run.onProgress(`the log of ${name}`, done, total);
  return restoreSet(run.repository, set.point, {
    ...run,
    directory,
    onProgress: (done, total) => run.onProgress(name, done, total),
    settle: ({ segmentBytes }) =>
      withCutStore(
        { ...run, directory, segmentBytes, onRecovering },
        set,
        work.copied ?? [],
        async (store) => {
          if (run.onFeed !== undefined) await endFeeds(store, run.onFeed);
          await work.use?.(store);
        },
      ),
  });
}

/** Restores all sets into the directory of one server. Returns its keys, and the bytes of this call. Throws the errors of restoreSet(). */
export async function restoreAsServer(
  run: SetsRestore,
  plan: ClusterPlan,
  directory: string,
): Promise<{ bytes: number; keyCount: number }> {
  const { sets } = plan;
  const [largest, ...others] = sets.toSorted((a, b) => slotCount(b.slots) - slotCount(a.slots));
  const nameOf = (number: number) => `set ${number} of ${sets.length}`;
  const scratch = `${directory}/${MERGING_FOLDER}`;
  let bytes = 0;
  let keyCount = 0;
  const merge = async (target: Store): Promise<void> => {
    for (const [at, set] of others.entries()) {
      // A kill during a removal leaves any of the files.
      if (!run.fileSystem.exists(`${scratch}/${RESTORING_FILE}`)) await run.removeTree(scratch);
      if (!hasCopy(target, set)) bytes += await copySet(run, set, target, scratch, nameOf(at + 2));
    }
    await run.removeTree(scratch);
    await openCopies(target);
    keyCount = await countKeys(target);
  };
  const restored = await restoreCutSet({ ...run, usersMs: latestMsOf(plan) }, largest!, {
    directory,
    name: nameOf(1),
    copied: others,
    use: merge,
  });
  return { bytes: restored.bytes + bytes, keyCount };
}

async function copySet(
  run: SetsRestore,
  set: CutSet,
  target: Store,
  directory: string,
  name: string,
): Promise<number> {
  let copiedBytes = 0;
  const use = async (source: Store): Promise<void> => {
    await mergeDefinitions(source, target);
    await copySlots(source, target, set, (bytes) => {
      copiedBytes += bytes;
      run.onProgress(`the keys of ${name}`, copiedBytes, 0);
    });
  };
  await restoreCutSet({ ...run, skipsUsers: true }, set, { directory, name, use });
  return copiedBytes;
}

/** A library or an index may not have reached all sets at their cuts. */
async function mergeDefinitions(source: Store, target: Store): Promise<void> {
  let versions: readonly LibraryVersion[] = [];
  let catalog: IndexCatalog = [];
  await source.runUnit(() => {
    versions = new FunctionLibraries(() => undefined).read(source);
    catalog = indexesOf(source).catalog;
  });
  await target.runUnit(() => {
    const libraries = new FunctionLibraries(() => undefined);
    libraries.write(target, newestVersions([...libraries.read(target), ...versions]));
    indexesOf(target).merge(catalog);
  });
}
