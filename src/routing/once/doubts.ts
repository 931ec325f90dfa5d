/**
 * Finds out what has become of forwarded writes that got no reply. It asks the present writer of the set that they were sent to,
 * which searches its log for their receipts (server/peers/outcome-search.ts).
 *
 *     number(units) ─► sent ─► no reply ─► add(doubt) ─► the set's writer ─┬─ their replies; the others are absent
 *                                               ▲                          ├─ it cannot tell, or DOUBT_MS_MAX is over: unknown
 *                                               └── no writer, no link ────┘
 *
 * All doubts about one epoch of a set share a question, so a failover costs a forwarder few, however many clients it has.
 */
import type { Timer } from "../../base/clock.ts";
import type { Topology, TopologySet } from "../../cluster/topology.ts";
import { DOUBT_MS_MAX } from "../../execution/node-authority.ts";
import { askNode, type ForwardOutcome, type ForwardUnit } from "../forward-unit.ts";
import { LaneUnit } from "../lane.ts";
import { isSameOwner } from "../lost-owners.ts";
import { decodeAnswer, encodeQuestion, QUESTION_NUMBERS_MAX } from "./outcome-messages.ts";
import { type FloorParts, type ReceiptTerms, ReceiptWatermarks } from "./receipt-watermarks.ts";

const RETRY_MS = 100;
/** A deposed writer that runs has refused its units by then. A silent one would keep them until its link ends, after 5 s. */
const RECALL_MS = 250;

export interface Doubt {
  readonly terms: ReceiptTerms;
  /** At most QUESTION_NUMBERS_MAX. */
  readonly numbers: readonly number[];
  /** Gets the replies that the log has. `areOthersAbsent`: the other commands have written nothing, and never will. */
  settle(replies: ReadonlyMap<number, Buffer>, areOthersAbsent: boolean): void;
}

interface OpenDoubt extends Doubt {
  readonly deadlineMs: number;
  readonly replies: Map<number, Buffer>;
}

/** The doubts that can share a question. */
interface Inquiry {
  readonly terms: ReceiptTerms;
  /** Oldest first. */
  readonly doubts: Set<OpenDoubt>;
  /** The question that is in flight. */
  asked: { readonly set: TopologySet; readonly doubts: readonly OpenDoubt[] } | undefined;
}

export class Doubts {
  readonly #parts: FloorParts;
  readonly #floors: ReceiptWatermarks;
  readonly #inquiries = new Map<string, Inquiry>();
  readonly #unsubscribe: () => void;
  #timer: Timer | undefined = undefined;
  #isAskPlanned = false;
  #isStopped = false;
  #nextNumber = 1;

  constructor(parts: FloorParts) {
    const { topology } = parts;
    this.#parts = parts;
    this.#floors = new ReceiptWatermarks(parts);
    let last = topology.value;
    this.#unsubscribe = topology.onChange(() => {
      this.#recallFromDeposed(last);
      last = topology.value;
      if (this.#inquiries.size > 0) this.#askSoon();
    });
  }

  /** Numbers the commands of the lanes that write. Called right before the units of one node are sent. Hot. */
  number(units: readonly ForwardUnit[], nowMs: number): void {
    let set: TopologySet | undefined;
    let terms: ReceiptTerms | undefined;
    for (const unit of units) {
      if (!(unit instanceof LaneUnit) || !unit.lane.hasWrite) continue;
      if (unit.set !== set && !isSameOwner(unit.set, set))
        terms = this.#floors.termsOf(unit.set!, nowMs);
      set = unit.set;
      if (terms !== undefined) this.#nextNumber = unit.takeNumbers(this.#nextNumber, terms);
    }
  }

  /** The doubt is settled in a later call, unless this node stops. */
  add(doubt: Doubt): void {
    if (this.#isStopped) {
      doubt.settle(new Map(), false);
      return;
    }
    const { clock } = this.#parts;
    const { terms } = doubt;
    // Without a floor the answer may be "unknown", where it is not for the others.
    const key = `${terms.setId} ${terms.epoch} ${terms.floor > 0}`;
    const inquiry = this.#inquiries.get(key) ?? { terms, doubts: new Set(), asked: undefined };
    this.#inquiries.set(key, inquiry);
    const deadlineMs = clock.monotonicMs() + DOUBT_MS_MAX;
    inquiry.doubts.add({ ...doubt, deadlineMs, replies: new Map() });
    this.#timer ??= clock.every(RETRY_MS, () => this.#askAll());
    this.#askSoon();
  }

  /** Settles all doubts as unknown. */
  stop(): void {
    this.#isStopped = true;
    this.#floors.stop();
    this.#unsubscribe();
    this.#askAll();
  }

  #recallFromDeposed(last: Topology): void {
    const { clock, topology, forwarder } = this.#parts;
    const epochs = new Map(topology.value.sets.map(({ id, epoch }) => [id, epoch]));
    for (const { id, epoch, writer } of last.sets) {
      const newEpoch = epochs.get(id) ?? epoch;
      if (writer === undefined || newEpoch <= epoch || !this.#floors.hasReceipts(id)) continue;
      const isRecalled = (unit: ForwardUnit): boolean =>
        unit instanceof LaneUnit && unit.epoch < newEpoch && (unit.number > 0 || !unit.isWrite);
      clock.after(RECALL_MS, () => forwarder.recall?.(writer, isRecalled));
    }
  }

  #askSoon(): void {
    if (this.#isAskPlanned) return;
    this.#isAskPlanned = true;
    this.#parts.clock.immediate(() => {
      this.#isAskPlanned = false;
      this.#askAll();
    });
  }

  #askAll(): void {
    const { clock, topology } = this.#parts;
    const nowMs = clock.monotonicMs();
    for (const [key, inquiry] of [...this.#inquiries]) {
      const set = topology.value.sets.find(({ id }) => id === inquiry.terms.setId);
      const isHopeless = this.#isStopped || set === undefined;
      for (const doubt of inquiry.doubts) {
        if (!isHopeless && doubt.deadlineMs > nowMs) break;
        settle(inquiry, doubt, false);
      }
      if (inquiry.doubts.size === 0) this.#inquiries.delete(key);
      else if (!isSameOwner(inquiry.asked?.set, set)) this.#ask(inquiry, set!);
    }
    if (this.#inquiries.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #ask(inquiry: Inquiry, set: TopologySet): void {
    inquiry.asked = undefined;
    if (set.writer === undefined) return;
    const doubts: OpenDoubt[] = [];
    const numbers: number[] = [];
    let floor = Number.POSITIVE_INFINITY;
    for (const doubt of inquiry.doubts) {
      if (numbers.length + doubt.numbers.length > QUESTION_NUMBERS_MAX) break;
      doubts.push(doubt);
      numbers.push(...doubt.numbers.filter((number) => !doubt.replies.has(number)));
      floor = Math.min(floor, doubt.terms.floor);
    }
    const asked = { set, doubts };
    inquiry.asked = asked;
    askNode(this.#parts.forwarder, set.writer, {
      slot: 0,
      kind: "outcomes",
      bytes: [encodeQuestion({ ...inquiry.terms, floor, numbers })],
      settle: (outcome) => {
        if (inquiry.asked === asked) this.#onAnswer(inquiry, outcome);
      },
    });
  }

  #onAnswer(inquiry: Inquiry, outcome: ForwardOutcome): void {
    const { doubts } = inquiry.asked!;
    inquiry.asked = undefined;
    if (outcome.kind !== "reply") return;
    const answer = decodeAnswer(outcome.bytes);
    for (const doubt of doubts) {
      for (const number of doubt.numbers) {
        const reply = answer?.replies.get(number);
        if (reply !== undefined) doubt.replies.set(number, reply);
      }
      if (answer?.verdict !== "more" || doubt.replies.size === doubt.numbers.length)
        settle(inquiry, doubt, answer?.verdict === "absent");
    }
    this.#askSoon();
  }
}

function settle(inquiry: Inquiry, doubt: OpenDoubt, areOthersAbsent: boolean): void {
  if (inquiry.doubts.delete(doubt)) doubt.settle(doubt.replies, areOthersAbsent);
}
