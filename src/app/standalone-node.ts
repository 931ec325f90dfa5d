/** Runs a node by itself: a store and its server. */

import { StartupError } from "../base/errors.ts";
import type { FounderLog } from "../cluster/node/founder.ts";
import { MEMBER_FILE } from "../cluster/node/member-file.ts";
import { InlineExecutor } from "../lsm/worker/storage-executor.ts";
import { Server } from "../server/server.ts";
import { type OpenedStore, openStore } from "../store/open-store.ts";
import { SEGMENT_BYTES_MAX } from "./cluster-settings.ts";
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

/** Opens the directory if it is that of a node by itself. */
async function openOwnData(parts: NodeParts): Promise<OpenedStore | undefined> {
  const { fileSystem, directory, random } = parts;
  const has = (name: string) => fileSystem.exists(`${directory}/${name}`);
  if (has(MEMBER_FILE) || !has("IDENTITY")) return undefined;
  return await openStore({
    ...storeOptions(parts),
    executor: new InlineExecutor(fileSystem),
    random: random(STORE_RANDOM_BYTES),
    onCommitted: () => undefined,
  });
}

/** Returns undefined unless the directory is that of a node by itself. Throws StartupError if it can begin no plain cluster. */
export async function readFounderLog(parts: NodeParts): Promise<FounderLog | undefined> {
  const opened = await openOwnData(parts);
  if (opened === undefined) return undefined;
  const { log, segments, slotMoves } = opened.parts;
  const { segmentBytes } = segments.arenas;
  const epoch = log.epochRuns.at(-1)?.epoch ?? 0;
  await opened.store.close();
  const advice = "Start it with cluster-enabled no, and copy its keys into a new cluster";
  if (segmentBytes > SEGMENT_BYTES_MAX)
    throw new StartupError(
      `${parts.directory} has log segments of ${segmentBytes} bytes, and a cluster takes at most 64mb. ${advice}`,
    );
  if (!slotMoves.isIdle)
    throw new StartupError(
      `${parts.directory} is a copy from a sharded cluster, and has given slots away or was moving some. ${advice}`,
    );
  return { epoch, segmentBytes };
}

/** Throws StartupError if the directory is that of a node by itself, and has keys that a sharded cluster would not show. */
export async function refuseOtherDatabases(parts: NodeParts): Promise<void> {
  const { directory } = parts;
  const store = (await openOwnData(parts))?.store;
  if (store === undefined) return;
  const others = (await store.databases.inUse()).filter((database) => database !== 0);
  store.space = 0;
  const first = store.database;
  await store.close();
  const advice = "Set cluster-mode plain; or start it with cluster-enabled no, and";
  if (first !== 0)
    throw new StartupError(
      `${directory} cannot begin a sharded cluster after SWAPDB. ${advice} send SWAPDB 0 ${first}; then MOVE the keys to database 0`,
    );
  if (others.length > 0)
    throw new StartupError(
      `${directory} has keys in database ${others.join(", ")}, but a sharded cluster has database 0 only. ${advice} MOVE or delete them`,
    );
}
