/**
 * The slots whose changes may go unreported, and with them the cached keys that have to be invalidated.
 *
 * A cached key is followed at one node: the writer of its slot, by the topology of the client's node. So it is in doubt when that
 * slot gets another writer or epoch, when the link to that writer fails, and when the writer says that it has lost the slot.
 */
import { SLOT_COUNT, type SlotHash, slotOfName } from "../../base/slots/slot.ts";
import type { Topology, TopologySet } from "../../cluster/topology.ts";
import type { KeyScope } from "../../execution/pubsub/tracking.ts";

/** A prefix with a whole hash tag: all keys that begin with it have its slot. */
const TAGGED = /^[^{]*\{[^}]+\}/;

export class DoubtedSlots implements KeyScope {
  /** One byte a slot: 0 unless it is in doubt. */
  readonly marks: Buffer;
  readonly #slotHash: SlotHash;

  constructor(slotHash: SlotHash, isDoubted: (slot: number) => boolean) {
    this.marks = Buffer.alloc(SLOT_COUNT);
    for (let slot = 0; slot < SLOT_COUNT; slot++) this.marks[slot] = Number(isDoubted(slot));
    this.#slotHash = slotHash;
  }

  get isEmpty(): boolean {
    return !this.marks.includes(1);
  }

  hasKey(key: string): boolean {
    return this.marks[slotOfName(key, this.#slotHash)] === 1;
  }

  mayHavePrefix(prefix: string): boolean {
    return !TAGGED.test(prefix) || this.hasKey(prefix);
  }

  unitedWith({ marks }: DoubtedSlots): DoubtedSlots {
    return new DoubtedSlots(this.#slotHash, (slot) => this.marks[slot] === 1 || marks[slot] === 1);
  }
}

export function hasOtherWriter(before: Topology, after: Topology, slot: number): boolean {
  return !isSameTerm(before.ownerOf(slot), after.ownerOf(slot));
}

function isSameTerm(a: TopologySet | undefined, b: TopologySet | undefined): boolean {
  return a?.writer?.id === b?.writer?.id && a?.epoch === b?.epoch;
}
