/**
 * The report of one node for `dkv cluster recover`: everything from which the documents can be made again.
 *
 *     CLUSTER RECOVER REPORT          the report as JSON; changes nothing
 *     CLUSTER RECOVER FENCE <epoch>   promises the epoch, then the same
 *
 * Versions are those of the ensemble in which the node has read a document. A recovery raises every set's epoch, so
 * (epoch, version) orders the documents of a set. docs/internals/lost-ensemble.md says what a report proves.
 */
import type { SlotHash } from "../../base/slots/slot.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { SlotMove } from "../../store/log/slot-moves.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import type {
  ClusterDocument,
  NodeDocument,
  ReplicaSetDocument,
  UsersDocument,
} from "../coordination/documents.ts";
import type { SetShape } from "../formation/placement.ts";
import type { Position } from "../replication/epoch-table.ts";

export const REPORT_FORMAT = 1;
/** Leaves room for the epochs that follow. */
export const FENCE_EPOCH_MAX = 2 ** 47;

/** The node's cluster at its ensemble. unknown: the ensemble cannot be asked. */
export type ClusterStanding = "found" | "lost" | "unknown";

/** The documents as the node has last read them. */
export interface KeptView {
  readonly cluster: ClusterDocument;
  /** Undefined until the node has read the document of its set. It stays when the set is retired. */
  readonly own?: FoundDocument<ReplicaSetDocument> | undefined;
  /** Other members or another quorum that this node has proposed for `own`. The write may have succeeded. */
  readonly proposed?: ReplicaSetDocument | undefined;
  /** All sets that are not retired, the own one included. Those of other sets may be some seconds old. */
  readonly sets: readonly FoundDocument<ReplicaSetDocument>[];
  readonly nodes: readonly NodeDocument[];
}

export interface NodeReport {
  readonly format: typeof REPORT_FORMAT;
  /** The node's id, incarnation and address, as it announces them now. */
  readonly node: NodeDocument;
  readonly clusterId: string;
  readonly standing: ClusterStanding;
  /** True if the ensemble has the cluster, but older documents than this node has seen. */
  readonly isAhead?: boolean | undefined;
  /** The node's directive zookeeper, and whether it has a login there. */
  readonly zookeeper?: { readonly address: string; readonly hasAuth: boolean } | undefined;
  /** The set whose data the directory has; empty if there is none. */
  readonly setId: string;
  /** The node acknowledges nothing in a lower epoch. In the reply to a fence it is durable, and at least the fence's epoch. */
  readonly promisedEpoch: number;
  /** True if the node was a member in this incarnation when it last read its set's document. */
  readonly wasMember: boolean;
  /** The end of the log. This and the next two fields include frames that are not known to be committed. */
  readonly last: Position;
  readonly slotMoves: readonly SlotMove[];
  /** A slot whose last key was deleted by such a frame still counts. */
  readonly slotsWithKeys: readonly SlotRange[];
  /** The directory's own values, and the node's directives. They stand in for a cluster document that no node has kept. */
  readonly settings: {
    readonly hashSeed: ClusterDocument["hashSeed"];
    readonly slotHash: SlotHash;
    readonly segmentBytes: number;
    readonly shape: SetShape;
    readonly databases?: number | undefined;
  };
  /** Undefined if the node has never kept the documents, or its disk had no room for them. */
  readonly kept?: KeptView | undefined;
  /**
   * Undefined without the file USERS. The rules and `usersVersion` are from that file, `version` and the holders from DOCUMENTS.
   * Either pair may be the newer one. A version that is not known is 0.
   */
  readonly users?: UsersDocument | undefined;
  /** The `usersVersion` in DOCUMENTS. The node may lack the rules of that version. */
  readonly heardUsersVersion?: number | undefined;
}

/** Orders two documents of one set, also if they are from different ensembles. */
export function isNewerSet(
  set: FoundDocument<ReplicaSetDocument>,
  than: FoundDocument<ReplicaSetDocument> | undefined,
): boolean {
  if (than === undefined) return true;
  return (set.document.epoch - than.document.epoch || set.version - than.version) > 0;
}

/** A node as the recovery sees it. Both calls reject with a CommandError if the node refuses. */
export interface RecoverableNode {
  report(): Promise<NodeReport>;
  /**
   * Ends the node's role, makes it promise `epoch` and syncs its log. The log then stays as reported until a writer of a
   * later epoch speaks. The node refuses unless its own ensemble has RECOVERY_PATH and lacks the node's cluster.
   */
  fence(epoch: number): Promise<NodeReport>;
}
