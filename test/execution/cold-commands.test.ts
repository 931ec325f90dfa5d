/** Commands of many keys, or of many bytes, on a disk that every block has to be waited for: how often do they run? */
import { expect, test } from "bun:test";
import { loadUpcoming } from "../../src/execution/dispatch/upcoming-keys.ts";
import { commandOf } from "../../src/execution/table/command-table.ts";
import { Request } from "../../src/resp/request.ts";
import type { Session } from "../../src/server/session/session.ts";
import type { Store } from "../../src/store/store.ts";
import { COLD_READ, UnitWork } from "../../src/store/units/interrupt.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openStore, partsOf } from "../support/store-parts.ts";

const MIB = 1024 * 1024;

/** A store whose values are all in tables, and not in memory. */
async function openCold(
  values: ReadonlyMap<string, Buffer>,
  cacheBytes: number,
  fill?: (store: Store) => void,
): Promise<Store> {
  const fileSystem = new MemoryFileSystem();
  const open = async () => {
    const options = {
      ...memoryStoreOptions(fileSystem),
      ...{ segmentBytes: 4 * MIB, segmentPoolBytes: 32 * MIB, valueBytesMax: MIB },
      tuning: { forceAsync: true, cacheBytes, blockBytes: 512 },
    };
    return (await openStore(options)).store;
  };
  const store = await open();
  for (const [name, value] of values) {
    const key = Buffer.from(name);
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      store.strings.put(value, 0, value.length, 0);
    });
  }
  if (fill !== undefined) await store.runUnit(() => fill(store));
  store.pipeline.endTurn();
  while (!partsOf(store).segments.roll()) await partsOf(store).segments.flush();
  await partsOf(store).segments.flush();
  await partsOf(store).lsm.waitIdle();
  await store.close();
  return await open();
}

function requestOf(words: readonly string[]): Request {
  const request = new Request();
  request.reserve(words.length);
  request.bytes = Buffer.from(words.join(""), "latin1");
  let at = 0;
  for (const [index, word] of words.entries()) {
    request.starts[index] = at;
    at += word.length;
    request.ends[index] = at;
  }
  request.count = words.length;
  return request;
}

/** Runs `read` for each key of the request as the dispatcher runs a command; how often it had to, `runsMax` at most. */
async function runsOf(
  store: Store,
  words: readonly string[],
  read: () => void,
  runsMax: number,
  between = async () => {},
): Promise<number> {
  const request = requestOf(words);
  const work = new UnitWork();
  const lastCommand = commandOf(request);
  const session = { request, lastCommand, upcoming: [], work } as unknown as Session;
  for (let runs = 1; ; runs++) {
    store.beginBatch();
    store.beginUnit(work);
    try {
      for (let i = 1; i < request.count; i++) {
        store.select(request.bytes, request.starts[i]!, request.ends[i]!);
        expect(store.find()).toBe(true);
        read();
      }
      store.endUnit();
      return runs;
    } catch (error) {
      store.abortUnit();
      if (runs === runsMax) return Number.POSITIVE_INFINITY;
      // As Dispatcher.#waitFor() does.
      if (error === COLD_READ) await loadUpcoming(store, session);
      else await store.resolve(error);
    }
    await between();
  }
}

test("EXISTS of 4,300 keys runs hardly more often than of 4,000", async () => {
  const all = Array.from({ length: 22_000 }, (_, i) => `key-${i}`);
  // Others lie between them: each needs a block of its own.
  const names = all.filter((_, i) => i % 5 === 0);
  const store = await openCold(
    new Map(all.map((name) => [name, Buffer.alloc(120, name)])),
    64 * MIB,
  );
  const few = await runsOf(store, ["EXISTS", ...names.slice(0, 4000)], () => undefined, 5000);
  partsOf(store).lsm.cache.resize(0);
  partsOf(store).lsm.cache.resize(64 * MIB);
  const many = await runsOf(store, ["EXISTS", ...names.slice(0, 4300)], () => undefined, 5000);
  await store.close();
  expect(few).toBe(2);
  expect(many).toBeLessThanOrEqual(3);
});

test("MGET of more than the block cache holds is answered while others read", async () => {
  const names = Array.from({ length: 64 }, (_, i) => `key-${i}`);
  const store = await openCold(
    new Map(names.map((name) => [name, Buffer.alloc(64 * 1024, name)])),
    0,
  );
  const words = ["MGET", ...names];
  const other = Buffer.from("another key");
  const alone = await runsOf(store, words, () => store.strings.copy(), 3000);
  partsOf(store).lsm.cache.resize(0);
  const beside = await runsOf(
    store,
    words,
    () => store.strings.copy(),
    3000,
    () =>
      store.runUnit(() => {
        store.select(other, 0, other.length);
        store.find();
      }),
  );
  await store.close();
  expect(Math.max(alone, beside)).toBeLessThan(20);
});

/** Runs a pipeline in which each command calls `read`. Returns the numbers of its waits and of the blocks that were read. */
async function costOf(store, commands, read) {
  const requests = commands.map(requestOf);
  const { cache } = partsOf(store).lsm;
  const { misses } = cache;
  let waits = 0;
  for (const [at, request] of requests.entries()) {
    const work = new UnitWork();
    const session = {
      request,
      lastCommand: commandOf(request),
      upcoming: requests.slice(at + 1),
      work,
    };
    for (; session.lastCommand.name !== "set"; waits++) {
      store.beginUnit(work);
      try {
        store.select(request.bytes, request.starts[1], request.ends[1]);
        expect(read(request)).toBe(true);
        store.endUnit();
        break;
      } catch (error) {
        store.abortUnit();
        expect(error).toBe(COLD_READ);
        await loadUpcoming(store, session);
      }
    }
  }
  await store.close();
  return { waits, blocks: cache.misses - misses };
}

test("a pipeline waits once, and reads nothing for its SETs", async () => {
  const names = Array.from({ length: 60 }, (_, i) => `key-${i}`);
  const store = await openCold(new Map(names.map((name) => [name, Buffer.alloc(600)])), MIB);
  const commands = names.map((name, at) => (at % 2 === 0 ? ["GET", name] : ["SET", name, "v"]));
  expect(await costOf(store, commands, () => store.find())).toEqual({ waits: 1, blocks: 30 });
});

test("a pipeline on many large sets waits once for their roots, and once for their pages", async () => {
  const keys = Array.from({ length: 20 }, (_, i) => `set-${i}`);
  const store = await openCold(new Map(), MIB, (filled) => {
    for (const key of keys) {
      filled.select(Buffer.from(key), 0, key.length);
      const set = filled.collections.set();
      for (let member = 1000; member < 3000; member++) set.add(Buffer.from(`m${member}`), 0, 5);
      set.save();
    }
  });
  const commands = keys.map((key, at) => ["SISMEMBER", key, `m${1000 + 7 * at}`]);
  const has = ({ bytes, starts, ends }) => store.collections.set().has(bytes, starts[2], ends[2]);
  expect((await costOf(store, commands, has)).waits).toBe(2);
});
