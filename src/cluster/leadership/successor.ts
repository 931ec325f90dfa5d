/** Finds the members that could be elected without this one, and could then commit long frames. */

import { type Membership, sealQuorum } from "../replication/quorum.ts";

/** A member that can take frames now. */
export interface AbleMember {
  readonly nodeId: string;
  readonly mayLead: boolean;
  /** The last frame that has arrived there. */
  readonly matched: number;
}

export interface SuccessorView {
  readonly membership: Membership;
  readonly nodeId: string;
  /** True if this node could take the successor's frames. */
  readonly isAble: boolean;
  /** The other able members. */
  readonly others: readonly AbleMember[];
  /** Returns true if a long message has passed a moment ago. */
  passes(from: string, to: string): boolean;
}

export function possibleSuccessors(view: SuccessorView): AbleMember[] {
  const { membership, others, passes } = view;
  // This node's log may be the longest, and no claimant could fetch it. So the others must be a seal quorum by themselves.
  if (others.length < sealQuorum(membership)) return [];
  const ableIds = [...others.map(({ nodeId }) => nodeId), ...(view.isAble ? [view.nodeId] : [])];
  return others.filter(({ nodeId, mayLead, matched }) => {
    const reached = ableIds.filter((id) => id !== nodeId && passes(nodeId, id));
    const canFetch = others.every((each) => each.matched <= matched || passes(each.nodeId, nodeId));
    return mayLead && canFetch && 1 + reached.length >= membership.writeQuorum;
  });
}
