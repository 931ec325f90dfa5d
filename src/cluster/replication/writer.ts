/**
 * The writer of one epoch, from the EPOCH_START frame on.
 *
 *   1. starting     append EPOCH_START(e) behind the log that the claim brought together, and ship. It is committed
 *                   like every frame: then everything before it is, too, and nobody can have a longer history (I5).
 *   2. activating   write ACTIVE into the set's document.
 *   3. serving      take clients' frames, commit them, read under a lease.
 *
 * Commit: the highest index of epoch e that Q of M have acknowledged as durable in e, as the incarnations listed in
 * M; while a membership change is open, in both memberships (quorum.ts). An index of an older epoch is committed only
 * through a later one of e: its copies alone would not outvote another log of a higher epoch.
 *
 * Lease: the Q-th largest send time that a member has echoed (the writer itself: now) + L. It is computed when a
 * reader asks, from a clock read after the reader has pinned its data; no timer says that a lease is valid.
 *
 * Round: a number in every append. Once Q have acknowledged an append with round r, nobody else had been promoted
 * before r began: that confirms reads when the lease has lapsed.
 *
 * Handover: pause → the successor durably has everything, all of it committed, no reply waits → revoke the lease, for good,
 * and tell the successor to claim. Before the revocation it can be called off; after it this is no writer any more.
 * A writer that resigns does only the last step. Its uncommitted frames then fare as in a failover.
 */

import { assert } from "../../base/assert.ts";
import type { Context } from "./context.ts";
import type { SetState } from "./event.ts";
import type { PeerStatus, WriterPhase } from "./member-status.ts";
import {
  type MembershipView,
  type NodeState,
  nextMembership,
  withRaisedQuorum,
  withSwap,
} from "./membership.ts";
import { type Append, type AppendAck, type AppendReject, describeFrames } from "./message.ts";
import { byPriority } from "./options.ts";
import { Progress } from "./progress.ts";
import { isListed, jointlyReached, type Membership, type NodeLife } from "./quorum.ts";

interface HandoverState {
  readonly successor: string;
  readonly deadlineMs: number;
}

export class Writer {
  readonly #context: Context;
  readonly epoch: number;
  /** Index of EPOCH_START. */
  readonly #startIndex: number;
  /** Silence of others is counted from here: the start, or the end of a pause of this process. */
  #awakeSinceMs: number;
  #phase: WriterPhase = "starting";
  readonly #peers = new Map<string, Progress>();
  /** The documents that the peers come from. */
  #followed: readonly SetState[] = [];
  #round = 0;
  /** Readers that wait for a round. */
  #confirmations: { token: number; round: number }[] = [];
  #handover: HandoverState | undefined;
  /** The members after the swap that was due at the last tick. The search is too slow for each acknowledgement. */
  #swapped: Membership | undefined;
  #nextProposalMs = Number.NEGATIVE_INFINITY;

  constructor(context: Context, epoch: number, nowMs: number) {
    const { log, out } = context;
    this.#context = context;
    this.epoch = epoch;
    this.#startIndex = log.lastIndex + 1;
    this.#awakeSinceMs = nowMs;
    assert(log.isDurable, "a primary that starts on a log that is not durable");
    assert(log.table.last.epoch < epoch, "a primary whose log has frames of its epoch already");
    out.push({ type: "append-epoch-start", epoch, index: this.#startIndex });
    log.append(epoch, this.#startIndex);
    out.push({ type: "sync" });
  }

  get phase(): WriterPhase {
    return this.#phase;
  }

  /** Whether a new write may be appended. */
  get isAccepting(): boolean {
    return this.#phase === "serving" && this.#handover === undefined;
  }

  get isCalm(): boolean {
    for (const peer of this.#peers.values()) if (peer.state !== "replicate") return false;
    return this.isAccepting && this.#context.register.proposed === undefined;
  }

  get peers(): PeerStatus[] {
    return [...this.#peers.values()].map(({ nodeId, state, matched, durable, lastHeardMs }) => ({
      ...{ nodeId, state, matched, durable, lastHeardMs },
    }));
  }

  /** Other nodes, heard since `sinceMs`, that durably have everything up to `index`. */
  countHolders(index: number, sinceMs: number): number {
    let count = 0;
    for (const peer of this.#peers.values())
      if (peer.durable >= index && peer.lastHeardMs >= sinceMs && peer.state !== "checkpoint")
        count++;
    return count;
  }

  /** The local clock's time until which reads may be answered; pin what is read before asking. */
  leaseUntilMs(nowMs: number): number {
    if (this.#phase !== "serving") return Number.NEGATIVE_INFINITY;
    const granted = this.#reached((node) => node.sendTime, nowMs);
    return granted + this.#context.options.leaseMs;
  }

  /** When this writer's quorum was last heard; since when it misses it. */
  quorumHeardMs(nowMs: number): number {
    return this.#reached((node) => node.lastHeardMs, nowMs);
  }

  /** Frames below are durable on all members: the log may forget them once tables have them. */
  durableOnAll(): number {
    let index = Number.POSITIVE_INFINITY;
    for (const { members } of this.#memberships())
      for (const member of members) index = Math.min(index, this.#durableOf(member));
    return index;
  }

  onAppended(index: number, nowMs: number): void {
    assert(this.#phase === "serving", "a client's frame before its primary serves");
    this.#context.log.append(this.epoch, index);
    for (const peer of this.#peers.values())
      if (peer.state === "replicate") this.#ship(peer, nowMs);
  }

  onAck(from: string, message: AppendAck, nowMs: number): void {
    const peer = this.#peers.get(from);
    if (peer === undefined || message.epoch !== this.epoch) return;
    if (message.matched > this.#context.log.lastIndex) return;
    peer.onAck(message, this.#context.log, nowMs);
    this.#ship(peer, nowMs);
  }

  onReject(from: string, message: AppendReject, nowMs: number): void {
    const peer = this.#peers.get(from);
    if (peer === undefined || message.epoch !== this.epoch) return;
    if (!peer.onReject(message, this.#context.log, nowMs)) return;
    if (peer.next > this.#context.log.lastIndex) this.#sendHeartbeat(peer, nowMs);
    else this.#ship(peer, nowMs);
  }

  onLinkUp(node: string, nowMs: number): void {
    const peer = this.#peers.get(node);
    if (peer === undefined) return;
    peer.onLinkUp();
    this.#sendHeartbeat(peer, nowMs);
  }

  /** This process did not run for a while: silence meanwhile says nothing about others. */
  onPaused(nowMs: number): void {
    this.#awakeSinceMs = nowMs;
  }

  /** A round begins now; `token` is confirmed once Q have acknowledged it. */
  confirm(token: number, nowMs: number): void {
    this.#round++;
    this.#confirmations.push({ token, round: this.#round });
    for (const peer of this.#peers.values()) this.#sendHeartbeat(peer, nowMs);
  }

  tick(nowMs: number, willRest: boolean): void {
    const maySwap = this.#phase === "serving" && this.#document().learners.length > 0;
    this.#swapped = maySwap ? withSwap(this.#membershipView(nowMs, true)) : undefined;
    for (const peer of this.#peers.values()) {
      if (peer.state === "checkpoint" || this.#isStranded(peer)) {
        peer.leaveLog(this.#context.log.lastIndex);
        this.#askForCheckpoint(peer, nowMs);
      }
      const { heartbeatMs } = this.#context.options;
      if (willRest || nowMs - peer.lastHeartbeatMs >= heartbeatMs) this.#sendHeartbeat(peer, nowMs);
      if (peer.hasFramesUnderWay && nowMs - peer.lastShippedMs >= heartbeatMs)
        this.#shipAppend(peer, peer.next - 1, nowMs);
    }
  }

  /** Commits, confirms, changes membership, begins to serve: whatever the last event has made possible. */
  advance(nowMs: number): void {
    this.#followDocument(nowMs);
    this.#commit();
    this.#confirmRounds();
    if (this.#phase === "starting" && this.#context.log.commit >= this.#startIndex)
      this.#phase = "activating";
    this.#proposeNext(nowMs);
  }

  /** The document says ACTIVE in this epoch. */
  serve(): void {
    if (this.#phase !== "activating") return;
    this.#phase = "serving";
    this.#context.out.push({ type: "serve", epoch: this.epoch });
  }

  /** Returns the members that could take over at once, in the order in which a handover would choose them. */
  readySuccessors(nowMs: number): string[] {
    return this.#rankSuccessors(nowMs)
      .filter((peer) => this.#isNear(peer, nowMs))
      .map(({ nodeId }) => nodeId);
  }

  /** Starts a handover; why it cannot, or undefined. */
  beginHandover(
    wanted: string | undefined,
    nowMs: number,
    timeoutMs = Infinity,
  ): string | undefined {
    if (this.#phase !== "serving" || this.#handover !== undefined)
      return "this node is not a serving primary";
    const successor = wanted ?? this.#rankSuccessors(nowMs)[0]?.nodeId;
    const members = this.#document().members;
    if (successor === undefined || !members.some((each) => each.nodeId === successor))
      return "no other member can take over";
    if (successor === this.#context.nodeId) return "this node is the primary already";
    const deadlineMs = nowMs + Math.min(timeoutMs, this.#context.options.handoverMs);
    this.#handover = { successor, deadlineMs };
    this.#context.out.push({ type: "pause" });
    return undefined;
  }

  /** Lets the time of a handover run out now. */
  abortHandover(nowMs: number): void {
    this.#handover &&= { ...this.#handover, deadlineMs: nowMs };
  }

  /** True once the role is given away: the lease is revoked and this is no writer any more. */
  finishHandover(nowMs: number, isSettled: boolean): boolean {
    const handover = this.#handover;
    if (handover === undefined) return false;
    const { log, out } = this.#context;
    const member = this.#document().members.find((each) => each.nodeId === handover.successor);
    const isReady = member !== undefined && this.#durableOf(member) === log.lastIndex;
    if (isReady && isSettled && log.commit === log.lastIndex) {
      this.giveRoleTo(handover.successor);
      return true;
    }
    if (nowMs >= handover.deadlineMs || member === undefined) {
      this.#handover = undefined;
      out.log(`the handover to ${handover.successor} was called off`);
      out.push({ type: "resume" });
    }
    return false;
  }

  /** Revokes the lease, and tells the successor to claim. REQUIRES: the member steps down within this step. */
  giveRoleTo(successor: string): void {
    const { out } = this.#context;
    for (const node of this.#peers.keys())
      out.send(node, { type: "lease-revoked", epoch: this.epoch });
    out.send(successor, { type: "handover", epoch: this.epoch });
  }

  #document(): SetState {
    return this.#context.register.document!;
  }

  /** M, and M′ while a change is open. */
  #memberships(): Membership[] {
    const { proposed } = this.#context.register;
    return proposed === undefined ? [this.#document()] : [this.#document(), proposed];
  }

  /** Keeps progress of exactly the other members and learners. */
  #followDocument(nowMs: number): void {
    const { log, nodeId } = this.#context;
    const documents = [this.#document(), this.#context.register.proposed ?? this.#document()];
    if (documents.every((each, at) => each === this.#followed[at])) return;
    this.#followed = documents;
    const nodes = new Set<string>();
    for (const { members, learners } of documents)
      for (const each of [...members, ...learners]) nodes.add(each.nodeId);
    nodes.delete(nodeId);
    for (const node of this.#peers.keys()) if (!nodes.has(node)) this.#peers.delete(node);
    for (const node of nodes) {
      if (this.#peers.has(node)) continue;
      const peer = new Progress(node, Math.min(this.#startIndex, log.lastIndex));
      this.#peers.set(node, peer);
      this.#ship(peer, nowMs);
    }
  }

  #commit(): void {
    const { log } = this.#context;
    if (log.commit === log.lastIndex) return;
    const memberships = this.#memberships();
    // The members that a raise of the quorum or a swap waits for must be able to catch up (membership.ts).
    const raised = this.#phase === "serving" ? withRaisedQuorum(this.#document()) : undefined;
    if (raised !== undefined) memberships.push(raised);
    if (this.#swapped !== undefined) memberships.push(this.#swapped);
    const index = jointlyReached(memberships, (member) => this.#durableOf(member));
    if (index < this.#startIndex || index <= log.commit) return;
    assert(log.table.epochAt(index) === this.epoch, "a commit by counting copies of an old epoch");
    log.advanceCommit(index);
  }

  #confirmRounds(): void {
    if (this.#confirmations.length === 0) return;
    const memberships = this.#memberships();
    const round = jointlyReached(memberships, (member) =>
      member.nodeId === this.#context.nodeId ? this.#round : (this.#listed(member)?.round ?? 0),
    );
    const isConfirmed = (each: { round: number }) => each.round <= round;
    for (const { token } of this.#confirmations.filter(isConfirmed))
      this.#context.out.push({ type: "confirmed", token });
    this.#confirmations = this.#confirmations.filter((each) => !isConfirmed(each));
  }

  #proposeNext(nowMs: number): void {
    const { register, options } = this.#context;
    if (register.proposed !== undefined || nowMs < this.#nextProposalMs) return;
    const document = this.#document();
    const next =
      this.#phase !== "starting" && document.phase !== "ACTIVE"
        ? ({ ...document, phase: "ACTIVE" } as const)
        : nextMembership(this.#membershipView(nowMs, this.#swapped !== undefined));
    if (next === undefined) return;
    this.#nextProposalMs = nowMs + options.retryMs;
    assert(isListed(next.members, this.#context), "a membership without its primary");
    assert(next.members.length >= next.writeQuorum, "a membership smaller than its quorum");
    register.propose(next);
  }

  #membershipView(nowMs: number, seeksSwap: boolean): MembershipView {
    const { log, options } = this.#context;
    const isCommitting = this.#phase !== "starting";
    return {
      document: this.#document(),
      stateOf: (nodeId) => this.#stateOf(nodeId, nowMs),
      required: isCommitting ? log.commit : log.lastIndex,
      isCommitting,
      lossMs: options.lossMs,
      joinsAt: Math.max(this.#startIndex, log.commit - options.learnerLagMax),
      placeOf: seeksSwap ? options.placeOf : undefined,
    };
  }

  #stateOf(nodeId: string, nowMs: number): NodeState {
    const { log, incarnation } = this.#context;
    if (nodeId === this.#context.nodeId)
      return { incarnation, durable: log.durable, silentMs: 0, stuckMs: 0, needsCheckpoint: false };
    const peer = this.#peers.get(nodeId);
    const heardMs = Math.max(peer?.lastHeardMs ?? 0, this.#awakeSinceMs);
    const gainMs = Math.max(peer?.lastGainMs ?? 0, this.#awakeSinceMs);
    return {
      incarnation: peer?.incarnation ?? 0,
      durable: peer?.durable ?? 0,
      silentMs: nowMs - heardMs,
      stuckMs: nowMs - gainMs,
      needsCheckpoint: peer?.state === "checkpoint",
    };
  }

  /** A member that is far behind comes last, whatever its priority: writes wait until the successor has caught up. */
  #rankSuccessors(nowMs: number): Progress[] {
    const { options } = this.#context;
    const alive = this.#document()
      .members.map((member) => this.#listed(member))
      .filter((peer) => peer !== undefined)
      .filter((peer) => nowMs - peer.lastHeardMs < options.suspicionMs);
    const farness = (peer: Progress) => Number(!this.#isNear(peer, nowMs));
    return alive.toSorted(
      (a, b) =>
        farness(a) - farness(b) || byPriority(options, a.nodeId, b.nodeId) || b.durable - a.durable,
    );
  }

  #isNear({ state, durable, lastGainMs }: Progress, nowMs: number): boolean {
    const { log, options } = this.#context;
    const isGaining = state === "replicate" && nowMs - lastGainMs < options.suspicionMs;
    return isGaining && log.commit - durable <= options.windowFramesMax;
  }

  /** Progress of a member, if it is the incarnation that the document lists. */
  #listed(member: NodeLife): Progress | undefined {
    const peer = this.#peers.get(member.nodeId);
    return peer?.incarnation === member.incarnation ? peer : undefined;
  }

  #durableOf(member: NodeLife): number {
    if (member.nodeId === this.#context.nodeId) return this.#context.log.durable;
    return this.#listed(member)?.durable ?? 0;
  }

  /** The latest time that Q members have reached; the writer itself has reached `nowMs`. */
  #reached(timeOf: (peer: Progress) => number, nowMs: number): number {
    return jointlyReached(this.#memberships(), (member) => {
      if (member.nodeId === this.#context.nodeId) return nowMs;
      const peer = this.#listed(member);
      return peer === undefined ? Number.NEGATIVE_INFINITY : timeOf(peer);
    });
  }

  /** Sends what the window allows: all of it, or one batch to a node that is probed. */
  #ship(peer: Progress, nowMs: number): void {
    const { log, options } = this.#context;
    if (peer.state === "checkpoint") return;
    if (peer.next < log.firstRetained) {
      peer.leaveLog(log.lastIndex);
      return;
    }
    if (peer.state === "probe") {
      const last = Math.min(log.lastIndex, peer.next + options.batchFramesMax - 1);
      if (last < peer.next) {
        this.#sendHeartbeat(peer, nowMs);
        return;
      }
      this.#shipAppend(peer, last, nowMs);
      // A heartbeat that overtakes them would be taken for their answer, and all be sent again.
      peer.lastHeartbeatMs = nowMs;
      return;
    }
    const end = Math.min(log.lastIndex, peer.matched + options.windowFramesMax);
    while (peer.next <= end) {
      const last = Math.min(end, peer.next + options.batchFramesMax - 1);
      this.#shipAppend(peer, last, nowMs);
      peer.next = last + 1;
    }
  }

  /** Returns true if the node answers but has dropped the frames that were sent, and the log cannot send them again. */
  #isStranded(peer: Progress): boolean {
    const { log, options } = this.#context;
    if (!peer.hasFramesUnderWay || peer.matched + 1 >= log.firstRetained) return false;
    return peer.lastHeardMs - Math.max(peer.lastGainMs, this.#awakeSinceMs) >= options.lossMs;
  }

  /** Now and again: the shell may not have got it through. Not for a node that is gone: others would wait behind it. */
  #askForCheckpoint(peer: Progress, nowMs: number): void {
    const { lossMs } = this.#context.options;
    if (nowMs - peer.lastHeardMs >= lossMs || nowMs - peer.lastCheckpointMs < lossMs) return;
    peer.lastCheckpointMs = nowMs;
    this.#context.out.push({ type: "need-checkpoint", node: peer.nodeId });
  }

  /** Overtakes the frames that are under way, so it names only what has arrived: they are not to be taken for lost. */
  #sendHeartbeat(peer: Progress, nowMs: number): void {
    peer.lastHeartbeatMs = nowMs;
    const next = peer.hasFramesUnderWay ? peer.matched + 1 : peer.next;
    this.#context.out.send(peer.nodeId, this.#append(peer, next, next - 1, nowMs));
  }

  /** The frames [peer.next, last]; none when last is before: it arrives behind all others, and tells whether they have. */
  #shipAppend(peer: Progress, last: number, nowMs: number): void {
    peer.lastShippedMs = nowMs;
    const message = this.#append(peer, peer.next, last, nowMs);
    this.#context.out.push({ type: "ship", to: peer.nodeId, message });
  }

  #append(peer: Progress, first: number, last: number, nowMs: number): Append {
    const { log, options } = this.#context;
    const heardMs = Math.max(this.quorumHeardMs(nowMs), this.#awakeSinceMs);
    const { previous, runs } = describeFrames(log.table, first, last);
    return {
      type: "append",
      epoch: this.epoch,
      sequence: ++peer.sequence,
      round: this.#round,
      previous,
      runs,
      last,
      commit: log.commit,
      durableOnAll: this.durableOnAll(),
      sendTime: nowMs,
      leaseMs: options.leaseMs,
      isQuorate: nowMs - heardMs <= 2 * options.suspicionMs,
    };
  }
}
