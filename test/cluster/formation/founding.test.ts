import { expect, test } from "bun:test";
import { SLOT_COUNT } from "../../../src/base/slots/slot.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Founding, type FoundingOptions } from "../../../src/cluster/formation/founding.ts";
import { Topology, type TopologySet } from "../../../src/cluster/topology.ts";
import { DKV_VERSION } from "../../../src/commands/shared/version.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const ALL_SLOTS = [{ start: 0, end: SLOT_COUNT - 1 }];

function setOf(id: string, version: string, slots: TopologySet["slots"]): TopologySet {
  const address = { host: "h", port: 1, peerPort: 2, hostname: "" };
  const writer = { id: `writer of ${id}`, ...address, health: "online", version } as const;
  return { id, epoch: 1, writer, replicas: [], slots, isDraining: false, writeQuorum: 1 };
}

test.each([
  ["finalizes a first set among nodes of this version", true, {}],
  ["leaves a set alone beside an older node", false, { version: "0.11.0" }],
  ["leaves a later set alone, which has no slots", false, { setId: "later" }],
  ["leaves a log alone that has records", false, { nextSequence: 2 }],
])("Founding %s", (_, isExpected, change) => {
  const { version, setId, nextSequence } = {
    ...{ version: DKV_VERSION, setId: "first", nextSequence: 1 },
    ...change,
  };
  const sets = [setOf("first", DKV_VERSION, ALL_SLOTS), setOf("later", version, [])];
  let isFinalized = false;
  const store = {
    log: { nextSequence, format: 1 },
    housekeeping: { finalize: () => (isFinalized = true) },
  };
  new Founding({
    clock: new SimulatedClock(0),
    topology: new CurrentTopology(new Topology(1, sets)),
    setId,
    store: (() => store) as unknown as FoundingOptions["store"],
  }).look();
  expect(isFinalized).toBe(isExpected);
});
