/**
 * The founder: a directory that has served alone and begins a plain cluster.
 *
 *     the cluster and its set, in one multi ──► empty nodes become learners ──► members, and the write quorum rises
 *     the founder is the only member            (formation.ts)                  (replication/membership.ts)
 *
 * So there is no moment at which empty nodes could form the set, or elect one of them. A directory joins no cluster that exists,
 * not even its own: a copy of it may have other frames at the same places of its log.
 */
import { StartupError } from "../../base/errors.ts";
import { SLOT_COUNT } from "../../base/slot.ts";
import type { Operation } from "../coordination/coordinator.ts";
import { replicaSetDocument } from "../coordination/documents.ts";
import { setPath } from "../coordination/paths.ts";
import type { SetShape } from "./formation.ts";
import { setIdOf } from "./retired-set.ts";

/** The log of a directory that has served alone. */
export interface FounderLog {
  /** The epoch of its last frame: 0, unless the directory is a copy from another cluster. */
  readonly epoch: number;
  /** The size of segments that its files need. */
  readonly segmentBytes: number;
}

export interface Founder extends FounderLog {
  readonly nodeId: string;
  readonly clusterId: string;
}

/** Returns the operation that creates the founder's set. */
export function foundSet(
  { nodeId, clusterId, epoch }: Founder,
  { replicationFactor, writeQuorum }: SetShape,
): Operation {
  const id = setIdOf(clusterId, 0);
  const data = replicaSetDocument.encode({
    format: 1,
    id,
    epoch,
    phase: "RECOVERING",
    writer: null,
    claim: null,
    members: [{ nodeId, incarnation: 1 }],
    writeQuorum: 1,
    targetQuorum: writeQuorum > 1 ? writeQuorum : undefined,
    replicationFactor,
    learners: [],
    slots: [{ start: 0, end: SLOT_COUNT - 1 }],
    isDraining: false,
  });
  return { kind: "create", path: setPath(id), lifetime: "durable", data };
}

export function lateFounderError(directory: string): StartupError {
  return new StartupError(
    `${directory} holds data of a node by itself, and the cluster exists already: such a directory has to be the first node that starts. Its data is unchanged. To begin with this data, stop the other nodes, give all nodes a new path in zookeeper, start this one, and then the others with empty directories. To add this node to the cluster instead, start it with an empty directory`,
  );
}
