/**
 * Whether this node wants to be the writer: the priority that it announces, and the handover of a role that it has only as the last
 * resort.
 *
 *     replica-priority, cluster-replica-no-failover ─┐
 *     a full or sick disk, bad links, a stop ────────┴─► priority ──► Registration ──► all members rank by it
 *
 * A priority only orders the members (replication/suspicion.ts), so a set never stays without a writer because of one. A node that
 * is full, sick, on probation or stops announces 0. Otherwise its successor with priority 0 would give the role straight back.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { DEFAULT_PRIORITY, LAST_RESORT } from "../../base/placement/replica-priority.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { SetMember } from "../member/set-member.ts";
import type { SetState } from "../replication/event.ts";

const CHECK_MS = 500;
/** Writes wait during a handover. After one that has failed, the pause before the next one doubles between these bounds. */
const RETRY_MS_MIN = 2000;
const RETRY_MS_MAX = 60_000;
/** A node that has just taken a copy may have inherited lost keys. Its new priority needs a moment to arrive here. */
const NEW_MEMBER_MS = 500;
const STANDS_IN =
  "this node is the writer despite replica-priority 0 or cluster-replica-no-failover, and hands over as soon as another member can lead: see that one with another priority runs";

export interface WriterPreference {
  /** replica-priority. */
  readonly priority: number;
  /** cluster-replica-no-failover: the same as priority 0, but the node keeps a role that CLUSTER FAILOVER has given it. */
  readonly isManualOnly: boolean;
}

export interface CandidacyOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly topology: CurrentTopology;
  readonly preference?: WriterPreference | undefined;
  /** Called when `priority` may have changed. */
  onPriority(): void;
}

type ServingMember = Pick<SetMember, "status" | "handOver">;

export class Candidacy {
  readonly #options: CandidacyOptions;
  #preference: WriterPreference;
  #isFull = false;
  #isSick = false;
  #isOnProbation = false;
  #isStopping = false;
  /** True while this node's long messages are lost, and those of the others pass (leadership/step-down-policy.ts). */
  isMute = false;
  /** The epoch that this node has last asked for. */
  #requestedEpoch = 0;
  /** Undefined unless this node serves. `isStandIn`: it is manual only, and has not asked for the role. */
  #term: { readonly member: ServingMember; readonly isStandIn: boolean } | undefined = undefined;
  /** Runs while this node serves and wants to hand over. */
  #timer: Timer | undefined = undefined;
  /** The last handover, until its successor has served. It outlasts the term: the role may come straight back. */
  #attempt: { successor: string; atMs: number; pauseMs: number } | undefined = undefined;
  /** When each member was first seen as one; undefined before the first document. */
  #memberSinceMs: ReadonlyMap<string, number> | undefined = undefined;

  constructor(options: CandidacyOptions) {
    this.#options = options;
    this.#preference = options.preference ?? { priority: DEFAULT_PRIORITY, isManualOnly: false };
  }

  /** The priority to announce. */
  get priority(): number {
    const { priority, isManualOnly } = this.#preference;
    const isUnfit = this.#isFull || this.#isSick || this.#isOnProbation;
    return isManualOnly || isUnfit || this.#isStopping ? LAST_RESORT : priority;
  }

  configure(preference: WriterPreference): void {
    this.#preference = preference;
    this.#options.onPriority();
    this.#arm();
  }

  /** Notes whether the disk is too full for writes. */
  setFull(isFull: boolean): void {
    this.#isFull = isFull;
    this.#options.onPriority();
  }

  /** Notes whether the disk is corrupt, or has stalled lately (sick-disk.ts). */
  setSick(isSick: boolean): void {
    if (isSick === this.#isSick) return;
    this.#isSick = isSick;
    this.#options.onPriority();
  }

  /** Notes whether this node has lately resigned, or has been cut off from long messages (leadership/step-down-policy.ts). */
  setProbation(isOnProbation: boolean): void {
    if (isOnProbation === this.#isOnProbation) return;
    this.#isOnProbation = isOnProbation;
    this.#options.onPriority();
  }

  /** Hands over to a member that is ready and whose priority is not 0, unless that has just been tried. Returns true if it has begun. */
  offerRole(): boolean {
    return this.#term !== undefined && this.#offerRole(this.#term.member);
  }

  /** Called when the node begins to stop, before its handover. */
  withdraw(): void {
    this.#isStopping = true;
    this.#options.onPriority();
    this.endTerm();
  }

  /**
   * Notes that an operator asks for the role of the document's writer. Returns an error reply if this node would give it straight
   * back.
   */
  request({ epoch, members }: SetState): string | undefined {
    const hasOther = members.some(({ nodeId }) => this.#mayLead(nodeId));
    if (this.#preference.priority === LAST_RESORT && hasOther)
      return "ERR this node has replica-priority 0: choose another replica, or change that with CONFIG SET";
    if (this.#isSick && hasOther)
      return "ERR the disk of this node is corrupt, or has stalled within a minute: choose another replica";
    if (this.#isOnProbation && hasOther)
      return "ERR the links of this node have lost long messages within a minute: choose another replica";
    this.#requestedEpoch = epoch + 1;
    return undefined;
  }

  beginTerm(member: ServingMember, epoch: number): void {
    if (this.#isStopping) return;
    const isStandIn = this.#preference.isManualOnly && epoch !== this.#requestedEpoch;
    this.#term = { member, isStandIn };
    this.#arm();
  }

  endTerm(): void {
    this.#term = undefined;
    this.#arm();
  }

  onDocument({ phase, writer, members }: SetState): void {
    const known = this.#memberSinceMs;
    const nowMs = known === undefined ? -Infinity : this.#options.clock.monotonicMs();
    this.#memberSinceMs = new Map(
      members.map(({ nodeId }) => [nodeId, known?.get(nodeId) ?? nowMs]),
    );
    if (phase === "ACTIVE" && writer === this.#attempt?.successor) this.#attempt = undefined;
  }

  #arm(): void {
    const { clock, logger } = this.#options;
    const term = this.#term;
    const { priority, isManualOnly } = this.#preference;
    if (term === undefined || !(priority === LAST_RESORT || (isManualOnly && term.isStandIn))) {
      this.#timer?.cancel();
      this.#timer = undefined;
    } else if (this.#timer === undefined) {
      logger.warn({}, STANDS_IN);
      this.#timer = clock.every(CHECK_MS, () => this.#offerRole(term.member));
    }
  }

  #offerRole(member: ServingMember): boolean {
    const { clock, logger } = this.#options;
    const atMs = clock.monotonicMs();
    const last = this.#attempt;
    if (last !== undefined && atMs < last.atMs + last.pauseMs) return false;
    const { admission, successor } = member.status();
    if (admission !== "accept" || successor === undefined || !this.#mayLead(successor))
      return false;
    if (atMs < (this.#memberSinceMs?.get(successor) ?? -Infinity) + NEW_MEMBER_MS) return false;
    const pauseMs = Math.min(RETRY_MS_MAX, Math.max(RETRY_MS_MIN, 2 * (last?.pauseMs ?? 0)));
    this.#attempt = { successor, atMs, pauseMs };
    logger.info({ successor }, "hands over to a member whose priority is not 0");
    member.handOver(successor);
    return true;
  }

  /** The priority of an absent node is not known, and it cannot claim. */
  #mayLead(nodeId: string): boolean {
    const node = this.#options.topology.value.layout.nodes.get(nodeId);
    return node?.isPresent === true && node.priority !== LAST_RESORT;
  }
}
