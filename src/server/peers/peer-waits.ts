/**
 * The owner's side of routing/remote-waits.ts: the stand-ins of one other node's clients, and that node's poll.
 *
 * A stand-in whose turn has come holds up the clients behind it until its client has made an attempt. If that takes too long,
 * the other node may hang. Then all its stand-ins are dropped, and its clients queue again when it is back.
 */
import type { Timer } from "../../base/clock.ts";
import type { StandIn } from "../../execution/clients/blocked-clients.ts";
import type { ElementsMissing } from "../../execution/clients/elements-missing.ts";
import type { ServerContext } from "../../execution/handler.ts";
import type { ForwardUnit } from "../../routing/forward-unit.ts";
import { encodeReady, waitsLine } from "../../routing/wait-messages.ts";

/** Shorter than the time for which a stopping node waits for other nodes' units. */
const POLL_MS = 1000;
const TURN_MS_MAX = 1000;

interface PeerWait {
  readonly standIn: StandIn;
  /** Runs while the stand-in has its turn. */
  turn: Timer | undefined;
}

export class PeerWaits {
  readonly #server: ServerContext;
  readonly #nextId: () => number;
  readonly #waits = new Map<number, PeerWait>();
  /** Tickets whose turn has come, and that no poll has taken along yet. */
  readonly #ready = new Set<number>();
  #poll: { readonly unit: ForwardUnit; readonly timer: Timer } | undefined = undefined;
  #number: number | undefined = undefined;

  constructor(server: ServerContext, nextId: () => number) {
    this.#server = server;
    this.#nextId = nextId;
  }

  get #link(): string {
    this.#number ??= this.#nextId();
    return `${this.#server.cluster!.id}:${this.#server.runId}:${this.#number}`;
  }

  has(ticket: number): boolean {
    return this.#waits.has(ticket);
  }

  /** Called when an attempt has found no elements. Keeps the client's place, and returns the text of the reply. */
  onMissing(ticket: number, missing: ElementsMissing, database: number, isWrite: boolean): string {
    const { blockedClients } = this.#server;
    const known = this.#waits.get(ticket);
    if (known === undefined) {
      const standIn = blockedClients.addStandIn(missing, database, isWrite, () =>
        this.#onTurn(ticket),
      );
      this.#waits.set(ticket, { standIn, turn: undefined });
    } else {
      known.turn?.cancel();
      this.#ready.delete(ticket);
      blockedClients.keepStandIn(known.standIn, missing);
    }
    const { timeoutMs, resolved } = missing;
    return waitsLine({ link: this.#link, timeoutMs, resolved });
  }

  /** Answers the poll once a stand-in has its turn, or after POLL_MS. */
  poll(unit: ForwardUnit): void {
    this.#answerPoll();
    this.#poll = { unit, timer: this.#server.clock.after(POLL_MS, () => this.#answerPoll()) };
    if (this.#ready.size > 0) this.#answerPoll();
  }

  unwait(unit: ForwardUnit): void {
    this.#remove(unit.client);
    unit.settle({ kind: "reply", bytes: encodeReady(this.#link, []) });
  }

  /** Drops all stand-ins. The other node learns of it by the new name of the link. */
  clear(): void {
    for (const ticket of this.#waits.keys()) this.#remove(ticket);
    this.#number = undefined;
    this.#answerPoll();
  }

  #remove(ticket: number): void {
    const wait = this.#waits.get(ticket);
    if (wait === undefined) return;
    wait.turn?.cancel();
    this.#waits.delete(ticket);
    this.#ready.delete(ticket);
    this.#server.blockedClients.removeStandIn(wait.standIn);
  }

  #onTurn(ticket: number): void {
    const { clock } = this.#server;
    this.#waits.get(ticket)!.turn = clock.after(TURN_MS_MAX, () => this.clear());
    if (this.#ready.size === 0) clock.immediate(() => this.#answerPoll());
    this.#ready.add(ticket);
  }

  #answerPoll(): void {
    if (this.#poll === undefined) return;
    const { unit, timer } = this.#poll;
    const bytes = encodeReady(this.#link, this.#ready);
    this.#poll = undefined;
    this.#ready.clear();
    timer.cancel();
    unit.settle({ kind: "reply", bytes });
  }
}
