/** Work over several turns, and units that are taken back: what was seen before must not count afterwards. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { Refusal } from "../../src/base/reply-errors.ts";
import { copyPlan } from "../../src/store/jobs/copy.ts";
import type { Job, Steps } from "../../src/store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../src/store/jobs/jobs.ts";
import { Records } from "../../src/store/records/records.ts";
import type { Store } from "../../src/store/store.ts";
import type { StoreOptions } from "../../src/store/store-options.ts";
import { UnitWork } from "../../src/store/units/interrupt.ts";
import { KeyGuards } from "../../src/store/units/key-guards.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { append, currentValue } from "../support/stored-streams.ts";
import { CALLER, runCommand } from "./jobs/large-support.ts";
import { memoryStoreOptions } from "./memory-store.ts";
import { tryUnit } from "./slot-mover.ts";
import { MovableClock, sizeOf } from "./store-support.ts";

const MIB = 1024 * 1024;
const REFUSED = new Refusal("ERR refused");

let store: Store;
afterEach(() => store.close());

async function open(options: Partial<StoreOptions> = {}): Promise<void> {
  ({ store } = await openStore({ ...memoryStoreOptions(), ...options }));
}

const select = (key: string) => store.select(Buffer.from(key), 0, key.length);

function put(key: string, value: string, expiry = 0): void {
  select(key);
  store.strings.put(Buffer.from(value), 0, value.length, expiry);
}

function get(key: string): string | undefined {
  select(key);
  return store.find() ? store.strings.copy().toString() : undefined;
}

async function takeBack(action: () => void): Promise<void> {
  const unit = store.runUnit(() => {
    action();
    throw REFUSED;
  });
  expect(await unit.catch((error) => error)).toBe(REFUSED);
}

test("a swap of databases is taken back with its unit", async () => {
  await open();
  await store.runUnit(() => put("key", "in 0"));
  await takeBack(() => store.databases.swap(0, 1));
  await store.runUnit(() => {
    expect([get("key"), store.inDatabase(1, () => get("key"))]).toEqual(["in 0", undefined]);
  });
});

test("a job runs again if its database is swapped before the command takes the result", async () => {
  await open();
  await store.runUnit(() => {
    put("key", "first in 0");
    store.inDatabase(1, () => put("key", "first in 1"));
  });
  function* steps(job: Job): Steps<string> {
    let value = "";
    yield () => {
      job.select(Buffer.from("key"));
      store.find();
      value = store.strings.copy().toString();
    };
    return value;
  }
  let result = "";
  const command = () => {
    store.database = 0;
    result = store.jobs.run({ sources: [Buffer.from("key")], size: LONG_ELEMENTS, steps }, CALLER);
  };
  const work = new UnitWork();
  expect(await tryUnit(store, work, command)).toBe(false);
  await store.runUnit(() => store.databases.swap(0, 1));
  while (!(await tryUnit(store, work, command)));
  expect(result).toBe("first in 1");
});

test("a stream that gets the version of one that was taken back shows its own entries", async () => {
  await open();
  const add = (key: string, value: string) => {
    select(key);
    append(store.stream.open(), Buffer.from(value));
    store.stream.save();
  };
  await store.runUnit(() => add("source", "kept"));
  await takeBack(() => add("other", "gone"));
  await store.runUnit(() => {
    select("source");
    store.findAny();
    const plan = copyPlan(store.found, Buffer.from("source"), Buffer.from("copy"));
    store.jobs.run(plan, CALLER).save(0);
  });
  await store.runUnit(() => {
    select("copy");
    store.stream.open().entries.first();
    expect(currentValue(store.stream).toString()).toBe("kept");
  });
});

test("a volatile key stays if it loses its expiry after it was chosen as a victim", async () => {
  const clock = new MovableClock();
  let limitBytes = 0;
  const settings = { samples: 5, logFactor: 10, decayMinutes: 1, sketchBytes: 1024 };
  await open({
    clock,
    eviction: () => ({ ...settings, policy: "volatile-random", limitBytes: () => limitBytes }),
  });
  const keys = Array.from({ length: 100 }, (_, index) => `key ${index}`);
  for (const key of keys)
    await store.runUnit(() => put(key, "v".repeat(4000), clock.wallMs() + 3_600_000));
  const { sweeps } = partsOf(store).lsm;
  const choose = sweeps.victims.bind(sweeps);
  let chosenCount = 0;
  spyOn(sweeps, "victims").mockImplementation(async (request) => {
    const victims = await choose(request);
    chosenCount += victims.keys.slots.length;
    for (const key of keys)
      await store.runUnit(() => {
        select(key);
        if (store.findAny() && store.found.expiry !== 0) store.setExpiry(0);
      });
    return victims;
  });
  clock.cancelTimers();
  limitBytes = 100_000;
  store.housekeeping.checkDisk();
  await store.housekeeping.eviction.run();
  expect(chosenCount).toBeGreaterThan(0);
  expect(await sizeOf(store)).toBe(keys.length);
});

test.each(["append", "find"] as const)(
  "the guard of a large value ends when Records.%s is refused in the middle of it",
  async (call) => {
    await open({ valueBytesMax: 4 * MIB, account: new MemoryAccount(128 * MIB) });
    const write = () => {
      select("key");
      store.strings.putPieces([Buffer.alloc(2 * MIB)], 0);
    };
    const read = () => {
      select("key");
      store.find();
      store.strings.pieces();
    };
    if (call === "find") await runCommand(store, write);
    const begin = spyOn(KeyGuards.prototype, "begin");
    const original = Records.prototype[call] as (...given: unknown[]) => never;
    let count = 0;
    const failing = spyOn(Records.prototype, call).mockImplementation(function (
      this: Records,
      ...given: unknown[]
    ) {
      if (++count === 20) throw REFUSED;
      return original.apply(this, given);
    });
    const error = await runCommand(store, call === "find" ? read : write).catch((each) => each);
    const guards = begin.mock.contexts[0] as KeyGuards;
    for (const spy of [begin, failing]) spy.mockRestore();
    expect([error, guards.areSome]).toEqual([REFUSED, false]);
  },
);
