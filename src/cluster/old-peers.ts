/**
 * Keeps this process apart from nodes that are older than OLDEST_PEER. A node's document has its version.
 *
 *     such a node runs when this process starts   the start is refused, before it changes the directory
 *     such a node starts later                    it gets no link, as if the network had cut it off
 *     only its document is left                   nothing is refused: all nodes may have been stopped to be upgraded together
 */
import { type Clock, sleep } from "../base/clock.ts";
import { StartupError } from "../base/errors.ts";
import type { Logger } from "../base/logger.ts";
import { isTooOld, tooOldText, UPGRADE_ADVICE } from "../base/oldest-peer.ts";
import { addressOf } from "../base/text/typed-words.ts";
import type { Coordinator } from "./coordination/coordinator.ts";
import { DocumentError, type NodeDocument, nodeDocument } from "./coordination/documents.ts";
import { idsOf, nodePath, PRESENCE_PATH } from "./coordination/paths.ts";
import type { CurrentTopology } from "./current-topology.ts";
import { leftoverMsOf } from "./node/registration.ts";
import type { TopologyNode } from "./topology.ts";
import type { SocketTransport } from "./transport/socket-transport.ts";

const RETRY_MS = 250;
/** The presence of a node that has just been upgraded may be seen before its new document. */
const WARN_AFTER_MS = 2000;

interface OldPeerParts {
  readonly clock: Clock;
  readonly logger: Logger;
}

function problemOf(node: TopologyNode | NodeDocument): string {
  return `node ${node.id} at ${addressOf(node)} runs ${tooOldText(node.version!)}`;
}

/**
 * Throws StartupError if another node than `ownId` runs and is too old. The presence of a node that was killed stays until its
 * session ends, so this waits for that first.
 */
export async function requireNoOldPeer(
  { coordinator, clock, logger }: OldPeerParts & { readonly coordinator: Coordinator },
  ownId?: string,
): Promise<void> {
  let seen: { readonly id: string; readonly sinceMs: number } | undefined;
  for (; ; await sleep(clock, RETRY_MS)) {
    const old = await findOldPeer(coordinator, ownId);
    if (old === undefined) return;
    // After an outage, the ensemble gives all sessions their full time again.
    if (old === "unknown") seen = undefined;
    else if (old.id !== seen?.id) {
      seen = { id: old.id, sinceMs: clock.monotonicMs() };
      logger.info({}, `${problemOf(old)}: the start waits to see whether that node has stopped`);
    } else if (clock.monotonicMs() - seen.sinceMs > (await leftoverMsOf(coordinator, old.id)))
      throw new StartupError(`${problemOf(old)}. ${UPGRADE_ADVICE}`);
  }
}

/** Returns "unknown" if the coordinator cannot be asked now. */
async function findOldPeer(
  coordinator: Coordinator,
  ownId: string | undefined,
): Promise<NodeDocument | "unknown" | undefined> {
  const listed = await coordinator.list(PRESENCE_PATH);
  if (listed.kind !== "ok") return listed.kind === "missing" ? undefined : "unknown";
  const paths = idsOf(listed.names)
    .filter((id) => id !== ownId)
    .toSorted()
    .map(nodePath);
  const reads = await Promise.all(paths.map((path) => coordinator.read(path)));
  for (const [at, read] of reads.entries()) {
    if (read.kind === "unavailable") return "unknown";
    if (read.kind === "missing") continue;
    try {
      const node = nodeDocument.parse(paths[at]!, read.data);
      if (isTooOld(node.version)) return node;
    } catch (error) {
      // No older version writes such a document. TopologyReader reports it.
      if (!(error instanceof DocumentError)) throw error;
    }
  }
  return undefined;
}

/** Refuses the links to and from nodes that are too old, from now on. Warns once each time that such a node has started. */
export function refuseOldPeers(
  { clock, logger }: OldPeerParts,
  topology: CurrentTopology,
  transport: Pick<SocketTransport, "setRefused">,
): void {
  let running = new Set<string>();
  const follow = (): void => {
    const { nodes, spares } = topology.value;
    const old = [...nodes, ...spares].filter(({ version }) => version && isTooOld(version));
    const refusalOf = (node: TopologyNode) => `${problemOf(node)}. ${UPGRADE_ADVICE}`;
    transport.setRefused(new Map(old.map((node) => [node.id, refusalOf(node)])));
    const present = old.filter(({ health }) => health !== "fail");
    for (const node of present.filter(({ id }) => !running.has(id)))
      clock.after(WARN_AFTER_MS, () => {
        if (running.has(node.id)) logger.warn({}, `a node gets no link: ${refusalOf(node)}`);
      });
    running = new Set(present.map(({ id }) => id));
  };
  topology.onChange(follow);
  follow();
}
