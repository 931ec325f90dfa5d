/** The answer of the route `overview`. This file has only types, so the browser's code can import it. */

import type { DomainKind } from "../../base/placement/failure-domains.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { ObservedNode, PlacedSet } from "../../health/observation.ts";
import type { Finding } from "../../health/rule.ts";

export type OverviewNode = Omit<ObservedNode, "machine" | "priority" | "info">;

export interface OverviewRisk {
  readonly kind: DomainKind;
  /** The loss of any one of these stops the set. */
  readonly names: readonly string[];
}

export interface OverviewSet extends Omit<PlacedSet, "risks"> {
  readonly risk: OverviewRisk | undefined;
}

export interface OverviewMove {
  readonly source: string;
  readonly destination: string;
  readonly slots: readonly SlotRange[];
  /** Undefined while the move waits for its turn. */
  readonly sentBytes: number | undefined;
}

export type ClusterChange =
  | {
      readonly kind: "writer";
      readonly setId: string;
      readonly nodeId: string;
      readonly address: string;
      /** The address of the writer before. */
      readonly formerAddress: string;
      /** Undefined until the new writer's counters tell. */
      readonly cause: "failover" | "handover" | undefined;
    }
  | {
      readonly kind: "moved";
      readonly source: string;
      readonly destination: string;
      readonly slots: readonly SlotRange[];
    }
  | {
      readonly kind: "started" | "joined" | "gone" | "back" | "forgotten" | "member";
      /** Addresses of nodes. */
      readonly names: readonly string[];
    }
  | {
      readonly kind: "formed" | "draining" | "retired";
      /** Ids of sets. */
      readonly names: readonly string[];
    };

export type ClusterEvent = ClusterChange & { readonly atMs: number };

export interface Overview {
  readonly mode: "single" | "plain" | "sharded";
  /** The node that has answered, and its wall clock. */
  readonly nodeId: string;
  readonly nowMs: number;
  /** A page sends this back as `stamp`, and gets UnchangedOverview while there is nothing new. */
  readonly stamp: string;
  /** The time since all nodes were asked for their figures, and the time between two such rounds. */
  readonly figuresAgeMs: number;
  readonly figuresEveryMs: number;
  /** The commands that the user would need for the parts that are missing. */
  readonly lacks: readonly ("info" | "cluster|nodes" | "cluster|moves")[];
  /** `lost`: ZooKeeper lacks this cluster. `away`: this node has no session, so its topology may be old. */
  readonly coordination: "connected" | "away" | "lost";
  /** In the order of their slots. Empty for a server by itself. */
  readonly sets: readonly OverviewSet[];
  /** By set, each set's by address; spares last. */
  readonly nodes: readonly OverviewNode[];
  /** The addresses of the gateways with a link to this node; undefined if there is none. */
  readonly gateways?: readonly string[] | undefined;
  readonly moves: readonly OverviewMove[];
  /** Undefined if no move is under way, or there is no estimate. */
  readonly movesEtaSeconds: number | undefined;
  /** The gravest first. */
  readonly findings: readonly Finding[];
  /** The newest first. */
  readonly events: readonly ClusterEvent[];
}

/** The rest is as in the answer with the same stamp. */
export type UnchangedOverview = Pick<Overview, "stamp" | "nowMs" | "figuresAgeMs">;
