/** The reply to CLUSTER SHOW PLACES, as JSON: where every node is, spares included, and which sets have it. */
import type {
  ClusterLayout,
  LayoutNode,
  LayoutSet,
  ListedNode,
} from "../placement/failure-domains.ts";

export interface ReportedPlace extends LayoutNode {
  readonly id: string;
  /** Empty if another node has taken the address. */
  readonly host: string;
  readonly port: number;
  /** Of dkv; empty like `host`. */
  readonly version: string;
}

export interface ReportedCopies extends LayoutSet {
  /** Null while none serves. */
  readonly writer: string | null;
  readonly learners: readonly ListedNode[];
  readonly isDraining: boolean;
}

export interface LayoutReport {
  readonly nodes: readonly ReportedPlace[];
  readonly sets: readonly ReportedCopies[];
}

export interface ReportedLayout extends ClusterLayout<ReportedCopies> {
  readonly nodes: ReadonlyMap<string, ReportedPlace>;
}

export function layoutOfReport({ nodes, sets }: LayoutReport): ReportedLayout {
  return { sets, nodes: new Map(nodes.map((node) => [node.id, node])) };
}
