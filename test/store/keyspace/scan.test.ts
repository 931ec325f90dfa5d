/**
 * SCAN's guarantee and exact counts, on a real store whose segments are small: what is true of a page must stay
 * true while keys move from memory to tables.
 */
import { afterEach, describe, expect, test } from "bun:test";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { CHAIN_COUNT } from "../../../src/lsm/memtable/memory-segment.ts";
import type { Store } from "../../../src/store/store.ts";
import { UnitWork } from "../../../src/store/units/interrupt.ts";
import { partsOf } from "../../support/store-parts.ts";
import { tryUnit } from "../slot-mover.ts";
import { StoreFixture, sizeOf } from "../store-support.ts";

let fixture: StoreFixture | undefined;

afterEach(async () => {
  await fixture?.close();
  fixture = undefined;
});

async function open(): Promise<StoreFixture> {
  fixture = await StoreFixture.open();
  return fixture;
}

const PADDING = Buffer.alloc(200, "x");

function set(store: Store, key: string, expiry = 0, value: Buffer = PADDING): void {
  const bytes = Buffer.from(key);
  store.select(bytes, 0, bytes.length);
  store.strings.put(value, 0, value.length, expiry);
}

function remove(store: Store, key: string): boolean {
  const bytes = Buffer.from(key);
  store.select(bytes, 0, bytes.length);
  return store.remove();
}

async function setAll(opened: StoreFixture, keys: readonly string[], expiry = 0): Promise<void> {
  for (let at = 0; at < keys.length; at += 100) {
    await opened.run((store) => {
      for (const key of keys.slice(at, at + 100)) set(store, key, expiry);
    });
  }
}

function names(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}${index}`);
}

/** Writes enough to push all that is in memory into tables. */
async function flushAll(opened: StoreFixture): Promise<void> {
  const { segments } = partsOf(opened.store);
  const last = segments.residents.at(-1)!.segment.number;
  const filler = names("filler:", 50);
  while (segments.residents.at(-1)!.segment.number === last) await setAll(opened, filler);
  for (const key of filler) await opened.run((store) => remove(store, key));
  await opened.flush();
}

async function page(opened: StoreFixture, cursor: number, count: number) {
  let found: { next: number; keys: readonly { readonly key: Buffer }[] } = { next: 0, keys: [] };
  await opened.store.runUnit(() => {
    found = opened.store.keyspace.scan(cursor, count);
  });
  return { next: found.next, keys: found.keys.map(({ key }) => key.toString()) };
}

/** Scans from `cursor` on; `between` runs after each page but the last. */
async function scan(
  opened: StoreFixture,
  count: number,
  between: () => Promise<void> = () => Promise.resolve(),
  start = 0,
): Promise<string[]> {
  const keys: string[] = [];
  let cursor = start;
  do {
    const found = await page(opened, cursor, count);
    keys.push(...found.keys);
    if (found.next !== 0) expect(found.next).toBeGreaterThan(cursor);
    cursor = found.next;
    if (cursor !== 0) await between();
  } while (cursor !== 0);
  return keys;
}

function sorted(keys: Iterable<string>): string[] {
  return [...keys].sort();
}

describe("Keyspace.scan", () => {
  test("returns each key once when nothing changes, from memory and tables", async () => {
    const opened = await open();
    const keys = names("k:", 9000);
    await setAll(opened, keys);
    for (const count of [1, 7, 100, 100_000]) {
      expect(sorted(await scan(opened, count))).toEqual(sorted(keys));
    }
    await flushAll(opened);
    expect(partsOf(opened.store).lsm.flushedSequence).toBeGreaterThan(0);
    expect(sorted(await scan(opened, 10))).toEqual(sorted(keys));
  });

  test("returns what was there all the while, across flushes, while others come and go", async () => {
    const opened = await open();
    const stable = names("stable:", 1500);
    await setAll(opened, stable);
    let round = 0;
    const deleted = new Set<string>();
    const found = await scan(opened, 25, async () => {
      round++;
      const brief = `brief:${round}`;
      await opened.run((store) => {
        for (let i = 0; i < 60; i++) set(store, `other:${round}:${i}`);
        // A stable key that is written again moves to another place in memory, not in the order.
        for (let i = 0; i < 20; i++) set(store, stable[(round * 37 + i * 71) % stable.length]!);
        set(store, brief);
      });
      await opened.run((store) => {
        remove(store, brief);
        for (let i = 0; i < 60; i += 2) remove(store, `other:${round}:${i}`);
      });
      deleted.add(brief);
      if (round % 10 === 0) await opened.flush();
    });
    expect(partsOf(opened.store).segments.flushCount).toBeGreaterThan(0);
    const seen = new Set(found);
    expect(stable.filter((key) => !seen.has(key))).toEqual([]);
    // Every page shows only keys that existed at its time, and positions ascend: none comes twice.
    expect(seen.size).toBe(found.length);
    expect([...deleted].filter((key) => seen.has(key))).toEqual([]);
  });

  test("goes on from an old cursor after a stop, a kill and a flush", async () => {
    const opened = await open();
    const keys = names("k:", 5000);
    await setAll(opened, keys);
    const first = await page(opened, 0, 1000);
    await opened.kill();
    const second = await page(opened, first.next, 1000);
    await opened.reopen();
    await flushAll(opened);
    const rest = await scan(opened, 1000, undefined, second.next);
    expect(sorted([...first.keys, ...second.keys, ...rest])).toEqual(sorted(keys));
  });

  test("shows nothing of before a FLUSHALL, and all that came after it", async () => {
    const opened = await open();
    const keys = names("k:", 4000);
    await setAll(opened, keys);
    const first = await page(opened, 0, 100);
    await opened.run((store) => store.keyspace.removeAll());
    expect(await scan(opened, 10, undefined, first.next)).toEqual([]);
    const again = keys.slice(0, 300);
    // Twice in one segment's chain: before and after the deletion.
    await setAll(opened, again);
    expect(sorted(await scan(opened, 10))).toEqual(sorted(again));
    await opened.kill();
    expect(sorted(await scan(opened, 10))).toEqual(sorted(again));
    await flushAll(opened);
    expect(sorted(await scan(opened, 10))).toEqual(sorted(again));
  });

  test("does not show expired keys", async () => {
    const opened = await open();
    const keys = names("k:", 500);
    await setAll(opened, keys);
    await setAll(opened, names("gone:", 4000), opened.clock.wallMs() + 1000);
    await flushAll(opened);
    await setAll(opened, names("going:", 500), opened.clock.wallMs() + 1000);
    opened.clock.shiftMs = 2000;
    expect(sorted(await scan(opened, 50))).toEqual(sorted(keys));
  });

  test("pages of one slot's keys are as small as asked for", async () => {
    const opened = await open();
    const keys = names("{tag}", 6000);
    await setAll(opened, keys);
    let pages = 0;
    const inMemoryAndTables = await scan(opened, 10, () => {
      pages++;
      return Promise.resolve();
    });
    expect(sorted(inMemoryAndTables)).toEqual(sorted(keys));
    // A page ends before the slot does; the last one may find that out on its own.
    expect(pages).toBeGreaterThanOrEqual(keys.length / 10 - 1);
    await opened.run((store) => {
      for (const key of keys.slice(0, 3000)) remove(store, key);
    });
    expect(sorted(await scan(opened, 10))).toEqual(sorted(keys.slice(3000)));
  });

  test("sees the writes of its own unit, and forgets them with it", async () => {
    const opened = await open();
    const keys = names("{tag}", 1000);
    await setAll(opened, keys);
    const { store } = opened;
    store.beginBatch();
    store.beginUnit(new UnitWork());
    set(store, "{tag}own");
    const within = store.keyspace.scan(0, 10_000).keys.map(({ key }) => key.toString());
    store.abortUnit();
    expect(sorted(within)).toEqual(sorted([...keys, "{tag}own"]));
    store.beginUnit(new UnitWork());
    set(store, "{tag}other");
    store.endUnit();
    expect(sorted(await scan(opened, 100))).toEqual(sorted([...keys, "{tag}other"]));
  });

  test("pages through a large value's chunks", async () => {
    const opened = await open();
    await opened.run((store) => set(store, "large", 0, Buffer.alloc(250_000, "y")));
    const keys = names("k:", 3000);
    await setAll(opened, keys);
    await flushAll(opened);
    expect(sorted(await scan(opened, 10))).toEqual(sorted([...keys, "large"]));
    expect(await sizeOf(opened.store)).toBe(keys.length + 1);
  });
});

describe("Keyspace.randomKey", () => {
  test("reaches every key of one slot", async () => {
    const opened = await open();
    const keys = names("{tag}", 20);
    await setAll(opened, [...keys, "other"]);
    const seen = new Set<string>();
    for (let i = 0; i < 4000; i++) {
      await opened.store.runUnit(() => {
        seen.add(opened.store.keyspace.randomKey((i + 0.5) / 4000)!.toString());
      });
    }
    expect(sorted(seen)).toEqual(sorted([...keys, "other"]));
  });

  test("stays in its database when it searches over several turns, after 40,000 expired keys", async () => {
    const opened = await open();
    const { store } = opened;
    store.keepsExpired = true;
    const inSecond = (action: () => void) => opened.run(() => store.inDatabase(1, action));
    const expiry = store.nowMs + 600_000;
    for (let batch = 0; batch < 8; batch++) {
      await inSecond(() => {
        for (const key of names(`${batch}:`, 5000)) set(store, key, expiry, Buffer.alloc(0));
      });
    }
    let last = "";
    let cursor = 0;
    do {
      await inSecond(() => {
        const { next, keys } = store.keyspace.scan(cursor, 4000);
        last = keys.at(-1)?.key.toString() ?? last;
        cursor = next;
      });
    } while (cursor !== 0);
    await inSecond(() => set(store, last));
    opened.clock.shiftMs = 1_200_000;
    let runs = 0;
    let key: Buffer | undefined;
    const work = new UnitWork();
    const pick = () => {
      runs++;
      key = store.inDatabase(1, () => store.keyspace.randomKey(0));
    };
    while (!(await tryUnit(store, work, pick)));
    expect(runs).toBeGreaterThan(1);
    expect(key?.toString()).toBe(last);
    // A search in turns would find the deleted key again and again.
    const removeAndPick = () => {
      store.inDatabase(1, () => remove(store, last));
      pick();
    };
    work.clear();
    expect(await tryUnit(store, work, removeAndPick)).toBe(true);
    expect(key).toBeUndefined();
  });

  test("finds none where less than none is known: a new key has gone, and tables may have had it", async () => {
    const opened = await open();
    await setAll(opened, names("key:", 50));
    await flushAll(opened);
    await opened.run((store) => store.keyspace.removeAll());
    await setAll(opened, ["new"]);
    await opened.run((store) => remove(store, "new"));
    await opened.store.runUnit(() => {
      for (const random of [0, 0.5, 0.999])
        expect(opened.store.keyspace.randomKey(random)).toBeUndefined();
    });
  });
});

interface Model {
  readonly keys: Map<string, number>;
}

/** Pseudo-random numbers below `bound` from a seed (mulberry32). */
function randomFrom(seed: number): (bound: number) => number {
  let state = seed;
  return (bound) => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32) * bound);
  };
}

function liveKeys(model: Model, nowMs: number): string[] {
  return [...model.keys].filter(([, at]) => at === 0 || at > nowMs).map(([key]) => key);
}

/** One unit of random writes, in the store and in the model. */
async function randomUnit(
  opened: StoreFixture,
  model: Model,
  random: (bound: number) => number,
): Promise<void> {
  const nowMs = opened.clock.wallMs();
  const steps = Array.from({ length: 1 + random(80) }, () => ({
    kind: random(100),
    key: random(4) === 0 ? `{tag}${random(400)}` : `k:${random(3000)}`,
  }));
  await opened.run((store) => {
    for (const { kind, key } of steps) {
      if (kind < 70) set(store, key);
      else if (kind < 80) set(store, key, nowMs + 50_000);
      else remove(store, key);
    }
  });
  for (const { kind, key } of steps) {
    if (kind < 70) model.keys.set(key, 0);
    else if (kind < 80) model.keys.set(key, nowMs + 50_000);
    else model.keys.delete(key);
  }
}

/** Perhaps a deletion of all keys, a kill, a flush, or some time. */
async function randomEvent(opened: StoreFixture, model: Model, event: number): Promise<void> {
  if (event < 3) {
    await opened.run((store) => store.keyspace.removeAll());
    model.keys.clear();
  } else if (event < 6) {
    await opened.kill();
  } else if (event < 10) {
    // Not awaited: the rounds that follow run while it is in progress.
    opened.flush().catch(() => undefined);
  } else if (event < 14) {
    opened.clock.shiftMs += 20_000;
  } else if (event < 16) {
    await flushAll(opened);
  }
}

/** Reading a key removes it when it has expired: from then on there is one right count. */
async function removeExpired(opened: StoreFixture, model: Model): Promise<void> {
  for (const key of model.keys.keys()) {
    const bytes = Buffer.from(key);
    await opened.run((store) => {
      store.select(bytes, 0, bytes.length);
      store.find();
    });
  }
}

describe("Keyspace.size", () => {
  test("is exact when flushed keys are overwritten blindly and deleted", async () => {
    const opened = await open();
    const keys = names("k:", 6000);
    await setAll(opened, keys);
    await flushAll(opened);
    await setAll(opened, keys.slice(0, 2000));
    await setAll(opened, names("new:", 100));
    expect(await sizeOf(opened.store)).toBe(6100);
    await opened.run((store) => {
      for (const key of keys.slice(0, 1000)) expect(remove(store, key)).toBe(true);
    });
    expect(await sizeOf(opened.store)).toBe(5100);
    await flushAll(opened);
    expect(await sizeOf(opened.store)).toBe(5100);
    await opened.kill();
    expect(await sizeOf(opened.store)).toBe(5100);
  });

  test("is exact within a unit and after it was taken back", async () => {
    const opened = await open();
    await setAll(opened, names("k:", 5000));
    await flushAll(opened);
    const { store } = opened;
    expect(await sizeOf(opened.store)).toBe(5000);
    store.beginBatch();
    store.beginUnit(new UnitWork());
    for (let i = 0; i < 100; i++) set(store, `k:${i}`);
    for (let i = 0; i < 10; i++) set(store, `new:${i}`);
    expect(store.keyspace.size()).toBe(5010);
    store.keyspace.removeAll();
    expect(store.keyspace.size()).toBe(0);
    set(store, "k:1");
    expect(store.keyspace.size()).toBe(1);
    store.abortUnit();
    expect(await sizeOf(opened.store)).toBe(5000);
  });

  const seeds = [1, 2, 3, 4];
  for (const seed of seeds) {
    test(`and a scan agree with a model through flushes, expiry, FLUSHALL and kills (seed ${seed})`, async () => {
      const opened = await open();
      const random = randomFrom(seed);
      const model: Model = { keys: new Map() };
      for (let round = 0; round < 150; round++) {
        await randomUnit(opened, model, random);
        await randomEvent(opened, model, random(100));
        if (round % 5 !== 0) continue;
        const live = liveKeys(model, opened.clock.wallMs());
        expect(sorted(await scan(opened, 100))).toEqual(sorted(live));
        const counted = await sizeOf(opened.store);
        // An expired key counts until it is removed, which may be any time after.
        expect(counted).toBeGreaterThanOrEqual(live.length);
        expect(counted).toBeLessThanOrEqual(model.keys.size);
      }
      await removeExpired(opened, model);
      const live = liveKeys(model, opened.clock.wallMs());
      expect(await sizeOf(opened.store)).toBe(live.length);
      await opened.kill();
      expect(await sizeOf(opened.store)).toBe(live.length);
    }, 120_000);
  }
});

describe.each([
  ["one by one", (store, keys) => keys.map((key) => remove(store, key))],
  ["at once", (store) => store.keyspace.removeAll()],
])("keys that are deleted in memory, %s", (_, removeAll) => {
  const usedChainCount = ({ store }: StoreFixture) =>
    partsOf(store).segments.unflushed.flatMap(({ memory }) =>
      [...Array(CHAIN_COUNT).keys()].filter((chain) => memory.usedChains.has(chain)),
    ).length;

  test("only one scan visits them, and they are listed when they come back", async () => {
    const opened = await open();
    const keys = names("job:", 20);
    await setAll(opened, keys);
    await opened.run((store) => removeAll(store, keys));
    expect(usedChainCount(opened)).toBeGreaterThan(0);
    expect(await scan(opened, 10)).toEqual([]);
    expect(usedChainCount(opened)).toBe(0);
    await setAll(opened, keys);
    for (const count of [10, 100]) expect((await scan(opened, count)).sort()).toEqual(keys.sort());
  });

  test("a scan within a unit that is taken back hides no key", async () => {
    const opened = await open();
    await setAll(opened, ["kept"]);
    const failing = opened.store.runUnit(() => {
      removeAll(opened.store, ["kept"]);
      expect(opened.store.keyspace.scan(0, 10).keys).toEqual([]);
      throw new Refusal("ERR taken back");
    });
    await expect(failing).rejects.toBeInstanceOf(Refusal);
    expect(await scan(opened, 10)).toEqual(["kept"]);
  });
});
