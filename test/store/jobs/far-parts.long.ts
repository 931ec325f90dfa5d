/** A collection that lies in several tables: its pages stay for as long as a root names them or may come to, and no longer. */

import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { slotOf } from "../../../src/base/slots/slot.ts";
import { checkDirectory } from "../../../src/store/check/check-directory.ts";
import { Records } from "../../../src/store/records/records.ts";
import type { Store } from "../../../src/store/store.ts";
import { partsOf } from "../../support/store-parts.ts";
import { MOVE, Mover } from "../slot-mover.ts";
import { StoreFixture } from "../store-support.ts";
import { COUNT, ELEMENT_BYTES, expectList, KEY, openList, storeList } from "./large-support.ts";

const LIST_BYTES = COUNT * ELEMENT_BYTES;

let fixture: StoreFixture;
beforeEach(async () => {
  fixture = await StoreFixture.open();
});
afterEach(() => fixture.close());

async function flush(store: Store): Promise<void> {
  const { segments } = partsOf(store);
  store.pipeline.endTurn();
  await segments.flush();
  segments.roll();
  await segments.flush();
}

/** Lets the store do all that it does by itself at rest. Returns the bytes of its tables. */
async function settle(store = fixture.store): Promise<number> {
  const { lsm } = partsOf(store);
  await flush(store);
  await lsm.waitIdle();
  lsm.maintain("short");
  await lsm.waitIdle();
  return lsm.info.levels.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** As settle(), with everything merged. It takes two rounds: a merge may be the first to find that a version is hidden. */
async function settleMerged(): Promise<number> {
  for (let round = 0; round < 2; round++) {
    await settle();
    await partsOf(fixture.store).lsm.compactAll();
  }
  return await settle();
}

const onKey = (action: (store: Store) => void) =>
  fixture.run((store) => {
    store.select(KEY, 0, KEY.length);
    action(store);
  });

test("tables are cut between the groups of one key, and SCAN meets the key once", async () => {
  await storeList(fixture.store, "a");
  await settle();
  const { lsm } = partsOf(fixture.store);
  await lsm.compactAll();
  const { state, release } = lsm.snapshot();
  release();
  expect(Math.max(...state.levels.flat().map(({ bytes }) => bytes))).toBeLessThan(LIST_BYTES / 2);
  await fixture.kill();
  await settle();
  await expectList(fixture.store, "a");
  await fixture.run((store) =>
    expect(store.keyspace.scan(0, 10).keys.map(({ key }) => key)).toEqual([KEY]),
  );
});

test("far parts at the position of their key are read, changed, kept and checked", async () => {
  // The position is chosen for a near part, and the record gets the true number. A restart indexes it as it is.
  const { selectPart } = Records.prototype;
  const ungrouped = spyOn(Records.prototype, "selectPart").mockImplementation(function (
    this: Records,
    bytes,
    start,
    end,
  ) {
    const subKey = Buffer.from(bytes);
    if (end > start) subKey.writeUInt32BE(subKey.readUInt32BE(end - 4) & 0x7fff, end - 4);
    selectPart.call(this, subKey, start, end);
    subKey.set(bytes);
  });
  await storeList(fixture.store, "a").finally(() => ungrouped.mockRestore());
  await fixture.kill();
  await onKey((store) => {
    const list = openList(store);
    list.remove(COUNT - 100, 100);
    list.save();
  });
  await settle();
  await expectList(fixture.store, "a", COUNT - 100);
  const { options } = partsOf(fixture.store);
  await fixture.kill();
  expect(checkDirectory({ ...options, onProgress: () => undefined }).damage).toEqual([]);
});

const ENDS: Record<string, (store: Store) => void> = {
  DEL: (store) => store.remove(),
  SET: (store) => store.strings.put(KEY, 0, 1, 0),
  expiry: (store) => {
    store.findAny();
    store.setExpiry(1);
    store.findAny();
  },
};

test.each(Object.keys(ENDS))("%s writes a few bytes, and the space comes back", async (name) => {
  await storeList(fixture.store, "a");
  expect(await settle()).toBeGreaterThan(LIST_BYTES);
  const { writtenBytes } = fixture.store.log;
  await onKey(ENDS[name]!);
  expect(fixture.store.log.writtenBytes - writtenBytes).toBeLessThan(500);
  expect(await settle()).toBeLessThan(LIST_BYTES / 100);
});

test("far parts go after a restart, when merges have dropped the key's tombstone", async () => {
  await storeList(fixture.store, "a");
  await settle();
  await onKey((store) => store.remove());
  await flush(fixture.store);
  await partsOf(fixture.store).lsm.compactAll();
  await fixture.kill();
  expect(await settle()).toBe(0);
});

test("pages that a trim has freed give their space back", async () => {
  await storeList(fixture.store, "a");
  await settle();
  await partsOf(fixture.store).lsm.compactAll();
  await onKey((store) => {
    const list = openList(store);
    list.remove(1000, COUNT - 1000);
    list.save();
  });
  expect(await settle()).toBeLessThan(LIST_BYTES / 3);
  await expectList(fixture.store, "a", 1000);
});

test("a new expiry of a collection makes no merge write its pages again", async () => {
  await storeList(fixture.store, "a");
  await settle();
  const { lsm } = partsOf(fixture.store);
  await lsm.compactAll();
  const { compactionBytesWritten } = lsm.info;
  await onKey((store) => store.findAny() && store.setExpiry(store.nowMs + 1e9));
  await settle();
  expect(lsm.info.compactionBytesWritten).toBe(compactionBytesWritten);
});

test("staged pages outlast merges, are not seen before their root, and replace the old ones", async () => {
  const { store } = fixture;
  for (const [tag, count] of [
    ["a", 0],
    ["b", COUNT],
  ] as const) {
    await storeList(store, tag, async () => {
      await settle();
      await partsOf(store).lsm.compactAll();
      await expectList(store, "a", count);
    });
  }
  expect(await settleMerged()).toBeLessThan(1.5 * LIST_BYTES);
  await fixture.kill();
  await expectList(fixture.store, "b");
});

const FAILURES: Record<string, () => Promise<void>> = {
  "a crash": () => fixture.kill(),
  "a refusal": () => Promise.resolve(),
};

test.each(Object.keys(FAILURES))(
  "%s before the root leaves the old list, and no staged page",
  async (name) => {
    await storeList(fixture.store, "a");
    const failure = new Refusal("ERR the job ends here");
    const staging = storeList(fixture.store, "b", () =>
      FAILURES[name]!().then(() => Promise.reject(failure)),
    );
    expect(await staging.catch((error) => error)).toBe(failure);
    const { store } = fixture;
    const { log } = partsOf(store);
    const { nextSequence } = log;
    store.housekeeping.maintain();
    while (log.nextSequence === nextSequence) await store.nextTurn();
    expect(await settleMerged()).toBeLessThan(1.5 * LIST_BYTES);
    await expectList(store, "a");
  },
);

test("a slot moves with a large list and with one that is staged, while the target merges", async () => {
  const target = await StoreFixture.open();
  const { store } = fixture;
  const mover = new Mover(fixture, target, slotOf(KEY, 0, KEY.length, "crc32"));
  let pieces = 0;
  const send = async (clockMs?: number) => {
    do if (++pieces % 8 === 0) await settle(target.store);
    while (await mover.step(clockMs));
  };
  await storeList(store, "a");
  await target.store.slots.begin(MOVE, mover.slots);
  await send();
  await settle(target.store);
  await target.kill();
  await expectList(target.store, "a");
  // This source keeps no log that it has flushed. So it begins a segment only when the target has everything.
  await flush(store);
  let steps = 0;
  await storeList(store, "b", undefined, async () => {
    await send();
    if (++steps % 4 === 0) await flush(store);
  });
  await store.slots.freeze(MOVE, mover.slots);
  await fixture.run(() => undefined);
  await send(store.log.clockMs);
  await target.store.slots.end(MOVE, false);
  await settle(target.store);
  await target.kill();
  await expectList(target.store, "b");
  await target.close();
});
