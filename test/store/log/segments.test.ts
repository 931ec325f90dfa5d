import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { Resident } from "../../../src/store/log/resident.ts";
import { partsOf } from "../../support/store-parts.ts";
import { StoreFixture } from "../store-support.ts";

const KEYS = 200;

let fixture: StoreFixture;

beforeEach(async () => {
  fixture = await StoreFixture.open();
});

afterEach(async () => {
  await fixture.close();
});

async function putAll(value: string): Promise<void> {
  const bytes = Buffer.from(value);
  await fixture.run((store) => {
    for (let i = 0; i < KEYS; i++) {
      const key = Buffer.from(`key-${i}`);
      store.select(key, 0, key.length);
      store.strings.put(bytes, 0, bytes.length, 0);
    }
  });
}

function roll(): void {
  const { pipeline, segments } = partsOf(fixture.store);
  pipeline.endTurn();
  expect(segments.roll()).toBe(true);
}

function residents(): readonly Resident[] {
  return partsOf(fixture.store).segments.residents;
}

function level0Records(): number {
  return partsOf(fixture.store).lsm.info.levels[0]!.records;
}

test("who waits for an arena looks again when counts have been resolved: no flush may be due", async () => {
  const { segments } = partsOf(fixture.store);
  const resolution = segments.countKeys();
  const isFreed = segments.arenaFreed().then(() => true);
  await resolution;
  expect(await Promise.race([isFreed, Bun.sleep(20_000)])).toBe(true);
});

test("a flush that fails is the last one, and whoever waits for it learns why", async () => {
  const { lsm, segments } = partsOf(fixture.store);
  lsm.flush = () => Promise.reject(new Error("cannot sync"));
  await putAll("one");
  roll();
  await expect(segments.flush()).rejects.toThrow("cannot sync");
  await expect(segments.flush()).rejects.toThrow("cannot sync");
  expect(fixture.takeErrors()).toEqual(["cannot sync"]);
  expect(segments.isFlushing).toBe(false);
});

test("writers are slowed during a flush before the arenas run out, and the more the longer it takes", async () => {
  const { lsm, segments } = partsOf(fixture.store);
  const { clock } = fixture;
  let nowMs = clock.monotonicMs();
  clock.monotonicMs = () => nowMs;
  const flush = lsm.flush.bind(lsm);
  const isOver = Promise.withResolvers<void>();
  lsm.flush = (sources, deltas) => isOver.promise.then(() => flush(sources, deltas));
  await putAll("one");
  roll();
  const flushed = segments.flush();
  nowMs += 1000;
  expect(segments.allowedBytesPerMs).toBe(Number.POSITIVE_INFINITY);
  while (segments.allowedBytesPerMs === Number.POSITIVE_INFINITY) {
    await putAll("two");
    roll();
  }
  const rate = segments.allowedBytesPerMs;
  nowMs += 1000;
  expect(segments.allowedBytesPerMs).toBeCloseTo(rate / 2);
  await putAll("three".repeat(20));
  const { throttled } = fixture.store.housekeeping;
  await throttled;
  isOver.resolve();
  await flushed;
  expect(throttled).toBeDefined();
});

describe("groups of segments", () => {
  test("records that another segment of the group has overwritten are marked, and unmarked when the unit is taken back", async () => {
    await putAll("one");
    roll();
    const { store } = fixture;
    const [first, second] = residents();
    expect(second!.memory.group).toBe(first!.memory.group);
    expect(first!.memory.deadCount).toBe(0);
    await store
      .runUnit(() => {
        const key = Buffer.from("key-7");
        store.select(key, 0, key.length);
        store.strings.put(key, 0, key.length, 0);
        expect(first!.memory.deadCount).toBe(1);
        throw new Error("taken back");
      })
      .catch((error: Error) => expect(error.message).toBe("taken back"));
    expect(first!.memory.deadCount).toBe(0);
    expect(first!.memory.dead.every((byte) => byte === 0)).toBe(true);
    await putAll("two");
    expect(first!.memory.deadCount).toBe(KEYS);
  });

  test("a group grows while its records are overwritten, and is flushed with the newest of each key only", async () => {
    let rounds = 0;
    while (residents().at(-1)!.memory.group === residents()[0]!.memory.group) {
      await putAll(`round ${rounds++}`);
      roll();
    }
    // Six arenas: without overwritten records a group would have two segments.
    expect(rounds).toBeGreaterThan(2);
    await fixture.flush();
    expect(level0Records()).toBe(KEYS);
  });

  test("a flush of a part of a group keeps records that have been overwritten behind it", async () => {
    await putAll("one");
    roll();
    await putAll("two");
    expect(residents()[0]!.memory.deadCount).toBe(KEYS);
    expect(residents()[1]!.memory.group).toBe(residents()[0]!.memory.group);
    await fixture.flush();
    expect(level0Records()).toBe(KEYS);
  });
});

test.each(["abandoned", "closing"])(
  "vacate leaves the log of a store alone that is %s",
  async (state) => {
    const { store } = fixture;
    const { pipeline, segments } = partsOf(store);
    while (segments.unflushedBytes <= segments.arenas.segmentBytes / 2)
      await putAll("v".repeat(100));
    if (state === "closing") {
      roll();
      while (residents()[0]!.phase !== "flushed")
        await store.nextTurn().then(() => segments.flush());
    }
    await (state === "closing" ? segments.close() : pipeline.abandon());
    await store.runUnit(() => {
      store.select(Buffer.from("open"), 0, 4);
      store.strings.put(Buffer.from("frame"), 0, 5, 0);
    });
    const count = residents().length;
    segments.vacate();
    expect(residents().length).toBe(count);
  },
);

test("vacate retires no segment while the store is held", async () => {
  const { pipeline, segments } = partsOf(fixture.store);
  await putAll("one");
  roll();
  while (residents()[0]!.phase !== "flushed")
    await fixture.store.nextTurn().then(() => segments.flush());
  void pipeline.hold.take(() => undefined);
  segments.vacate();
  const heldCount = residents().length;
  pipeline.hold.release();
  segments.vacate();
  expect([heldCount, residents().length]).toEqual([2, 1]);
});
