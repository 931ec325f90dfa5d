/** Removal of expired keys by the store itself, while no client reads or writes them; and of no others. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { EXPIRY_MAX, RECORD_HEADER_BYTES } from "../../../src/base/record/record.ts";
import { ExpirySweep } from "../../../src/store/upkeep/expiry-sweep.ts";
import { partsOf } from "../../support/store-parts.ts";
import { StoreFixture } from "../store-support.ts";

const KEYS = 500;
const HOUR_MS = 3_600_000;
const ROUNDS_MAX = 2000;

let fixture: StoreFixture;
beforeEach(async () => {
  fixture = await StoreFixture.open();
});
afterEach(async () => {
  await fixture.close();
});

async function putExpiring(): Promise<void> {
  const expiry = fixture.clock.wallMs() + HOUR_MS;
  await fixture.run((store) => {
    for (let i = 0; i < KEYS; i++) {
      const key = Buffer.from(`key-${i}`);
      store.select(key, 0, key.length);
      store.strings.put(key, 0, key.length, expiry);
    }
  });
}

async function size(): Promise<number> {
  let keys = -1;
  await fixture.run((store) => {
    keys = store.keyspace.size();
  });
  return keys;
}

async function flushExpiring(): Promise<void> {
  await putExpiring();
  const { pipeline, segments, lsm } = partsOf(fixture.store);
  pipeline.endTurn();
  expect(segments.roll()).toBe(true);
  await fixture.flush();
  expect(lsm.info.levels[0]!.records).toBe(KEYS);
}

async function untilEmpty(): Promise<void> {
  for (let round = 0; round < ROUNDS_MAX && (await size()) > 0; round++) {
    fixture.store.housekeeping.maintain();
    await fixture.store.nextTurn();
  }
  expect(await size()).toBe(0);
}

test("keys that expire in tables are removed although nothing is written", async () => {
  await flushExpiring();
  fixture.clock.shiftMs = 2 * HOUR_MS;
  await untilEmpty();
});

test("keys that tables report as expired while writes are refused are removed once they are not", async () => {
  await flushExpiring();
  const { housekeeping } = fixture.store;
  const { lsm } = partsOf(fixture.store);
  fixture.clock.shiftMs = 2 * HOUR_MS;
  housekeeping.maintain();
  // A sweep has begun.
  const { options } = partsOf(fixture.store);
  const noRoom = spyOn(options.fileSystem, "freeBytes").mockReturnValue(0);
  spyOn(options, "minFreeDiskBytes").mockReturnValue(1);
  housekeeping.checkDisk();
  await lsm.sweeps.running;
  const { blocksRead } = lsm.sweeps;
  expect(blocksRead).toBeGreaterThan(0);
  for (let turn = 0; turn < 10; turn++) await fixture.store.nextTurn();
  expect(await size()).toBe(KEYS);
  // Another sweep would be in vain.
  housekeeping.maintain();
  await lsm.sweeps.running;
  expect(lsm.sweeps.blocksRead).toBe(blocksRead);
  noRoom.mockRestore();
  housekeeping.checkDisk();
  await untilEmpty();
});

test("keys that have expired in slots on the move are removed once these have come to rest", async () => {
  const { slots, housekeeping } = fixture.store;
  const { lsm } = partsOf(fixture.store);
  await flushExpiring();
  await slots.freeze("move", [{ start: 0, end: 1023 }]);
  fixture.clock.shiftMs += 2 * HOUR_MS;
  for (let round = 0; round < 50; round++) {
    housekeeping.maintain();
    await fixture.store.nextTurn();
  }
  await lsm.waitIdle();
  expect(await size()).toBe(KEYS);
  await slots.end("move", false);
  await untilEmpty();
});

test("a record that expires later than tables can say has the last time there is, in memory and in tables", async () => {
  const key = Buffer.from("key");
  const expiries: number[] = [];
  const look = () =>
    fixture.run((store) => {
      store.select(key, 0, key.length);
      expiries.push(store.find() ? store.found.expiry : -1);
    });
  await fixture.run((store) => {
    store.select(key, 0, key.length);
    const { bytes, end } = partsOf(store).log.active;
    store.strings.put(key, 0, key.length, EXPIRY_MAX);
    // No writer takes such a time, but a log may have it.
    bytes.writeBigUInt64LE(BigInt(EXPIRY_MAX + 2), end + RECORD_HEADER_BYTES);
  });
  await look();
  const { pipeline, segments, lsm } = partsOf(fixture.store);
  pipeline.endTurn();
  expect(segments.roll()).toBe(true);
  await fixture.flush();
  expect(lsm.info.levels[0]!.records).toBe(1);
  await fixture.reopen();
  await look();
  expect(expiries).toEqual([EXPIRY_MAX, EXPIRY_MAX]);
});

test("what has expired in memory and been removed is not looked up again", async () => {
  await putExpiring();
  fixture.clock.shiftMs = 2 * HOUR_MS;
  while ((await size()) > 0) await Bun.sleep(20);
  const { segments, memtable } = partsOf(fixture.store);
  const found = [...new ExpirySweep(segments, memtable).expired(fixture.clock.wallMs())];
  expect(found.flatMap(({ slots }) => [...slots])).toEqual([]);
});

test.each(["memory", "tables"])(
  "one expired key among many in %s is removed from its own database",
  async (place) => {
    const key = Buffer.from("key-1");
    await fixture.run((store) => {
      store.database = 3;
      for (const [name, leftMs] of [
        [key, HOUR_MS / 4],
        [Buffer.from("later"), HOUR_MS],
      ] as const) {
        store.select(name, 0, name.length);
        store.strings.put(name, 0, name.length, store.nowMs + leftMs);
      }
    });
    await putExpiring();
    const { store } = fixture;
    if (place === "tables") {
      partsOf(store).segments.flushAll();
      await fixture.flush();
    }
    fixture.clock.shiftMs = HOUR_MS / 2;
    while (store.expiredKeys === 0) {
      store.housekeeping.maintain();
      await Bun.sleep(5);
    }
    expect(await size()).toBe(KEYS);
    expect(store.databases.approximateSizes()[3]).toBe(1);
  },
);
