/** Slots move at random between sets, each side at its own pace, until the ensemble is lost. */
import { expect, test } from "bun:test";
import {
  addSlots,
  hasAll,
  hasSlot,
  rangesOfSlots,
  removeSlots,
  type SlotRange,
  slotCount,
  slotsOf,
} from "../../../src/base/slots/slot-ranges.ts";
import type { NodeReport } from "../../../src/cluster/orphan/node-report.ts";
import { SlotMoves } from "../../../src/store/log/slot-moves.ts";
import { SimRandom } from "../../sim/random.ts";
import { clusterOf, decide, reportOf, setId, setOf } from "./reports.ts";

const HISTORIES = Number(process.env["DKV_MODEL_RUNS"] ?? 100);
/** Only these slots have keys and move. */
const SLOTS = [0, 1, 2, 3];

class ModelSet {
  readonly moves = new SlotMoves();
  /** By slot: the number of its last write. A slot without keys is not here. */
  readonly data = new Map<number, number>();
  /** The slots in the ensemble's document, and in the one that the set has kept. */
  slots: SlotRange[] = [];
  kept: SlotRange[] = [];

  /** Ends a move as its drivers do. */
  end(id: string, slots: readonly SlotRange[], isKept: boolean): void {
    this.moves.set(isKept ? this.moves.without(id) : this.moves.withLeft(id));
    if (!isKept) for (const slot of slotsOf(slots)) this.data.delete(slot);
  }
}

/** Yields between the steps of one move. */
function* move(id: string, slots: SlotRange[], from: ModelSet, to: ModelSet, random: SimRandom) {
  const importing = {
    kind: "importing",
    id,
    slots,
    pieces: 0,
    chain: "",
    versions: [] as [],
  } as const;
  const steps = [
    () => to.moves.set(to.moves.withComing(importing)),
    () => from.moves.set(from.moves.with({ kind: "frozen", id, slots })),
    () => {
      to.moves.set(to.moves.with({ ...importing, sourceClockMs: 1 }));
      for (const [slot, write] of from.data) if (hasSlot(slots, slot)) to.data.set(slot, write);
    },
    () => {
      from.slots = removeSlots(from.slots, slots);
      to.slots = addSlots(to.slots, slots);
    },
  ];
  const count = random.pick([1, 2, 3, 4, 4, 4]);
  for (const step of steps.slice(0, count)) {
    step();
    yield "undecided";
  }
  for (const side of random.shuffle([from, to])) {
    side.kept = side.slots;
    yield "decided";
    if (side === to || count > 1) side.end(id, slots, (side === to) === (count === steps.length));
    // The other side may have no writer for a long time.
    for (let wait = random.pick([1, 1, 12]); wait > 0; wait--) yield "decided";
  }
}

function write(
  maps: readonly Map<number, number>[],
  slot: number,
  value: number,
  deletes: boolean,
) {
  for (const map of maps)
    if (deletes) map.delete(slot);
    else map.set(slot, value);
}

function live(random: SimRandom) {
  const sets = Array.from({ length: random.pick([2, 3, 4]) }, () => new ModelSet());
  sets[0]!.slots = [{ start: 0, end: 1023 }];
  sets[0]!.kept = sets[0]!.slots;
  const answered = new Map<number, number>();
  const running = new Map<Generator<string>, SlotRange[]>();
  const undecided = new Set<Generator<string>>();
  for (let step = random.pick([5, 15, 40, 80]); step > 0; step--) {
    const slot = random.pick(SLOTS);
    const owner = sets.find(({ slots }) => hasSlot(slots, slot))!;
    const roll = random.pick(["write", "write", "delete", "begin", "step", "step", "step", "step"]);
    if (roll === "step" && running.size > 0) {
      const each = random.pick([...running.keys()]);
      const { done, value } = each.next();
      if (value !== "undecided") undecided.delete(each);
      if (done) running.delete(each);
    } else if (roll === "begin") {
      const slots = rangesOfSlots([slot, random.pick(SLOTS)]);
      const to = random.pick(sets.filter((set) => set !== owner));
      const isBusy = (slot: number) =>
        owner.moves.isHeld(slot) ||
        to.moves.isMoving(slot) ||
        [...undecided].some((each) => hasSlot(running.get(each)!, slot));
      if (!hasAll(owner.slots, slots) || slotsOf(slots).some(isBusy)) continue;
      const begun = move(`move ${step}`, slots, owner, to, random);
      begun.next();
      running.set(begun, slots);
      undecided.add(begun);
    } else if (!owner.moves.isHeld(slot)) {
      write([owner.data, answered], slot, step, roll === "delete");
    }
  }
  return { sets, answered };
}

function reportsOfSets(sets: readonly ModelSet[], hasKept: boolean): NodeReport[] {
  return sets.map(({ moves, data, kept }, at) => {
    const own = { document: setOf(at, [at], kept), version: 1 };
    return reportOf(at, {
      ...{ setId: setId(at), slotMoves: moves.all, slotsWithKeys: rangesOfSlots(data.keys()) },
      kept: hasKept ? { cluster: clusterOf(sets.length), own, sets: [own], nodes: [] } : undefined,
    });
  });
}

test.each([
  ["with", true, 0.97],
  ["without", false, 0.7],
])(
  "%s kept documents each slot gets one owner, which serves its last write",
  (_, hasKept, share) => {
    let plans = 0;
    for (let seed = 1; seed <= HISTORIES; seed++) {
      const { sets, answered } = live(new SimRandom(seed));
      const decision = decide(reportsOfSets(sets, hasKept), { setCount: sets.length });
      if (decision.kind === "refused") continue;
      plans++;
      const owned = decision.sets.map(({ slots }) => slots);
      expect([seed, decision.losses, slotCount(owned.flat())]).toEqual([seed, [], 1024]);
      // Each side ends its moves by its set's document.
      for (const [at, set] of sets.entries())
        for (const { id, kind, slots } of set.moves.all)
          if (kind !== "left") set.end(id, slots, hasAll(owned[at]!, slots));
      const served = SLOTS.map((slot) => {
        const owner = sets[owned.findIndex((slots) => hasSlot(slots, slot))]!;
        const copies = sets.filter(({ data }) => data.has(slot)).length;
        return [owner.moves.isHeld(slot), owner.data.get(slot), copies];
      });
      const wanted = SLOTS.map((slot) => [false, answered.get(slot), Number(answered.has(slot))]);
      expect({ seed, served }).toEqual({ seed, served: wanted });
    }
    expect(plans / HISTORIES).toBeGreaterThan(share);
  },
);
