import { expect, test } from "bun:test";
import { MemoryAccount } from "../../../../src/base/memory/memory-account.ts";
import { CHUNK_BYTES, KEY_BYTES_MAX } from "../../../../src/base/record/record.ts";
import type { Job } from "../../../../src/store/jobs/job.ts";
import type { Store } from "../../../../src/store/store.ts";
import { PREPARING, UnitWork } from "../../../../src/store/units/interrupt.ts";
import { MemoryFileSystem } from "../../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../../support/store-parts.ts";
import { memoryStoreOptions } from "../../memory-store.ts";

const MIB = 1024 * 1024;
const WAIT_MS = 30_000;
const KEYS = ["a", "b", "c"].map((name) => Buffer.from(name));

interface Opened {
  readonly store: Store;
  unit(action: () => void): Promise<void>;
}

/** A store in memory, and what runs a unit as often as interrupts demand. */
async function open(
  segmentBytes: number,
  account: MemoryAccount,
  fileSystem?: MemoryFileSystem,
): Promise<Opened> {
  const { store } = await openStore({
    ...memoryStoreOptions(fileSystem),
    ...{ segmentBytes, segmentPoolBytes: 16 * MIB, valueBytesMax: 16 * MIB, account },
  });
  const unit = async (action: () => void): Promise<void> => {
    const work = new UnitWork();
    for (;;) {
      store.beginBatch();
      store.beginUnit(work);
      // As for each command: upkeep leaves other key spaces selected.
      store.database = 0;
      try {
        action();
        store.endUnit();
        account.give(work, work.heldBytes);
        return;
      } catch (error) {
        store.abortUnit();
        if (error === PREPARING) await work.finish();
        else if (store.isInterrupt(error)) await store.resolve(error);
        else throw error;
      }
    }
  };
  return { store, unit };
}

test(
  "units that read several large values do not wait for each other's memory for ever",
  async () => {
    // Room for one of them.
    const account = new MemoryAccount(24 * MIB);
    const { store, unit } = await open(4 * MIB, account);
    for (const key of KEYS) {
      await unit(() => {
        store.select(key, 0, key.length);
        store.strings.putPieces([Buffer.alloc(2 * MIB, key[0]!)], 0);
      });
    }
    const readAll = () =>
      unit(() => {
        for (const key of KEYS) {
          store.select(key, 0, key.length);
          expect(store.find()).toBe(true);
          const bytes = Buffer.concat(store.strings.pieces());
          expect(bytes.equals(Buffer.alloc(2 * MIB, key[0]!))).toBe(true);
        }
      });
    const late = Bun.sleep(WAIT_MS).then(() => "waits for ever");
    expect(await Promise.race([Promise.all([readAll(), readAll()]), late])).not.toBe(
      "waits for ever",
    );
    expect(account.heldBytes).toBe(0);
    await store.close();
  },
  2 * WAIT_MS,
);

test("a value of any length and key fits segments of the least size, and is not borrowed", async () => {
  const { store, unit } = await open(MIB, new MemoryAccount(128 * MIB));
  const keys = ["k", "l".repeat(65_535)].map((key) => Buffer.from(key));
  for (const key of keys) {
    for (const length of [MIB / 4, MIB / 4 + 1, MIB - 113, MIB - 112, MIB, MIB + 1]) {
      const borrowed = Buffer.alloc(length);
      await unit(() => {
        borrowed.fill(length % 251);
        store.select(key, 0, key.length);
        try {
          store.strings.put(borrowed, 0, length, 0);
        } finally {
          if (length <= MIB) borrowed.fill(0xcc);
        }
      });
      let read: Uint8Array = borrowed;
      await unit(() => {
        store.select(key, 0, key.length);
        if (store.find()) read = store.strings.copy();
      });
      expect(Buffer.compare(read, Buffer.alloc(length, length % 251))).toBe(0);
    }
  }
  await store.close();
});

/** A unit as a session runs it: up to where it must wait. */
function begin(store: Store, work: UnitWork, action: () => void): boolean {
  store.beginBatch();
  store.beginUnit(work);
  try {
    action();
    store.endUnit();
    return true;
  } catch (error) {
    expect(error).toBe(PREPARING);
    store.abortUnit();
    return false;
  }
}

const put = (store: Store, key: Buffer, value: Buffer) => () => {
  store.select(key, 0, key.length);
  store.strings.putPieces([value], 0);
};

test("a write of the key while its large value is staged is seen, whatever was written in the turn before", async () => {
  const { store } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const [key, other] = KEYS as [Buffer, Buffer];
  const work = new UnitWork();
  expect(begin(store, work, put(store, key, Buffer.alloc(2 * MIB, "a")))).toBe(false);
  const pending = work.pending!;
  expect(begin(store, new UnitWork(), put(store, other, Buffer.from("in the same turn")))).toBe(
    true,
  );
  await Promise.resolve().then(() => undefined);
  expect(begin(store, new UnitWork(), put(store, key, Buffer.from("meanwhile")))).toBe(true);
  const { value } = await pending;
  expect((value as { guard: { isBroken: boolean } }).guard.isBroken).toBe(true);
  await store.close();
});

/** As RENAME in a transaction that has written: the copy is made anew by each run. */
const copyAfterWrite = (store: Store, from: Buffer, to: Buffer) => () => {
  put(store, KEYS[2]!, Buffer.from("written"))();
  store.select(from, 0, from.length);
  expect(store.find()).toBe(true);
  const pieces = store.strings.pieces();
  store.select(to, 0, to.length);
  store.strings.putPieces(pieces, 0);
};

function valueAt(store: Store, key: Buffer): Buffer {
  store.select(key, 0, key.length);
  return store.find() ? store.strings.copy() : Buffer.alloc(0);
}

test("a large value that follows FLUSHALL in its unit is not hidden by that deletion", async () => {
  const { store, unit } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const [key, other] = KEYS as [Buffer, Buffer];
  const value = Buffer.alloc(2 * MIB, "a");
  await unit(put(store, other, Buffer.from("deleted")));
  await unit(() => {
    store.keyspace.removeAll();
    put(store, key, value)();
  });
  await unit(() => expect(valueAt(store, key).equals(value)).toBe(true));
  await store.close();
});

test("a copy made in a transaction is staged as it was, whoever takes memory meanwhile", async () => {
  const account = new MemoryAccount(128 * MIB);
  const { store, unit } = await open(4 * MIB, account);
  const [from, to] = KEYS as [Buffer, Buffer];
  const value = Buffer.alloc(3 * MIB, "a");
  await unit(put(store, from, value));
  const work = new UnitWork();
  expect(begin(store, work, copyAfterWrite(store, from, to))).toBe(false);
  for (let i = 0; i < 24; i++) account.slabs.take().fill("x");
  work.results.push(await work.pending!);
  work.pending = undefined;
  expect(begin(store, work, copyAfterWrite(store, from, to))).toBe(true);
  await unit(() => expect(valueAt(store, to).equals(value)).toBe(true));
  await store.close();
});

test.each([
  [4 * MIB, 2 * MIB],
  [MIB, 2 * MIB],
  [MIB, MIB],
])(
  "a write of the source while its copy is staged is in the copy (segments of %i, value of %i)",
  async (segmentBytes, length) => {
    const { store, unit } = await open(segmentBytes, new MemoryAccount(128 * MIB));
    const [from, to] = KEYS as [Buffer, Buffer];
    await unit(put(store, from, Buffer.alloc(length, "a")));
    const copy = unit(copyAfterWrite(store, from, to));
    await store.runUnit(() => {
      store.select(from, 0, from.length);
      store.strings.patch(store.find(), length - 1, Buffer.from("new"), 0, 3);
    });
    await copy;
    await unit(() => expect(valueAt(store, to).equals(valueAt(store, from))).toBe(true));
    await store.close();
  },
);

test("a run that takes another way than the one before does not write what that one has staged", async () => {
  const { store, unit } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const [key, other] = KEYS as [Buffer, Buffer];
  const [first, second] = ["a", "b"].map((letter) => Buffer.alloc(2 * MIB, letter));
  // MULTI, MSETNX key first other x, SET key second, EXEC.
  const written = unit(() => {
    store.select(other, 0, other.length);
    if (!store.find()) put(store, key, first!)();
    put(store, key, second!)();
  });
  await store.runUnit(put(store, other, Buffer.from("meanwhile")));
  await written;
  await unit(() => expect(valueAt(store, key).equals(second!)).toBe(true));
  await store.close();
});

test("each of many large writes of one key succeeds", async () => {
  const { store, unit } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const values = Array.from({ length: 12 }, (_, at) => Buffer.alloc(MIB + 1, at + 1));
  await Promise.all(values.map((value) => unit(put(store, KEYS[0]!, value))));
  await unit(() => expect(values).toContainEqual(valueAt(store, KEYS[0]!)));
  await store.close();
});

const isFollowed = (attempt: unknown) => (attempt as { job: Job }).job.parts.values.guards.areSome;

test("writes are not followed for a large value whose client has gone", async () => {
  const { store } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const work = new UnitWork();
  expect(begin(store, work, put(store, KEYS[0]!, Buffer.alloc(2 * MIB, "a")))).toBe(false);
  const prepared = await work.pending!;
  work.results.push(prepared);
  expect(isFollowed(prepared.value)).toBe(true);
  work.abandon();
  expect(isFollowed(prepared.value)).toBe(false);
  expect(begin(store, new UnitWork(), put(store, KEYS[0]!, Buffer.from("b")))).toBe(true);
  await store.close();
});

test("writes are not followed for a large value that the unit has not used in the end", async () => {
  const { store } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const work = new UnitWork();
  expect(begin(store, work, put(store, KEYS[0]!, Buffer.alloc(2 * MIB, "a")))).toBe(false);
  const prepared = await work.pending!;
  work.results.push(prepared);
  expect(isFollowed(prepared.value)).toBe(true);
  // As a transaction whose watch was broken meanwhile.
  expect(begin(store, work, () => undefined)).toBe(true);
  work.clear();
  expect(isFollowed(prepared.value)).toBe(false);
  expect(begin(store, new UnitWork(), put(store, KEYS[0]!, Buffer.from("b")))).toBe(true);
  await store.close();
});

/** Bytes of all tables once everything is flushed and merged. */
async function tableBytes(store: Store): Promise<number> {
  const { pipeline, segments, lsm } = partsOf(store);
  for (let turn = 0; turn < 100; turn++) await store.nextTurn();
  pipeline.endTurn();
  expect(segments.roll()).toBe(true);
  await segments.flush();
  await lsm.compactAll();
  return lsm.info.levels.reduce((sum, level) => sum + level.bytes, 0);
}

test("what was staged for a unit that never runs takes no space in the end", async () => {
  const { store, unit } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const [missing, small, large] = KEYS as [Buffer, Buffer, Buffer];
  await store.runUnit(put(store, small, Buffer.from("small")));
  const value = Buffer.from(Buffer.alloc(2 * MIB).map((_, at) => (at * at) >>> 7));
  await unit(put(store, large, value));
  const before = await tableBytes(store);
  for (const key of [missing, small, large, large, large]) {
    const work = new UnitWork();
    const other = Buffer.from(value.map((byte) => byte ^ 85));
    expect(begin(store, work, put(store, key, other))).toBe(false);
    work.results.push(await work.pending!);
    work.abandon();
  }
  expect((await tableBytes(store)) - before).toBeLessThan(50_000);
  await unit(() => {
    expect(valueAt(store, small).toString()).toBe("small");
    expect(valueAt(store, large).equals(value)).toBe(true);
  });
  await store.close();
});

test("what was on its way when the process ended takes no space after the next start", async () => {
  const fileSystem = new MemoryFileSystem();
  const [missing, large] = KEYS as [Buffer, Buffer];
  const value = Buffer.from(Buffer.alloc(2 * MIB).map((_, at) => (at * at) >>> 7));
  const sizes: number[] = [];
  for (const key of [large, missing, large, missing, large]) {
    const { store, unit } = await open(4 * MIB, new MemoryAccount(128 * MIB), fileSystem);
    if (sizes.length === 0) await unit(put(store, large, value));
    store.housekeeping.maintain();
    sizes.push(await tableBytes(store));
    await unit(() => expect(valueAt(store, large).equals(value)).toBe(true));
    const work = new UnitWork();
    const other = Buffer.from(value.map((byte) => byte ^ 85));
    expect(begin(store, work, put(store, key, other))).toBe(false);
    await work.pending;
    await store.close();
  }
  expect(Math.max(...sizes) - sizes[0]!).toBeLessThan(50_000);
});

test("what was staged for a unit that never runs is emptied under the longest key too", async () => {
  const { store, unit } = await open(MIB, new MemoryAccount(128 * MIB));
  const key = Buffer.alloc(KEY_BYTES_MAX, "k");
  const value = Buffer.from(Buffer.alloc(2 * MIB).map((_, at) => (at * at) >>> 7));
  await unit(put(store, key, value));
  const before = await tableBytes(store);
  const work = new UnitWork();
  const other = Buffer.from(value.map((byte) => byte ^ 85));
  expect(begin(store, work, put(store, key, other))).toBe(false);
  work.results.push(await work.pending!);
  work.abandon();
  // A table has the key of each chunk twice: in a block and in the index.
  const keyBytes = 2 * (value.length / CHUNK_BYTES) * key.length;
  expect((await tableBytes(store)) - before - keyBytes).toBeLessThan(50_000);
  await unit(() => expect(valueAt(store, key).equals(value)).toBe(true));
  await store.close();
});

/** As COPY: what is staged depends on what was read before. */
const copy = (store: Store, from: Buffer, to: Buffer) => () => {
  store.select(from, 0, from.length);
  expect(store.find()).toBe(true);
  const pieces = store.strings.pieces();
  store.select(to, 0, to.length);
  store.strings.putPieces(pieces, 0);
};

test.each([
  ["another run of its unit does not ask for", true],
  ["was prepared before the node's role changed", false],
  ["was being prepared when the node's role changed", false],
])("a staged value that %s is given back with the unit", async (what, isOther) => {
  const { store, unit } = await open(4 * MIB, new MemoryAccount(512 * MIB));
  const [from, to] = KEYS as [Buffer, Buffer];
  const value = Buffer.from(Buffer.alloc(2 * MIB).map((_, at) => (at * at) >>> 7));
  await unit(put(store, from, value));
  const before = await tableBytes(store);
  const work = new UnitWork();
  // Memory, the source, the copy.
  for (let run = 0; run < 2; run++) {
    expect(begin(store, work, copy(store, from, to))).toBe(false);
    await work.finish();
  }
  expect(begin(store, work, copy(store, from, to))).toBe(false);
  const { value: staged } = await work.pending!;
  const finished = work.finish();
  if (!what.startsWith("was being")) await finished;
  if (isOther) {
    await store.runUnit(() => {
      store.select(from, 0, from.length);
      store.strings.patch(store.find(), value.length, Buffer.from("more"), 0, 4);
    });
    expect(begin(store, work, copy(store, from, to))).toBe(false);
    await work.finish();
  } else {
    work.giveUp();
    await finished;
  }
  work.abandon();
  expect((await tableBytes(store)) - before).toBeLessThan(50_000);
  expect(isFollowed(staged)).toBe(false);
  expect(begin(store, new UnitWork(), put(store, to, Buffer.from("b")))).toBe(true);
  await store.close();
});

test("what was staged is not emptied once a newer large value hides it", async () => {
  const { store } = await open(4 * MIB, new MemoryAccount(128 * MIB));
  const [key] = KEYS as [Buffer];
  const work = new UnitWork();
  const set = put(store, key, Buffer.alloc(2 * MIB, "a"));
  expect(begin(store, work, set)).toBe(false);
  await work.finish();
  work.giveUp();
  expect(begin(store, work, set)).toBe(false);
  await work.finish();
  expect(begin(store, work, set)).toBe(true);
  const { nextSequence } = partsOf(store).log;
  work.clear();
  for (let turn = 0; turn < 10; turn++) await store.nextTurn();
  expect(partsOf(store).log.nextSequence).toBe(nextSequence);
  await store.close();
});

test("a key that would fill the index of its table is refused for a long value", async () => {
  const { store, unit } = await open(4 * MIB, new MemoryAccount(512 * MIB));
  const setting = unit(put(store, Buffer.alloc(65_000, "k"), Buffer.alloc(17 * MIB)));
  expect(await setting.catch((error) => error.reply)).toContain("too long");
  await store.close();
});
