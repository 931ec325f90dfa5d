/** Checks whether a directory that has served alone can begin a cluster. */

import { StartupError } from "../../base/errors.ts";
import type { ClusterMode } from "../../cluster/coordination/documents.ts";
import type { FounderLog } from "../../cluster/formation/founder.ts";
import { FRAME_BYTES_MAX } from "../../cluster/member/frame-shipper.ts";
import { InlineExecutor } from "../../lsm/worker/storage-executor.ts";
import { IDENTITY_FILE, MEMBER_FILE, RESTORED_SET_FILE } from "../../store/directory/layout.ts";
import { requireOwnPlaces } from "../../store/directory/stamps.ts";
import { type OpeningOptions, openStore } from "../../store/open-store.ts";
import type { Store } from "../../store/store.ts";

/** Only a new directory needs random bytes. */
const NO_RANDOM = new Uint8Array(0);
const COPY_KEYS = "Start it with cluster-enabled no, and copy its keys into a new cluster";

/**
 * Returns the directory's log if it is a founder (founder.ts) or was restored for a set; undefined for a new directory, or that of a cluster's node.
 * Throws StartupError if its data can begin no cluster of this mode.
 */
export async function inspectOwnData(
  options: Omit<OpeningOptions, "random" | "onCommitted">,
  mode: ClusterMode,
): Promise<FounderLog | undefined> {
  const { fileSystem, directory } = options;
  const has = (name: string) => fileSystem.exists(`${directory}/${name}`);
  if (has(MEMBER_FILE) || !has(IDENTITY_FILE)) return undefined;
  requireOwnPlaces(options);
  const { store, parts } = await openStore({
    ...options,
    executor: new InlineExecutor(fileSystem),
    random: NO_RANDOM,
    onCommitted: () => undefined,
  });
  try {
    const isRestored = has(RESTORED_SET_FILE);
    if (mode === "sharded" && !isRestored) await refuseOtherDatabases(store, directory);
    const fileBytes = Math.max(...parts.log.segments.map(({ writtenEnd }) => writtenEnd));
    if (fileBytes > FRAME_BYTES_MAX)
      throw new StartupError(
        `${directory} has a log file of ${fileBytes} bytes, and a cluster takes at most 64mb. Start it with cluster-enabled no, and stop it when that file in wal/ has gone`,
      );
    const { segmentBytes } = options;
    const epoch = parts.log.epochRuns.at(-1)?.epoch ?? 0;
    if (isRestored) return { epoch, segmentBytes };
    // A log without epochs fits the set that formation.ts makes.
    if (mode === "sharded" && epoch === 0) return undefined;
    if (segmentBytes > FRAME_BYTES_MAX)
      throw new StartupError(
        `${directory} has log segments of ${segmentBytes} bytes, and a cluster takes at most 64mb. ${COPY_KEYS}`,
      );
    if (!parts.slotMoves.isIdle)
      throw new StartupError(
        `${directory} is a copy from a sharded cluster, and has given slots away or was moving some. ${COPY_KEYS}`,
      );
    return { epoch, segmentBytes };
  } finally {
    await store.close();
  }
}

/** Throws StartupError if the store has keys that a sharded cluster would not show. */
async function refuseOtherDatabases({ databases }: Store, directory: string): Promise<void> {
  const others = (await databases.inUse()).filter((database) => database !== 0);
  const first = databases.numberOf(0);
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
