/**
 * Decides the documents of a cluster whose ensemble has lost them. Pure: reports of nodes in, documents or refusals out.
 *
 *     reports ─► which sets exist ─► for each set: members, best log ─► for each slot: its owner ─► documents
 *                known-sets.ts       found-set.ts                       slot-owners.ts
 *
 * The documents may be written only from the reports of fenced nodes (recover-cluster.ts). Unless the plan names a loss:
 *
 * 1. No answered write is missing from its set. The reporters include a seal quorum of the set's last members (found-set.ts).
 *    That quorum shares a member with every commit quorum (I6), so its best log has all that was committed (I5).
 * 2. No old writer continues. The same quorum has promised the new epoch, so the other members cannot commit or renew a lease.
 *    The new writer serves only after the seals, which wait for the last grants (I9).
 * 3. The best log wins, and no other one. Only reporters become members, their logs rest since the fence, and the first claim
 *    needs the seals of all of them (RECOVERED in replication/claim.ts). So the uncommitted end of that log will be committed, too.
 * 4. Each slot gets one owner, whose best log has the slot's last answered write (slot-owners.ts). The move's document is not
 *    made again. Both sides of a move read a missing one as "decided", and keep or delete the keys as their set's document says.
 *
 * The new epoch is far above all that the reporters have heard of. So an absent node returns with older frames and promises only.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import {
  type ClusterDocument,
  hasUsers,
  modeOf,
  type NodeDocument,
  type ReplicaSetDocument,
  type UsersDocument,
  withMode,
  withUsers,
} from "../coordination/documents.ts";
import { FENCE_EPOCH_MAX, type NodeReport } from "../orphan/node-report.ts";
import { RECOVERED } from "../replication/claim.ts";
import { examineSet, type FoundSet } from "./found-set.ts";
import { type KnownSets, knownSets } from "./known-sets.ts";
import { decideOwners, type EndedMove } from "./slot-owners.ts";
import { knownNodes, type RecoveryRefusal, type RecoveryWish, Verdict } from "./verdict.ts";

/** An absent node may have claimed an epoch every few seconds, unheard. */
const EPOCH_STEP = 1_000_000;

export interface RecoveryPlan {
  readonly kind: "plan";
  readonly cluster: ClusterDocument;
  readonly sets: readonly ReplicaSetDocument[];
  readonly users: UsersDocument | undefined;
  /** The holders of the users. A change of users would take one without a document for forgotten, and not wait for it. */
  readonly nodes: readonly NodeDocument[];
  readonly moves: readonly EndedMove[];
  /** The risks that the wish has accepted. Empty: every answered write is kept. */
  readonly losses: readonly string[];
  /** The ids of the sets whose own writes are among these risks. */
  readonly lossySetIds: readonly string[];
  readonly notes: readonly string[];
}

export interface RefusedRecovery {
  readonly kind: "refused";
  readonly refusals: readonly RecoveryRefusal[];
}

export type RecoveryDecision = RecoveryPlan | RefusedRecovery;

/** Returns the epoch with which the nodes are fenced, and at which all sets continue. */
export function recoveryEpoch(reports: readonly NodeReport[]): number {
  let heard = 0;
  for (const { promisedEpoch, last, kept } of reports) {
    const ofSets = (kept?.sets ?? []).map(({ document }) => document.epoch);
    heard = Math.max(heard, promisedEpoch, last.epoch, kept?.own?.document.epoch ?? 0, ...ofSets);
  }
  return (Math.floor(heard / EPOCH_STEP) + 1) * EPOCH_STEP;
}

/** `promisedEpoch` in the reports is the one from before the fence. REQUIRES: at least one report. */
export function planRecovery(
  reports: readonly NodeReport[],
  wish: RecoveryWish,
  { epoch, wallMs }: { readonly epoch: number; readonly wallMs: number },
): RecoveryDecision {
  const verdict = new Verdict(reports, wish);
  const refused = (): RefusedRecovery => ({ kind: "refused", refusals: verdict.refusals });
  checkReporters(reports, verdict);
  if (epoch > FENCE_EPOCH_MAX)
    verdict.refuse("the cluster has used up its epochs", "Restore the backup into a new cluster.");
  if (verdict.isRefused) return refused();
  const known = knownSets(reports, verdict);
  // A spare may have kept the documents from before the first sets.
  if (known.sets.length === 0 && !verdict.isRefused)
    verdict.refuse(
      "no node that answers has a part in a replica set",
      "Start the nodes that have the data. If the cluster never had any, empty all directories and make a new one.",
    );
  const found = known.sets.map((set) => examineSet(set, verdict));
  if (verdict.isRefused) return refused();
  const { slots, moves } = decideOwners(found, known.hasLostSet, verdict);
  if (verdict.isRefused) return refused();
  const users = usersOf(reports, wallMs, verdict);
  const nodes = knownNodes(reports);
  return {
    kind: "plan",
    cluster: clusterOf(reports, known, { users, wallMs }, verdict),
    sets: found.map((set) => documentOf(set, slots.get(set)!, epoch)),
    users,
    nodes: (users?.holders ?? []).flatMap(({ nodeId }) => nodes.get(nodeId) ?? []),
    moves,
    losses: verdict.losses,
    lossySetIds: found.filter(({ mayHaveLost }) => mayHaveLost).map(({ id }) => id),
    notes: verdict.notes,
  };
}

function checkReporters(reports: readonly NodeReport[], verdict: Verdict): void {
  const first = reports[0]!;
  const seen = new Map<string, NodeReport>();
  for (const report of reports) {
    const { node, clusterId } = report;
    const twin = seen.get(node.id);
    seen.set(node.id, report);
    if (clusterId !== first.clusterId)
      verdict.refuse(
        `${addressOf(node)} is of cluster ${clusterId}, and ${addressOf(first.node)} of ${first.clusterId}`,
        "Name the nodes of one cluster, and give the others another path in their directive zookeeper.",
      );
    else if (twin !== undefined)
      verdict.refuse(
        `node ${node.id} runs at ${addressOf(twin.node)} and at ${addressOf(node)}: one directory is a copy`,
        "Stop the one that runs from the copy.",
      );
    else if (verdict.isGivenUp(node.id))
      verdict.refuse(
        `node ${verdict.nameOf(node.id)} is named by --without, but it answers`,
        "Leave it out of --without, or stop it.",
      );
  }
}

function documentOf(set: FoundSet, slots: SlotRange[], epoch: number): ReplicaSetDocument {
  const { members, learners, writeQuorum: wanted } = set;
  const writeQuorum = Math.min(set.quorumSoFar, members.length);
  return {
    format: 1,
    id: set.id,
    epoch,
    phase: "RECOVERING",
    writer: set.best.node.id,
    claim: RECOVERED,
    members: [...members],
    writeQuorum,
    ...(writeQuorum < wanted && { targetQuorum: wanted }),
    replicationFactor: set.replicationFactor,
    learners: [...learners],
    slots,
    isDraining: set.isDraining,
  };
}

/** Returns the newest users, with versions that every node takes for news. */
function usersOf(
  reports: readonly NodeReport[],
  wallMs: number,
  verdict: Verdict,
): UsersDocument | undefined {
  const copies = reports.flatMap(({ users }) => users ?? []);
  const byListing = copies.toSorted((a, b) => b.version - a.version);
  const [listing] = byListing;
  // An older file USERS has no version. The listing decides between such copies.
  const [newest] = byListing.toSorted((a, b) => b.usersVersion - a.usersVersion);
  if (newest === undefined || listing === undefined) return undefined;
  const heard = Math.max(...reports.map(({ heardUsersVersion = 0 }) => heardUsersVersion));
  if (heard > newest.usersVersion)
    verdict.note(
      "The users were changed after the newest copy that a node has kept: check ACL LIST afterwards.",
    );
  const known = Math.max(newest.usersVersion, listing.version, heard);
  // An absent node may know a later version, but none that is ahead of the clock.
  const version = Math.max(known + 1, Math.floor(wallMs));
  const holders = listing.holders.filter(({ nodeId }) => !verdict.isGivenUp(nodeId));
  return { ...newest, version, usersVersion: version, holders };
}

function clusterOf(
  reports: readonly NodeReport[],
  { cluster: kept, setsFormed, sets }: KnownSets,
  { users, wallMs }: { readonly users: UsersDocument | undefined; readonly wallMs: number },
  verdict: Verdict,
): ClusterDocument {
  const { clusterId, settings } = reports.find(({ setId }) => setId === sets[0]?.id) ?? reports[0]!;
  const base: ClusterDocument = kept ?? {
    format: 1,
    id: clusterId,
    slotCount: SLOT_COUNT,
    ...(settings.slotHash === "crc16" && { slotHash: settings.slotHash }),
    hashSeed: settings.hashSeed,
    segmentBytes: settings.segmentBytes,
    databases: settings.databases,
    createdMs: Math.floor(wallMs),
    setsFormed: 0,
    setsRetired: 0,
  };
  const mode = kept === undefined ? (settings.shape.mode ?? "sharded") : modeOf(kept);
  const hadUsers = reports.some(({ kept }) => kept !== undefined && hasUsers(kept.cluster));
  if (kept === undefined)
    verdict.note(
      "No node has kept the cluster's documents. The mode and the numbers of copies are those of the nodes' directives, and stored users may be missing: check `dkv cluster mode` and ACL LIST afterwards.",
    );
  else if (hadUsers && users === undefined)
    verdict.note(
      "The cluster had users, and no node has kept them. It admits no client until `dkv users reset --all`.",
    );
  const document = { ...base, setsFormed, setsRetired: setsFormed - sets.length };
  return withMode(
    hadUsers || users !== undefined ? withUsers(document) : document,
    sets.length > 1 ? "sharded" : mode,
  );
}
