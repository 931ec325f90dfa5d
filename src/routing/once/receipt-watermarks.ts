/**
 * Knows for each replica set where a search for receipts may begin: at a *floor*, a frame that its writer had closed before the
 * commands were sent. An old floor is as right as a new one, but its search is longer, and its frames may be deleted.
 *
 * A writer is asked for its floor each second while it gets writes from here, and otherwise in turn: after 5 to 10 s.
 * A floor counts only in its epoch: after a TAKEOVER the next epoch may begin below it.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import type { TopologySet } from "../../cluster/topology.ts";
import { askNode, type Forwarder } from "../forward-unit.ts";
import { decodeFloor, type ToldFloor } from "./outcome-messages.ts";

const ASK_MS = 1000;
const IDLE_ASK_MS = 5000;
/** The members keep their log for this time and that of a doubt (cluster/member/store-log.ts). Asking more often would wake idle links. */
const FLOOR_AGE_MS_MAX = 10_000;
const NEVER = Number.MIN_SAFE_INTEGER;

/** What the commands that are sent to a set now have in common. See OutcomeQuestion. */
export interface ReceiptTerms {
  readonly sender: number;
  readonly setId: string;
  readonly epoch: number;
  readonly floor: number;
}

export interface FloorParts {
  readonly clock: Clock;
  readonly topology: CurrentTopology;
  readonly forwarder: Forwarder;
  /** Tells this process from all others. Below 2^48. */
  readonly sender: number;
}

interface SetFloor {
  told: (ToldFloor & { readonly writerId: string }) | undefined;
  toldMs: number;
  askedMs: number;
  isAsked: boolean;
  /** The result of termsOf(), and the set that it is for. */
  terms: ReceiptTerms | undefined;
  termsFor: TopologySet | undefined;
}

export class ReceiptWatermarks {
  readonly #parts: FloorParts;
  /** By set id. */
  readonly #floors = new Map<string, SetFloor>();
  readonly #timer: Timer;

  constructor(parts: FloorParts) {
    this.#parts = parts;
    this.#timer = parts.clock.every(ASK_MS, () => this.#askInTurn());
  }

  stop(): void {
    this.#timer.cancel();
  }

  /** Called before writes are sent to the set. Returns undefined if its writer is known to log no receipts. */
  termsOf(set: TopologySet, nowMs: number): ReceiptTerms | undefined {
    const floor = this.#floorOf(set.id);
    if (nowMs - floor.askedMs >= ASK_MS) this.#ask(set, floor);
    if (floor.termsFor !== set) floor.terms = this.#makeTerms(set, floor);
    floor.termsFor = set;
    return floor.terms;
  }

  /** Returns false if the set's writer has said that it logs no receipts, or no writer of it has answered. */
  hasReceipts(setId: string): boolean {
    const floor = this.#floors.get(setId);
    return floor?.terms !== undefined || (floor?.told?.index ?? 0) > 0;
  }

  #makeTerms({ id, epoch, writer }: TopologySet, { told }: SetFloor): ReceiptTerms | undefined {
    if (writer === undefined) return undefined;
    const { sender } = this.#parts;
    // The writer may have been elected again while this node is cut off from the coordinator.
    if (told?.writerId !== writer.id || told.epoch < epoch)
      return told?.index === 0 ? undefined : { sender, setId: id, epoch, floor: 0 };
    return told.index === 0
      ? undefined
      : { sender, setId: id, epoch: told.epoch, floor: told.index };
  }

  #floorOf(setId: string): SetFloor {
    let floor = this.#floors.get(setId);
    if (floor !== undefined) return floor;
    floor = {
      told: undefined,
      toldMs: NEVER,
      askedMs: NEVER,
      isAsked: false,
      terms: undefined,
      termsFor: undefined,
    };
    this.#floors.set(setId, floor);
    return floor;
  }

  #askInTurn(): void {
    const { clock, topology } = this.#parts;
    const { sets } = topology.value;
    const dueMs = clock.monotonicMs() - IDLE_ASK_MS;
    const due = sets
      .map((set) => ({ set, floor: this.#floorOf(set.id) }))
      .filter(({ set, floor }) => floor.toldMs <= dueMs && !floor.isAsked && set.writer)
      .sort((a, b) => a.floor.askedMs - b.floor.askedMs);
    const count = Math.ceil((sets.length * ASK_MS) / FLOOR_AGE_MS_MAX);
    for (const { set, floor } of due.slice(0, count)) this.#ask(set, floor);
    if (this.#floors.size === sets.length) return;
    for (const id of this.#floors.keys())
      if (!sets.some((set) => set.id === id)) this.#floors.delete(id);
  }

  #ask({ writer, slots }: TopologySet, floor: SetFloor): void {
    const { clock, forwarder } = this.#parts;
    floor.askedMs = clock.monotonicMs();
    if (floor.isAsked || writer === undefined) return;
    floor.isAsked = true;
    askNode(forwarder, writer, {
      slot: 0,
      kind: "floor",
      bytes: [Buffer.alloc(1)],
      settle(outcome) {
        const told = outcome.kind === "reply" ? decodeFloor(outcome.bytes) : undefined;
        floor.isAsked = false;
        // A new set gets the format of receipts with its first slots.
        if (told === undefined || (told.index === 0 && slots.length === 0)) return;
        floor.told = { ...told, writerId: writer.id };
        floor.toldMs = clock.monotonicMs();
        floor.termsFor = undefined;
      },
    });
  }
}
