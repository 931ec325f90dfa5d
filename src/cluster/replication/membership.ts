/**
 * Which membership change the writer proposes next, if any. One at a time, each one conditional write:
 *
 *   replace   a lost member by a learner            also by a writer that has not yet its quorum (it claimed with
 *                                                   |M| − Q + 1 seals and cannot commit until Q acknowledge)
 *   drop      a lost member, while |M| > Q          so that the rest commits, and can fail over, without it
 *   raise     Q by one, while Q < |M|               only in a set that began with one member, up to its target quorum
 *   join      a learner, while |M| < N
 *   swap      a member for a learner                if the members are then spread better over zones and machines; never the writer
 *
 * A member is lost when it has acknowledged nothing for lossMs, when its node came back as another incarnation, or
 * when it needs frames that are gone: it leaves M before it installs tables, and becomes a learner. So is one whose disk
 * takes nothing of what is committed for lossMs: it could not answer a seal, and would keep the others from a failover.
 *
 * The condition (quorum.ts, 1): whatever may be committed must be durable on Q of M′. It is on Q of M, so
 *   replace   holds when the learner durably has all of it: one holder at most leaves, one comes
 *   join      always holds
 *   drop      must be shown: Q of the others have acknowledged all of it in this epoch
 *   raise     must be shown: Q + 1 members have. The writer commits by Q + 1 already while a raise is due; under steady
 *             writes the last of them might never catch up otherwise
 *   swap      must be shown: Q of M′ have. The writer commits by M′, too, while a swap is due, for the same reason: the member
 *             that leaves is near another one, and often the fastest
 * "All of it" is the commit index once the writer has committed in its own epoch; before, nobody knows how much of its
 * log is committed, so it is the whole log.
 */

import { bestSwap, type NodePlace } from "../../base/placement/failure-domains.ts";
import type { SetState } from "./event.ts";
import { isSameMember, type NodeLife } from "./quorum.ts";

/** Far fewer than a document can hold (documents.ts). */
export const LEARNERS_MAX = 16;

/** What the writer knows of a node. */
export interface NodeState {
  /** As the node last said; 0: nothing in this epoch. */
  readonly incarnation: number;
  /** Acknowledged in this epoch by that incarnation. */
  readonly durable: number;
  /** Since the last acknowledgement; 0 for the writer itself. */
  readonly silentMs: number;
  /** Since it last had all that was committed, or got more of it on its disk; 0 for the writer itself. */
  readonly stuckMs: number;
  readonly needsCheckpoint: boolean;
}

export interface MembershipView {
  readonly document: SetState;
  readonly stateOf: (nodeId: string) => NodeState;
  /** Everything up to here may be committed; Q of M′ must hold it. */
  readonly required: number;
  /** The writer has committed in its epoch. */
  readonly isCommitting: boolean;
  readonly lossMs: number;
  /** A learner must durably hold the log up to here before it joins. */
  readonly joinsAt: number;
  /** Undefined: no swap is looked for. */
  readonly placeOf?: ((nodeId: string) => NodePlace | undefined) | undefined;
}

/** The document after the next change, or undefined when nothing is to be changed or nothing can be. */
export function nextMembership(view: MembershipView): SetState | undefined {
  const { document } = view;
  const lost = document.members.filter((member) => isLost(view, member));
  for (const each of lost) {
    const successor = successorOf(view, each, candidates(view, view.required));
    if (successor !== undefined) return changed(view, each, successor);
  }
  if (!view.isCommitting) return undefined;
  if (document.members.length > document.writeQuorum) {
    const dropped = lost.find((each) => holdsWithout(view, each));
    if (dropped !== undefined) return changed(view, dropped, undefined);
  }
  const raised = withRaisedQuorum(document);
  if (raised !== undefined && countHolders(view, raised.members) >= raised.writeQuorum)
    return raised;
  const mayGrow = lost.length === 0 && document.members.length < document.replicationFactor;
  const joining = mayGrow ? candidates(view, view.joinsAt)[0] : undefined;
  if (joining !== undefined) return changed(view, undefined, joining);
  const swapped = withSwap(view);
  const isProven =
    swapped !== undefined && countHolders(view, swapped.members) >= swapped.writeQuorum;
  return isProven ? swapped : undefined;
}

/** Returns the document after the best swap; undefined unless a swap is due. */
export function withSwap(view: MembershipView): SetState | undefined {
  const { document, placeOf } = view;
  const { members, learners, replicationFactor, writer } = document;
  if (placeOf === undefined || learners.length === 0) return undefined;
  if (members.length < replicationFactor || members.some((each) => isLost(view, each)))
    return undefined;
  const swap = bestSwap({ members, writer }, candidates(view, view.joinsAt), placeOf);
  return swap && changed(view, swap.leaves, swap.joins);
}

/** Returns the document with the next write quorum; undefined unless a raise is due. */
export function withRaisedQuorum(document: SetState): SetState | undefined {
  const { members, targetQuorum } = document;
  if (targetQuorum === undefined || members.length <= document.writeQuorum) return undefined;
  const writeQuorum = document.writeQuorum + 1;
  return {
    ...document,
    writeQuorum,
    targetQuorum: writeQuorum < targetQuorum ? targetQuorum : undefined,
  };
}

/** The lost member's own node in its new life, or else a node that is no member yet. */
function successorOf(
  view: MembershipView,
  lost: NodeLife,
  holders: readonly NodeLife[],
): NodeLife | undefined {
  const { members } = view.document;
  const returned = holders.find((each) => each.nodeId === lost.nodeId);
  return returned ?? holders.find((each) => !members.some(({ nodeId }) => nodeId === each.nodeId));
}

function isAbsent({ lossMs }: MembershipView, state: NodeState): boolean {
  return Math.max(state.silentMs, state.stuckMs) >= lossMs || state.needsCheckpoint;
}

function isLost(view: MembershipView, member: NodeLife): boolean {
  const state = view.stateOf(member.nodeId);
  if (isAbsent(view, state)) return true;
  return state.incarnation > member.incarnation;
}

/** Nodes that could become members: alive, of one incarnation, with the log up to `needed` on their disks. */
function candidates(view: MembershipView, needed: number): NodeLife[] {
  const { document } = view;
  const returned = document.members.filter(
    (member) => view.stateOf(member.nodeId).incarnation > member.incarnation,
  );
  return [...document.learners, ...returned]
    .map(({ nodeId }) => ({ nodeId, incarnation: view.stateOf(nodeId).incarnation }))
    .filter(({ nodeId, incarnation }) => {
      const state = view.stateOf(nodeId);
      return incarnation !== 0 && !isAbsent(view, state) && state.durable >= needed;
    });
}

/** Whether Q members other than `lost` durably hold what may be committed. */
function holdsWithout(view: MembershipView, lost: NodeLife): boolean {
  const { members, writeQuorum } = view.document;
  const others = members.filter((member) => !isSameMember(member, lost));
  return countHolders(view, others) >= writeQuorum;
}

/** Counts those of `members` that durably hold what may be committed. */
function countHolders(view: MembershipView, members: readonly NodeLife[]): number {
  return members.filter((member) => {
    const state = view.stateOf(member.nodeId);
    return state.incarnation === member.incarnation && state.durable >= view.required;
  }).length;
}

/** The document when `leaves` has become a learner and `joins` a member. */
function changed(
  view: MembershipView,
  leaves: NodeLife | undefined,
  joins: NodeLife | undefined,
): SetState {
  const { document, stateOf } = view;
  const members = document.members.filter(
    (each) => leaves === undefined || !isSameMember(each, leaves),
  );
  if (joins !== undefined) members.push(joins);
  const learners = document.learners.filter((each) => each.nodeId !== joins?.nodeId);
  if (leaves !== undefined && leaves.nodeId !== joins?.nodeId) {
    const incarnation = Math.max(leaves.incarnation, stateOf(leaves.nodeId).incarnation);
    learners.push({ nodeId: leaves.nodeId, incarnation });
  }
  // Nodes that are gone for good would fill the document; one that returns begins as a learner again.
  if (learners.length > LEARNERS_MAX) {
    const silence = (each: NodeLife) => stateOf(each.nodeId).silentMs;
    const longest = learners.toSorted((a, b) => silence(b) - silence(a))[0]!;
    learners.splice(learners.indexOf(longest), 1);
  }
  return { ...document, members, learners };
}
