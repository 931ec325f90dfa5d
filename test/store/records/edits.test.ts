/** The rules of edits (docs/internals/images.md#edits), one by one. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { CHUNK_BYTES } from "../../../src/base/record/record.ts";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { estimateExpiring } from "../../../src/store/keyspace/expiry-estimate.ts";
import type { Store } from "../../../src/store/store.ts";
import { slotOfKey } from "../../crash/store-session.ts";
import { SimRandom } from "../../sim/random.ts";
import { PatchCounts } from "../../support/patch-counts.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { checkOf, Disk, inFrame, put } from "../door-support.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { settle } from "../replicated-nodes.ts";

const MIB = 1024 * 1024;
const KEY = Buffer.from("key");
const TAKEN_BACK = new Refusal("ERR taken back");

let disk: Disk;
let store: Store;
let clock: SimulatedClock;
let counts: PatchCounts;
let damage: string[];

async function open(): Promise<void> {
  ({ store } = await openStore({
    ...memoryStoreOptions(),
    fileSystem: disk,
    executor: new InlineExecutor(disk),
    clock,
    segmentPoolBytes: 2 * MIB,
    valueBytesMax: 2 * MIB,
    onDamage: (error: Error) => damage.push(error.message),
  }));
}

async function reopen(): Promise<void> {
  await store.close();
  expect(checkOf(disk).damage).toEqual([]);
  await open();
  expect(damage).toEqual([]);
}

beforeEach(() => {
  disk = new Disk();
  clock = new SimulatedClock(1_700_000_000_000, true);
  counts = new PatchCounts();
  damage = [];
  return open();
});

afterEach(() => {
  counts[Symbol.dispose]();
  return store.close();
});

const select = () => store.select(KEY, 0, KEY.length);

function find(): boolean {
  select();
  return store.find();
}

const write = (offset: number, text: string) =>
  store.strings.patch(find(), offset, Buffer.from(text), 0, text.length);

const expireIn = (ms: number) => find() && store.setExpiry(ms && store.nowMs + ms);

function writeChunks(count: number, text: string): void {
  for (let index = 0; index < count; index++) write((index + 1) * CHUNK_BYTES - 1, text);
}

async function read(): Promise<string | undefined> {
  let text: string | undefined;
  await store.runUnit(() => {
    text = find() ? `${store.strings.copy()}` : undefined;
  });
  return text;
}

async function flush(): Promise<void> {
  const { segments } = partsOf(store);
  store.pipeline.endTurn();
  while (!segments.roll()) await segments.arenaFreed();
  // A start reads the newest file that has a frame.
  await put(store, "filler", "1");
  while (segments.unflushed.length > 1) await segments.flush();
}

async function putIntoTables(bytes: number): Promise<void> {
  for (let at = 0; at < bytes; at += CHUNK_BYTES)
    await inFrame(store, () => write(at, "v".repeat(Math.min(CHUNK_BYTES, bytes - at))));
  await flush();
  await reopen();
}

async function takeBack(action: () => void): Promise<void> {
  const unit = store.runUnit(() => {
    action();
    throw TAKEN_BACK;
  });
  await expect(unit).rejects.toBe(TAKEN_BACK);
}

test.each([1, 2, 3])(
  "Random edits give the value of a model, also after undo and starts (seed %i)",
  async (seed) => {
    const random = new SimRandom(seed);
    let model = { text: "v".repeat(300 * seed ** 4), expiry: 0 };
    await put(store, KEY, model.text);
    const change = (dice: SimRandom, { text, expiry }: typeof model): typeof model => {
      const at = dice.below(text.length + 300);
      const piece = `${dice.below(1e6)}`.repeat(dice.magnitude(1, 60));
      const kind = dice.below(3);
      const removed = kind === 0 ? piece.length : dice.below(200);
      const next = text.slice(0, at).padEnd(at, "\0") + piece + text.slice(at + removed);
      if (kind === 0) write(at, piece);
      if (kind === 1 && find()) store.strings.replace(Buffer.from(next));
      if (kind < 2) return { text: next, expiry };
      const time = dice.pick([0, 2e12 + at, 3e12]);
      if (find()) store.setExpiry(time);
      return { text, expiry: time };
    };
    for (let step = 0; step < 150; step++) {
      let next = model;
      const unit = () => {
        const dice = new SimRandom(1000 * seed + step);
        next = model;
        for (let left = dice.below(4); left >= 0; left--) next = change(dice, next);
      };
      if (random.chance(0.3)) await takeBack(unit);
      else {
        await store.runUnit(unit);
        model = next;
      }
      if (random.chance(0.03)) await flush();
      if (random.chance(0.05)) await reopen();
      expect({ text: await read(), expiry: store.found.expiry }).toEqual(model);
    }
    expect(counts.edits).toBeGreaterThan(150);
  },
);

test("A unit that has no room for more undo copies the image, and can be taken back", async () => {
  await put(store, KEY, "v".repeat(5000));
  await inFrame(store, () => expireIn(0));
  await takeBack(() => {
    for (let count = 0; count < 2100; count++) expireIn(0);
    write(100, "new");
  });
  expect(await read()).toBe("v".repeat(5000));
  expect(partsOf(store).memtable.copiedBytes).toBe(2 * 5000);
});

test("A unit may change one value any number of times", async () => {
  await put(store, KEY, "v".repeat(5000));
  await inFrame(store, () => {
    for (let count = 0; count < 5000; count++) write(count, "w");
    expect(store.unitBytes).toBeLessThan(2 * 5000);
  });
});

test.each([false, true])(
  "A key is removed at the expiry of a patch without a read (after a start: %p)",
  async (starts) => {
    await putIntoTables(5000);
    await inFrame(store, () => expireIn(1e6));
    await inFrame(store, () => expireIn(1000));
    await inFrame(store, () => write(5000, "longer than its image"));
    expect(counts.edits).toBe(3);
    if (starts) await reopen();
    expect(estimateExpiring(partsOf(store), store.nowMs).keys[0]).toBe(1);
    await store.runUnit(() => expect(store.keyspace.scan(0, 9).keys).toHaveLength(2));
    clock.advance(1200);
    await settle();
    expect(store.expiredKeys).toBe(1);
  },
);

test("A key outlives the expiry of its base in a table, through a merge and a start", async () => {
  await put(store, KEY, "v".repeat(5000));
  await inFrame(store, () => expireIn(1000));
  await flush();
  await inFrame(store, () => expireIn(0));
  clock.advance(5000);
  await settle();
  await partsOf(store).lsm.compactAll();
  await reopen();
  expect([await read(), counts.basesInTables]).toEqual(["v".repeat(5000), 1]);
});

test("No edit is written for a slot that has to stay whole", async () => {
  const change = async () => {
    await inFrame(store, () => write(5000, "a"));
    await inFrame(store, () => expireIn(1e6));
    return counts.written;
  };
  store.slots.keepWhole([{ start: slotOfKey("key"), end: slotOfKey("key") }]);
  expect(await change()).toBe(0);
  store.slots.keepWhole([]);
  expect(await change()).toBe(2);
});

test("A key that is too long for a patch is written whole", async () => {
  const key = Buffer.alloc(3000, "k");
  await inFrame(store, () => {
    store.select(key, 0, key.length);
    store.strings.patch(false, 5000, key, 0, 1);
  });
  expect(counts.written).toBe(0);
});

test.each([5000, 50_000])(
  "An edit in %i bytes tells the watcher, and reads wait for its frame",
  async (bytes) => {
    await put(store, KEY, "v".repeat(bytes));
    let told = 0;
    store.hooks.watcher = () => told++;
    await store.runUnit(() => write(9, "w"));
    await read();
    expect([counts.edits, told, store.tag]).toEqual([1, 1, partsOf(store).log.openIndex]);
  },
);

test("A unit edits more chunks of tables than a segment holds, and copies each once", async () => {
  await putIntoTables(MIB);
  using charge = spyOn(store.housekeeping.throttle.commands, "charge");
  await inFrame(store, () => {
    for (let round = 0; round < 40; round++) writeChunks(32, `${round % 10}`);
  });
  const { memtable, segments } = partsOf(store);
  expect(memtable.copiedBytes).toBe(MIB);
  store.onCommitted();
  expect(charge.mock.calls[0]![0]).toBeGreaterThan(MIB);
  await put(store, "next", "segment");
  await segments.flushing;
  expect(segments.residents.map(({ memory }) => memory.imageBytes)).toEqual([0]);
  expect(await read()).toBe("9".padStart(CHUNK_BYTES, "v").repeat(32));
});

test("The images of a unit have a limit", async () => {
  await expect(inFrame(store, () => writeChunks(100, "w"))).rejects.toThrow("OOM");
  expect([await read(), partsOf(store).memtable.active.imageBytes]).toEqual([undefined, 0]);
});

test("No segment begins while two heavy ones wait for their flush", async () => {
  const { segments } = partsOf(store);
  {
    using _ = spyOn(segments, "maybeFlush").mockReturnValue();
    for (const text of "ab") await inFrame(store, () => writeChunks(32, text));
    expect(segments.roll()).toBe(false);
  }
  await inFrame(store, () => writeChunks(32, "c"));
  await reopen();
  expect(await read()).toBe("c".padStart(CHUNK_BYTES, "\0").repeat(32));
});

test.each([5000, 50_000])(
  "A string of %i bytes fails, and shows no zeros, if an edit meets a wrong base",
  async (bytes) => {
    await put(store, KEY, "v".repeat(bytes));
    await inFrame(store, () => write(100, "a"));
    const { memtable } = partsOf(store);
    const image = memtable.active.images[0]!.bytes;
    image[image.indexOf("vvvvvvvv")]! ^= 1;
    for (const text of "bc") await inFrame(store, () => write(100, text));
    await store.close();
    await open();
    expect(damage).toEqual([expect.stringContaining("cannot be applied")]);
    await flush();
    await partsOf(store).lsm.compactAll();
    await store.close();
    expect(checkOf(disk).damage).toHaveLength(1);
    await open();
    await expect(read()).rejects.toThrow("a change of this key was lost");
    await expect(inFrame(store, () => write(1, "d"))).rejects.toThrow("was lost");
    await put(store, KEY, "new");
    expect(await read()).toBe("new");
  },
);

/** With `replacingExpiry`, replaces the key with a hash that has 120 more fields. */
function setField(name: string, value: string, replacingExpiry?: number): void {
  // A key that is replaced may hold a string, so an absent key gives the object.
  store.select(KEY, 0, replacingExpiry === undefined ? KEY.length : 1);
  const hash = store.collections.hash();
  select();
  const names = replacingExpiry === undefined ? [name] : [...Array(120).keys(), name];
  if (replacingExpiry !== undefined) hash.replace(replacingExpiry);
  for (const each of names) {
    hash.has(Buffer.from(`${each}`), 0, `${each}`.length);
    hash.put(Buffer.from(value), 0, value.length);
  }
  hash.save();
}

/** Changes a hash of 5 KB that only a table has. Returns the bytes that this adds to a long unit. */
async function changeLongPage(change: () => void, prepare = select): Promise<number> {
  await inFrame(store, () => setField("last", "v".repeat(40), 0));
  await inFrame(store, prepare);
  await flush();
  await reopen();
  let bytes = 0;
  await inFrame(store, () => {
    store.select(Buffer.from("long"), 0, 4);
    store.strings.put(Buffer.alloc(CHUNK_BYTES), 0, CHUNK_BYTES, 0);
    const before = store.unitBytes;
    change();
    bytes = store.unitBytes - before;
  });
  await reopen();
  return bytes;
}

test("A long unit edits a long page, and a start repeats that", async () => {
  expect(await changeLongPage(() => setField("7", "new"))).toBeLessThan(200);
  await store.runUnit(() => {
    select();
    const hash = store.collections.hash();
    hash.select(Buffer.from("7"), 0, 1);
    expect(`${Buffer.from(hash.valueBytes.slice(hash.valueFrom, hash.valueTo))}`).toBe("new");
  });
});

test("A long page that replaces a similar one has its own expiry", async () => {
  await changeLongPage(() => setField("other", "v".repeat(40), 3e12));
  await store.runUnit(() => {
    select();
    expect(store.findAny() && store.found.expiry).toBe(3e12);
  });
});

test("A long unit may change one long page any number of times", async () => {
  const bytes = await changeLongPage(() => {
    for (let count = 0; count < 5000; count++) setField("7", "w".repeat(count % 9));
  });
  expect(bytes).toBeLessThan(6 * 5000);
});

test("A long page that replaces a string of the same bytes is a hash", async () => {
  const makeString = () => {
    select();
    store.findAny();
    const { bytes, valueStart, valueEnd } = store.found;
    store.strings.put(bytes, valueStart, valueEnd, 0);
  };
  await changeLongPage(() => setField("last", "v".repeat(40), 0), makeString);
  await expect(read()).rejects.toThrow("WRONGTYPE");
});
