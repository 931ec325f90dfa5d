/**
 * A node gives way to members that can do better. They can if they are fit, and long messages pass among them (successor.ts). Without
 * that proof the role stays where it is, since another writer would commit nothing either.
 *
 *     resigning   No frame has moved for lossMs, though a member that lacks them is ready (commit-wait.ts). The cause does not matter.
 *                 The writer leaves its role without a handover, which would wait for those frames.
 *     cut off     All long messages from this node are lost, or all to it. Small writes still commit, and large ones may never arrive.
 *                 A writer hands over.
 *
 * After both the node is on probation (candidacy.ts): it announces priority 0, and no writer resigns in its favour. So a cause that
 * follows the role moves it at most once around the set in that time.
 *
 * This is about liveness only. A wrong decision costs a failover, never a write.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { CommitWait } from "../links/commit-wait.ts";
import type { Fitness, LinkReport } from "../links/link-report.ts";
import { LinkTrials, LOOK_MS, reportedResult } from "../links/link-trials.ts";
import type { TrialPort } from "../links/trial-port.ts";
import type { ClusterNode } from "../node/cluster-node.ts";
import type { PeerStatus } from "../replication/member-status.ts";
import type { LinksStatus } from "../replication-status.ts";
import { nodesOf } from "../topology.ts";
import { type AbleMember, possibleSuccessors } from "./successor.ts";

/** Older reports and passes prove nothing. It is shorter than any wait before a decision, so the proof is younger than the fault. */
const PROOF_MS_MAX = 2500;
const NO_PEERS = new Map<string, never>();

const COMMITS_NOTHING =
  "this primary commits nothing, and keeps its role until other members can do better. Check the replicas' disks and the links: dkv cluster check";
const RESIGNS =
  "this primary commits nothing, since its frames do not reach members that are ready for them: another node becomes the primary. Check this machine's network and its MTU";
const CUT_OFF =
  "long messages pass between the other members, but not to or from this node: it is the primary only as the last resort. Check this machine's network and its MTU";

export interface StepDownPolicyOptions {
  readonly node: Pick<
    ClusterNode,
    | "candidacy"
    | "checkpoints"
    | "document"
    | "identity"
    | "member"
    | "orphan"
    | "store"
    | "topology"
  >;
  readonly port: TrialPort;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly lossMs: number;
  random(bytes: number): Uint8Array;
}

export class StepDownPolicy {
  readonly links: LinkTrials;
  readonly #options: StepDownPolicyOptions;
  readonly #timer: Timer;
  /** Undefined unless this node is the writer, and has frames that are not committed. */
  #wait: CommitWait | undefined = undefined;
  #hasWarned = false;
  #isCutOff = false;

  constructor(options: StepDownPolicyOptions) {
    this.#options = options;
    this.links = new LinkTrials({
      ...options,
      peers: () => this.#peers(),
      isWriter: () => options.node.member?.role === "writer",
      fitness: () => this.#fitness(),
    });
    this.#timer = options.clock.every(LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#timer.cancel();
    this.links.stop();
  }

  get status(): LinksStatus {
    const nowMs = this.#options.clock.monotonicMs();
    const links = this.links.nodeIds.flatMap((nodeId) => {
      const result = this.links.resultOf(nodeId);
      return result ? [{ nodeId, outcome: result.outcome, msAgo: nowMs - result.atMs }] : [];
    });
    return { links, isCutOff: this.#isCutOff, commitWaitMs: this.#currentWait?.ms ?? 0 };
  }

  /** The other members that have just reported that they are fit, and so have room. Only a full or stuck writer asks for reports. */
  get fitMembers(): string[] {
    return this.#otherMembers.filter((nodeId) => this.#fitReportOf(nodeId) !== undefined);
  }

  #look(): void {
    const { node } = this.#options;
    const wishes = [this.#watchCommits(), this.#watchLinks()];
    if (node.candidacy.has("full disk") && node.member?.isServing === true) wishes.push("report");
    node.candidacy.report("lossy links", this.#isCutOff);
    node.candidacy.isMute = this.#isCutOff && this.#losesAll("from");
    // A handover would wait for the frames that do not move.
    if (this.#isCutOff && (this.#wait?.ms ?? 0) === 0)
      node.candidacy.handOver({ reason: "lossy links" });
    this.links.look(
      (["trials", "report"] as const).find((each) => wishes.includes(each)) ?? "nothing",
    );
  }

  /** The wait, unless it has ended since the last look. */
  get #currentWait(): CommitWait | undefined {
    const { member } = this.#options.node;
    const wait = this.#wait;
    const isSame = member?.epoch === wait?.epoch && member?.commitIndex === wait?.commit;
    return isSame && member?.role === "writer" ? wait : undefined;
  }

  /** Returns what this node has to know from the others. */
  #watchCommits(): LinkReport["wants"] {
    const { node, logger, lossMs } = this.#options;
    const { member } = node;
    const wait = this.#currentWait;
    if (wait === undefined || member === undefined) {
      this.#beginWait();
      return "nothing";
    }
    const status = member.status();
    const members = status.peers.filter(({ nodeId }) => this.#otherMembers.includes(nodeId));
    // Looks count, and not the time between them: a pause of this process says nothing about its links.
    wait.advance(LOOK_MS, members, (nodeId) => this.links.reportOf(nodeId));
    const ready = members.filter((each) => wait.isReady(each));
    const isStuck = ready.some((each) => wait.lacksFrames(each)) && wait.stillMs >= lossMs / 2;
    const isDue = isStuck && wait.stillMs >= lossMs;
    const able = isDue ? this.#successors(ready, !wait.lacksFrames(status)) : [];
    if (able.length > 0) {
      const successor = node.candidacy.resign(member, able);
      logger.warn({ successor, waitMs: wait.ms }, RESIGNS);
    } else if (wait.ms >= lossMs && !this.#hasWarned && status.admission !== "no-replicas") {
      this.#hasWarned = true;
      logger.warn({ waitMs: wait.ms, commit: wait.commit }, COMMITS_NOTHING);
    }
    return isStuck ? "trials" : "report";
  }

  #beginWait(): void {
    const { node, logger } = this.#options;
    const { member } = node;
    const isWriter = member?.role === "writer";
    if (this.#hasWarned && isWriter) logger.info({}, "this primary commits again");
    this.#hasWarned = false;
    this.#wait =
      isWriter && member.commitIndex < member.lastIndex
        ? new CommitWait(member.epoch, member.commitIndex, member.lastIndex)
        : undefined;
  }

  /** Returns what this node has to know from the others. */
  #watchLinks(): LinkReport["wants"] {
    if (!this.#losesAll("from") && !this.#losesAll("to")) {
      this.#isCutOff = false;
      return "nothing";
    }
    if (this.#isCutOff) return "nothing";
    // A handover brings the successor's log up to date.
    const others = this.#otherMembers.map((nodeId) => ({ nodeId, matched: 0 }));
    if (this.#successors(others, this.#fitness().isFit).length === 0) return "trials";
    this.#isCutOff = true;
    this.#options.logger.warn({}, CUT_OFF);
    return "nothing";
  }

  /** Returns true if long messages from this node, or to it, are lost for all other members that answer. */
  #losesAll(direction: "from" | "to"): boolean {
    const { links } = this;
    const { nodeId } = this.#options.node.identity;
    const outcomes = this.#otherMembers
      .filter((id) => links.resultOf(id)?.outcome !== "unanswered")
      .map((id) =>
        direction === "from" ? links.resultOf(id) : reportedResult(links.reportOf(id), nodeId),
      );
    return outcomes.length > 0 && outcomes.every((result) => result?.outcome === "lost");
  }

  /** Returns the member's report if it is fresh, and says that the member is fit. */
  #fitReportOf(nodeId: string): LinkReport | undefined {
    const report = this.links.reportOf(nodeId);
    const provenFromMs = this.#options.clock.monotonicMs() - PROOF_MS_MAX;
    return report?.isFit === true && report.atMs >= provenFromMs ? report : undefined;
  }

  #successors(
    members: readonly Pick<PeerStatus, "nodeId" | "matched">[],
    hasKeptUp: boolean,
  ): AbleMember[] {
    const { node, clock } = this.#options;
    const provenFromMs = clock.monotonicMs() - PROOF_MS_MAX;
    const others = members.flatMap(({ nodeId, matched }) => {
      const report = this.#fitReportOf(nodeId);
      return report ? [{ nodeId, matched, mayLead: !report.isOnProbation }] : [];
    });
    return possibleSuccessors({
      membership: node.document!,
      nodeId: node.identity.nodeId,
      isAble: hasKeptUp && this.#fitness().isFit,
      others,
      passes: (from, to) => {
        const result = reportedResult(this.links.reportOf(from), to);
        return result?.outcome === "passed" && result.atMs >= provenFromMs;
      },
    });
  }

  get #otherMembers(): string[] {
    const { document, identity } = this.#options.node;
    const ids = document?.members.map(({ nodeId }) => nodeId) ?? [];
    return ids.filter((id) => id !== identity.nodeId);
  }

  #peers(): ReadonlyMap<string, { readonly isMember: boolean }> {
    const { topology, identity, member } = this.#options.node;
    const set = topology.value.setOf(identity.nodeId);
    if (set === undefined || member === undefined) return NO_PEERS;
    const members = this.#otherMembers;
    return new Map(
      nodesOf(set)
        .filter(({ id }) => id !== identity.nodeId)
        .map(({ id }) => [id, { isMember: members.includes(id) }]),
    );
  }

  #fitness(): Fitness {
    const { candidacy, member, store, checkpoints, orphan } = this.#options.node;
    const isOnProbation = candidacy.has("lossy links");
    if (member === undefined) return { isFit: false, hasBacklog: false, isOnProbation };
    const { isMember, isComplete, durable, last } = member.status();
    const hasLog = isComplete && member.fork === undefined && !member.doubt.isOutdated;
    const isFit =
      isMember &&
      hasLog &&
      checkpoints.receiving === undefined &&
      store.housekeeping.health.state === "sound" &&
      orphan.coordinator.session.state === "connected";
    return { isFit, hasBacklog: member.isLogBusy || durable < last, isOnProbation };
  }
}
