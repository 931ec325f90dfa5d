/** Scripts on a server by itself: the language, limits, long scripts, and what a crash leaves. */

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import golden from "../../golden/lua-snippets.json" with { type: "json" };
import { until } from "../../support/dkv-cluster.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import {
  askText,
  askValue,
  encodeRequest,
  nextValue,
  RawConnection,
} from "../../support/raw-connection.ts";
import { AS_REDIS_70 } from "../../support/server-process.ts";

/** Takes so long that a script goes on in slices, and a slice ends. */
const SPIN =
  "do local function now() local t=redis.call('time') return t[1]*1e3+t[2]/1e3 end local start=now() repeat until now()>start+25 end";

let server: ManagedDkv;
let client: RawConnection;
let other: RawConnection;
const ask = (...words: string[]) => askValue(client, ...words);
const evaluate = (script: string, ...args: string[]) => ask("EVAL", script, "0", ...args);
const textOf = (script: string) => askText(client, "EVAL", script, "0");

async function connect(): Promise<void> {
  client = await RawConnection.open(server.port);
  other = await RawConnection.open(server.port);
}

beforeAll(async () => {
  server = await ManagedDkv.start([
    "--maxmemory",
    "256mb",
    "--engine-segment-bytes",
    "1mb",
    ...AS_REDIS_70,
  ]);
  await connect();
});
afterAll(() => server.dispose());

test("snippets of Lua answer what redis-server 7.0.15 has answered", async () => {
  for (const { snippet, reply } of golden.snippets) {
    client.send(
      encodeRequest([
        "EVAL",
        Buffer.from(golden.before + snippet + golden.after).toString("latin1"),
        "0",
      ]),
    );
    expect(Buffer.from((await client.reply())!).toString("latin1"), snippet).toBe(reply);
  }
});

describe("a script ends with an error, and the next one runs", () => {
  const DOUBLED = "local t={('x'):rep(1000)} for i=1,100 do t={t,t} end";
  test.each([
    ["return ('x'):rep(2e9)", "not enough memory"],
    ["local s='x' while true do s=s..s end", "not enough memory"],
    ["local t={} for i=1,1e8 do t[i]=i end", "not enough memory"],
    ["local t while true do t={t} end", "not enough memory"],
    ["local function f() return 1+f() end f()", "stack overflow"],
    ["local function f() ('x'):gsub('.',f) end f()", "stack overflow"],
    ["local function f() coroutine.wrap(f)() end f()", "stack overflow"],
    ["assert(loadstring(('('):rep(1e5)))", "too many syntax levels"],
    ["return ('a'):rep(1e5):find(('a?'):rep(1e5))", "pattern too complex"],
    ["return unpack({},-2^31,2^31-1)", "too many results"],
    ["return unpack({1},-2^31)", "too many results"],
    ["local j=cjson.new() j.decode_max_depth(1e9) j.decode(('['):rep(1e6))", "too many nested"],
    ["cmsgpack.unpack(('\\145'):rep(1e6))", "stack overflow"],
    ["cmsgpack.unpack('\\221\\255\\255\\255\\255')", "Missing bytes"],
    [
      "local code=string.dump(function() end) assert(load(function() return code end))",
      "unexpected symbol",
    ],
    ["error({})", "unknown error"],
    [`${DOUBLED} return t`, "return it in parts"],
    [`${DOUBLED} cjson.encode(t)`, "not enough memory"],
    ["for i=1,1e9 do redis.call('set','never'..i,('x'):rep(999)) end", "divide its work"],
  ])("%s", async (script, error) => {
    expect(await textOf(script)).toMatch(new RegExp(`^-(ERR|OOM) .*${error}`));
    expect(await evaluate("return redis.call('exists','never1')")).toBe(0);
  });
});

describe("SCRIPT KILL ends a script and drops its writes", () => {
  test.each([
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "while true do xpcall(bit.bor, function() while true do end end) end",
    "table.sort({1,2}, function() while true do end end)",
    "string.gsub('x', '.', function() while true do end end)",
    "local function f() for i=1,2 do coroutine.resume(coroutine.create(f)) end end f()",
    "string.find(('a'):rep(60), ('a?'):rep(60)..'b')",
    "string.find(('a'):rep(4e6), ('a'):rep(2e6)..'b', 1, true)",
    "load(function() return ' ' end)",
    "local t={('x'):rep(1e6)} while true do cjson.encode(t) end",
    "string.find(('('):rep(4e6), '%b()')",
    "while true do redis.pcall('get','k') end",
    "local k=('k'):rep(9999) while true do redis.call('del',k) end",
  ])("%s", async (script) => {
    const reply = textOf(`redis.call('set','killed',1) ${script}`);
    await until(
      "the script is killed",
      async () => (await askText(other, "SCRIPT", "KILL")) === "+OK",
    );
    expect(await reply).toStartWith("-ERR Script killed by user with SCRIPT KILL...");
    expect(await evaluate("return redis.call('exists','killed')")).toBe(0);
  });
});

test("clients get BUSY after busy-reply-threshold, and FUNCTION KILL ends a function", async () => {
  await ask(
    "FUNCTION",
    "LOAD",
    "#!lua name=endless\nredis.register_function('spin', function() while true do end end)",
  );
  await ask("CONFIG", "SET", "lua-time-limit", "1");
  const reply = askText(client, "FCALL", "spin", "0");
  await until("BUSY", async () => (await askText(other, "PING")).startsWith("-BUSY"));
  expect(await askText(other, "SCRIPT", "KILL")).toContain("only call FUNCTION KILL");
  expect(await askText(other, "FUNCTION", "STATS")).toContain("spin");
  expect(await askText(other, "FUNCTION", "KILL")).toBe("+OK");
  expect(await reply).toEndWith("script: spin, on @user_function:2.");
  expect(await ask("CONFIG", "SET", "busy-reply-threshold", "0")).toBe("OK");
});

describe("a long script", () => {
  test("writes what it has seen itself write: random choices, ids, other databases, and keys that expire", async () => {
    const [popped, id, brief] = (await evaluate(`
      for i=1,100 do redis.call('sadd','set',i) end
      local popped, id = redis.call('spop','set',50), redis.call('xadd','stream','*','f','v')
      redis.call('select',2) redis.call('set','brief','alive','px',1) ${SPIN}
      redis.call('incr','once') ${SPIN}
      return {popped, id, redis.call('get','brief')}`)) as [string[], string, string];
    expect(brief).toBe("alive");
    expect(await ask("SMISMEMBER", "set", ...popped)).toEqual(Array(50).fill(0));
    expect(await ask("XRANGE", "stream", "-", "+")).toEqual([[id, ["f", "v"]]]);
    expect(await ask("GET", "once")).toBeNull();
    expect(await evaluate("redis.call('select',2) return redis.call('get','once')")).toBe("1");
  });

  test("keeps its writes if it fails, and publishes, counts and wakes once", async () => {
    const blocked = askValue(other, "BLPOP", "jobs", "0");
    const subscriber = await RawConnection.open(server.port);
    await askValue(subscriber, "SUBSCRIBE", "news");
    await ask("CONFIG", "RESETSTAT");
    expect(
      await textOf(
        `redis.call('publish','news','first') redis.call('lpush','jobs','a') ${SPIN} redis.call('lpush','jobs','b') error('late')`,
      ),
    ).toContain("late");
    await ask("PUBLISH", "news", "second");
    expect(await blocked).toEqual(["jobs", "b"]);
    for (const text of ["first", "second"])
      expect(await nextValue(subscriber)).toEqual(["message", "news", text]);
    expect(await ask("INFO", "commandstats")).toContain("cmdstat_lpush:calls=2,");
    expect(await askText(client, "SLOWLOG", "GET")).toContain("news");
    subscriber.close();
  });

  test("sees the commands before it in its transaction, whose watch it does not break", async () => {
    await ask("WATCH", "n");
    await ask("MULTI");
    await ask("INCR", "n");
    await evaluate("return redis.call('set','micros',redis.call('time')[2])");
    await evaluate(
      `local seen=redis.call('get','micros') ${SPIN} return {seen, redis.call('incr','n')}`,
    );
    await evaluate(`${SPIN} return redis.call('incr','n')`);
    await ask("INCR", "n");
    expect(await ask("EXEC")).toEqual([1, "OK", [await ask("GET", "micros"), 2], 3, 4]);
  });

  test("loses no update of commands, short scripts and other long ones", async () => {
    const add = (pause: string) => [
      "EVAL",
      `local n=redis.call('get','sum') or 0 ${pause} redis.call('set','sum',n+1)`,
      "0",
    ];
    let count = 0;
    let longCount = 0;
    await Promise.all(
      [add(SPIN), add(SPIN), add(""), ["INCR", "sum"]].map(async (words, index) => {
        const connection = await RawConnection.open(server.port);
        for (; longCount < 4; count++, longCount += index < 2 ? 1 : 0)
          await askValue(connection, ...words);
        connection.close();
      }),
    );
    expect(await ask("GET", "sum")).toBe(`${count}`);
  });
});

test.each([
  ["short", ""],
  ["long", SPIN],
])("a %s script reads and writes values that are larger than a segment", async (name, pause) => {
  const value = name.repeat(400_000);
  await ask("SET", "large", value);
  const script = `local v=redis.call('get','large') ${pause} redis.call('set','copy',v..'!') ${pause} return v==ARGV[1] and redis.call('get','copy')`;
  expect((await evaluate(script, value)) === `${value}!`).toBe(true);
  expect((await ask("GET", "copy")) === `${value}!`).toBe(true);
});

test("a script that meets the end of a segment counts once, although pcall is around its write", async () => {
  const script =
    "local n=redis.call('incr','runs') return pcall(redis.call,'set','filler',ARGV[1]) and n";
  for (let run = 1; run <= 60; run++) expect(await evaluate(script, "x".repeat(50_000))).toBe(run);
});

test("names of JavaScript's own properties are plain text", async () => {
  expect(
    await evaluate("return cjson.encode(cjson.decode(ARGV[1]))", '{"__proto__":{"constructor":1}}'),
  ).toBe('{"__proto__":{"constructor":1}}');
  expect(await askText(client, "FCALL", "constructor", "0")).toBe("-ERR Function not found");
});

test("the cache drops scripts of EVAL that are not used, and keeps those of SCRIPT LOAD", async () => {
  const names = ["return 'loaded'", "return 'used'", "return 0"].map((text) =>
    Bun.SHA1.hash(text, "hex"),
  );
  await ask("SCRIPT", "LOAD", "return 'loaded'");
  await evaluate("return 'used'");
  const requests = Array.from({ length: 1200 }, (_, i) =>
    i % 100 === 1 ? ["EVALSHA", names[1]!, "0"] : ["EVAL", `return ${i}`, "0"],
  );
  client.send(Buffer.concat(requests.map(encodeRequest)));
  for (const _ of requests) await client.reply();
  expect(await ask("SCRIPT", "EXISTS", ...names)).toEqual([1, 1, 0]);
});

test("MONITOR shows a script and then its commands", async () => {
  await askValue(other, "MONITOR");
  await evaluate("redis.call('echo',1)");
  expect(await nextValue(other)).toContain('"EVAL"');
  expect(await nextValue(other)).toEndWith('[0 lua] "echo" "1"');
});

test("functions and the writes of scripts survive a crash, but nothing of a script that still runs", async () => {
  await ask(
    "FUNCTION",
    "LOAD",
    `#!lua name=kept\n--${"\xe9".repeat(40_000)}\nredis.register_function('count', function() return redis.call('incr','calls') end)`,
  );
  expect(await ask("FCALL", "count", "0")).toBe(1);
  const dump = await ask("FUNCTION", "DUMP");
  const endless = "for i=1,5000 do redis.call('incr','calls') end while true do end";
  client.send(encodeRequest(["EVAL", endless, "0"]));
  const admin = await RawConnection.open(server.port);
  await askValue(admin, "CONFIG", "SET", "busy-reply-threshold", "300");
  await until("BUSY", async () => (await askText(admin, "PING")).startsWith("-BUSY"));
  await server.kill();
  await server.restart();
  await connect();
  expect(await ask("FCALL", "count", "0")).toBe(2);
  expect(await ask("FUNCTION", "DUMP")).toBe(dump);
});
