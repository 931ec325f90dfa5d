/**
 * Decides whether this node wants to be the primary, and which member gets the role when it does not.
 *
 *     replica-priority, cluster-replica-no-failover, a stop ─┐
 *     the watchers of disk and links ── report(trouble) ─────┴─► priority ──► Registration ──► all members rank by it
 *     the watchers, the spreader ────── handOver(reason) ──────► no recent failure ──► the best ready member ──► SetMember
 *
 * A watcher knows what is wrong, and may know which members would do better. The choice among them, the probation after a trouble
 * and the wait after a failed handover are all here. Operators and a stop ask SetMember directly, and wait for nothing.
 *
 * A priority only orders the members (replication/suspicion.ts), so a set never stays without a primary because of one. A node that
 * has a trouble or stops announces 0. Otherwise a successor with priority 0 would give the role straight back.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import {
  comparePriorities,
  DEFAULT_PRIORITY,
  LAST_RESORT,
} from "../../base/placement/replica-priority.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { SetMember } from "../member/set-member.ts";
import type { SetState } from "../replication/event.ts";
import { waitAfter } from "./steadiness.ts";
import type { AbleMember } from "./successor.ts";

const CHECK_MS = 500;
/** Writes wait during a handover. So one that has failed is repeated only after this time, which doubles with each failure. */
const RETRY_MS = 2000;
/** A fault that comes and goes does not get the role back in between. */
const PROBATION_MS = 60_000;
/** A node that has just taken a copy may have inherited lost keys. Its new priority needs a moment to arrive here. */
const NEW_MEMBER_MS = 500;
const STANDS_IN =
  "this node is the primary despite replica-priority 0 or cluster-replica-no-failover, and hands over as soon as another member can lead: see that one with another priority runs";

const SICK_DISK =
  "ERR the disk of this node is corrupt, or has stalled within a minute: choose another replica";
const LOSSY_LINKS =
  "ERR the links of this node have lost long messages within a minute: choose another replica";

export type Trouble = "full disk" | "corrupt disk" | "stalled disk" | "lossy links";

/** `probationMs`: the trouble counts so long after its end. `refusal`: the reply to CLUSTER FAILOVER meanwhile. */
const TROUBLES: Record<Trouble, { readonly probationMs: number; readonly refusal?: string }> = {
  "full disk": { probationMs: 0 },
  "corrupt disk": { probationMs: 0, refusal: SICK_DISK },
  "stalled disk": { probationMs: PROBATION_MS, refusal: SICK_DISK },
  "lossy links": { probationMs: PROBATION_MS, refusal: LOSSY_LINKS },
};

export type HandoverCause = {
  /** Called before the handover begins, if it does. */
  onBegin?(successor: string): void;
} & (
  | { readonly reason: "priority 0" | Exclude<Trouble, "full disk"> }
  /** `among`: the members that have room. Even one with priority 0 is better than a primary that refuses writes. */
  | { readonly reason: "full disk"; readonly among: readonly string[] }
  /** `among`: the members that would help, the best first. `timeoutMs` limits the pause of writes; `retryMs` replaces RETRY_MS. */
  | {
      readonly reason: "spreading";
      readonly among: readonly string[];
      readonly timeoutMs: number;
      readonly retryMs: number;
    }
);

interface Attempt {
  readonly successor: string;
  /** Includes the failed attempts before this one. */
  readonly count: number;
  readonly nextMs: number;
}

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
  /** The troubles that count now, each with the time at which it last held. */
  readonly #troubles = new Map<Trouble, number>();
  #isStopping = false;
  /** True while this node's long messages are lost, and those of the others pass (step-down-policy.ts). */
  isMute = false;
  /** The epoch that this node has last asked for. */
  #requestedEpoch = 0;
  /** Undefined unless this node serves. `isStandIn`: it is manual only, and has not asked for the role. */
  #term: { readonly member: ServingMember; readonly isStandIn: boolean } | undefined = undefined;
  /** Runs while this node serves and wants to hand over. */
  #timer: Timer | undefined = undefined;
  /**
   * The last handovers, until their successors have served. They outlast the term: the role may come straight back.
   * Spreading has its own entry, so that its long waits never delay a primary in trouble.
   */
  readonly #attempts = new Map<"spreading" | "urgent", Attempt>();
  /** When each member was first seen as one; undefined before the first document. */
  #memberSinceMs: ReadonlyMap<string, number> | undefined = undefined;

  constructor(options: CandidacyOptions) {
    this.#options = options;
    this.#preference = options.preference ?? { priority: DEFAULT_PRIORITY, isManualOnly: false };
  }

  /** The priority to announce. */
  get priority(): number {
    const { priority, isManualOnly } = this.#preference;
    return isManualOnly || this.#troubles.size > 0 || this.#isStopping ? LAST_RESORT : priority;
  }

  configure(preference: WriterPreference): void {
    this.#preference = preference;
    this.#options.onPriority();
    this.#arm();
  }

  /** Notes whether the trouble holds now. A watcher calls this at each look, since a probation ends only here. */
  report(trouble: Trouble, holds: boolean): void {
    const nowMs = this.#options.clock.monotonicMs();
    const had = this.has(trouble);
    if (holds) this.#troubles.set(trouble, nowMs);
    else if (had && nowMs >= this.#troubles.get(trouble)! + TROUBLES[trouble].probationMs)
      this.#troubles.delete(trouble);
    if (had !== this.has(trouble)) this.#options.onPriority();
  }

  /** Returns true while the trouble holds, and during its probation. */
  has(trouble: Trouble): boolean {
    return this.#troubles.has(trouble);
  }

  /** Begins a handover if this node serves, a member can take the role at once, and no such handover has just failed. */
  handOver(handover: HandoverCause): void {
    const { clock, logger } = this.#options;
    const member = this.#term?.member;
    const spreading = handover.reason === "spreading" ? handover : undefined;
    const kind = spreading ? "spreading" : "urgent";
    const last = this.#attempts.get(kind);
    const nowMs = clock.monotonicMs();
    if (member === undefined || nowMs < (last?.nextMs ?? -Infinity)) return;
    const { admission, successors } = member.status();
    if (admission !== "accept") return;
    const successor = this.#choose(handover, successors);
    if (successor === undefined) return;
    if (nowMs < (this.#memberSinceMs?.get(successor) ?? -Infinity) + NEW_MEMBER_MS) return;
    const count = (last?.count ?? 0) + 1;
    const nextMs = nowMs + waitAfter(count, spreading?.retryMs ?? RETRY_MS);
    this.#attempts.set(kind, { successor, count, nextMs });
    logger.info({ successor, reason: handover.reason }, "hands over the primary role");
    handover.onBegin?.(successor);
    member.handOver(successor, spreading?.timeoutMs);
  }

  /**
   * Gives up the role without a handover, to the best of `among` by priority and log. The probation keeps that from repeating.
   * REQUIRES: `member` is the primary, though it need not serve yet, and `among` is not empty.
   */
  resign(member: Pick<SetMember, "resign">, among: readonly AbleMember[]): string {
    const priorityOf = ({ nodeId }: AbleMember) => this.#options.topology.value.priorityOf(nodeId);
    const [best] = among.toSorted(
      (a, b) => comparePriorities(priorityOf(a), priorityOf(b)) || b.matched - a.matched,
    );
    this.report("lossy links", true);
    member.resign(best!.nodeId);
    return best!.nodeId;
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
    const refusal = [...this.#troubles.keys()].map((each) => TROUBLES[each].refusal).find(Boolean);
    if (refusal !== undefined && hasOther) return refusal;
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
    for (const [kind, { successor }] of this.#attempts)
      if (phase === "ACTIVE" && writer === successor) this.#attempts.delete(kind);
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
      this.#timer = clock.every(CHECK_MS, () => this.handOver({ reason: "priority 0" }));
    }
  }

  /** `ready`: the members that could take over at once, the best first. */
  #choose(handover: HandoverCause, ready: readonly string[]): string | undefined {
    switch (handover.reason) {
      case "full disk":
        return ready.find((id) => handover.among.includes(id));
      case "spreading":
        return handover.among.find((id) => ready.includes(id) && this.#mayLead(id));
      default:
        return ready.find((id) => this.#mayLead(id));
    }
  }

  /** The priority of an absent node is not known, and it cannot claim. */
  #mayLead(nodeId: string): boolean {
    const node = this.#options.topology.value.layout.nodes.get(nodeId);
    return node?.isPresent === true && node.priority !== LAST_RESORT;
  }
}
