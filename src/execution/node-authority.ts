/**
 * The checks that a node of a cluster makes before clients' commands run and before their replies leave:
 *
 *     write ──► admission ──► accepted │ waits for the quorum or a handover, then NOREPLICAS
 *     read  ──► what it saw is pinned ──► the lease is valid │ waits until a round confirms that no other node was writer
 *     reply ──► its frame is committed │ its quorum is silent for too long: withdrawn
 *
 *     handover:   writes wait, and so do reads that would need a round ─► no reply waits ─► step-down
 *     step-down:  suspend() ─ replies withdrawn or in doubt, commands wait ─► no unit runs ─► another store ─► resume()
 *
 * The lease is checked after a batch of commands has read, never before. Otherwise a node whose process was paused in between
 * would answer with old data.
 */

import type { Clock, Timer } from "../base/clock.ts";
import type { Admission } from "../cluster/replication/member-status.ts";
import type { Client } from "./client.ts";

export interface Authority {
  /** Whether this node is the writer of its set and accepts commands. */
  readonly isServing: boolean;
  readonly admission: Admission;
  /** Whether replies may show data that was read before this check. */
  readonly isLeaseValid: boolean;
  /** Resolves to true when replies may show data that was read before the call, to false if this node is no longer writer. */
  confirm(): Promise<boolean>;
}

export interface AuthorityOptions {
  readonly authority: Authority;
  readonly clock: Clock;
  /** Milliseconds that a command waits for a quorum. */
  quorumTimeoutMs(): number;
  /** Whether reads never rely on the lease. */
  confirmsAllReads(): boolean;
  /** Called when more rounds are confirmed: replies may leave. */
  onConfirmed(): void;
  /** Called at each tick: withdraws the replies that have waited since before a tick. Writes have until `writesSince`. */
  onTick(since: number, writesSince: number): void;
  onFatal(error: Error): void;
}

/** How long a node tries to learn the outcome of a write. */
export const DOUBT_MS_MAX = 30_000;
/** The default cluster-quorum-timeout gives DOUBT_MS_MAX. */
const DOUBT_TIMEOUTS = 6;
const TICK_MS = 100;
/** Interval at which waiting writes check the admission again. A handover takes some tens of milliseconds. */
const ADMISSION_POLL_MS = 5;
/** Rounds under way at a time. Without a quorum no round ends, and further reads wait for the next one. */
const ROUNDS_MAX = 8;
const NO_REPLICAS = "NOREPLICAS Not enough good replicas to write.";
const NOT_THE_WRITER = "TRYAGAIN this node is not the primary of the slot any more";

/** Returns how long the reply to a write waits for its outcome at the node that has run it. */
export function outcomeWaitMs(quorumTimeoutMs: number): number {
  return Math.max(quorumTimeoutMs, Math.min(DOUBT_MS_MAX, DOUBT_TIMEOUTS * quorumTimeoutMs));
}

export class NodeAuthority {
  readonly #options: AuthorityOptions;
  readonly #ticker: Timer;
  ticks = 0;
  /** Rounds up to this one are confirmed. */
  confirmed = 0;
  /** True from the start of a handover until it is called off, or until the step-down. */
  isHandingOver = false;
  #round = 0;
  /** The newest round that a client's reply waits for. */
  #awaitedRound = 0;
  #isRoundPlanned = false;
  #roundsUnderWay = 0;
  /** Whether this batch has found that writes may run. */
  #accepts = false;
  #poll: Promise<void> | undefined = undefined;
  #suspension: PromiseWithResolvers<void> | undefined = undefined;

  constructor(options: AuthorityOptions) {
    this.#options = options;
    this.#ticker = options.clock.every(TICK_MS, () => {
      this.ticks++;
      const timeoutMs = options.quorumTimeoutMs();
      options.onTick(this.#tickBefore(timeoutMs), this.#tickBefore(outcomeWaitMs(timeoutMs)));
    });
  }

  #tickBefore(ms: number): number {
    return this.ticks - Math.ceil(ms / TICK_MS);
  }

  stop(): void {
    this.#ticker.cancel();
  }

  get isServing(): boolean {
    return this.#options.authority.isServing;
  }

  get isQuorumSilent(): boolean {
    return this.#options.authority.admission === "no-replicas";
  }

  /** Resolves when commands that show or write data may run again; undefined if they may run now. */
  get suspension(): Promise<void> | undefined {
    return this.#suspension?.promise;
  }

  suspend(): void {
    this.isHandingOver = false;
    this.#awaitedRound = 0;
    this.#suspension ??= Promise.withResolvers();
  }

  resume(): void {
    this.#suspension?.resolve();
    this.#suspension = undefined;
  }

  get #needsRound(): boolean {
    return this.#options.confirmsAllReads() || !this.#options.authority.isLeaseValid;
  }

  get isRoundAwaited(): boolean {
    return this.confirmed < this.#awaitedRound;
  }

  /** Returns a promise if a read has to wait: call this again once it resolves. */
  admitRead(): Promise<void> | undefined {
    return this.isHandingOver && this.#needsRound ? this.#nextPoll() : undefined;
  }

  /** As roundOfReads(), for replies that a step-down would withdraw. */
  roundOfReplies(): number {
    const round = this.roundOfReads();
    if (round > 0) this.#awaitedRound = round;
    return round;
  }

  /** The round that must be confirmed before replies may show what was read until now; 0 if none is needed. */
  roundOfReads(): number {
    if (!this.#needsRound) return 0;
    if (!this.#isRoundPlanned) {
      this.#isRoundPlanned = true;
      this.#round++;
      // One round, which begins after all reads of the turn, confirms them together.
      this.#options.clock.immediate(() => this.#beginRound());
    }
    return this.#round;
  }

  /** Begins a batch of commands. Once a write of it is accepted, its other writes are, too. */
  beginBatch(): void {
    this.#accepts = false;
  }

  /**
   * Returns undefined if the client's write may run, a promise if it has to wait (call this again once it resolves), or the
   * text of the error if it may not run.
   */
  admit(client: Client): Promise<void> | string | undefined {
    if (this.#accepts) return undefined;
    const { authority, clock } = this.#options;
    const { admission } = authority;
    if (admission === "accept") {
      this.#accepts = true;
      client.heldSinceMs = 0;
      return undefined;
    }
    if (admission === "not-writer") return NOT_THE_WRITER;
    if (client.heldSinceMs === 0) client.heldSinceMs = clock.monotonicMs();
    if (this.#hasTimeLeft(client)) return this.#hold(client, admission);
    client.heldSinceMs = 0;
    return NO_REPLICAS;
  }

  #hasTimeLeft({ heldSinceMs }: Client): boolean {
    const { clock, quorumTimeoutMs } = this.#options;
    return clock.monotonicMs() - heldSinceMs < quorumTimeoutMs();
  }

  /** A spilled command is not read back at each poll: it would take memory again, only to wait. */
  async #hold(client: Client, admission: Admission): Promise<void> {
    const { authority } = this.#options;
    const isSpilled = (): boolean => client.request.count === 0 && !client.isClosed;
    do await this.#nextPoll();
    while (isSpilled() && authority.admission === admission && this.#hasTimeLeft(client));
  }

  #nextPoll(): Promise<void> {
    this.#poll ??= new Promise((resolve) => {
      this.#options.clock.after(ADMISSION_POLL_MS, () => {
        this.#poll = undefined;
        resolve();
      });
    });
    return this.#poll;
  }

  #beginRound(): void {
    if (!this.#isRoundPlanned || this.#roundsUnderWay >= ROUNDS_MAX) return;
    this.#isRoundPlanned = false;
    this.#roundsUnderWay++;
    const round = this.#round;
    const { authority, onConfirmed, onFatal } = this.#options;
    authority.confirm().then((isConfirmed) => {
      this.#roundsUnderWay--;
      this.#beginRound();
      // If this node is no longer writer, the replies have been withdrawn.
      if (!isConfirmed) return;
      this.confirmed = Math.max(this.confirmed, round);
      onConfirmed();
    }, onFatal);
  }
}
