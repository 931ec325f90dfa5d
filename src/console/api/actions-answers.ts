/** The JSON of the routes in actions.ts. */
import type { Plan } from "../../base/slots/slot-moves.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";

export interface ActionNode {
  readonly id: string;
  readonly address: string;
  readonly health: "online" | "loading" | "fail";
}

export interface ActionSet {
  readonly id: string;
  readonly epoch: number;
  readonly slots: readonly SlotRange[];
  readonly isDraining: boolean;
  readonly writer: ActionNode | undefined;
  readonly replicas: readonly ActionNode[];
}

export interface ActionCluster {
  readonly isPlain: boolean;
  readonly sets: readonly ActionSet[];
}

export interface ActionMoves {
  /** The moves that have not been decided. */
  readonly moves: Plan;
  /** The longest time that a source expects to need; undefined if one of them cannot say. */
  readonly etaSeconds: number | undefined;
}

export type ActionRequest =
  | { readonly kind: "handover"; readonly nodeId: string }
  | { readonly kind: "rebalance"; readonly weights: Readonly<Record<string, number>> }
  | { readonly kind: "drain"; readonly setId: string };

interface AnyPlan {
  /** Equal for two plans if they do the same. */
  readonly mark: string;
  readonly command: readonly string[];
}

export interface HandoverPlan extends AnyPlan {
  readonly kind: "handover";
  readonly set: ActionSet;
  readonly successor: ActionNode;
  /** Frames that the successor does not durably have; or the reason why that is not known. */
  readonly lag: number | string;
}

export interface MovePlan extends AnyPlan {
  readonly kind: "rebalance" | "drain";
  readonly moves: Plan;
  /** The sets whose drain a weight of this rebalance calls off. */
  readonly undrainedIds: readonly string[];
  /** The sets when the plan was made. */
  readonly sets: readonly ActionSet[];
}

export type ActionPlan = HandoverPlan | MovePlan;

export interface ActionOutcome {
  /** False if the plan is not the confirmed one any more. Nothing has been done then. */
  readonly hasBegun: boolean;
  readonly plan: ActionPlan;
}
