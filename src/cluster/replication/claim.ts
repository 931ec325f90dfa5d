/**
 * A member's attempt to become the writer of epoch e:
 *
 *   1. claiming     write the document, e − 1 → e, RECOVERING, with an own claim id, on condition of its version
 *   2. sealing      ask every member, itself included, to promise e; wait for |M| − Q + 1 answers of incarnations that
 *                   M lists, its own among them, none of a log that is not complete
 *   3. truncating   the best of these logs is the one with the greatest (last epoch, last index): it holds everything
 *                   that was ever committed. Drop what this log has beyond the prefix that both share
 *   4. fetching     get what it lacks, epochs kept, from the best log's holder
 *   5. syncing      until all of it is durable here. Then, and not before, the writer of e begins (writer.ts)
 *
 * A suffix that is no longer in the holder's log cannot be had this way: the claimant yields, and the holder claims
 * e + 1. A claimant that makes no progress for recoveryMs, once all could have answered, gives up. Either way the
 * document stays RECOVERING.
 *
 * A log that lacks frames which are committed here has come from an older copy of a directory. It is passed over if it has
 * only starts of epochs in their place, and these cannot be committed without this member. Otherwise the claim ends in a fork.
 *
 * An empty log seals like every other, but is the best one only in the set's first epoch, or if all members answer and
 * all are empty: otherwise a disk that was exchanged under a node could win. (So a set whose members lose disks before
 * it ever had a writer waits for them.)
 */

import { assert } from "../../base/assert.ts";
import type { Context } from "./context.ts";
import { comparePositions, EpochTable } from "./epoch-table.ts";
import type { SetState } from "./event.ts";
import type { FetchReply, SealAnswer } from "./message.ts";
import { grantMs } from "./options.ts";
import { isListed, sealQuorum } from "./quorum.ts";
import { appendRuns } from "./replica.ts";

export type ClaimPhase = "claiming" | "sealing" | "truncating" | "fetching" | "syncing";
export type ClaimResult = "working" | "ready" | "failed";

interface Answer {
  readonly nodeId: string;
  readonly incarnation: number;
  readonly table: EpochTable;
}

/**
 * Stands for the document's claim id when an operator has listed members that may have lost what they had acknowledged: then no
 * seal quorum is sure to have the best log. Claims may fail: each one's id begins with half of it until the set is ACTIVE.
 */
export const TAKEN_OVER = "0".repeat(32);
/**
 * The same for a document that was made again from the nodes (recovery/plan.ts). Its slots were decided from the best log of
 * its members, so no other log may win: a claim needs the seals of all members.
 */
export const RECOVERED = "f".repeat(32);
const MARK_LENGTH = 16;
/** Begins the id of a claim that the last writer has asked for. Older nodes would refuse a further field in the document. */
const INVITED = "e".repeat(MARK_LENGTH);

export function invitedClaimId(claimId: string): string {
  return INVITED + claimId.slice(-MARK_LENGTH);
}

/** Returns true if the document's epoch is known to have begun with a handover. */
export function wasHandedOver({ claim }: SetState): boolean {
  return claim?.startsWith(INVITED) === true;
}

/** Returns TAKEN_OVER or RECOVERED if the set has had no active writer since; otherwise undefined. */
function markOf({ phase, claim }: SetState): string | undefined {
  if (phase !== "RECOVERING") return undefined;
  return [TAKEN_OVER, RECOVERED].find((mark) => claim?.startsWith(mark.slice(MARK_LENGTH)));
}

/** Returns the number of members whose seals a claim needs. */
export function sealsNeeded(document: SetState): number {
  return markOf(document) === RECOVERED ? document.members.length : sealQuorum(document);
}

export class Claim {
  readonly #context: Context;
  readonly epoch: number;
  #phase: ClaimPhase = "claiming";
  readonly #answers = new Map<string, Answer>();
  /** The nodes that have answered, also with a log that does not count. */
  readonly #answerers = new Set<string>();
  #best: Answer | undefined;
  #hasYielded = false;
  readonly #isTakeover: boolean;
  /** By then every member that is there has answered, even one that has just started and waits for grants to run out. */
  #answeredByMs = 0;
  #lastProgressMs: number;
  #lastSentMs = Number.NEGATIVE_INFINITY;

  /** Proposes the document. REQUIRES: it is known and has no open change. */
  constructor(context: Context, claimId: string, nowMs: number) {
    this.#context = context;
    const document = context.register.document!;
    this.epoch = document.epoch + 1;
    const mark = markOf(document);
    this.#isTakeover = mark === TAKEN_OVER;
    this.#lastProgressMs = nowMs;
    context.out.log(`claiming epoch ${this.epoch}`);
    context.register.propose({
      ...document,
      epoch: this.epoch,
      phase: "RECOVERING",
      writer: context.nodeId,
      claim: mark === undefined ? claimId : mark.slice(MARK_LENGTH) + claimId.slice(-MARK_LENGTH),
    });
  }

  get phase(): ClaimPhase {
    return this.#phase;
  }

  /** The document is written: this member alone may speak in this epoch (I1). */
  onClaimed(nowMs: number): void {
    assert(this.#phase === "claiming", "a claim that succeeded twice");
    this.#phase = "sealing";
    this.#lastProgressMs = nowMs;
    const { leaseMs, suspicionMs } = this.#context.options;
    this.#answeredByMs = nowMs + grantMs(leaseMs) + suspicionMs;
    this.#sendSeals(nowMs);
  }

  onSealAnswer(from: string, message: SealAnswer, nowMs: number): void {
    if (message.epoch !== this.epoch || this.#phase !== "sealing") return;
    this.#answerers.add(from);
    const { incarnation, isComplete } = message;
    const isMember = isListed(this.#document().members, { nodeId: from, incarnation });
    if (!isMember || !isComplete) return;
    const table = new EpochTable(message.runs, message.last);
    if (!this.#answers.has(from)) this.#lastProgressMs = nowMs;
    this.#answers.set(from, { nodeId: from, incarnation, table });
  }

  onFetchReply(from: string, message: FetchReply, nowMs: number): void {
    const { log, out } = this.#context;
    if (message.epoch !== this.epoch || this.#phase !== "fetching") return;
    if (from !== this.#best!.nodeId || !isAt(message, log.table)) return;
    if (!message.isAvailable) {
      this.#yieldTo(from);
      return;
    }
    if (message.last > this.#best!.table.lastIndex || message.runs.length === 0) return;
    out.push({ type: "append", first: log.lastIndex + 1, last: message.last });
    appendRuns(log.table, message);
    this.#lastProgressMs = nowMs;
    this.#fetchOrSync();
  }

  tick(nowMs: number): void {
    if (this.#phase === "claiming") return;
    if (nowMs - this.#lastSentMs < this.#context.options.heartbeatMs) return;
    this.#sendSeals(nowMs);
    if (this.#phase === "fetching") this.#fetchOrSync();
  }

  advance(nowMs: number): ClaimResult {
    const { log, options } = this.#context;
    const idleSinceMs = Math.max(this.#lastProgressMs, this.#answeredByMs);
    if (this.#hasYielded || nowMs - idleSinceMs > options.recoveryMs) return "failed";
    if (this.#phase === "sealing") this.#choose(nowMs);
    if (this.#phase === "truncating" && log.isSteady) this.#fetchOrSync();
    return this.#phase === "syncing" && log.isDurable ? "ready" : "working";
  }

  #yieldTo(nodeId: string): void {
    const { log, out } = this.#context;
    out.log(`${nodeId} no longer has the log from ${log.lastIndex + 1}: it shall claim itself`);
    out.send(nodeId, { type: "handover", epoch: this.epoch });
    this.#hasYielded = true;
  }

  #document(): SetState {
    return this.#context.register.document!;
  }

  /** Also tells the members that the claimant lives. */
  #sendSeals(nowMs: number): void {
    this.#lastSentMs = nowMs;
    for (const { nodeId } of this.#document().members)
      this.#context.out.send(nodeId, { type: "seal", epoch: this.epoch });
  }

  /** Picks the best log once enough members are sealed, and begins to make this log equal to it. */
  #choose(nowMs: number): void {
    const { nodeId, log, out } = this.#context;
    const answers = [...this.#answers.values()];
    const { members } = this.#document();
    const isSealed = answers.length >= sealsNeeded(this.#document());
    if (!this.#answers.has(nodeId) || !isSealed) return;
    if (answers.length < members.length && this.#isPatient(nowMs)) return;
    const best = answers
      .filter(({ table }) => !this.#isFalseStart(table))
      .reduce((best, answer) => (isBetter(answer, best, nodeId) ? answer : best));
    const mayBeEmpty = this.epoch === 1 || answers.length === members.length;
    if (best.table.lastIndex === 0 && !mayBeEmpty) return;
    this.#best = best;
    const common = log.table.commonPrefix(best.table);
    out.log(`epoch ${this.epoch}: ${best.nodeId} has the best log, up to ${best.table.lastIndex}`);
    if (best.table.hasForgotten(common)) {
      this.#yieldTo(best.nodeId);
      return;
    }
    if (common < log.commit) {
      log.noteFork({ first: common + 1, isFinal: true });
      return;
    }
    this.#phase = "truncating";
    if (common < log.lastIndex) log.truncate(common);
  }

  /** Returns true while a member that has not answered may yet bring a better log than a seal quorum is sure to have. */
  #isPatient(nowMs: number): boolean {
    const { doubt, options } = this.#context;
    if (nowMs < this.#answeredByMs) return this.#isTakeover || !doubt.isProven;
    if (doubt.isProven || nowMs >= this.#answeredByMs + options.recoveryMs / 2) return false;
    const { members } = this.#document();
    return members.some(
      ({ nodeId }) => !this.#answerers.has(nodeId) && options.isPresent?.(nodeId),
    );
  }

  /** Returns true if the log contradicts committed frames, but only with starts of epochs that no quorum has. */
  #isFalseStart(table: EpochTable): boolean {
    const { log } = this.#context;
    const common = log.table.commonPrefix(table);
    const runs = table.slice(common + 1, table.lastIndex);
    const hasOnlyStarts = runs.length > 0 && runs.length === table.lastIndex - common;
    return common < log.commit && hasOnlyStarts && sealQuorum(this.#document()) === 1;
  }

  #fetchOrSync(): void {
    const { log, out } = this.#context;
    const best = this.#best!;
    if (log.lastIndex < best.table.lastIndex) {
      this.#phase = "fetching";
      const { epoch } = this;
      out.send(best.nodeId, { type: "fetch", epoch, previous: log.table.last });
      return;
    }
    this.#phase = "syncing";
    assert(comparePositions(log.table.last, best.table.last) === 0, "a log unlike the best one");
    if (!log.isDurable) out.push({ type: "sync" });
  }
}

/** Of equal logs the claimant's own is the better one. */
function isBetter(answer: Answer, than: Answer, claimant: string): boolean {
  const order = comparePositions(answer.table.last, than.table.last);
  return order > 0 || (order === 0 && answer.nodeId === claimant);
}

/** Whether the reply goes on where `table` ends. */
function isAt(message: FetchReply, table: EpochTable): boolean {
  return comparePositions(message.previous, table.last) === 0;
}
