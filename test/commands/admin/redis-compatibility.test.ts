/** What the golden scripts of the newer servers cannot show: states that take time, and very long requests. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { WHOLE_ARGUMENTS_MAX } from "../../../src/execution/command-parts.ts";
import { until } from "../../support/dkv-cluster.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { askValue, encodeRequest, nextValue, RawConnection } from "../../support/raw-connection.ts";
import { START_TIMEOUT_MS } from "../../support/server-process.ts";

let dkv: ManagedDkv;
let connection: RawConnection;
const ask = (...words: string[]) => askValue(connection, ...words);
const info = async (field: string) =>
  new RegExp(`^${field}:(.*)\r`, "m").exec(`${await ask("INFO")}`)?.[1];

beforeAll(async () => {
  dkv = await ManagedDkv.start(["--redis-compatibility", "7.4", "--appendfsync", "no"]);
  connection = await RawConnection.open(dkv.port);
}, START_TIMEOUT_MS);
afterAll(() => dkv?.dispose());

test("INFO counts the fields that have expired, also those that take their key along", async () => {
  await ask("HSET", "stays", "kept", "1");
  for (const key of ["stays", "goes"])
    await ask("HSETEX", key, "PX", "1", "FIELDS", "2", "a", "1", "b", "2");
  await until("four fields have expired", async () => (await info("expired_subkeys")) === "4");
});

test("INFO counts the keys that clients wait for, and CLIENT KILL MAXAGE ends a client once it is old enough", async () => {
  const waiting = await RawConnection.open(dkv.port);
  waiting.send(encodeRequest(["BLPOP", "x", "y", "0"]));
  await until("the client waits", async () => (await info("total_blocking_keys")) === "2");
  expect(await ask("CLIENT", "KILL", "MAXAGE", "3600")).toBe(0);
  await until("it is killed", async () => (await ask("CLIENT", "KILL", "MAXAGE", "1")) !== 0);
  await until("no client waits", async () => (await info("total_blocking_keys")) === "0");
  waiting.close();
});

test("HSETEX NX with more fields than run whole sets them all", async () => {
  const count = WHOLE_ARGUMENTS_MAX / 2;
  const pairs = Array.from({ length: count }, (_, index) => [`${index}`, "v"]).flat();
  expect(await ask("HSETEX", "long", "NX", "FIELDS", `${count}`, ...pairs)).toBe(1);
  expect(await ask("HLEN", "long")).toBe(count);
});

test.each([
  ["COMMAND DOCS XADD", /IDMPAUTO,.*IDMP,/],
  ["COMMAND LIST FILTERBY MODULE vectorset", /vadd/],
  ["MODULE LIST", /vectorset,ver,1,/],
  ["HELLO", /vectorset,ver,1,/],
  ["INFO modules", /vectorset,ver=1,/],
])("%s shows %p only with redis-compatibility 8", async (line, pattern) => {
  for (const release of ["7.0", "8", "7.4"]) {
    await ask("CONFIG", "SET", "redis-compatibility", release);
    expect(pattern.test(`${await ask(...line.split(" "))}`)).toBe(release === "8");
  }
});

test("CONFIG SET changes the version in INFO and in Lua", async () => {
  const versions = async () => [
    await info("redis_version"),
    await ask("EVAL", "return redis.REDIS_VERSION", "0"),
  ];
  expect(await versions()).toEqual(["7.4.0", "7.4.0"]);
  await ask("CONFIG", "SET", "redis-compatibility", "8");
  expect(await versions()).toEqual(["8.6.0", "8.6.0"]);
  await ask("CONFIG", "SET", "redis-compatibility", "7.0");
  expect(await versions()).toEqual(["7.0.15", "7.0.15"]);
  expect(await info("expired_subkeys")).toBeUndefined();
});

test("cjson keeps empty arrays with decode_array_with_array_mt", async () => {
  const script = `local json = cjson.new()
    local before = json.encode(json.decode(ARGV[1]))
    json.decode_array_with_array_mt(true)
    local value = json.decode(ARGV[1])
    collectgarbage()
    return {before, json.encode(value), json.encode(setmetatable({1, a = 2}, getmetatable(value)))}`;
  expect(await ask("EVAL", script, "0", "[[],{},[1]]")).toEqual([
    "[{},{},[1]]",
    "[[],{},[1]]",
    "[1]",
  ]);
});

/** Commands, each with the messages that Redis 8.8 publishes for it. */
const EVENTS_OF_REDIS_8 = [
  ["CONFIG SET notify-keyspace-events AEnoc", ""],
  ["SET a 1", "new a, set a"],
  ["SET a 2 EX 100", "overwritten a, set a, expire a"],
  ["SETEX a 100 1", "overwritten a, set a, expire a"],
  ["GETSET a 1", "overwritten a, set a"],
  ["INCR a", "incrby a"],
  ["INCRBYFLOAT a 1", "incrbyfloat a"],
  ["APPEND a 1", "append a"],
  ["SADD s 1", "new s, sadd s"],
  ["ZADD z 1 a", "new z, zadd z"],
  ["SADD b 1", "new b, sadd b"],
  [
    "MSET a 1 b 2 b 3 n 1 n 2",
    "overwritten a, set a, overwritten b, type_changed b, set b, overwritten b, set b, new n, set n, overwritten n, set n",
  ],
  ["MSETEX 1 a 1 EX 100", "overwritten a, expire a, set a"],
  ["SUNIONSTORE a s", "overwritten a, type_changed a, sunionstore a"],
  ["SUNIONSTORE a s", "overwritten a, sunionstore a"],
  ["ZUNIONSTORE a 1 z", "overwritten a, type_changed a, zunionstore a"],
  ["SORT s STORE a", "overwritten a, type_changed a, sortstore a"],
  ["BITOP NOT a b", "overwritten a, type_changed a, set a"],
  ["COPY s a REPLACE", "new a, copy_to a, overwritten a, type_changed a"],
  ["RENAME b a", "new a, rename_from b, rename_to a, overwritten a, type_changed a"],
  ["RENAME n a", "new a, rename_from n, rename_to a, overwritten a"],
  ["SINTERSTORE a no", "del a"],
  ["SET a 1", "new a, set a"],
  ["XADD x IDMP p i * a b", "new x, xadd x"],
  ["XADD x IDMP p i * a b", ""],
  ["XCFGSET x IDMP-MAXSIZE 3", ""],
  ["CONFIG SET notify-keyspace-events ASTIV", ""],
  [
    "HSET h a 1 bb 2",
    "h hset|1:a,2:bb, __subkeyevent@0__:hset 1:h|1:a,2:bb, __subkeyspaceitem@0__:h\na hset, __subkeyspaceitem@0__:h\nbb hset, __subkeyspaceevent@0__:hset|h 1:a,2:bb",
  ],
  ["CONFIG SET notify-keyspace-events AS", ""],
  ["HSET h a 1 a 2 c 3 d 4 e 5 f 6 g 7", "h hset|1:a,1:a,1:c,1:d,1:e,1:f,1:g"],
  ["HSETNX h i 1", "h hset|1:i"],
  ["HINCRBY h a 1", "h hincrby|1:a"],
  ["HDEL h a no a", "h hdel|1:a"],
  ["HEXPIRE h 100 FIELDS 2 c no", "h hexpire|1:c"],
  ["HPERSIST h FIELDS 2 c d", "h hpersist|1:c"],
  ["HEXPIRE h 0 FIELDS 2 c no", "h hdel|1:c"],
  ["HGETDEL h FIELDS 2 d no", "h hdel|1:d"],
  ["HGETEX h EX 100 FIELDS 2 e no", "h hexpire|1:e"],
  ["HSETEX h PXAT 1 FIELDS 1 x 1", "h hset|1:x, h hdel|1:x"],
] as const;

test("the events of overwritten keys and of fields are those of Redis 8.8", async () => {
  const listener = await RawConnection.open(dkv.port);
  await askValue(listener, "PSUBSCRIBE", "*");
  const next = async () => {
    const [, , channel, text] = (await nextValue(listener)) as string[];
    return `${channel} ${text}`.replace(/^__(keyevent|subkeyspace)@0__:/, "");
  };
  for (const [line, events] of EVENTS_OF_REDIS_8) {
    await ask(...line.split(" "));
    await ask("PUBLISH", "the", "end");
    const heard: string[] = [];
    for (let event = await next(); event !== "the end"; event = await next()) heard.push(event);
    expect(heard.join(", "), line).toBe(events);
  }
  for (const key of ["h", "whole"]) {
    await ask("HSETEX", key, "PX", "20", "FIELDS", "1", "f", "v");
    for (const name of ["hset", "hexpire", "hexpired"])
      expect(await next()).toBe(`${key} ${name}|1:f`);
  }
  listener.close();
});
