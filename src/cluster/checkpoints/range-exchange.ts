/**
 * Refetches this node's corrupt tables with records of the other members (lsm/table-refetch.ts), and answers their questions.
 *
 *     corrupt node                     any other member, corrupt or not
 *       ── question (range) ─────────►
 *       ◄─ answer (records) ──────────  one byte: it cannot answer now
 *
 * The members are asked in turn. Both ends must be members in the same epoch, so that their committed records are the same.
 * No node gives up anything, so no quorum is involved. If a round fails, the node also asks for a copy (renewal.ts).
 */
import { type Clock, sleep, type Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { SetMember } from "../member/set-member.ts";
import type { StoreLog } from "../member/store-log.ts";
import { encodeCheckpoint, type RangeMessage } from "./checkpoint-codec.ts";

const ANSWER_MS = 2000;
const PAUSE_MS = 250;
/** The members are asked for one range so long. They may have to flush first. */
const PATIENCE_MS = 8000;
/** The pause after a round that has failed. It doubles, since each round reads the corrupt tables. */
const RETRY_MS_MIN = 5000;
const RETRY_MS_MAX = 600_000;
/** A refetch may fail at unknown damage in a table below its own. That table is verified in this time, and is then refetched first. */
const SECOND_TRY_MS = 2000;
const SECOND_TRIES = 3;
/** Longer than a store takes to notice that it can read its base again (member/base-wait.ts). */
const SETTLE_MS = 6000;
/** Is no answer. */
const REFUSAL = new Uint8Array(1);
const FAILURES = {
  unanswered: "no other member has given its records. Start or upgrade the other members",
  "too-large": "too much of it is damaged. This node needs a copy from a sound primary",
  unflushed:
    "this node cannot flush the writes that the other members have. It needs a copy from a sound primary",
  failed: "it could not be written again. Check this node's disk and its free space",
};

export interface RangeExchangeOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: Pick<StoreLog, "refetcher" | "store" | "unreadBase">;
  member(): Pick<SetMember, "epoch"> | undefined;
  /** The other members of the set; empty unless this node is one, too. */
  otherMembers(): readonly string[];
  send(to: string, parts: readonly Uint8Array[]): void;
  newId(): number;
  onFatal(error: Error): void;
}

interface Question {
  readonly to: string;
  readonly id: number;
  /** The answer is borrowed until this returns. */
  take(answer: Uint8Array): void;
}

export class RangeExchange {
  readonly #options: RangeExchangeOptions;
  readonly #ticker: Timer;
  /** The members whose question is being answered. */
  readonly #answered = new Set<string>();
  #question: Question | undefined = undefined;
  /** Selects the member that is asked next. */
  #turn = 0;
  #isRunning = false;
  #isClosed = false;
  /** Rounds in a row that have left a table corrupt. */
  #failureCount = 0;
  #refetchedMs = Number.NEGATIVE_INFINITY;
  #secondTriesLeft = SECOND_TRIES;
  #nextRoundMs = Number.NEGATIVE_INFINITY;

  constructor(options: RangeExchangeOptions) {
    this.#options = options;
    this.#ticker = options.clock.every(PAUSE_MS, () => this.#tick());
  }

  /** True while the corrupt tables may still be refetched without a copy. */
  get isPromising(): boolean {
    const { clock, log, otherMembers } = this.#options;
    if (this.#failureCount > 0 || otherMembers().length === 0) return false;
    const { corruptTableCount } = log.store.housekeeping.health;
    return corruptTableCount > 0 || clock.monotonicMs() - this.#refetchedMs < SETTLE_MS;
  }

  #tick(): void {
    const { clock, log, otherMembers, onFatal } = this.#options;
    if (this.#isRunning) return;
    if (log.refetcher.corruptIds.length === 0) {
      this.#failureCount = 0;
      this.#nextRoundMs = Number.NEGATIVE_INFINITY;
    } else if (clock.monotonicMs() >= this.#nextRoundMs && otherMembers().length > 0)
      this.#runRound().catch(onFatal);
  }

  /** The message's bytes are borrowed until this returns. */
  receive(from: string, message: RangeMessage): void {
    const { member, otherMembers, onFatal } = this.#options;
    if (this.#isClosed || message.epoch !== member()?.epoch) return;
    if (!otherMembers().includes(from)) return;
    if (message.type === "question") this.#answer(from, message).catch(onFatal);
    else if (this.#question?.to === from && this.#question.id === message.id)
      this.#question.take(message.bytes);
  }

  close(): void {
    this.#isClosed = true;
    this.#ticker.cancel();
    this.#question?.take(REFUSAL);
  }

  async #answer(to: string, question: RangeMessage): Promise<void> {
    if (this.#answered.has(to)) return;
    const { id, epoch } = question;
    this.#answered.add(to);
    const bytes = (await this.#options.log.refetcher.answer(question.bytes)) ?? REFUSAL;
    this.#answered.delete(to);
    if (!this.#isClosed)
      this.#options.send(to, encodeCheckpoint({ type: "answer", id, epoch, bytes }));
  }

  async #runRound(): Promise<void> {
    const { clock, log, logger } = this.#options;
    const { refetcher } = log;
    const source = { ask: this.#ask.bind(this), pause: () => this.#awaitFlush() };
    const failureCount = this.#failureCount + 1;
    let pauseMs = 0;
    this.#isRunning = true;
    for (const table of refetcher.corruptIds) {
      const outcome = await refetcher.refetch(table, source);
      if (this.#isClosed || refetcher !== log.refetcher) break;
      if (outcome === "refetched") {
        logger.info({ table }, "a corrupt table is refetched");
        this.#refetchedMs = clock.monotonicMs();
        this.#secondTriesLeft = SECOND_TRIES;
      } else if (outcome === "failed" && this.#secondTriesLeft-- > 0) {
        pauseMs = SECOND_TRY_MS;
        break;
      } else {
        this.#failureCount = failureCount;
        this.#turn++;
        pauseMs = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** (failureCount - 1));
        if (outcome !== "intact")
          logger.warn({ table }, `a corrupt table is not refetched: ${FAILURES[outcome]}`);
      }
    }
    this.#nextRoundMs = clock.monotonicMs() + pauseMs;
    this.#isRunning = false;
  }

  async #awaitFlush(): Promise<boolean> {
    const { clock, log } = this.#options;
    await sleep(clock, PAUSE_MS);
    return !this.#isClosed && log.unreadBase === undefined;
  }

  async #ask<T>(
    bytes: Uint8Array,
    decode: (answer: Uint8Array) => T | undefined,
  ): Promise<T | undefined> {
    const { clock, otherMembers } = this.#options;
    const endMs = clock.monotonicMs() + PATIENCE_MS;
    while (!this.#isClosed && clock.monotonicMs() < endMs) {
      const members = otherMembers();
      const to = members[this.#turn % members.length];
      const answer = to === undefined ? undefined : await this.#askOne(to, bytes, decode);
      if (answer !== undefined) return answer;
      this.#turn++;
      if (!this.#isClosed) await sleep(clock, PAUSE_MS);
    }
    return undefined;
  }

  async #askOne<T>(
    to: string,
    bytes: Uint8Array,
    decode: (answer: Uint8Array) => T | undefined,
  ): Promise<T | undefined> {
    const { clock, member, newId, send } = this.#options;
    const { promise, resolve } = Promise.withResolvers<T | undefined>();
    const id = newId();
    const timer = clock.after(ANSWER_MS, () => resolve(undefined));
    this.#question = { to, id, take: (answer) => resolve(decode(answer)) };
    send(to, encodeCheckpoint({ type: "question", id, epoch: member()!.epoch, bytes }));
    const answer = await promise;
    timer.cancel();
    this.#question = undefined;
    return answer;
  }
}
