/**
 * CLUSTER FAILOVER TAKEOVER: lets a replica set continue although acknowledged writes may be lost.
 *
 * With appendfsync everysec or no, a node that returns after a power failure is not a listed member any more, since it
 * cannot know what it has lost (member-file.ts). If that happens to too many members at once, the others may not elect a
 * writer. Only an operator can decide that there is nothing better to wait for:
 *
 *     members as listed ──► those that returned are listed with their new incarnation ──► the members elect a writer
 *
 * CLUSTER FAILOVER TAKEOVER WITHOUT <node-id> … does the same if nodes are gone for good, and removes the named nodes from
 * the list. Only an operator can know that they are gone: a node that has merely lost the coordinator is not present
 * either, and may still serve. If a named node returns after all, it becomes a learner, like every node that is not listed.
 *
 * The same write notes that writes were given up (given-up.ts), so that a node which returns with them may drop them.
 *
 * The epoch stays. Only a claim begins a new one, and it takes the best log of all nodes that answer soon.
 */

import type { Logger } from "../../base/logger.ts";
import type { Coordinator, Operation } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import {
  nodeDocument,
  presenceDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../coordination/documents.ts";
import { noteOfGivingUp } from "../coordination/given-up.ts";
import { nodePath, presencePath, setPath } from "../coordination/paths.ts";
import { TRY_AGAIN, tryChange } from "../formation/operator-change.ts";
import { sealsNeeded, TAKEN_OVER } from "../replication/claim.ts";
import type { SetState } from "../replication/event.ts";
import { isListed, type NodeLife, sealQuorum } from "../replication/quorum.ts";

const NOT_KNOWN =
  "TRYAGAIN whether it was done is not known: repeat it if the replica set gets no primary";
const GIVEN_UP =
  "taken over: everything that the returned nodes had not synced, or that only absent nodes have, is given up";

export interface TakeOverOptions {
  readonly coordinator: Coordinator;
  readonly logger: Logger;
  readonly setId: string;
  /** The node that got the command. */
  readonly nodeId: string;
  /** Members that are gone for good. */
  readonly without: readonly string[];
  /** The highest epoch that this node has heard of. */
  readonly heardEpoch: number;
  /** True if this node's log lacks frames that it has acknowledged. It counts for no election then, though it is listed. */
  readonly isOutdated?: boolean;
  /** Returns true if this node is its set's writer, or about to be. */
  leads(): boolean;
}

/** Returns undefined if it succeeded, otherwise an error reply. */
export function takeOver(options: TakeOverOptions): Promise<string | undefined> {
  return tryChange(() => tryToTakeOver(options));
}

async function tryToTakeOver(options: TakeOverOptions): Promise<string | undefined> {
  const { coordinator, setId } = options;
  const path = setPath(setId);
  const read = await coordinator.read(path, { fresh: true });
  if (read.kind !== "ok") return TRY_AGAIN;
  const document = replicaSetDocument.parse(path, read.data);
  const isKept = ({ nodeId }: NodeLife) => !options.without.includes(nodeId);
  const present = await readPresent(coordinator, document.members.filter(isKept));
  if (present === undefined) return TRY_AGAIN;
  const problem =
    (await whyNotGone(coordinator, document, options.without)) ??
    whyNot(document, present, options);
  if (problem !== undefined) return problem;
  const note = await noteOfGivingUp(coordinator, document);
  if (note === undefined) return TRY_AGAIN;
  return await relist(options, { document, version: read.version }, present, [note]);
}

/** Returns the members that are present, with their current incarnations; undefined if a document cannot be read now. */
export async function readPresent(
  coordinator: Coordinator,
  members: readonly NodeLife[],
): Promise<NodeLife[] | undefined> {
  const present: NodeLife[] = [];
  for (const { nodeId, incarnation: listed } of members) {
    const paths = { node: nodePath(nodeId), presence: presencePath(nodeId) };
    const node = await coordinator.read(paths.node);
    const presence = await coordinator.read(paths.presence);
    if (node.kind === "unavailable" || presence.kind === "unavailable") return undefined;
    if (node.kind === "missing" || presence.kind === "missing") continue;
    const { incarnation } = nodeDocument.parse(paths.node, node.data);
    // With another incarnation, the presence is a leftover of the last process, until its session ends.
    const told = presenceDocument.parse(paths.presence, presence.data).incarnation;
    if (told === incarnation && told >= listed) present.push({ nodeId, incarnation });
  }
  return present;
}

/** Returns an error reply if one of these nodes cannot be given up. */
async function whyNotGone(
  coordinator: Coordinator,
  { members }: ReplicaSetDocument,
  nodeIds: readonly string[],
): Promise<string | undefined> {
  for (const nodeId of nodeIds) {
    if (!members.some((member) => member.nodeId === nodeId))
      return `ERR ${nodeId} is not a member of this node's replica set`;
    const presence = await coordinator.read(presencePath(nodeId));
    if (presence.kind === "unavailable") return TRY_AGAIN;
    if (presence.kind === "ok")
      return `ERR ${nodeId} is there, or has not been gone for long enough: wait for its session to end`;
  }
  return undefined;
}

function whyNot(
  document: ReplicaSetDocument,
  present: readonly NodeLife[],
  { nodeId, without, heardEpoch, isOutdated, leads }: TakeOverOptions,
): string | undefined {
  const { members, writer, writeQuorum, epoch } = document;
  if (epoch < heardEpoch)
    return `ERR the replica set's document is of epoch ${epoch}, and this node has heard of ${heardEpoch}: the coordinator was put back to older data, and this replica set gets no new primary. Rebuild the metadata with \`dkv cluster recover\``;
  const listed = members.filter((member) => isListed(present, member));
  const isWriterThere = listed.some((member) => member.nodeId === writer);
  // A restart ends the role. Only the node itself knows whether it still has it.
  if (isWriterThere && (writer !== nodeId || leads()))
    return `ERR the replica set's primary ${writer} is there: it takes members that came back by itself. If it serves nothing, send this command to it`;
  if (listed.length - (isOutdated === true ? 1 : 0) >= sealsNeeded(document))
    return "ERR enough members of the replica set are there to elect a primary, and nothing is lost: wait for it";
  const rest = members.filter((member) => !without.includes(member.nodeId));
  if (rest.length < writeQuorum)
    return `ERR a replica set has at least as many members as its write quorum, ${writeQuorum}: name ${writeQuorum - rest.length} fewer, whose place new nodes can take`;
  const missing = sealQuorum({ members: rest, writeQuorum }) - present.length;
  if (missing <= 0) return undefined;
  return `ERR too few members of the replica set are there: start ${missing} more of its nodes, wait until they have registered, and repeat this. Nodes that are gone for good can be given up, with what only they have: CLUSTER FAILOVER TAKEOVER WITHOUT <node-id> [<node-id> ...]`;
}

/** Returns the document with the current incarnations of the nodes in `present`, and without an active writer. */
export function takenOver<T extends SetState>(
  document: T,
  present: readonly NodeLife[],
  without: readonly string[],
): T {
  const members = document.members
    .filter(({ nodeId }) => !without.includes(nodeId))
    .map((member) => present.find(({ nodeId }) => nodeId === member.nodeId) ?? member);
  const claim = document.claim === null ? null : TAKEN_OVER;
  // Once a set has had a writer, the field must name a member.
  const isGone = document.writer !== null && without.includes(document.writer);
  const writer = isGone ? present[0]!.nodeId : document.writer;
  return { ...document, phase: "RECOVERING", writer, claim, members };
}

async function relist(
  { coordinator, logger, without }: Pick<TakeOverOptions, "coordinator" | "logger" | "without">,
  { document, version }: FoundDocument<ReplicaSetDocument>,
  present: readonly NodeLife[],
  notes: readonly Operation[] = [],
): Promise<string | undefined> {
  const next = takenOver(document, present, without);
  const data = replicaSetDocument.encode(next);
  const outcome = await coordinator.multi([
    { kind: "write", path: setPath(document.id), data, version },
    ...notes,
  ]);
  if (outcome.kind === "conflict" || outcome.kind === "unavailable") return TRY_AGAIN;
  const idsOf = (those: readonly NodeLife[]) => those.map(({ nodeId }) => nodeId);
  const returned = idsOf(next.members.filter((member) => !isListed(document.members, member)));
  const absent = idsOf(next.members.filter((member) => !isListed(present, member)));
  const { id: set, epoch } = document;
  logger.warn({ set, epoch, returned, absent, without, outcome: outcome.kind }, GIVEN_UP);
  return outcome.kind === "ok" ? undefined : NOT_KNOWN;
}

/**
 * Does the same without a command if this node is the only one of its set, since no other node can have more data. It is
 * called with every document that is read, so a failure does no harm.
 */
export async function goOnAlone(
  options: Pick<TakeOverOptions, "coordinator" | "logger">,
  known: FoundDocument<ReplicaSetDocument>,
  { nodeId, incarnation }: NodeLife,
): Promise<void> {
  const { members, learners } = known.document;
  const [only, ...others] = [...members, ...learners];
  const isAlone = only?.nodeId === nodeId && others.length === 0;
  if (isAlone && only.incarnation < incarnation)
    await relist({ ...options, without: [] }, known, [{ nodeId, incarnation }]);
}
