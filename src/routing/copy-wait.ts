/**
 * WAIT or WAITAOF of a client at a replica of a plain cluster. The client is parked here, and the writer waits for the copies:
 *
 *     attempt, with the time left ──► the writer ─┬─ enough copies, an error, or no time left: the reply
 *        ▲                                        └─ too few after ATTEMPT_MS_MAX
 *        └───────────────────────────────────────────┘
 *
 * The client's later commands stay at this node, so they do not run if the client leaves. When it leaves, or at CLIENT UNBLOCK, the
 * writer is told to answer the attempt at once (wait-messages.ts).
 */

import type { Clock } from "../base/clock.ts";
import { integerArgument } from "../execution/arguments.ts";
import type { UnblockOutcome } from "../execution/client.ts";
import { deadlineAfter, UNBLOCKED } from "../execution/clients/blocked-clients.ts";
import { encodeWords } from "../resp/request-encoder.ts";
import type { RoutedClient } from "./client-routing.ts";
import { commandPlan } from "./forward-plans.ts";
import { askNode, type Forwarder, type RoutedNode } from "./forward-unit.ts";
import type { Forwarding } from "./forwarding.ts";
import type { ForwardPlan } from "./lane.ts";

/** Shorter than the time after which a writer drops a unit (server/peers/peer-forwarding.ts). */
const ATTEMPT_MS_MAX = 20_000;
const MINUS = 0x2d;

export interface CopyWaitParts {
  readonly node: RoutedNode;
  readonly clock: Clock;
  readonly forwarder: Forwarder;
  readonly forwarding: Forwarding;
}

export class CopyWait {
  readonly #parts: CopyWaitParts;
  readonly #client: RoutedClient;
  readonly #slot: number;
  readonly #ticket: number;
  /** The arguments before the timeout. The reply has a count for each. */
  readonly #wanted: number[] = [];
  /** The words before the timeout; undefined if an argument is no number, or the timeout negative. */
  readonly #words: string[] | undefined;
  readonly #timeoutMs: number;
  readonly #deadlineMs: number;
  readonly #answered = Promise.withResolvers<void>();
  #attempts = 0;
  /** Whether the attempt in flight has all the time that is left. */
  #isLast = false;
  /** How the wait ends if the attempt in flight finds too few copies. */
  #ending: UnblockOutcome | undefined = undefined;
  #isOver = false;

  constructor(parts: CopyWaitParts, client: RoutedClient, slot: number, ticket: number) {
    const { request } = client;
    this.#parts = parts;
    this.#client = client;
    this.#slot = slot;
    this.#ticket = ticket;
    const last = request.count - 1;
    for (let at = 1; at < last; at++) this.#wanted.push(integerArgument(request, at));
    this.#timeoutMs = integerArgument(request, last);
    this.#deadlineMs = deadlineAfter(parts.clock, this.#timeoutMs);
    const isValid = this.#timeoutMs >= 0 && !this.#wanted.some(Number.isNaN);
    this.#words = isValid ? Array.from({ length: last }, (_, at) => request.latin1(at)) : undefined;
  }

  /** Resolves when the reply is in ClientRouting.answer, or the client has left. */
  begin(): Promise<void> {
    this.#client.unblock = (outcome) => this.#unblock(outcome);
    if (this.#client.hasEnded) this.#ending = "timeout";
    this.#send();
    return this.#answered.promise;
  }

  get #set() {
    return this.#parts.node.topology.value.ownerOf(this.#slot);
  }

  #send(): void {
    const { clock, forwarding } = this.#parts;
    const client = this.#client;
    // The unit's lane ends after this call, and the next attempt needs a new one.
    const finish = (reply: Buffer) => clock.immediate(() => this.#onReply(reply));
    const given = commandPlan(client, client.lastCommand!, this.#slot, finish);
    const again = (): ForwardPlan => ({
      ...given,
      onlyWaits: true,
      ticket: this.#ticket,
      bytes: this.#nextRequest() ?? given.bytes,
      again,
    });
    forwarding.send(client, again(), this.#set);
  }

  /** Returns the request of the next attempt; undefined if the client's own is sent, for its error. */
  #nextRequest(): Buffer[] | undefined {
    if (this.#words === undefined) return undefined;
    const nowMs = this.#parts.clock.monotonicMs();
    const isFirstTimed = this.#attempts++ === 0 && Number.isFinite(this.#deadlineMs);
    const leftMs = isFirstTimed ? this.#timeoutMs : Math.ceil(this.#deadlineMs - nowMs);
    // A timeout of 0 would be none.
    const timeoutMs = this.#ending === undefined ? Math.max(1, leftMs) : 1;
    this.#isLast = timeoutMs <= ATTEMPT_MS_MAX;
    return [encodeWords(...this.#words, `${Math.min(timeoutMs, ATTEMPT_MS_MAX)}`)];
  }

  #onReply(reply: Buffer): void {
    if (this.#isOver) return;
    const counts = [...reply.toString("latin1").matchAll(/^:(\d+)/gm)].map((each) => +each[1]!);
    const isShort = reply[0] !== MINUS && this.#wanted.some((each, at) => counts[at]! < each);
    const hasWaited = isShort || this.#attempts > 1;
    if (hasWaited && this.#client.hasLeft) this.#end(undefined);
    else if (isShort && this.#ending === "error") this.#end(Buffer.from(`-${UNBLOCKED}\r\n`));
    else if (isShort && this.#ending === undefined && !this.#isLast) this.#send();
    else this.#end(reply);
  }

  #unblock(outcome: UnblockOutcome): void {
    if (outcome === "role" || this.#ending !== undefined) return;
    const { clock, forwarder } = this.#parts;
    const writer = this.#set?.writer;
    this.#ending = outcome;
    if (writer === undefined) return;
    const notice = { slot: this.#slot, client: this.#ticket, words: ["UNWAIT"] };
    // After the units of this turn.
    clock.immediate(() =>
      askNode(forwarder, writer, { ...notice, kind: "unwait", settle: () => undefined }),
    );
  }

  /** `reply` is undefined if the client has left. */
  #end(reply: Buffer | undefined): void {
    const client = this.#client;
    this.#isOver = true;
    client.unblock = undefined;
    if (reply === undefined) client.dropParked();
    else client.routing!.answer = reply;
    this.#answered.resolve();
  }
}
