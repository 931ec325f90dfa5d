/**
 * Removes a node that is gone for good from the documents. Then its set can get another node in its place, and keeps no log
 * for it.
 *
 *     not present ──► a learner of its set? removed from the set's document ──► its own document is removed
 *                      └─ a member? refused, since its copy counts: the set's writer must replace or drop it first
 *
 * If the node comes back after all, it registers again with the incarnation in its directory, and is a spare or a learner
 * like any other.
 */

import type { Coordinator } from "../coordination/coordinator.ts";
import { replicaSetDocument } from "../coordination/documents.ts";
import {
  idsOf,
  NODES_PATH,
  nodePath,
  presencePath,
  SETS_PATH,
  setPath,
} from "../coordination/paths.ts";
import { placeChanges, UNNAMED_PLACE } from "../coordination/places.ts";
import { TRY_AGAIN, tryChange } from "./operator-change.ts";

/** Returns undefined if it succeeded, otherwise an error reply. */
export function forgetNode(coordinator: Coordinator, nodeId: string): Promise<string | undefined> {
  return tryChange(() => tryToForget(coordinator, nodeId));
}

async function tryToForget(coordinator: Coordinator, nodeId: string): Promise<string | undefined> {
  const node = await coordinator.read(nodePath(nodeId), { fresh: true });
  if (node.kind === "unavailable") return TRY_AGAIN;
  if (node.kind === "missing") return `ERR Unknown node ${nodeId}`;
  const presence = await coordinator.read(presencePath(nodeId));
  if (presence.kind === "unavailable") return TRY_AGAIN;
  if (presence.kind === "ok")
    return "ERR the node is there, or has not been gone for long enough: stop it, and wait for its session to end";
  const problem = await leaveSets(coordinator, nodeId);
  if (problem !== undefined) return problem;
  const listed = await coordinator.list(NODES_PATH);
  if (listed.kind !== "ok") return TRY_AGAIN;
  const removed = await coordinator.multi([
    { kind: "remove", path: nodePath(nodeId), version: node.version },
    ...placeChanges(listed.names, nodeId, UNNAMED_PLACE),
  ]);
  return removed.kind === "ok" ? undefined : TRY_AGAIN;
}

async function leaveSets(coordinator: Coordinator, nodeId: string): Promise<string | undefined> {
  const listed = await coordinator.list(SETS_PATH);
  if (listed.kind !== "ok") return TRY_AGAIN;
  for (const id of idsOf(listed.names)) {
    const problem = await removeLearner(coordinator, setPath(id), nodeId);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

async function removeLearner(
  coordinator: Coordinator,
  path: string,
  nodeId: string,
): Promise<string | undefined> {
  const read = await coordinator.read(path);
  if (read.kind !== "ok") return TRY_AGAIN;
  const set = replicaSetDocument.parse(path, read.data);
  if (set.members.some((each) => each.nodeId === nodeId))
    return `ERR the node is still a member of its replica set, whose copy counts: its primary drops it once ${set.writeQuorum} others hold all, or replaces it by a node that has caught up`;
  const learners = set.learners.filter((each) => each.nodeId !== nodeId);
  if (learners.length === set.learners.length) return undefined;
  const data = replicaSetDocument.encode({ ...set, learners });
  const outcome = await coordinator.write(path, data, read.version);
  return outcome.kind === "ok" ? undefined : TRY_AGAIN;
}
