/** DUMP and RESTORE between dkv and redis-server 7.0, in both directions and in every encoding. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import * as fc from "fast-check";
import { DKV } from "../../support/dkv-program.ts";
import {
  askValue,
  encodeRequest,
  nextValue,
  RawConnection,
  type ReplyValue,
} from "../../support/raw-connection.ts";
import {
  AS_REDIS_70,
  redisCommand,
  type ServerProcess,
  startServer,
} from "../../support/server-process.ts";
import { length, payload, string, ziplist, zipmap } from "./old-encodings.ts";

const HAS_REDIS = Bun.which("redis-server") !== null;
const START_MS = 60_000;
const SEED = process.env["DKV_FUZZ_SEED"];

let servers: ServerProcess[] = [];
let dkv: RawConnection;
let redis: RawConnection;

beforeAll(async () => {
  if (!HAS_REDIS) return;
  servers = await Promise.all([
    startServer((port, dir) => [...DKV, "--port", `${port}`, "--dir", dir, ...AS_REDIS_70]),
    startServer(redisCommand),
  ]);
  dkv = await RawConnection.open(servers[0]!.port);
  redis = await RawConnection.open(servers[1]!.port);
}, START_MS);

afterAll(() => Promise.all(servers.map((server) => server.stop())));

const READS: Record<string, readonly string[]> = {
  string: ["GET", "k"],
  list: ["LRANGE", "k", "0", "-1"],
  set: ["SMEMBERS", "k"],
  zset: ["ZRANGE", "k", "0", "-1", "WITHSCORES"],
  hash: ["HGETALL", "k"],
};

/** What the key k holds, in an order that does not depend on the server. */
const contents = async (server: RawConnection): Promise<unknown> => {
  const type = String(await askValue(server, "TYPE", "k"));
  if (type === "none") return type;
  const value = (await askValue(server, ...READS[type]!)) as string | string[];
  if (type === "set") return [type, (value as string[]).sort()];
  if (type !== "hash") return [type, value];
  const pairs = (value as string[]).flatMap((name, i, all) =>
    i % 2 === 0 ? [[name, all[i + 1]!]] : [],
  );
  return [type, pairs.sort(([a], [b]) => (a! < b! ? -1 : 1))];
};

const restore = (server: RawConnection, bytes: string): Promise<ReplyValue> =>
  askValue(server, "RESTORE", "k", "0", bytes, "REPLACE");

/** Makes the value with `commands` in one server, and moves it to the other one. */
const expectTransfer = async (
  from: RawConnection,
  to: RawConnection,
  commands: readonly (readonly string[])[],
): Promise<void> => {
  await askValue(from, "DEL", "k");
  for (const words of commands) from.send(encodeRequest(words));
  for (const _ of commands) await nextValue(from);
  const dumped = String(await askValue(from, "DUMP", "k"));
  expect(await restore(to, dumped)).toBe("OK");
  expect(await contents(to)).toEqual(await contents(from));
};

const numbered = (count: number, of: (index: number) => string): string[] =>
  Array.from({ length: count }, (_, index) => of(index));

const INTEGERS = [
  "0",
  "12",
  "13",
  "127",
  "128",
  "-1",
  "-128",
  "-129",
  "4095",
  "4096",
  "-4096",
  "-4097",
  "32767",
];
const LONGER_INTEGERS = [
  "32768",
  "-32769",
  "8388607",
  "8388608",
  "-8388609",
  "2147483647",
  "2147483648",
];
const LONGEST_INTEGERS = [
  "-2147483649",
  "9007199254740993",
  "9223372036854775807",
  "-9223372036854775808",
];
const NUMBERS = [...INTEGERS, ...LONGER_INTEGERS, ...LONGEST_INTEGERS];
/** Some only look like integers. */
const TEXTS = ["", "a", "-0", "00", "+1", "9223372036854775808", "\0\r\n\xff", "abc".repeat(30)];
const SIZES = [
  63, 64, 127, 4095, 4096, 16_370, 16_379, 16_380, 16_381, 16_382, 16_383, 16_384, 70_000,
];
const LONG_TEXTS = SIZES.map((size) => "x".repeat(size));
const ELEMENTS = [...NUMBERS, ...TEXTS, ...LONG_TEXTS];
const SCORES = [
  "0",
  "-1.5",
  "inf",
  "-inf",
  "1e17",
  "3.0000000000000004",
  "1e-300",
  "9007199254740993",
];

const pairs = (names: readonly string[], values: readonly string[]): string[] =>
  names.flatMap((name, index) => [name, values[index % values.length]!]);

/** Few enough for a listpack, and too long for one page. */
const PADDED_NAMES = numbered(120, (index) => `${index}`.padEnd(index % 4 === 0 ? 0 : 64));

/** Each makes the key k. */
const VALUES: Record<string, string[][]> = {
  ...Object.fromEntries(
    ELEMENTS.map((text) => [`string ${text.slice(0, 20)} ${text.length}`, [["SET", "k", text]]]),
  ),
  HyperLogLog: [["PFADD", "k", ...numbered(2000, String)]],
  "short list": [["RPUSH", "k", ...NUMBERS, ...TEXTS]],
  "list of long elements": [["RPUSH", "k", ...ELEMENTS]],
  "long list": [["RPUSH", "k", ...numbered(20_000, (index) => `element ${index % 100}`)]],
  "set of short integers": [["SADD", "k", "5", "-7", "300"]],
  "set of integers": [["SADD", "k", "5", "-70000"]],
  "set of long integers": [["SADD", "k", ...NUMBERS]],
  "set of many integers": [["SADD", "k", ...numbered(600, String)]],
  "set of integers in pages": [
    ["SADD", "k", ...numbered(300, (index) => `${17e11 + 7919 * index}`)],
  ],
  "set of integers in pages, a few of them wide": [
    ["SADD", "k", ...numbered(480, (index) => `${100_000 - 419 * index}`), ...NUMBERS],
    ["SADD", "k", "-9223372036854775807", "9223372036854775806", "9007199254740992"],
  ],
  "set of integers that has shrunk in its pages": [
    ["SADD", "k", ...numbered(400, (index) => `${17e11 + index}`), "5", "-70000"],
    ["SREM", "k", ...numbered(250, (index) => `${17e11 + index}`)],
  ],
  "short hash in pages": [["HSET", "k", ...pairs(PADDED_NAMES, [...NUMBERS, "v".repeat(64)])]],
  "short sorted set in pages": [
    ["ZADD", "k", ...PADDED_NAMES.flatMap((name, index) => [SCORES[index % SCORES.length]!, name])],
  ],
  "set of texts": [["SADD", "k", ...TEXTS, ...NUMBERS]],
  "large set": [["SADD", "k", ...numbered(5000, (index) => `member ${index}`)]],
  "short hash": [["HSET", "k", ...pairs([...TEXTS.slice(0, 7), ...NUMBERS], [...NUMBERS, "b"])]],
  "hash with a long value": [["HSET", "k", ...pairs(["a", "b", "c", "1"], ["x".repeat(100), "5"])]],
  "large hash": [
    [
      "HSET",
      "k",
      ...pairs(
        numbered(5000, (index) => `field ${index}`),
        [...TEXTS, ...NUMBERS, "x".repeat(5000)],
      ),
    ],
  ],
  "short sorted set": [["ZADD", "k", ...pairs(SCORES, ["a", "b", "17", "", "c", "d", "e", "f"])]],
  "sorted set with a long member": [["ZADD", "k", "1", "a", "2.5", "b".repeat(100), "inf", "c"]],
  "large sorted set": [["ZADD", "k", ...numbered(6000, (index) => `${(index * 7) % 1000}.5`)]],
};

const SETTINGS: string[][] = [
  ["rdbcompression", "yes"],
  ["rdbcompression", "no"],
  ["rdbcompression", "yes", "list-max-listpack-size", "3", "list-compress-depth", "1"],
  [
    "hash-max-listpack-entries",
    "0",
    "zset-max-listpack-entries",
    "0",
    "set-max-intset-entries",
    "0",
  ],
  [
    "hash-max-listpack-value",
    "100000",
    "zset-max-listpack-value",
    "100000",
    "list-max-listpack-size",
    "-5",
  ],
];

test.skipIf(!HAS_REDIS)("dkv restores what redis-server dumps", async () => {
  for (const setting of SETTINGS) {
    expect(await askValue(redis, "CONFIG", "SET", ...setting)).toBe("OK");
    for (const commands of Object.values(VALUES)) await expectTransfer(redis, dkv, commands);
  }
  const defaults =
    "hash-max-listpack-entries 128 zset-max-listpack-entries 128 set-max-intset-entries 512 hash-max-listpack-value 64 zset-max-listpack-value 64 list-max-listpack-size -2 list-compress-depth 0";
  expect(await askValue(redis, "CONFIG", "SET", ...defaults.split(" "))).toBe("OK");
});

test.skipIf(!HAS_REDIS)("redis-server restores what dkv dumps", async () => {
  for (const commands of Object.values(VALUES)) await expectTransfer(dkv, redis, commands);
});

test.skipIf(!HAS_REDIS)(
  "small encodings that are stored in pages pass the checks of both servers",
  async () => {
    await askValue(redis, "CONFIG", "SET", "sanitize-dump-payload", "yes");
    for (const [name, commands] of Object.entries(VALUES)) {
      if (!name.includes("pages")) continue;
      await expectTransfer(dkv, redis, commands);
      const encoding = name.startsWith("set") ? "intset" : "listpack";
      for (const server of [dkv, redis])
        expect([name, await askValue(server, "OBJECT", "ENCODING", "k")]).toEqual([name, encoding]);
      await expectTransfer(dkv, dkv, commands);
      expect(await contents(dkv)).toEqual(await contents(redis));
    }
    await askValue(redis, "CONFIG", "SET", "sanitize-dump-payload", "no");
  },
);

test.skipIf(!HAS_REDIS).each([1, 100])(
  "DUMP of a hash whose values of %d bytes have all expired is nil before the sweep",
  async (bytes) => {
    const commands = [
      ["DEL", "k"],
      ["HSETEX", "k", "PX", "50", "FIELDS", "1", "field", "v".repeat(bytes)],
      ["CLIENT", "PAUSE", "60000", "WRITE"],
    ];
    dkv.send(Buffer.concat([["MULTI"], ...commands, ["EXEC"]].map(encodeRequest)));
    for (let i = 0; i < commands.length + 2; i++) await nextValue(dkv);
    while ((await askValue(dkv, "HLEN", "k")) !== 0) await Bun.sleep(10);
    const replies = [await askValue(dkv, "EXISTS", "k"), await askValue(dkv, "DUMP", "k")];
    await askValue(dkv, "CLIENT", "UNPAUSE");
    expect(replies).toEqual([1, null]);
  },
);

test.skipIf(!HAS_REDIS)(
  "DUMP has the bytes of redis-server without compression, where order is defined",
  async () => {
    await askValue(redis, "CONFIG", "SET", "rdbcompression", "no");
    const hashTables = [
      "set of many integers",
      "set of texts",
      "large set",
      "hash with a long value",
      "short hash in pages",
      "large hash",
    ];
    for (const [name, commands] of Object.entries(VALUES)) {
      if (hashTables.includes(name)) continue;
      const [ours, theirs] = await Promise.all(
        [dkv, redis].map(async (server) => {
          await askValue(server, "DEL", "k");
          for (const words of commands) await askValue(server, ...words);
          return Buffer.from(String(await askValue(server, "DUMP", "k")), "latin1").toString("hex");
        }),
      );
      expect([name, ours]).toEqual([name, theirs]);
    }
  },
);

const ZIPLIST = [
  ...NUMBERS.map(BigInt),
  "",
  "a",
  "b".repeat(63),
  "c".repeat(64),
  "d".repeat(300),
  "e".repeat(20_000),
];
const FIELDS = ["a", "b".repeat(10), "c", -5, "d", "e".repeat(300), 17, 12];

/** Redis 7.0 reads these and writes none of them. */
const OLD: Record<string, Buffer> = {
  "list of elements": payload(1, [length(3), string("a"), string("12"), string("")]),
  ziplist: payload(10, [string(ziplist(ZIPLIST))]),
  ziplists: payload(
    14,
    [length(3), string(ziplist(ZIPLIST)), string(ziplist([1])), string(ziplist(["a"]))],
    7,
  ),
  "sorted set with texts": payload(3, [
    length(4),
    string("a"),
    Buffer.from("\x031.5"),
    string("b"),
    Buffer.from([255]),
    string("c"),
    Buffer.from([254]),
    string("d"),
    Buffer.from("\x0517e-1"),
  ]),
  "sorted set in a ziplist": payload(12, [
    string(ziplist(["a", "-inf", "b", -3, "c", "2.5", 7, 3])),
  ]),
  "hash in a ziplist": payload(13, [string(ziplist(FIELDS))]),
  zipmap: payload(9, [
    string(
      zipmap(
        [
          ["a", "b"],
          ["c", "d".repeat(300)],
          ["e".repeat(254), ""],
        ],
        0,
      ),
    ),
  ]),
  "zipmap with unused bytes": payload(9, [
    string(
      zipmap(
        [
          ["a", "b"],
          ["c", "d"],
        ],
        3,
      ),
    ),
  ]),
  "list with a part of one element": payload(
    18,
    [length(2), length(1), string("a"), length(1), string("7")],
    10,
  ),
};

test.skipIf(!HAS_REDIS)(
  "payloads of older versions give what they give in redis-server",
  async () => {
    for (const [name, bytes] of Object.entries(OLD)) {
      const text = bytes.toString("latin1");
      expect([name, await restore(redis, text)]).toEqual([name, "OK"]);
      expect([name, await restore(dkv, text)]).toEqual([name, "OK"]);
      expect([name, await contents(dkv)]).toEqual([name, await contents(redis)]);
    }
  },
);

const MEGABYTE = 1 << 20;

test.skipIf(!HAS_REDIS)("long strings go from server to server, compressed or not", async () => {
  await askValue(redis, "CONFIG", "SET", "rdbcompression", "yes");
  const noise = Buffer.from(
    numbered(MEGABYTE, (index) => `${Math.imul(index, 0x9e3779b1)}`).join(""),
  );
  for (const value of ["x".repeat(20 * MEGABYTE), noise.toString("latin1")]) {
    await expectTransfer(redis, dkv, [["SET", "k", value]]);
    await expectTransfer(dkv, redis, [["SET", "k", value]]);
    await expectTransfer(dkv, dkv, [["SET", "k", value]]);
    dkv.send(encodeRequest(["MULTI"]));
    dkv.send(encodeRequest(["APPEND", "k", "y"]));
    dkv.send(encodeRequest(["DUMP", "k"]));
    expect(await askValue(dkv, "EXEC")).toBe("OK");
    for (let i = 0; i < 2; i++) expect(await nextValue(dkv)).toBe("QUEUED");
    const [length, dumped] = (await nextValue(dkv)) as [number, string];
    expect(length).toBe(value.length + 1);
    expect(await restore(redis, dumped)).toBe("OK");
    expect((await askValue(redis, "GET", "k")) === `${value}y`).toBe(true);
  }
});

test.skipIf(!HAS_REDIS)("a payload that means more than a value may be is refused", async () => {
  await askValue(redis, "CONFIG", "SET", "rdbcompression", "yes");
  await askValue(dkv, "CONFIG", "SET", "proto-max-bulk-len", "1mb");
  await askValue(redis, "SET", "k", "x".repeat(2 * MEGABYTE));
  const dumped = String(await askValue(redis, "DUMP", "k"));
  expect(await restore(dkv, dumped)).toBe(
    "-ERR string exceeds maximum allowed size (proto-max-bulk-len)",
  );
  await askValue(dkv, "CONFIG", "SET", "proto-max-bulk-len", "512mb");
});

test.skipIf(!HAS_REDIS)("a short payload with a million elements is restored", async () => {
  await askValue(redis, "CONFIG", "SET", "rdbcompression", "yes");
  await askValue(redis, "DEL", "k");
  const elements = Array.from({ length: 100_000 }, () => "a");
  for (let i = 0; i < 11; i++) await askValue(redis, "RPUSH", "k", ...elements);
  const dumped = String(await askValue(redis, "DUMP", "k"));
  expect(dumped.length).toBeLessThan(100_000);
  expect(await restore(dkv, dumped)).toBe("OK");
  expect(await askValue(dkv, "LLEN", "k")).toBe(1_100_000);
});

const text = fc.oneof(
  fc.string({ unit: fc.nat(255).map((code) => String.fromCharCode(code)), maxLength: 80 }),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(String),
  fc.integer({ min: -5000, max: 5000 }).map(String),
  fc.tuple(fc.string({ maxLength: 3 }), fc.nat(300)).map(([part, times]) => part.repeat(times)),
);
const texts = fc.array(text, { minLength: 1, maxLength: 200 });
const score = fc
  .double({ noNaN: true })
  .map((value) => (Number.isFinite(value) ? `${value}` : value > 0 ? "inf" : "-inf"));
const anyValue: fc.Arbitrary<string[]> = fc.oneof(
  text.map((value) => ["SET", "k", value]),
  texts.map((values) => ["RPUSH", "k", ...values]),
  texts.map((values) => ["SADD", "k", ...values]),
  fc
    .array(fc.tuple(text, text), { minLength: 1, maxLength: 150 })
    .map((all) => ["HSET", "k", ...all.flat()]),
  fc
    .array(fc.tuple(score, text), { minLength: 1, maxLength: 150 })
    .map((all) => ["ZADD", "k", ...all.flat()]),
);

test.skipIf(!HAS_REDIS)("random values go from server to server and back", async () => {
  await askValue(redis, "CONFIG", "SET", "rdbcompression", "yes");
  await fc.assert(
    fc.property(anyValue, async (command) => {
      await expectTransfer(redis, dkv, [command]);
      await expectTransfer(dkv, redis, [command]);
      const dumped = String(await askValue(redis, "DUMP", "k"));
      expect(await restore(dkv, dumped)).toBe("OK");
      expect(await contents(dkv)).toEqual(await contents(redis));
    }),
    {
      numRuns: Number(process.env["DKV_FUZZ_RUNS"] ?? 60),
      ...(SEED === undefined ? {} : { seed: Number(SEED) }),
    },
  );
});

test.skipIf(!HAS_REDIS)("a list, set, hash or sorted set without elements is refused", async () => {
  for (const rdbType of [1, 2, 4, 5]) {
    const empty = payload(rdbType, [length(0)]).toString("latin1");
    for (const server of [redis, dkv])
      expect(await restore(server, empty)).toBe("-ERR Bad data format");
  }
});
