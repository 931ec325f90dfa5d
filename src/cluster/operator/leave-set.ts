/**
 * CLUSTER LEAVE: a learner that its set does not need gives up its copy, and becomes a spare.
 *
 *     removes itself from the set's document ──► stops ──► renames MEMBER to LEFT ──► removes its data, and LEFT ──► starts again
 *
 * A learner's copy counts for no quorum. The writer makes it a member only by a conditional write of the same document, so
 * one of the two writes fails, and no member's data is removed. After a crash before the rename, the node is a learner again. After
 * a later one, the next start removes the rest; an older version refuses data without MEMBER.
 *
 * The node starts with a new id, so nothing that it has promised or acknowledged is taken for the spare's.
 */

import type { FileSystem } from "../../base/disk/file-system.ts";
import { readConfirmedFile } from "../../base/disk/whole-files.ts";
import { CorruptionError } from "../../base/errors.ts";
import { isFile, LEFT_FILE, MEMBER_FILE, removeParts } from "../../store/directory/layout.ts";
import { refuseOtherStamps } from "../../store/directory/stamps.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { type ReplicaSetDocument, replicaSetDocument } from "../coordination/documents.ts";
import { idsOf, PRESENCE_PATH, setPath } from "../coordination/paths.ts";
import { TRY_AGAIN, tryChange } from "../formation/operator-change.ts";
import { MEMBER_BYTES_MAX, parseMemberState } from "../start/member-file.ts";

export interface LeavingNode {
  readonly setId: string;
  readonly nodeId: string;
  /** Returns true if the node hears a writer that hears its quorum. A dead node stays present until its session ends. */
  hearsQuorum(): boolean;
}

/** Removes the learner from its set's document. Returns undefined if it is not listed there any more, otherwise an error reply. */
export function leaveSet(coordinator: Coordinator, node: LeavingNode): Promise<string | undefined> {
  const path = setPath(node.setId);
  return tryChange(async () => {
    const read = await coordinator.read(path, { fresh: true });
    const listed = await coordinator.list(PRESENCE_PATH);
    if (read.kind !== "ok" || listed.kind !== "ok") return TRY_AGAIN;
    const set = replicaSetDocument.parse(path, read.data);
    const problem = whyNeeded(set, node, idsOf(listed.names));
    if (problem !== undefined) return problem;
    const learners = set.learners.filter((each) => each.nodeId !== node.nodeId);
    const data = replicaSetDocument.encode({ ...set, learners });
    const outcome = await coordinator.write(path, data, read.version);
    return outcome.kind === "ok" ? undefined : TRY_AGAIN;
  });
}

function whyNeeded(
  { members, replicationFactor, phase }: ReplicaSetDocument,
  { nodeId, hearsQuorum }: LeavingNode,
  present: readonly string[],
): string | undefined {
  if (members.some((each) => each.nodeId === nodeId))
    return "ERR this node is a member of its replica set, and its copy counts: only a learner can leave";
  const count = members.filter((each) => present.includes(each.nodeId)).length;
  if (count < replicationFactor)
    return `ERR its replica set has ${count} of ${replicationFactor} members present, and may need this copy: start the others first`;
  if (phase === "ACTIVE" && hearsQuorum()) return undefined;
  return "TRYAGAIN its replica set has no primary with a quorum now, and may need this copy";
}

/** Removes the data of a node that has left its set. REQUIRES: the node has stopped. */
export function giveUpData(fileSystem: FileSystem, directory: string): void {
  fileSystem.rename(`${directory}/${MEMBER_FILE}`, `${directory}/${LEFT_FILE}`);
  fileSystem.syncDirectory(directory);
  finishLeaving(fileSystem, directory);
}

/** Continues giveUpData() if that was interrupted. */
export function finishLeaving(fileSystem: FileSystem, directory: string): void {
  if (!hasLeft(fileSystem, directory)) return;
  // With MEMBER, the directory has been emptied by hand and used since.
  if (!fileSystem.exists(`${directory}/${MEMBER_FILE}`)) {
    refuseOtherStamps({ fileSystem, directory });
    removeParts(fileSystem, directory, "store", "node", "history");
  }
  fileSystem.remove(`${directory}/${LEFT_FILE}`);
  fileSystem.syncDirectory(directory);
}

/** Returns true if the directory has the renamed MEMBER. Any other file of that name is the operator's. */
function hasLeft(fileSystem: FileSystem, directory: string): boolean {
  const path = `${directory}/${LEFT_FILE}`;
  if (!isFile(fileSystem, path)) return false;
  try {
    parseMemberState(path, readConfirmedFile(fileSystem, path, MEMBER_BYTES_MAX));
    return true;
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    return false;
  }
}
