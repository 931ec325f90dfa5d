/**
 * Knows which slots of its set a replica may show. The topology names a set as a slot's owner once the set has committed the
 * slot's keys. A replica that lags may not have applied the first of them, and would show the slot as empty.
 *
 *     another set's ─► awaited ── ROLE is sent to the writer ─► asked ── the writer's offset is applied here ─► arrived
 *
 * The log does not say which slots a set owns, so after a start all of them are awaited. While a replica's log is within a move,
 * the log itself holds the slot (store/log/slot-moves.ts).
 */

import type { Clock, Timer } from "../base/clock.ts";
import { SLOT_COUNT } from "../base/slots/slot.ts";
import type { CurrentTopology } from "../cluster/current-topology.ts";
import type { TopologySet } from "../cluster/topology.ts";
import { PLAIN_SLOT } from "../execution/router.ts";
import { askNode, type Forwarder } from "./forward-unit.ts";
import { isSameOwner } from "./lost-owners.ts";

const TICK_MS = 50;
/** The reply to ROLE from a writer that serves, up to its offset: the index of its newest frame. */
const WRITER_OFFSET = /^\*3\r\n\$6\r\nmaster\r\n:(\d+)\r\n/;

const ELSEWHERE = 0;
const ARRIVED = 1;
const AWAITED = 2;
const ASKED = 3;

export interface SlotArrivalsOptions {
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  /** Index of the newest frame that reads see. */
  appliedIndex(): number;
  /** Whether the writer is not heard, and replica-serve-stale-data lets this node answer all the same. */
  servesStale(): boolean;
}

interface Question {
  readonly set: TopologySet;
  /** Infinite until the writer has answered. */
  index: number;
}

export class SlotArrivals {
  readonly #options: SlotArrivalsOptions;
  /** Runs only while a slot is awaited. */
  #timer: Timer | undefined = undefined;
  readonly #unsubscribe: () => void;
  readonly #states = new Uint8Array(SLOT_COUNT);
  /** 1 for the slots that another set has owned since this process started. */
  readonly #wasElsewhere = new Uint8Array(SLOT_COUNT);
  #set: TopologySet | undefined = undefined;
  #question: Question | undefined = undefined;

  constructor(options: SlotArrivalsOptions) {
    this.#options = options;
    this.#unsubscribe = options.topology.onChange(() => this.#look());
    this.#look();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#unsubscribe();
  }

  /** Returns true if this node's set owns the slot, and this node may lack its keys. Never true at the writer. Hot. */
  isAwaited(slot: number): boolean {
    if (this.#states[slot]! < AWAITED) return false;
    // A replica that has started without a writer cannot ask.
    return this.#wasElsewhere[slot] === 1 || !this.#options.servesStale();
  }

  #look(): void {
    const { nodeId, topology } = this.#options;
    const set = topology.value.setOf(nodeId);
    const states = this.#states;
    if (set?.id !== this.#set?.id) states.fill(ELSEWHERE);
    this.#set = set;
    // The frames of a former writer may never come.
    if (this.#question !== undefined && !isSameOwner(this.#question.set, set)) this.#end(AWAITED);
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const owner = topology.value.ownerOf(slot);
      if (set === undefined || owner !== set) states[slot] = ELSEWHERE;
      else if (set.writer?.id === nodeId) states[slot] = ARRIVED;
      else if (states[slot] === ELSEWHERE) states[slot] = AWAITED;
      if (owner !== undefined && set !== undefined && owner !== set) this.#wasElsewhere[slot] = 1;
    }
    if (topology.isPlain) this.#awaitAllAsOne();
    this.#timer ??= this.#options.clock.every(TICK_MS, () => this.#tick());
    this.#advance();
  }

  /** A plain node asks only for PLAIN_SLOT. So that waits for the slots that have arrived just before the change of the mode. */
  #awaitAllAsOne(): void {
    const states = this.#states;
    const isLacking = states.some(
      (state, slot) => slot !== PLAIN_SLOT && state >= AWAITED && this.#wasElsewhere[slot] === 1,
    );
    if (!isLacking || states[PLAIN_SLOT] === ELSEWHERE) return;
    states[PLAIN_SLOT] = AWAITED;
    this.#wasElsewhere[PLAIN_SLOT] = 1;
  }

  #tick(): void {
    this.#advance();
    if (this.#question !== undefined || this.#states.includes(AWAITED)) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #advance(): void {
    const question = this.#question;
    if (question !== undefined && this.#options.appliedIndex() >= question.index)
      this.#end(ARRIVED);
    if (this.#question === undefined) this.#ask();
  }

  #ask(): void {
    const set = this.#set;
    const slot = this.#states.indexOf(AWAITED);
    if (set?.writer === undefined || slot < 0) return;
    const question = { set, index: Number.POSITIVE_INFINITY };
    this.#question = question;
    this.#change(AWAITED, ASKED);
    askNode(this.#options.forwarder, set.writer, {
      slot,
      words: ["ROLE"],
      settle: (outcome) => {
        if (this.#question !== question) return;
        const reply = outcome.kind === "reply" ? outcome.bytes.toString("latin1") : "";
        const offset = WRITER_OFFSET.exec(reply)?.[1];
        if (offset === undefined) {
          this.#end(AWAITED);
          return;
        }
        question.index = Number(offset);
        this.#advance();
      },
    });
  }

  /** Ends the question, and gives its slots `state`. */
  #end(state: number): void {
    this.#question = undefined;
    this.#change(ASKED, state);
  }

  #change(from: number, to: number): void {
    const states = this.#states;
    for (let slot = 0; slot < SLOT_COUNT; slot++) if (states[slot] === from) states[slot] = to;
  }
}
