/** The clock never goes back for a client: a key that it has seen expired stays so, also when only SCAN has passed over it. */
import { expect, test } from "bun:test";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

class SteppedClock extends SimulatedClock {
  shiftMs = 0;

  override wallMs(): number {
    return super.wallMs() + this.shiftMs;
  }
}

test("a key that SCAN no longer shows does not come back when the clock is set right", async () => {
  const clock = new SteppedClock(1_700_000_000_000, true);
  const { store } = await openStore({ ...memoryStoreOptions(), clock });
  const key = Buffer.from("session");
  await store.runUnit(() => {
    store.select(key, 0, key.length);
    store.strings.put(key, 0, key.length, clock.wallMs() + 60_000);
    for (let i = 0; i < 20; i++) {
      const other = Buffer.from(`other-${i}`);
      store.select(other, 0, other.length);
      store.strings.put(other, 0, other.length, clock.wallMs() + 1e9);
    }
  });
  // In a table, where no sweep finds it before the scan does.
  store.pipeline.endTurn();
  expect(partsOf(store).segments.roll()).toBe(true);
  await partsOf(store).segments.flush();
  const isShown = async () => {
    let shown = false;
    await store.runUnit(() => {
      shown = store.keyspace.scan(0, 1000).keys.some((scanned) => scanned.key.equals(key));
    });
    return shown;
  };
  const exists = async () => {
    let found = false;
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      found = store.find();
    });
    return found;
  };
  expect(await isShown()).toBe(true);
  clock.shiftMs = 61_000;
  const whileAhead = await isShown();
  clock.shiftMs = 0;
  const result = { whileAhead, isShown: await isShown(), exists: await exists() };
  await store.close();
  expect(result).toEqual({ whileAhead: false, isShown: false, exists: false });
});
