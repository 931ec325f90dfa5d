/** loadRdb(), and RESTORE of newer payloads, in a server with 2 MiB for large values and segments of 256 KiB. */

import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { OBSTACLE_KINDS } from "../../../src/base/obstacle-kinds.ts";
import { CopySurvey } from "../../../src/migration/load/copy-survey.ts";
import { loadRdb } from "../../../src/migration/load/load-rdb.ts";
import { RdbReader } from "../../../src/rdb/rdb-reader.ts";
import { readStream } from "../../../src/rdb/rdb-stream.ts";
import { SUSPENDED } from "../../../src/store/units/interrupt.ts";
import { length, payload, string } from "../../commands/dump/old-encodings.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { redisCommand, startServer } from "../../support/server-process.ts";
import { contentsOf } from "./contents.ts";
import { LoadingServer, START_MS } from "./loading-server.ts";
import {
  ARRAY,
  EXPIRING_HASHES,
  expiring,
  type Field,
  fileOf,
  joined,
  KEY_DATA,
  keyOf,
  listpack,
  MODULE,
  type Piece,
  rdbOf,
  streamOf,
} from "./rdb-bytes.ts";

const LATER_MS = 4_000_000_000_000;
const MAGIC = "REDIS0014";

let dkv: LoadingServer;

beforeAll(async () => {
  dkv = await LoadingServer.start();
});

afterAll(async () => {
  expect(await dkv.stop()).toEqual([]);
  expect(dkv.options.account.heldBytes).toBe(0);
});

const text = (key: string, value = "v"): Piece => keyOf(0, key, string(value));
const keys = async () => (await contentsOf(dkv.connection)).keys;
const names = async () => (await keys()).map(({ key }) => key);
const range = (count: number) => Array.from({ length: count }, (_, index) => index);
const restore = (type: number, value: Piece, version: number) => {
  const bytes = payload(type, [joined(value)], version).toString("latin1");
  return dkv.ask("RESTORE", "k", "0", bytes, "REPLACE");
};

const FILL = `
  local function each(count, ...) for i = 1, count do
    local words = {...}
    for at = 3, #words do words[at] = words[at]:gsub('#', i) end
    redis.call(unpack(words))
  end end
  for _, count in ipairs({3, 1500}) do
    each(count, 'RPUSH', 'list' .. count, 'element # of the list, long enough for several nodes')
    each(count, 'SADD', 'integers' .. count, '#')
    each(count, 'SADD', 'set' .. count, 'member #')
    each(count, 'HSET', 'hash' .. count, 'field #', '#')
    each(count, 'ZADD', 'zset' .. count, '-#.5', 'member #')
    each(count, 'XADD', 'stream' .. count, '#-1', 'field', '#')
  end
  for i = 1, 300 do redis.call('SET', i, i % 3 == 0 and -i * 1000 or string.rep('ab' .. i, i)) end
  redis.call('SET', 'long', string.rep('compressible', 50000))
  redis.call('XDEL', 'stream1500', '7-1')
  redis.call('XGROUP', 'CREATE', 'stream1500', 'g', '0')
  redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 400, 'STREAMS', 'stream1500', '>')
  for _, key in ipairs({'1', 'long', 'hash3', 'zset1500', 'stream3'}) do redis.call('PEXPIREAT', key, '${LATER_MS}') end
  redis.call('MOVE', '2', 3)
  redis.call('MOVE', 'set1500', 15)`;

test("loadRdb gives the contents of a file that redis-server has saved", async () => {
  let path = "";
  const peer = await startServer((port, directory) => {
    path = join(directory, "dump.rdb");
    return [...redisCommand(port, directory), "--rdbcompression", "yes"];
  });
  try {
    const redis = await RawConnection.open(peer.port);
    expect(await askValue(redis, "EVAL", FILL, "0")).toBeNull();
    await askValue(
      redis,
      "FUNCTION",
      "LOAD",
      "#!lua name=a\nredis.register_function('f', function() return 7 end)",
    );
    await askValue(redis, "SAVE");
    const bytes = readFileSync(path);
    const { report, aux, end } = await dkv.load(bytes);
    expect(await contentsOf(dkv.connection)).toEqual(await contentsOf(redis));
    expect(await dkv.ask("FCALL", "f", "0")).toBe(7);
    expect(report.lines()).toEqual(["keys: 313", "libraries of functions: 1"]);
    expect(aux.get("redis-ver")).toMatch(/^\d+\.\d+/);
    expect(end).toBe(bytes.length);
    redis.close();
  } finally {
    await peer.stop();
  }
});

test("keys are counted exactly if a file repeats them after flushes, or if the store has them", async () => {
  const some = range(3000).map((index) => text(`key ${index}`, "v".repeat(300)));
  const bytes = rdbOf(MAGIC, some, some.slice(0, 100));
  const { report } = await dkv.load(bytes);
  expect(await dkv.ask("DBSIZE")).toBe(3000);
  await loadRdb({ server: dkv.server.context, file: fileOf(bytes), report, keepsExpired: false });
  expect(await dkv.ask("DBSIZE")).toBe(3000);
});

test("an RDB may begin at any offset, and other bytes may follow it", async () => {
  const rdb = rdbOf(MAGIC, text("a"));
  const { end } = await dkv.load(joined([1, 2, 3, rdb, Buffer.from("*1\r\n")]), { start: 3 });
  expect(end).toBe(3 + rdb.length);
  expect(await names()).toEqual(["a"]);
});

/** In the order of contentsOf(). */
const shownFields = (fields: readonly Field[]) =>
  fields
    .toSorted(([one], [other]) => (one < other ? -1 : 1))
    .map(([name, value, ms]) => (ms === 0 ? [name, value] : [name, value, ms]));

test.each(EXPIRING_HASHES)("fields keep their expiries in %s, type %d", async (magic, type, of) => {
  const live: Field[] = [
    ["a", "1", 0],
    ["b", "2", LATER_MS],
  ];
  const past: Field = ["c", "3", 5000];
  await dkv.load(rdbOf(magic, keyOf(type, "k", of([...live, past])), keyOf(type, "x", of([past]))));
  const expected = [{ db: 0, key: "k", type: "hash", value: shownFields(live) }];
  expect(await keys()).toEqual(expected);
  expect(await restore(type, of([past]), Number(magic.slice(-2)))).toBe("OK");
  expect(await keys()).toEqual([]);
  expect(await restore(type, of([past, ...live]), Number(magic.slice(-2)))).toBe("OK");
  expect(await keys()).toEqual(expected);
});

test("expired keys are left out, or kept for the commands that follow", async () => {
  const set = (key: string) => keyOf(20, key, listpack("m", 5));
  const bytes = rdbOf(MAGIC, expiring(0, text("a")), expiring(START_MS, set("b")), set("c"));
  expect((await dkv.load(bytes)).report.lines()).toEqual(["keys: 1", "expired keys left out: 2"]);
  expect(await keys()).toEqual([{ db: 0, key: "c", type: "set", value: ["5", "m"] }]);
  expect((await dkv.load(bytes, { keepsExpired: true })).report.lines()).toEqual(["keys: 3"]);
});

test("a feed finds the expired fields of a file and of a payload", async () => {
  const [magic, type, of] = EXPIRING_HASHES[3]!;
  const value = of([["f", "1", 5000]]);
  await dkv.ask("FEED", "OPEN", "source");
  await dkv.load(rdbOf(magic, expiring(5000, keyOf(type, "loaded", value))), {
    keepsExpired: true,
  });
  await restore(type, value, 14);
  const found = [await dkv.ask("HGET", "loaded", "f"), await dkv.ask("HGET", "k", "f")];
  await dkv.ask("FEED", "CLOSE", "source");
  dkv.connection.close();
  dkv.connection = await RawConnection.open(dkv.server.port);
  expect(found).toEqual(["1", "1"]);
  expect([await dkv.ask("HGET", "loaded", "f"), await dkv.ask("HGET", "k", "f")]).toEqual([
    null,
    null,
  ]);
});

test.each([21, 26, 27])(
  "a stream of type %d keeps active times and released entries",
  async (type) => {
    const { report } = await dkv.load(rdbOf(MAGIC, keyOf(type, "k", streamOf(type)), text("z")));
    expect(report.releasedEntries).toBe(type === 27 ? 1 : 0);
    const loaded = await dkv.ask("XINFO", "STREAM", "k", "FULL");
    const shown = JSON.stringify(loaded);
    expect(/"idmp-duration",60,.*"iids-added",2,/.test(shown)).toBe(type > 21);
    expect(shown).toContain('"seen-time",2000,"active-time",1500');
    expect(shown).toContain(`[["1-0","c",1500,1]${type === 27 ? ',["2-0","",0,3]' : ""}]`);
    expect(await restore(type, streamOf(type), 14)).toBe("OK");
    expect(await dkv.ask("XINFO", "STREAM", "k", "FULL")).toEqual(loaded);
  },
);

test("a reader can pause within the deleted entries of a stream, which compress to nothing", () => {
  const deleted = Array.from({ length: 100 }, () => [3, 0, 0, 3]).flat();
  const node = [string(Buffer.alloc(16)), listpack(0, 100, 0, 0, ...deleted)];
  const parts = readStream(new RdbReader(joined([1, node, 0, 0, 0, 0]), () => undefined), 15);
  expect([...parts].length).toBeGreaterThan(100);
});

test("a wrong length of a stream and an empty collection are warnings in a file", async () => {
  const { report } = await dkv.load(
    rdbOf(MAGIC, keyOf(21, "k", streamOf(21, 5)), keyOf(2, "e", 0)),
  );
  expect(report.warnings).toEqual([
    'the stream "k" has 2 entries, and the file says 5',
    'the set "e" is empty, and is left out',
  ]);
  expect(await dkv.ask("XLEN", "k")).toBe(2);
  expect(await restore(21, streamOf(21, 5), 11)).toBe("-ERR Bad data format");
});

const HUGE = string("x".repeat((1 << 20) + 1));
const OBSTACLES: [string, Piece, string][] = [
  ["modules", keyOf(7, "k", MODULE), 'key "k": a value of the module ReJSON-RL'],
  ["modules", [247, MODULE], "data of the module ReJSON-RL"],
  ["arrays", keyOf(28, "k", ARRAY), 'key "k": an array'],
  ["oversized", text("k".repeat(65_536)), "a key of 65536 bytes"],
  ["oversized", keyOf(0, "k", HUGE), 'key "k": a string of 1048577 bytes'],
  [
    "oversized",
    keyOf(
      1,
      "k",
      length(3001),
      range(3000).map(() => string("e")),
      HUGE,
    ),
    'key "k": a string',
  ],
  ["databases", [254, 16, text("k"), 254, 0], 'key "k" in database 16: the server has 16'],
  [
    "databases",
    [
      254,
      16,
      keyOf(
        1,
        "k",
        length(5000),
        range(5000).map(() => string("e")),
      ),
      254,
      0,
    ],
    "database 16",
  ],
  ["libraries", [245, string("#!js name=a\n")], "Engine 'js' not found"],
];

test.each(OBSTACLES)("%s stop a load unless they are skipped (%#)", async (kind, item, message) => {
  const bytes = rdbOf(MAGIC, text("a"), expiring(LATER_MS, text("b")), item, text("z"));
  const others = OBSTACLE_KINDS.filter((each) => each !== kind);
  await expect(dkv.load(bytes, { skipped: others })).rejects.toThrow(message);
  await expect(dkv.load(bytes, { skipped: others, survey: new CopySurvey() })).rejects.toThrow(
    message,
  );
  const dry = await dkv.load(bytes, { skipped: OBSTACLE_KINDS, survey: new CopySurvey() });
  expect(dry.report.lines()).toEqual(["keys: 3", `skipped as ${kind}: 1`]);
  const { report } = await dkv.load(bytes, { skipped: OBSTACLE_KINDS });
  expect(report.lines()).toEqual(["keys: 3", `skipped as ${kind}: 1`]);
  expect(await names()).toEqual(["a", "b", "z"]);
});

test("opcode 243 is a module's data beside a key in Redis, and an import of slots in Valkey", async () => {
  const ofRedis = rdbOf(MAGIC, expiring(LATER_MS, [KEY_DATA, text("k")]));
  await expect(dkv.load(ofRedis)).rejects.toThrow(
    'key "k": data of a module beside the key, of the class AAAB',
  );
  await dkv.load(ofRedis, { skipped: ["modules"] });
  expect(await dkv.ask("PEXPIRETIME", "k")).toBe(LATER_MS);
  const ofValkey = rdbOf("VALKEY080", [243, string("job"), 1, 5, 9], text("k"));
  await expect(dkv.load(ofValkey)).rejects.toThrow("only some of their keys");
});

test("RESTORE names what dkv cannot hold, and judges a later version by its type", async () => {
  expect(await restore(7, MODULE, 14)).toStartWith(
    "-ERR dkv cannot hold a value of the module ReJSON-RL",
  );
  expect(await restore(28, ARRAY, 14)).toStartWith("-ERR dkv cannot hold an array");
  expect(await restore(24, 0, 80)).toStartWith("-ERR type 24 of RDB version 80 is unknown");
  expect(await restore(0, string("v"), 15)).toBe("OK");
});

test("errors of a file name the offset and the cause", async () => {
  const good = rdbOf(MAGIC, text("a"), keyOf(2, "s", 2, string("m"), string("n")));
  const changed = (at: number, byte: string) => Buffer.from(good).fill(byte, at, at + 1, "latin1");
  const cases: [Buffer, string][] = [
    [changed(0, "X"), "offset 0: this is no RDB file"],
    [changed(21, "w"), "offset 51: the checksum does not match"],
    [changed(22, "\x1d"), "offset 22: type 29 of RDB version 14 is unknown"],
    [changed(41, "m"), 'offset 42: the set of key "s" is malformed'],
    [changed(7, "0"), "offset 43: 8 bytes follow an end without a checksum"],
    [good.subarray(0, 38), 'offset 37: the file ends within the set of key "s"'],
  ];
  for (const [bytes, message] of cases)
    await expect(dkv.load(bytes)).rejects.toThrow(`/dump.rdb at ${message}`);
});

const LONG_LIST = rdbOf(
  MAGIC,
  keyOf(
    1,
    "k",
    length(20_000),
    range(20_000).map(() => string("e".repeat(50))),
  ),
);

/** Starts to load a long list, and calls `disturb` while the list is being built. */
function disturbed(server: LoadingServer, disturb: () => void, signal?: AbortSignal) {
  const file = fileOf(LONG_LIST);
  const read = file.read.bind(file);
  file.read = (into, position) => {
    if (position > LONG_LIST.length / 2) disturb();
    return read(into, position);
  };
  return server.load(LONG_LIST, { file, signal });
}

test("a signal ends a load within a large value", async () => {
  const controller = new AbortController();
  const abort = () => controller.abort(new Error("enough"));
  await expect(disturbed(dkv, abort, controller.signal)).rejects.toThrow("enough");
  expect(await names()).toEqual([]);
});

test("a load ends when the node changes its role", async () => {
  const { store } = dkv.server.context;
  await expect(disturbed(dkv, () => void store.suspend())).rejects.toBe(SUSPENDED);
  store.resume();
  expect(await names()).toEqual([]);
});

test("a load ends when the disk is full", async () => {
  const { fileSystem, server } = dkv;
  const { capacityBytes } = fileSystem;
  const fill = (): void => {
    dkv.minFreeBytes = capacityBytes;
    dkv.clock.isHurried = true;
    server.context.store.housekeeping.checkDisk();
  };
  await expect(disturbed(dkv, fill)).rejects.toThrow("the disk is nearly full");
  dkv.minFreeBytes = 0;
  dkv.clock.isHurried = false;
  server.context.store.housekeeping.checkDisk();
});

test("a load waits while the store is held", async () => {
  const { store } = dkv.server.context;
  const events: string[] = [];
  const hold = (): void => {
    if (events.length > 0) return;
    events.push("held");
    store.held.take();
    setTimeout(() => {
      events.push("released");
      store.held.release();
    }, 20);
  };
  await dkv.load(rdbOf(MAGIC, text("a")), { onProgress: hold });
  expect(events).toEqual(["held", "released"]);
  expect(await names()).toEqual(["a"]);
});

// This test comes last, so that `dkv check` compares the index of expiries with the fields.
test("a hash larger than the memory comes in, and its fields expire in their order", async () => {
  const fields = range(4000).map((index): Field => {
    const name = `field ${index}`.padEnd(index % 500 === 1 ? 3000 : 0, "n");
    return [
      name,
      `${index}`.padEnd(1600, "v"),
      index % 3 === 0 ? 0 : dkv.clock.nowMs + 1 + (index % 100),
    ];
  });
  const [magic, type, of] = EXPIRING_HASHES[2]!;
  const bytes = rdbOf(magic, keyOf(type, "k", of(fields)), text("z"));
  const progress: number[] = [];
  await dkv.load(bytes, { onProgress: (each) => progress.push(each.bytes) });
  expect(progress).toEqual(progress.toSorted((one, other) => one - other));
  expect(progress.at(-1)).toBe(bytes.length);
  expect(await dkv.ask("HPERSIST", "k", "FIELDS", "2", fields[1]![0], fields[2]![0])).toEqual([
    1, 1,
  ]);
  dkv.clock.nowMs += 50;
  const isLive = ([, , ms]: Field, index: number) => index < 3 || ms === 0 || ms > dkv.clock.nowMs;
  expect(await dkv.ask("HLEN", "k")).toBe(fields.filter(isLive).length);
  const some = fields.slice(3, 600);
  const someNames = some.map(([name]) => name);
  expect(await dkv.ask("HPEXPIRETIME", "k", "FIELDS", `${some.length}`, ...someNames)).toEqual(
    some.map((field) => (isLive(field, 3) ? field[2] || -1 : -2)),
  );
  expect(await dkv.ask("HGET", "k", "field 3999")).toBe(fields[3999]![1]);
});
