/** The moves of one set's writer, on a real store and documents in memory. */

import { expect, spyOn, test } from "bun:test";
import { SystemClock } from "../../../src/base/clock.ts";
import { CorruptionError } from "../../../src/base/errors.ts";
import { createLogger } from "../../../src/base/logger.ts";
import {
  type ReplicaSetDocument,
  replicaSetDocument,
  type SlotMoveDocument,
  slotMoveDocument,
} from "../../../src/cluster/coordination/documents.ts";
import { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import { MemoryEnsemble } from "../../../src/cluster/coordination/memory-ensemble.ts";
import { FOLDER_PATHS, movePath, setPath } from "../../../src/cluster/coordination/paths.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import {
  decodeMoveMessage,
  encodeMoveMessage,
  type MoveMessage,
} from "../../../src/cluster/resharding/move-message.ts";
import { moveIdOf } from "../../../src/cluster/resharding/own-moves.ts";
import { SlotMover, type SlotMoverOptions } from "../../../src/cluster/resharding/slot-mover.ts";
import { Topology, type TopologySet } from "../../../src/cluster/topology.ts";
import { NO_CHAIN } from "../../../src/store/log/slot-moves.ts";
import { recordBytesOf } from "../../../src/store/slots/slot-records.ts";
import { SlotSnapshot } from "../../../src/store/slots/slot-snapshot.ts";
import type { Store } from "../../../src/store/store.ts";
import { slotOfKey } from "../../crash/store-session.ts";
import { StoreFixture } from "../../store/store-support.ts";
import { MODELLED_TYPES } from "../../store/types/collections/modelled-types.ts";
import { PatchCounts } from "../../support/patch-counts.ts";

const [FIRST, OWN, THIRD] = ["1", "2", "3"].map((digit) => digit.repeat(40)) as [
  ...[string, string, string],
];
const [COMING, LEAVING] = ["a", "b"].map((digit) => digit.repeat(40)) as [string, string];
const SLOTS = [{ start: 5, end: 5 }];
const LOOKS_MS = 300;

function setOf(id: string): TopologySet {
  const address = {
    host: "localhost",
    port: 1,
    peerPort: 2,
    hostname: "",
    health: "online",
  } as const;
  return {
    id,
    epoch: 1,
    writer: { id, ...address },
    replicas: [],
    slots: [],
    isDraining: false,
    writeQuorum: 2,
  };
}

function moveOf(id: string, state: SlotMoveDocument["state"]): SlotMoveDocument {
  const [source, destination] = id === COMING ? [FIRST, OWN] : [OWN, THIRD];
  const versions = { sourceVersion: 0, destinationVersion: 0 };
  return { format: 1, id, source, destination, slots: SLOTS, state, ...versions };
}

async function moverOf(
  store: Store,
  moves: string[],
  more: Partial<SlotMoverOptions> = {},
): Promise<{ mover: SlotMover; coordinator: MemoryCoordinator }> {
  const clock = new SystemClock();
  const coordinator = new MemoryCoordinator(new MemoryEnsemble(clock), {
    ...{ clock, sessionTimeoutMs: 60_000 },
  });
  while (coordinator.session.state !== "connected") await Bun.sleep(1);
  for (const path of FOLDER_PATHS) await coordinator.create(path, new Uint8Array(0), "durable");
  const own: ReplicaSetDocument = {
    ...{ format: 1, id: OWN, epoch: 1, phase: "ACTIVE", writer: OWN, claim: "c".repeat(32) },
    ...{ members: [{ nodeId: OWN, incarnation: 1 }], learners: [], slots: SLOTS },
    ...{ writeQuorum: 1, replicationFactor: 1, isDraining: false },
  };
  await coordinator.create(setPath(OWN), replicaSetDocument.encode(own), "durable");
  for (const id of moves) {
    const data = slotMoveDocument.encode(moveOf(id, "FREEZING"));
    await coordinator.create(movePath(id), data, "durable");
  }
  const mover = new SlotMover({
    ...{ coordinator, clock, logger: createLogger({ level: "nothing", file: "" }) },
    ...{ nodeId: OWN, setId: OWN, store: () => store },
    topology: new CurrentTopology(new Topology(1, [setOf(OWN), setOf(THIRD)])),
    links: { sendMove: () => undefined },
    gate: { logFormat: 1, maySendToSet: () => true },
    ...{ noteSets: () => undefined, holdLog: () => undefined },
    pace: { bytesPerSecond: () => 0, receivedBytesPerSecond: () => 0, rebalances: () => false },
    onFatal: (error) => {
      throw error;
    },
    ...more,
  });
  return { mover, coordinator };
}

test("slots that have come and are not open yet do not begin to move on", async () => {
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  await store.slots.begin(COMING, SLOTS);
  await store.slots.importPiece(COMING, {
    ...{ number: 0, before: NO_CHAIN, records: recordBytesOf(new Uint8Array(0)) },
    ...{ resume: { phase: "log", index: 1, skip: 0 }, sourceClockMs: 1 },
  });
  await fixture.run(() => undefined);
  const { mover, coordinator } = await moverOf(store, [COMING, LEAVING]);
  mover.serve();
  const leaving = () => [...mover.sources].map(({ id }) => id);
  await Bun.sleep(LOOKS_MS);
  expect(store.slots.moves.isMoving(5)).toBe(true);
  expect(leaving()).toEqual([]);
  await coordinator.write(movePath(COMING), slotMoveDocument.encode(moveOf(COMING, "FLIPPED")), 0);
  while (leaving().length === 0) {
    await Bun.sleep(1);
    mover.onCommitted();
  }
  expect(leaving()).toEqual([LEAVING]);
  expect(store.slots.moves.isMoving(5)).toBe(false);
  mover.stop();
  await coordinator.close();
  await fixture.close();
});

test("a replica that is still plain holds every slot once its log has a move", async () => {
  const fixture = await StoreFixture.open();
  const topology = new CurrentTopology(new Topology(1, [setOf(OWN)]), "plain");
  const { mover, coordinator } = await moverOf(fixture.store, [], { topology });
  expect(mover.isHeld(0)).toBe(false);
  await fixture.store.slots.begin(COMING, SLOTS);
  expect(mover.isHeld(0)).toBe(true);
  topology.setMode("sharded");
  expect([mover.isHeld(0), mover.isHeld(5)]).toEqual([false, true]);
  await coordinator.close();
  await fixture.close();
});

test("a move that has begun sends no piece while its destination is too old, and then names its format", async () => {
  const fixture = await StoreFixture.open();
  const sent: MoveMessage[] = [];
  let isOld = false;
  const { mover, coordinator } = await moverOf(fixture.store, [LEAVING], {
    links: { sendMove: (_, head) => void sent.push(decodeMoveMessage(head)!) },
    gate: { logFormat: 3, maySendToSet: () => !isOld },
  });
  const status = {
    type: "status",
    move: LEAVING,
    state: "importing",
    pieces: 0,
    chain: NO_CHAIN,
  } as const;
  const nextMessage = async () => {
    while (sent.length === 0) {
      await Bun.sleep(1);
      mover.onCommitted();
    }
    return sent.shift();
  };
  mover.serve();
  expect(await nextMessage()).toMatchObject({ type: "ask" });
  isOld = true;
  mover.receive(THIRD, ...encodeMoveMessage(status));
  expect(await nextMessage()).toMatchObject({ type: "ask" });
  isOld = false;
  mover.receive(THIRD, ...encodeMoveMessage(status));
  expect(await nextMessage()).toMatchObject({ type: "piece", format: 3 });
  mover.stop();
  await coordinator.close();
  await fixture.close();
});

test("a move that meets a damaged table has it verified, and starts again", async () => {
  const fixture = await StoreFixture.open();
  const seen: string[] = [];
  using suspect = spyOn(fixture.store.housekeeping.health, "suspect");
  using _ = spyOn(SlotSnapshot.prototype, "next").mockImplementationOnce(() =>
    Promise.reject(new CorruptionError("a wrong bit", { path: "table" })),
  );
  const { mover, coordinator } = await moverOf(fixture.store, [LEAVING], {
    links: { sendMove: (_, head) => void seen.push(decodeMoveMessage(head)!.type) },
    onFatal: () => void seen.push("fatal"),
  });
  const status = {
    type: "status",
    move: LEAVING,
    state: "importing",
    pieces: 0,
    chain: NO_CHAIN,
  } as const;
  mover.serve();
  while (seen[0] === undefined || seen[0] === "ask") {
    if (seen.shift() === "ask") mover.receive(THIRD, ...encodeMoveMessage(status));
    await Bun.sleep(1);
    mover.onCommitted();
  }
  mover.stop();
  await coordinator.close();
  await fixture.close();
  expect([seen[0], suspect.mock.calls]).toEqual(["piece", [["table"]]]);
});

test("a new writer patches no slot until it has read the moves, and then none that leaves", async () => {
  using counts = new PatchCounts();
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  let leaving = 0;
  while (slotOfKey(`${leaving}`) !== SLOTS[0]!.start) leaving++;
  let name = 0;
  const isPatched = async (key: string): Promise<boolean> => {
    const { written } = counts;
    await fixture.run(() => {
      store.select(Buffer.from(key), 0, key.length);
      MODELLED_TYPES.hash.change(store, new Map(), [{ name: name++, value: "1" }]);
    });
    return counts.written > written;
  };
  for (const key of ["staying", `${leaving}`])
    expect([await isPatched(key), await isPatched(key)]).toEqual([false, true]);
  const { mover, coordinator } = await moverOf(store, [LEAVING]);
  mover.serve();
  expect(await isPatched("staying")).toBe(false);
  while ([...mover.sources].length === 0) await Bun.sleep(1);
  expect([await isPatched("staying"), await isPatched(`${leaving}`)]).toEqual([true, false]);
  mover.stop();
  await coordinator.close();
  await fixture.close();
});

test("no move away begins until the last feed is closed", async () => {
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  await fixture.run(() => store.feeds.open("source", false));
  const { mover, coordinator } = await moverOf(store, [LEAVING]);
  using keepWhole = spyOn(store.slots, "keepWhole");
  mover.serve();
  // The look that has found the move would have begun it.
  while (!keepWhole.mock.calls.some(([slots]) => Bun.deepEquals(slots, SLOTS))) await Bun.sleep(1);
  expect([...mover.sources].map(({ id }) => id)).toEqual([]);
  await fixture.run(() => store.feeds.close("source"));
  while ([...mover.sources].length === 0) await Bun.sleep(1);
  mover.stop();
  await coordinator.close();
  await fixture.close();
});

test.each(["begin", "freeze"] as const)(
  "no feed opens between a move's %s and its end",
  async (step) => {
    const fixture = await StoreFixture.open();
    const { store } = fixture;
    const open = () => fixture.run(() => store.feeds.open("source", false));
    await store.slots[step](COMING, SLOTS);
    expect(await open().catch((error) => error.message)).toStartWith("ERR slots are moving");
    await store.slots.end(COMING, true);
    await open();
    expect(store.feeds.sources.areSome).toBe(true);
    await fixture.close();
  },
);

/** Returns a serving mover that has read the folder, and a function that creates a move as any node does. */
async function restingMover(store: Store, slots: ReplicaSetDocument["slots"]) {
  const { mover, coordinator } = await moverOf(store, []);
  const read = await coordinator.read(setPath(OWN));
  if (read.kind !== "ok") throw new Error("no document of the set");
  const own = { ...replicaSetDocument.parse(setPath(OWN), read.data), slots };
  let version = 0;
  mover.onSetDocument(own, version);
  mover.serve();
  while (!mover.isResting) await Bun.sleep(1);
  const create = async (id: string, source: string, destination: string) => {
    const move = { ...moveOf(id, "MIGRATING"), source, destination };
    await coordinator.create(movePath(id), slotMoveDocument.encode(move), "durable");
    if (source === OWN) mover.onSetDocument(own, ++version);
  };
  return { mover, coordinator, create };
}

test.each([
  ["an older node", LEAVING],
  ["this version", moveIdOf(LEAVING, OWN, THIRD)],
])(
  "a writer begins a move that %s has created, and reads no marked move of other sets",
  async (_, id) => {
    const fixture = await StoreFixture.open();
    const { mover, coordinator, create } = await restingMover(fixture.store, SLOTS);
    const read = spyOn(coordinator, "read");
    const foreign = moveIdOf(COMING, FIRST, THIRD);
    await create(foreign, FIRST, THIRD);
    await create(id, OWN, THIRD);
    while ([...mover.sources].length === 0) await Bun.sleep(1);
    const paths = read.mock.calls.map(([path]) => path);
    expect(paths).toContain(movePath(id));
    expect(paths).not.toContain(movePath(foreign));
    mover.stop();
    await coordinator.close();
    await fixture.close();
  },
);

test.each([
  ["without slots knows of a move to it before its source asks", []],
  ["with slots follows a move to it once its source asks", [{ start: 9, end: 9 }]],
])("a set %s", async (_, slots) => {
  const fixture = await StoreFixture.open();
  const { mover, coordinator, create } = await restingMover(fixture.store, slots);
  const move = moveIdOf(COMING, FIRST, OWN);
  await create(move, FIRST, OWN);
  if (slots.length > 0) mover.receive(FIRST, ...encodeMoveMessage({ type: "ask", move }));
  while (mover.isResting) await Bun.sleep(1);
  await coordinator.remove(movePath(move), 0);
  while (!mover.isResting) await Bun.sleep(1);
  mover.stop();
  await coordinator.close();
  await fixture.close();
});

test.each([
  [[], true],
  [[LEAVING], false],
])("with the moves %p the mover's timer may rest: %p", async (moves, mayRest) => {
  using every = spyOn(SystemClock.prototype, "every");
  const fixture = await StoreFixture.open();
  const { mover, coordinator } = await moverOf(fixture.store, moves);
  mover.serve();
  while ([...mover.sources].length < moves.length) await Bun.sleep(1);
  const answers = every.mock.calls.flatMap((call) => call[2]?.() ?? []);
  mover.stop();
  await coordinator.close();
  await fixture.close();
  expect(answers).toEqual([mayRest]);
});
