import { afterEach, beforeEach, expect, test } from "bun:test";
import { partsOf } from "../../support/store-parts.ts";
import { StoreFixture } from "../store-support.ts";

const VALUE = Buffer.alloc(64 * 1024, "v");

let fixture: StoreFixture;

beforeEach(async () => {
  fixture = await StoreFixture.open();
});

afterEach(async () => {
  await fixture.close();
});

async function put(value: Buffer): Promise<void> {
  await fixture.run((store) => {
    store.select(Buffer.from("key"), 0, 3);
    store.strings.put(value, 0, value.length, 0);
  });
}

test("Housekeeping.runAside hides its writes from watchers and keeps expired keys, only while it runs", async () => {
  const { store } = fixture;
  const key = Buffer.from("key");
  await put(key);
  let writes = 0;
  store.hooks.watcher = () => writes++;
  let keptExpired = false;
  await store.housekeeping.runAside(0, key, () => {
    keptExpired = store.keepsExpired;
    store.strings.put(key, 0, key.length, 0);
  });
  expect({ keptExpired, writes }).toEqual({ keptExpired: true, writes: 0 });
  await put(key);
  expect({ keepsExpired: store.keepsExpired, writes }).toEqual({ keepsExpired: false, writes: 1 });
});

test("writers of a store whose merges are far behind are slowed, and not stopped", async () => {
  const { housekeeping } = fixture.store;
  await put(VALUE);
  expect(housekeeping.throttled).toBeUndefined();
  Object.defineProperty(partsOf(fixture.store).lsm.debt, "pressure", { value: 1000 });
  housekeeping.maintain();
  expect(housekeeping.throttle.bytesPerSecond).toBeGreaterThan(0);
  await put(VALUE);
  expect(housekeeping.throttled).toBeDefined();
  await housekeeping.throttled;
});
