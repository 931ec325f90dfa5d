/** Runs a node by itself: a store and its server. */

import { StartupError } from "../../base/errors.ts";
import { FirstStart, hasStoreToKeep } from "../../migration/load/first-start.ts";
import { Replicaof } from "../../migration/load/replicaof.ts";
import { Server } from "../../server/server.ts";
import { MEMBER_FILE, RESTORED_SET_FILE } from "../../store/directory/layout.ts";
import { Stamps } from "../../store/directory/stamps.ts";
import { openStore } from "../../store/open-store.ts";
import type { Store } from "../../store/store.ts";
import { resumeFinalized } from "../../store/upkeep/format-raise.ts";
import { markSynced } from "../../wal/log-marks.ts";
import { watchBackup } from "./backup-watch.ts";
import { MemoryKeeper } from "./memory-keeper.ts";
import { type NodeParts, type RunningNode, serverOptions, storeOptions } from "./node-parts.ts";
import { openArchiver } from "./open-archiver.ts";
import { storeUsersInFile } from "./stored-users.ts";

const STORE_RANDOM_BYTES = 24;
/** The incarnation in the stamps of a standalone server. */
const ALONE = 1;

/**
 * Resolves when the node is ready, which is after an import of Redis's files. Throws StartupError if the directory belongs to a
 * node of a cluster, if a port is taken, or if the import fails.
 */
export async function startStandalone(
  parts: NodeParts,
  warmUp?: (store: Store) => Promise<void>,
): Promise<RunningNode> {
  const { clock, logger, random } = parts;
  refuseMember(parts);
  const archiver = await openArchiver(parts);
  const backup = archiver && new (await import("./server-backup.ts")).ServerBackup(archiver, parts);
  const hasStore = hasStoreToKeep(parts);
  const stamps = new Stamps(parts);
  let firstStart = hasStore ? undefined : FirstStart.prepare(parts, () => stamps.renewNow(ALONE));
  let server: Server | undefined;
  let repairUsers = () => false;
  const startMs = clock.monotonicMs();
  const options = {
    ...storeOptions(parts),
    spilledBytes: () => server?.context.spill?.diskBytes ?? 0,
    random: random(STORE_RANDOM_BYTES),
    scrubbedFiles: { USERS: () => repairUsers() },
    backup: archiver?.hold,
    onCommitted: () => server?.onCommitted(),
  };
  const opened = await stamps.around(ALONE, () => openStore(options));
  const { store, recovery } = opened;
  resumeFinalized(opened.parts, !hasStore);
  stamps.follow(() => store.log.writtenIndex, parts.onFatal);
  const ms = Math.round(clock.monotonicMs() - startMs);
  logger.child("server").info({ ...recovery, ms }, "recovered");
  if (hasStore) firstStart = await FirstStart.prepareFor(store, parts);
  await Replicaof.configure(store, parts.config, logger.child("server"));
  const keeper = new MemoryKeeper(parts, store);
  // A server would take these seconds for a rest, and begin to flush and merge just as its first clients arrive.
  if (firstStart === undefined) await warmUp?.(store);
  const listening = new Server({ ...serverOptions(parts), store, onInput: () => keeper.wake() });
  server = listening;
  watchBackup(archiver, listening.context);
  repairUsers = storeUsersInFile(parts, listening.context.users, logger.child("server"), (users) =>
    backup?.keepUsers(users),
  );
  const stop = async (): Promise<void> => {
    keeper.stop();
    await listening.stop();
    await archiver?.drain();
    await archiver?.close();
    await store.close();
    markSynced(parts.fileSystem, `${parts.directory}/wal`, store.log.durableIndex);
    await stamps.stop();
  };
  keeper.onTimer = (lateMs) => listening.stalls.sample(lateMs);
  listening.listen();
  if (firstStart !== undefined) {
    // An import that fails is deleted, so its log is not kept. The first base has its data.
    archiver?.noteArchived(Number.MAX_SAFE_INTEGER);
    await firstStart.run(listening, stop);
    archiver?.noteArchived(0);
  }
  backup?.start(store);
  Replicaof.attach(listening, parts);
  return { server: listening, port: listening.port, stop };
}

/**
 * Refuses the directory of a cluster's node. Its log would get frames that the other members lack, and nothing in it would
 * show that.
 */
function refuseMember({ fileSystem, directory }: NodeParts): void {
  if (fileSystem.exists(`${directory}/${RESTORED_SET_FILE}`))
    throw new StartupError(
      `${directory} was restored for a replica set of a cluster: start it with cluster-enabled yes. For a server by itself, restore without --cluster`,
    );
  if (!fileSystem.exists(`${directory}/${MEMBER_FILE}`)) return;
  throw new StartupError(
    `${directory} belongs to a node of a cluster: start it with cluster-enabled yes. To use its data without the cluster, copy the directory, remove ${MEMBER_FILE} from the copy and start that`,
  );
}
