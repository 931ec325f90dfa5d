import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { partsOf } from "../../support/store-parts.ts";
import { StoreFixture } from "../store-support.ts";

const VALUE = Buffer.alloc(64 * 1024, "v");

let fixture: StoreFixture;
/** What the store has asked its clock to wait for. */
let delays: number[];

beforeEach(async () => {
  fixture = await StoreFixture.open();
  delays = [];
  const { clock } = fixture;
  const after = clock.after.bind(clock);
  clock.after = (delayMs, action) => {
    delays.push(delayMs);
    return after(delayMs, action);
  };
});

afterEach(async () => {
  await fixture.close();
});

function press(pressure: number): void {
  const { lsm } = partsOf(fixture.store);
  Object.defineProperty(lsm, "writePressure", { value: pressure, configurable: true });
}

async function put(value: Buffer): Promise<void> {
  await fixture.run((store) => {
    store.select(Buffer.from("key"), 0, 3);
    store.strings.put(value, 0, value.length, 0);
  });
}

/** How long writers are held back after one write of 64 KiB. */
async function delayAt(pressure: number): Promise<number> {
  press(pressure);
  delays.length = 0;
  await put(VALUE);
  await fixture.store.housekeeping.throttled;
  return delays.reduce((sum, delay) => sum + delay, 0);
}

test("Housekeeping.runAside hides its writes from watchers and keeps expired keys, only while it runs", async () => {
  const { store } = fixture;
  const key = Buffer.from("key");
  await put(key);
  let writes = 0;
  store.watcher = () => writes++;
  let keptExpired = false;
  await store.housekeeping.runAside(0, key, () => {
    keptExpired = store.keepsExpired;
    store.strings.put(key, 0, key.length, 0);
  });
  expect({ keptExpired, writes }).toEqual({ keptExpired: true, writes: 0 });
  await put(key);
  expect({ keepsExpired: store.keepsExpired, writes }).toEqual({ keepsExpired: false, writes: 1 });
});

describe("writers that tables cannot follow", () => {
  test("are held back the longer, the more they have written and the greater the pressure", async () => {
    expect(await delayAt(0)).toBe(0);
    const light = await delayAt(0.75);
    expect(light).toBeGreaterThan(1);
    expect(await delayAt(0.9)).toBeGreaterThan(light * 2);
    press(0.9);
    delays.length = 0;
    await put(VALUE.subarray(0, 100));
    expect(fixture.store.housekeeping.throttled).toBeUndefined();
  });

  test("wait at full pressure until there is less", async () => {
    press(1);
    await put(VALUE);
    const { housekeeping } = fixture.store;
    const isOver = housekeeping.throttled!.then(() => true);
    expect(await Promise.race([isOver, Bun.sleep(250).then(() => false)])).toBe(false);
    press(0.5);
    expect(await isOver).toBe(true);
  });
});
