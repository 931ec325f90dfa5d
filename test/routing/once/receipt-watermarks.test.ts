/** The floors of a forwarder, with writers that answer the time as their newest frame. */
import { expect, test } from "bun:test";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Topology, type TopologySet } from "../../../src/cluster/topology.ts";
import { encodeFloor } from "../../../src/routing/once/outcome-messages.ts";
import { ReceiptWatermarks } from "../../../src/routing/once/receipt-watermarks.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

function setOf(at: number): TopologySet {
  const place = { host: "127.0.0.1", port: 1, peerPort: 2, hostname: "" };
  return {
    ...{ id: `${at}`, epoch: 1, replicas: [], slots: [{ start: at, end: at }] },
    ...{ writer: { id: `${at}`, ...place, health: "online" }, isDraining: false, writeQuorum: 2 },
  };
}

class Rig {
  readonly clock = new SimulatedClock(0);
  readonly sets: TopologySet[];
  readonly floors: ReceiptWatermarks;
  isSilent = false;
  hasReceipts = true;
  questionCount = 0;

  constructor(setCount: number) {
    const { clock } = this;
    this.sets = Array.from({ length: setCount }, (_, at) => setOf(at));
    this.floors = new ReceiptWatermarks({
      clock,
      sender: 1,
      topology: new CurrentTopology(new Topology(1, this.sets)),
      forwarder: {
        forward: (_, [unit]) => {
          this.questionCount++;
          const bytes = encodeFloor({
            epoch: 1,
            index: this.hasReceipts ? clock.monotonicMs() : 0,
          });
          if (!this.isSilent) unit!.settle({ kind: "reply", bytes });
        },
        abandon: () => undefined,
      },
    });
  }
}

test.each([1, 10, 11, 100])(
  "an idle forwarder has floors of the last 10 s for %d sets",
  (count) => {
    const rig = new Rig(count);
    const { clock, floors, sets } = rig;
    for (let second = 0; second < 120; second++) clock.advance(1000);
    expect(rig.questionCount).toBeLessThanOrEqual(24 * count);
    rig.isSilent = true;
    const nowMs = clock.monotonicMs();
    const oldestMs = Math.min(...sets.map((set) => floors.termsOf(set, nowMs)!.floor));
    expect(nowMs - oldestMs).toBeLessThanOrEqual(10_000);
  },
);

test("a writer without receipts is believed only if its set has slots", () => {
  const rig = new Rig(2);
  const { clock, floors } = rig;
  const [old, added] = rig.sets as [TopologySet, TopologySet];
  rig.hasReceipts = false;
  for (const set of [old, { ...added, slots: [] }]) floors.termsOf(set, clock.monotonicMs());
  expect(floors.termsOf(old, clock.monotonicMs())).toBeUndefined();
  expect(floors.termsOf(added, clock.monotonicMs())).toMatchObject({ epoch: 1, floor: 0 });
});

test("a floor counts neither in a later epoch nor for another writer", () => {
  const rig = new Rig(1);
  const { clock, floors } = rig;
  const set = rig.sets[0]!;
  clock.advance(1000);
  rig.isSilent = true;
  const termsOf = (each: TopologySet) => floors.termsOf(each, clock.monotonicMs());
  expect(termsOf(set)!.floor).toBeGreaterThan(0);
  expect(termsOf({ ...set, epoch: 2 })).toMatchObject({ epoch: 2, floor: 0 });
  expect(termsOf({ ...set, writer: setOf(1).writer })).toMatchObject({ epoch: 1, floor: 0 });
});
