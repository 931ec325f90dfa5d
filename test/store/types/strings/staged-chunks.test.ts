/**
 * "All of a value lies in one table, whose offsets end at 4 GiB, and beside it the one that takes its place": so a value is at
 * most a quarter of that (memory-plan.ts). Here all sizes are 1/256 of that.
 */
import { expect, test } from "bun:test";
import { MemoryAccount } from "../../../../src/base/memory/memory-account.ts";
import type { Store } from "../../../../src/store/store.ts";
import { PREPARING, UnitWork } from "../../../../src/store/units/interrupt.ts";
import { SimulatedClock } from "../../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../../support/store-parts.ts";
import { memoryStoreOptions } from "../../memory-store.ts";

const MIB = 1024 * 1024;
/** In place of 1 GiB. */
const VALUE_BYTES_MAX = 4 * MIB;
/** In place of 4 GiB. */
const TABLE_BYTES_MAX = 16 * MIB;

/** A unit as a session runs it: up to where it must wait. */
async function run(store: Store, work: UnitWork, action: () => void): Promise<boolean> {
  for (;;) {
    store.beginBatch();
    store.beginUnit(work);
    try {
      action();
      store.endUnit();
      return true;
    } catch (error) {
      store.abortUnit();
      if (error === PREPARING) return false;
      if (!store.isInterrupt(error)) throw error;
      await store.resolve(error);
    }
  }
}

test("a large value that is written while others change the old one fits a table", async () => {
  const clock = new SimulatedClock(1_700_000_000_000, true);
  const { store } = await openStore({
    ...memoryStoreOptions(),
    clock,
    ...{ segmentBytes: 4 * MIB, segmentPoolBytes: 32 * MIB, valueBytesMax: VALUE_BYTES_MAX },
    account: new MemoryAccount(8 * VALUE_BYTES_MAX),
  });
  const key = Buffer.from("bitmap");
  const set = () => {
    store.select(key, 0, key.length);
    store.strings.putPieces(pieces, 0);
  };
  const setbit = () => {
    store.select(key, 0, key.length);
    store.strings.patch(store.find(), 0, Buffer.from("b"), 0, 1);
  };
  const pieces = [Buffer.alloc(VALUE_BYTES_MAX, "a")];
  const first = new UnitWork();
  while (!(await run(store, first, set))) await first.finish();
  first.clear();
  // SET of a new value: before it is there, another client sets a bit of the old one. SET begins anew.
  const work = new UnitWork();
  for (let attempt = 0; attempt < 4; attempt++) {
    expect(await run(store, work, set)).toBe(false);
    await work.finish();
    // So long that the job lets go of the key.
    clock.advance(1000);
    expect(await run(store, new UnitWork(), setbit)).toBe(true);
  }
  store.pipeline.endTurn();
  expect(partsOf(store).segments.roll()).toBe(true);
  await partsOf(store).segments.flush();
  await partsOf(store).lsm.compactAll();
  const { state, release } = partsOf(store).lsm.snapshot();
  const largest = Math.max(...state.levels.flat().map((table) => table.bytes));
  release();
  await store.close();
  console.log({ largestTableMiB: Math.round(largest / MIB), limitMiB: TABLE_BYTES_MAX / MIB });
  expect(largest).toBeLessThan(TABLE_BYTES_MAX);
});
