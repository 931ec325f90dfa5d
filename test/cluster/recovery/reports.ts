/** Reports of made-up nodes for the tests of the recovery. */
import type { SlotRange } from "../../../src/base/slots/slot-ranges.ts";
import type {
  ClusterDocument,
  NodeDocument,
  ReplicaSetDocument,
} from "../../../src/cluster/coordination/documents.ts";
import { setIdOf } from "../../../src/cluster/formation/retired-set.ts";
import type { NodeReport } from "../../../src/cluster/orphan/node-report.ts";
import { planRecovery, recoveryEpoch } from "../../../src/cluster/recovery/plan.ts";
import type { RecoveryWish } from "../../../src/cluster/recovery/verdict.ts";

export const CLUSTER_ID = "c".repeat(40);
export const ALL_SLOTS = [{ start: 0, end: 1023 }];
export const NO_WISH: RecoveryWish = { without: [], isTakeover: false };

export const idOf = (node: number) => node.toString(16).padStart(8, "0").padEnd(40, "a");
export const setId = (set: number) => setIdOf(CLUSTER_ID, set);

export function nodeOf(node: number, incarnation = 1): NodeDocument {
  return {
    ...{ format: 1, id: idOf(node), host: "h", port: 7000 + node, peerPort: 1, hostname: "" },
    ...{ incarnation, bootId: "00000000-0000-4000-8000-000000000001", version: "0.14.0" },
  };
}

export function clusterOf(setsFormed: number, setsRetired = 0): ClusterDocument {
  const hashSeed = { low: 1, high: 2 };
  return {
    format: 1,
    id: CLUSTER_ID,
    slotCount: 1024,
    hashSeed,
    createdMs: 1,
    setsFormed,
    setsRetired,
  };
}

/** An active set with a majority as its quorum. The first node is the writer. */
export function setOf(
  set: number,
  nodes: readonly number[],
  slots: SlotRange[],
): ReplicaSetDocument {
  return {
    ...{ format: 1, id: setId(set), epoch: 1, phase: "ACTIVE", claim: "c".repeat(32), slots },
    writer: idOf(nodes[0]!),
    members: nodes.map((node) => ({ nodeId: idOf(node), incarnation: 1 })),
    ...{ writeQuorum: (nodes.length >> 1) + 1, replicationFactor: nodes.length },
    ...{ learners: [], isDraining: false },
  };
}

export function reportOf(node: number, fields: Partial<NodeReport>): NodeReport {
  return {
    ...{ format: 1, node: nodeOf(node), clusterId: CLUSTER_ID, standing: "lost", setId: "" },
    ...{ promisedEpoch: 1, wasMember: true, last: { epoch: 1, index: 1 } },
    ...{ slotMoves: [], slotsWithKeys: [] },
    settings: {
      ...{ hashSeed: { low: 1, high: 2 }, slotHash: "crc32", segmentBytes: 4096 },
      shape: { initialSets: 1, replicationFactor: 1, writeQuorum: 1 },
    },
    ...fields,
  };
}

/** Returns the reports of all members, each of which knows everything. */
export function reportsOf(
  documents: readonly ReplicaSetDocument[],
  cluster = clusterOf(documents.length),
): NodeReport[] {
  const numberOf = ({ nodeId }: { nodeId: string }) => Number.parseInt(nodeId.slice(0, 8), 16);
  const sets = documents.map((document) => ({ document, version: 1 }));
  const nodes = documents.flatMap(({ members }) => members.map((each) => nodeOf(numberOf(each))));
  return sets.flatMap((own) =>
    own.document.members.map((member) =>
      reportOf(numberOf(member), { setId: own.document.id, kept: { cluster, own, sets, nodes } }),
    ),
  );
}

export function decide(reports: readonly NodeReport[], wish: Partial<RecoveryWish> = {}) {
  const epoch = recoveryEpoch(reports);
  return planRecovery(reports, { ...NO_WISH, ...wish }, { epoch, wallMs: 5000 });
}
