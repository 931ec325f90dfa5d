/**
 * Clients of this node that wait for elements of another node (BLPOP and its like). The command never waits at the owner:
 *
 *     attempt ──► the owner runs the command ─┬─ elements: the reply
 *        ▲                                    └─ none: WAITS, and a stand-in keeps the client's place in the key's queue
 *        └── the poll names the ticket │ the poll fails │ the slot has a new owner
 *
 * Only an attempt takes elements, and this node makes one only while the client is there. So a client that has gone gets no
 * element, and the loss of the owner leaves no doubt: the wait goes on at the next one. One poll for each owner is in flight,
 * however many clients wait. wait-messages.ts has the messages.
 *
 * The first attempt is made even for a client that has left: a command that finds elements has not waited.
 */

import type { Clock, Timer } from "../base/clock.ts";
import type { TopologyNode, TopologySet } from "../cluster/topology.ts";
import type { User } from "../execution/access/user.ts";
import type { Users } from "../execution/access/users.ts";
import type { UnblockOutcome } from "../execution/client.ts";
import { deadlineAfter, UNBLOCKED, type WaitTerms } from "../execution/clients/blocked-clients.ts";
import { HELD_AT_OWNER } from "../execution/router.ts";
import { type CommandSpec, FLAG_BLOCKING } from "../execution/table/command-table.ts";
import type { Request } from "../resp/request.ts";
import { encodeReplacing } from "../resp/request-encoder.ts";
import type { RoutedClient } from "./client-routing.ts";
import { CopyWait } from "./copy-wait.ts";
import { commandPlan, nilOf } from "./forward-plans.ts";
import { askNode, type Forwarder, type ForwardOutcome, type RoutedNode } from "./forward-unit.ts";
import { type Forwarding, noWriter } from "./forwarding.ts";
import { isSameOwner, LostOwners } from "./lost-owners.ts";
import { decodeReady, decodeWaits, FIRST_TICKET, type WaitsReply } from "./wait-messages.ts";

/** Pause after a refused attempt, unless the slot gets a new owner first. */
const RETRY_MS = 200;
/** Errors which say that the command has not run, and may succeed later. */
const TRANSIENT = /^-(TRYAGAIN|NOREPLICAS|BUSY) /;
const ERROR_CODE_BYTES = 12;

/** Returns true if the request waits when it finds no elements, or too few copies. */
export function mayWait(spec: CommandSpec, request: Request): boolean {
  if (!spec.has(FLAG_BLOCKING)) return spec.waitsForCopies;
  if (!spec.waitsOnlyWithBlock) return true;
  for (let at = 1; at < request.count && !request.isLarge(at); at++) {
    const word = request.latin1(at).toLowerCase();
    if (word === "block" || word === "streams") return word === "block";
    if (word === "group") at += 2;
  }
  return false;
}

class RemoteWait {
  readonly ticket: number;
  readonly client: RoutedClient;
  readonly slot: number;
  readonly answered = Promise.withResolvers<void>();
  /** Undefined until a node has found no elements for the command. */
  terms: WaitTerms | undefined = undefined;
  deadline: Timer | undefined = undefined;
  retry: Timer | undefined = undefined;
  refusals = 0;
  /** Since the last attempt that an owner has answered. */
  lostOwners = new LostOwners();
  /** The set that the last attempt went to. */
  set: TopologySet | undefined = undefined;
  /** The user of the last attempt. */
  user: User | undefined = undefined;
  /** The list of waits that has the stand-in. */
  poll: Poll | undefined = undefined;
  isInFlight = false;
  /** Whether another attempt became due while one was in flight. */
  isDue = false;
  /** How the wait ends if the attempt in flight finds nothing. */
  ending: UnblockOutcome | undefined = undefined;

  constructor(ticket: number, client: RoutedClient, slot: number) {
    this.ticket = ticket;
    this.client = client;
    this.slot = slot;
  }
}

interface Poll {
  readonly node: TopologyNode;
  readonly link: string;
  readonly waits: Set<RemoteWait>;
}

export interface RemoteWaitParts {
  readonly node: RoutedNode;
  readonly clock: Clock;
  readonly forwarder: Forwarder;
  readonly forwarding: Forwarding;
  readonly users: Pick<Users, "lease">;
}

export class RemoteWaits {
  readonly #parts: RemoteWaitParts;
  readonly #waits = new Map<number, RemoteWait>();
  /** The polls in flight, by link. */
  readonly #polls = new Map<string, Poll>();
  #nextTicket = FIRST_TICKET;
  #isStopped = false;

  constructor(parts: RemoteWaitParts) {
    this.#parts = parts;
    const { topology } = parts.node;
    topology.onChange(() => {
      for (const wait of this.#waits.values())
        if (!isSameOwner(wait.set, topology.value.ownerOf(wait.slot))) this.#attempt(wait);
    });
  }

  /**
   * Runs the client's command at the owner of `slot`. Resolves when the reply is in ClientRouting.answer. `terms` are given if
   * the command has waited at this node. REQUIRES: the client has a `routing`, and no unit of the slot in flight.
   */
  begin(client: RoutedClient, slot: number, terms: WaitTerms | undefined): Promise<void> {
    if (client.lastCommand!.waitsForCopies)
      return new CopyWait(this.#parts, client, slot, this.#nextTicket++).begin();
    const wait = new RemoteWait(this.#nextTicket++, client, slot);
    this.#waits.set(wait.ticket, wait);
    if (terms !== undefined) this.#setTerms(wait, terms);
    client.unblock = (outcome) => this.#unblock(wait, outcome);
    this.#send(wait);
    if (client.hasEnded && !this.#isStopped) wait.ending = "timeout";
    return wait.answered.promise;
  }

  /** Called when the users have changed. The owner refuses the next attempt of a client that has lost its right. */
  checkRights(): void {
    for (const wait of [...this.#waits.values()])
      if (wait.client.user !== wait.user && !wait.client.isClosed) this.#attempt(wait);
  }

  /** Disconnects the waiting clients, since this node stops. An attempt in flight is answered first if it finds elements. */
  stop(): void {
    this.#isStopped = true;
    for (const wait of [...this.#waits.values()]) if (!wait.isInFlight) wait.client.kill();
  }

  #setTerms(wait: RemoteWait, terms: WaitTerms): void {
    const { clock } = this.#parts;
    wait.terms = terms;
    if (terms.deadlineMs === Number.POSITIVE_INFINITY) return;
    const leftMs = Math.max(0, terms.deadlineMs - clock.monotonicMs());
    wait.deadline = clock.after(leftMs, () => this.#unblock(wait, "timeout"));
  }

  #attempt(wait: RemoteWait): void {
    wait.isDue = wait.isInFlight;
    if (wait.isInFlight || this.#isStopped) return;
    if (wait.client.hasLeft) {
      this.#unblock(wait, "timeout");
      return;
    }
    const { clock, users } = this.#parts;
    wait.retry?.cancel();
    if (users.lease.isCurrent) this.#send(wait);
    else wait.retry = clock.after(RETRY_MS, () => this.#attempt(wait));
  }

  #send(wait: RemoteWait): void {
    const { client, slot, ticket, terms } = wait;
    const { node, forwarding, clock } = this.#parts;
    wait.isInFlight = true;
    wait.user = client.user;
    wait.set = node.topology.value.ownerOf(slot);
    // The unit's lane ends after this call, and the next attempt needs a new one.
    const finish = (reply: Buffer) => clock.immediate(() => this.#onReply(wait, reply));
    const plan = {
      ...commandPlan(client, client.lastCommand!, slot, finish),
      ticket,
      lostOwners: wait.lostOwners,
      whenRefused: () => Buffer.from(`-${noWriter(slot, node.topology)}\r\n`),
    };
    if (terms !== undefined && terms.resolved.length > 0)
      plan.bytes = [encodeReplacing(client.request, new Map(terms.resolved))];
    forwarding.send(client, plan, wait.set);
  }

  #onReply(wait: RemoteWait, reply: Buffer): void {
    wait.isInFlight = false;
    const waits = decodeWaits(reply);
    if (waits !== undefined) {
      this.#onWaits(wait, waits);
    } else if (this.#mayRetry(wait, reply)) {
      wait.retry = this.#parts.clock.after(RETRY_MS, () => this.#attempt(wait));
    } else {
      this.#answer(wait, reply);
      return;
    }
    if (wait.ending !== undefined) this.#unblock(wait, wait.ending);
    else if (this.#isStopped) wait.client.kill();
    else if (wait.isDue) this.#attempt(wait);
  }

  #mayRetry(wait: RemoteWait, reply: Buffer): boolean {
    const code = TRANSIENT.exec(reply.toString("latin1", 0, ERROR_CODE_BYTES))?.[1];
    if (wait.terms !== undefined) return code !== undefined;
    if (code !== undefined && reply.includes(HELD_AT_OWNER)) return true;
    // The command might have waited, so the later ones must not run.
    if (code === "TRYAGAIN" && wait.client.hasLeft) return true;
    if (code !== "TRYAGAIN" || wait.ending !== undefined) return false;
    // A command that no owner has accepted yet is held as long as other commands are.
    return ++wait.refusals * RETRY_MS <= this.#parts.forwarding.holdMs;
  }

  #onWaits(wait: RemoteWait, { link, timeoutMs, resolved }: WaitsReply): void {
    wait.lostOwners = new LostOwners();
    if (wait.terms === undefined)
      this.#setTerms(wait, { deadlineMs: deadlineAfter(this.#parts.clock, timeoutMs), resolved });
    const known = this.#polls.get(link);
    const poll = known ?? { node: wait.set!.writer!, link, waits: new Set() };
    // At the same node the ticket now names the new stand-in, which has to stay.
    if (wait.poll?.node.id === poll.node.id) wait.poll.waits.delete(wait);
    else this.#leavePoll(wait);
    wait.poll = poll;
    poll.waits.add(wait);
    if (known !== undefined) return;
    this.#polls.set(link, poll);
    this.#sendPoll(poll);
  }

  #sendPoll(poll: Poll): void {
    const { forwarder, clock } = this.#parts;
    askNode(forwarder, poll.node, {
      slot: 0,
      kind: "poll",
      words: ["POLL"],
      settle: (outcome) => clock.immediate(() => this.#onPolled(poll, outcome)),
    });
  }

  #onPolled(poll: Poll, outcome: ForwardOutcome): void {
    const ready = outcome.kind === "reply" ? decodeReady(outcome.bytes) : undefined;
    for (const ticket of ready?.tickets ?? []) {
      const wait = this.#waits.get(ticket);
      if (wait !== undefined) this.#attempt(wait);
    }
    if (ready?.link === poll.link && poll.waits.size > 0) {
      this.#sendPoll(poll);
      return;
    }
    this.#polls.delete(poll.link);
    for (const wait of poll.waits) {
      wait.poll = undefined;
      this.#attempt(wait);
    }
  }

  /** Removes the stand-in at the owner, which gives the next client its turn. */
  #leavePoll(wait: RemoteWait): void {
    const { poll, slot, ticket } = wait;
    if (poll === undefined) return;
    poll.waits.delete(wait);
    askNode(this.#parts.forwarder, poll.node, {
      slot,
      kind: "unwait",
      client: ticket,
      words: ["UNWAIT"],
      settle: () => undefined,
    });
  }

  #unblock(wait: RemoteWait, outcome: UnblockOutcome): void {
    if (outcome === "role") return;
    if (wait.isInFlight) wait.ending ??= outcome;
    else if (wait.client.hasLeft) this.#answer(wait, undefined);
    else if (outcome === "error") this.#answer(wait, Buffer.from(`-${UNBLOCKED}\r\n`));
    else this.#answer(wait, nilOf(wait.client.reply.protocol));
  }

  /** Ends the wait. `reply` is undefined if the client has left. */
  #answer(wait: RemoteWait, reply: Buffer | undefined): void {
    this.#waits.delete(wait.ticket);
    wait.deadline?.cancel();
    wait.retry?.cancel();
    this.#leavePoll(wait);
    wait.client.unblock = undefined;
    if (reply === undefined) wait.client.dropParked();
    else wait.client.routing!.answer = reply;
    wait.answered.resolve();
  }
}
