/** The source's side of a move on a real store; the destination takes all that comes. */
import { expect, test } from "bun:test";
import { createLogger } from "../../../src/base/logger.ts";
import type { MoveDocuments } from "../../../src/cluster/resharding/move-documents.ts";
import type { MoveMessage } from "../../../src/cluster/resharding/move-message.ts";
import type { MoveServices } from "../../../src/cluster/resharding/move-services.ts";
import { PiecePace } from "../../../src/cluster/resharding/piece-pace.ts";
import { SourceMoveDriver } from "../../../src/cluster/resharding/source-move-driver.ts";
import { NO_CHAIN } from "../../../src/store/log/slot-moves.ts";
import { slotOfKey } from "../../crash/store-session.ts";
import { StoreFixture } from "../../store/store-support.ts";
import { MODELLED_TYPES, type TypeName } from "../../store/types/collections/modelled-types.ts";
import { PatchCounts } from "../../support/patch-counts.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const SLOTS = [{ start: 5, end: 6 }];

function servicesOf(
  documents: MoveDocuments,
  answer: (message: MoveMessage) => void,
): MoveServices {
  const clock = new SimulatedClock(0);
  return {
    ...{ clock, documents, logger: createLogger({ level: "nothing", file: "" }) },
    pace: new PiecePace({ clock, bytesPerSecond: () => 0, bytesMax: 1000 }),
    intake: undefined as never,
    totals: { restarts: 0, brakedMs: 0 },
    sendToSet: (_set, message) => void answer(message),
    reply: () => undefined,
    committed: () => Promise.resolve(true),
    noteSets: () => undefined,
    assertNotOwned: () => undefined,
    attempt: (work) => work(),
  };
}

test("slots that have left already are not moved again: nobody makes room for them, the move is called off", async () => {
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  await store.slots.freeze("a".repeat(40), SLOTS);
  await store.slots.end("a".repeat(40), true);
  const called: string[] = [];
  const told: string[] = [];
  const documents = {
    see: () => {
      const state = called.length === 0 ? "MIGRATING" : "ABORTED";
      return Promise.resolve({ view: { state, owns: true }, sets: [] });
    },
    announce: () => Promise.resolve(true),
    abort: (id: string) => Promise.resolve(called.push(`abort ${id}, told: ${told}`) > 0),
    remove: () => Promise.resolve(true),
  } as unknown as MoveDocuments;
  const services = servicesOf(documents, answer);
  const id = "b".repeat(40);
  const source = new SourceMoveDriver({
    ...{ id, slots: SLOTS, destination: "c".repeat(40), store, services, isFrozen: false },
  });
  let pieces = 0;
  let chain = NO_CHAIN;
  function answer(message: MoveMessage): void {
    told.push(message.type);
    if (message.type === "piece") {
      pieces++;
      chain = message.after;
    }
    const resume = message.type === "piece" ? { resume: message.resume } : { resume: undefined };
    setImmediate(() => source.onStatus({ state: "importing", pieces, chain, ...resume }));
  }
  source.tick();
  for (let turn = 0; called.length === 0 && turn < 100; turn++)
    await new Promise((resolve) => setImmediate(resolve));
  expect(called[0]).toBe(`abort ${id}, told: `);
  expect(store.slots.moves.awaitsDecision).toBe(false);
  source.stop();
  await fixture.close();
});

test.each([
  ["begins again if its log has a patch", "piece", ["ask", "piece", "restart", "piece"], "hash"],
  ["begins again if its log has an edit", "piece", ["ask", "piece", "restart", "piece"], "string"],
  ["begins after a patch that is not committed yet", "ask", ["ask", "piece"], "hash"],
  ["begins after an edit that is not committed yet", "ask", ["ask", "piece"], "string"],
])("a move %s", async (_, patchedAt, expected, type) => {
  using counts = new PatchCounts();
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  const add = (names: number[]) => {
    store.select(Buffer.from("key"), 0, 3);
    const changes = names.map((name) => ({ name, value: "1" }));
    MODELLED_TYPES[type as TypeName].change(store, new Map(), changes);
  };
  await fixture.run(() => add([0, 1, 2]));
  const { promise: caughtUp, resolve } = Promise.withResolvers<void>();
  const documents = {
    see: () => Promise.resolve({ view: { state: "MIGRATING", owns: true }, sets: [] }),
    announce: () => new Promise(() => resolve()),
  } as unknown as MoveDocuments;
  const told: string[] = [];
  const services = {
    ...servicesOf(documents, (message) => void answer(message)),
    async committed(index: number) {
      while (store.committed < index) await store.nextTurn();
      return true;
    },
  };
  const slots = [{ start: slotOfKey("key"), end: slotOfKey("key") }];
  const source = new SourceMoveDriver({
    ...{ id: "b".repeat(40), slots, destination: "c".repeat(40), store, services, isFrozen: false },
  });
  async function answer(message: MoveMessage): Promise<void> {
    told.push(message.type === "ask" && message.restart !== undefined ? "restart" : message.type);
    if (message.type === patchedAt && counts.written === 0) await store.runUnit(() => add([3]));
    if (message.type !== "piece") {
      source.onStatus({ state: "importing", pieces: 0, chain: NO_CHAIN, resume: undefined });
      return;
    }
    await services.committed(store.log.newestIndex);
    const { number, after, resume } = message;
    source.onStatus({ state: "importing", pieces: number + 1, chain: after, resume });
  }
  source.tick();
  await caughtUp;
  expect([counts.written, told]).toEqual([1, expected]);
  expect(services.totals.restarts).toBe(expected.includes("restart") ? 1 : 0);
  source.stop();
  await fixture.close();
});

test.each([
  ["before the freeze", false],
  ["while the freeze waits for a held unit", true],
])("a move is called off if a feed opens %s", async (_, isHeld) => {
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  const id = "b".repeat(40);
  let isAborted = false;
  const documents = {
    see: () =>
      Promise.resolve({
        view: { state: isAborted ? "ABORTED" : "MIGRATING", owns: true },
        sets: [],
      }),
    announce() {
      if (isHeld) void store.hold.take(undefined);
      void store.runUnit(() => store.feeds.open("source", false));
      if (isHeld) setImmediate(() => store.hold.release());
      return Promise.resolve(true);
    },
    abort() {
      isAborted = true;
      return Promise.resolve(true);
    },
    remove: () => Promise.resolve(true),
  } as unknown as MoveDocuments;
  const services = servicesOf(documents, (message) => {
    const status =
      message.type === "piece"
        ? { pieces: message.number + 1, chain: message.after, resume: message.resume }
        : { pieces: 0, chain: NO_CHAIN, resume: undefined };
    setImmediate(() => source.onStatus({ state: "importing", ...status }));
  });
  const source = new SourceMoveDriver({
    ...{ id, slots: SLOTS, destination: "c".repeat(40), store, services, isFrozen: false },
  });
  source.tick();
  while (!isAborted && !store.slots.moves.areSomeMoving) await store.nextTurn();
  source.stop();
  expect([store.feeds.sources.areSome, store.slots.moves.all]).toEqual([true, []]);
  await fixture.close();
});
