/** Runs a node by itself: a store and its server. */

import { StartupError } from "../base/errors.ts";
import { MEMBER_FILE } from "../cluster/node/member-file.ts";
import { InlineExecutor } from "../lsm/worker/storage-executor.ts";
import { Server } from "../server/server.ts";
import { openStore } from "../store/open-store.ts";
import {
  BudgetKeeper,
  type NodeParts,
  type RunningNode,
  serverOptions,
  storeOptions,
} from "./node-parts.ts";

const STORE_RANDOM_BYTES = 24;

/** Throws StartupError if the directory belongs to a node of a cluster, or if a port is taken. */
export async function startStandalone(parts: NodeParts): Promise<RunningNode> {
  const { clock, logger, random } = parts;
  refuseMember(parts);
  let server: Server | undefined;
  const startMs = clock.monotonicMs();
  const { store, recovery } = await openStore({
    ...storeOptions(parts),
    random: random(STORE_RANDOM_BYTES),
    onCommitted: () => server?.onCommitted(),
  });
  const ms = Math.round(clock.monotonicMs() - startMs);
  logger.child("server").info({ ...recovery, ms }, "recovered");
  const keeper = new BudgetKeeper(parts, store);
  const listening = new Server({ ...serverOptions(parts), store, onInput: () => keeper.wake() });
  server = listening;
  listening.listen();
  return {
    server: listening,
    port: listening.port,
    async stop() {
      keeper.stop();
      await listening.stop();
      await store.close();
    },
  };
}

/**
 * Refuses the directory of a cluster's node. Its log would get frames that the other members lack, and nothing in it would
 * show that.
 */
function refuseMember({ fileSystem, directory }: NodeParts): void {
  if (!fileSystem.exists(`${directory}/${MEMBER_FILE}`)) return;
  throw new StartupError(
    `${directory} belongs to a node of a cluster: start it with cluster-enabled yes. To use its data without the cluster, copy the directory, remove ${MEMBER_FILE} from the copy and start that`,
  );
}

/** Throws StartupError if the directory is that of a node by itself, and has keys that a cluster would not show. */
export async function refuseOtherDatabases(parts: NodeParts): Promise<void> {
  const { fileSystem, directory, random } = parts;
  if (
    fileSystem.exists(`${directory}/${MEMBER_FILE}`) ||
    !fileSystem.exists(`${directory}/tables/CURRENT`)
  )
    return;
  const { store } = await openStore({
    ...storeOptions(parts),
    executor: new InlineExecutor(fileSystem),
    random: random(STORE_RANDOM_BYTES),
    onCommitted: () => undefined,
  });
  const others = (await store.databases.inUse()).filter((database) => database !== 0);
  store.space = 0;
  const first = store.database;
  await store.close();
  const advice = "Start it with cluster-enabled no, and";
  if (first !== 0)
    throw new StartupError(
      `${directory} cannot begin a cluster after SWAPDB. ${advice} send SWAPDB 0 ${first}; then MOVE the keys to database 0`,
    );
  if (others.length > 0)
    throw new StartupError(
      `${directory} has keys in database ${others.join(", ")}, but a cluster has database 0 only. ${advice} MOVE or delete them`,
    );
}
