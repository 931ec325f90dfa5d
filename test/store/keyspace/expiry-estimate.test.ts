/** INFO's `expires` is kept for a moment, but not on small data, nor through a large change. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import type { Store } from "../../../src/store/store.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore } from "../../support/store-parts.ts";
import { inFrame } from "../door-support.ts";
import { memoryStoreOptions } from "../memory-store.ts";

let store: Store;
let clock: SimulatedClock;

beforeEach(async () => {
  clock = new SimulatedClock(1_700_000_000_000, true);
  ({ store } = await openStore({ ...memoryStoreOptions(), clock }));
});

afterEach(() => store.close());

async function write(from: number, to: number, expiry: number): Promise<void> {
  for (let at = from; at < to; at++)
    await inFrame(store, () => {
      const key = Buffer.from(`${at}`);
      store.select(key, 0, key.length);
      store.find();
      store.strings.put(key, 0, key.length, expiry);
    });
}

const later = () => clock.wallMs() + 1e6;
const expiring = () => store.databases.summarize(clock.wallMs())[0]!.expiringKeys;

test("A new expiry among few keys counts at once", async () => {
  await write(0, 500, 0);
  expect(expiring()).toBe(0);
  await write(0, 1, later());
  expect(expiring()).toBe(1);
});

test("New expiries among many keys count after 100 ms", async () => {
  await write(0, 2500, 0);
  expect(expiring()).toBe(0);
  await write(0, 500, later());
  expect(expiring()).toBe(0);
  clock.advance(100);
  expect(expiring()).toBeGreaterThan(250);
});

test("Many new keys count at once", async () => {
  await write(0, 2500, 0);
  expect(expiring()).toBe(0);
  await write(2500, 3000, later());
  expect(expiring()).toBeGreaterThan(250);
});
