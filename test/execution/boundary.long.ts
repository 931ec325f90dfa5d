/** What clients and operators see of an unexpected error, on a real server. generated/failing-calls.long.ts has every command. */
import { afterEach, expect, test } from "bun:test";
import { askAll, until } from "../support/dkv-cluster.ts";
import { FailingServer, INTERNAL_ERROR } from "../support/failing-server.ts";
import { freePort } from "../support/ports.ts";
import { askValue, encodeRequest, nextValue, RawConnection } from "../support/raw-connection.ts";

let server: FailingServer;
afterEach(() => server.stop());

const ask = (...requests: (readonly string[])[]) => askAll(server.process.port, requests);
const fields = (count: number) => Array.from({ length: count }, (_, at) => `f${at}`);
const hset = (key: string, count: number) => [
  "HSET",
  key,
  ...fields(count).flatMap((name) => [name, "v"]),
];

async function infoField(name: string): Promise<number> {
  const [info] = await ask(["INFO", "everything"]);
  return Number(new RegExp(`^${name}:(\\d+)`, "m").exec(`${info}`)![1]);
}

test("an error is answered, counted in INFO and the metrics, and logged once with its command and key", async () => {
  const port = freePort();
  server = await new FailingServer().start(["--http-port", `${port}`]);
  const key = 'k"\n';
  const reads = Array.from({ length: 3 }, () => ["HGET", key, "f1"]);
  const replies = await ask(
    ["SELECT", "2"],
    hset(key, 2000),
    reads[0]!,
    ["ECHO", `poison:${key}`],
    ...reads,
    ["DEL", key],
    ["HGET", key, "f1"],
  );
  expect(replies.slice(4)).toEqual([INTERNAL_ERROR, INTERNAL_ERROR, INTERNAL_ERROR, 1, null]);
  expect(server.errorLines).toMatchObject([{ work: "hget", database: 2, key: "k\\x22\\x0a" }]);
  expect(await infoField("internal_errors")).toBe(3);
  const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  expect(metrics).toContain("\ndkv_internal_errors_total 3\n");
});

test("the log names the key of the call in a script, and of a job", async () => {
  server = await new FailingServer().start();
  const script = "redis.call('SET', 'other', 1) return redis.pcall('HGET', 'h', 'f1')";
  const replies = await ask(
    hset("h", 5000),
    ["ECHO", "poison:h"],
    ["EVAL", script, "0"],
    ["HGETALL", "h"],
    ["EXISTS", "other"],
    ["EVAL", "return 7", "0"],
  );
  expect(replies.slice(2)).toEqual([INTERNAL_ERROR, INTERNAL_ERROR, 0, 7]);
  expect(server.errorLines).toMatchObject([
    { work: "hget", key: "h" },
    { work: "hgetall", key: "h" },
  ]);
});

test("a long script that meets an error leaves nothing, and the next one runs", async () => {
  server = await new FailingServer().start();
  const long =
    "redis.call('SET', 'other', 1) for i = 1, 2e7 do end return redis.call('HGET', 'h', 'f1')";
  const replies = await ask(
    hset("h", 2000),
    ["ECHO", "poison:h"],
    ["EVAL", long, "0"],
    ["EXISTS", "other"],
    ["ECHO", "cure"],
    ["EVAL", long, "0"],
  );
  expect(replies.slice(2)).toEqual([INTERNAL_ERROR, 0, "cure", "v"]);
  expect(await infoField("internal_errors")).toBe(1);
});

test("a failed transaction publishes nothing and ends, and its connection continues", async () => {
  server = await new FailingServer().start(["--notify-keyspace-events", "KEA"]);
  const subscriber = await RawConnection.open(server.process.port);
  await askValue(subscriber, "PSUBSCRIBE", "*");
  const script = "redis.call('PUBLISH', 'c', 'early')";
  const replies = await ask(
    ["ECHO", "handler:incr"],
    ["MULTI"],
    ["SET", "a", "1"],
    ["EVAL", script, "0"],
    ["INCR", "a"],
    ["EXEC"],
    ["GET", "a"],
    ["PUBLISH", "c", "late"],
  );
  expect(replies.slice(5)).toEqual([INTERNAL_ERROR, null, 1]);
  expect(await nextValue(subscriber)).toEqual(["pmessage", "*", "c", "late"]);
  subscriber.close();
});

test("a blocked client whose command fails is answered, and the element stays", async () => {
  server = await new FailingServer().start();
  const waiter = await RawConnection.open(server.process.port);
  waiter.send(encodeRequest(["BLPOP", "q", "0"]));
  await until("the client waits", async () => (await infoField("blocked_clients")) === 1);
  const replies = await ask(
    ["ECHO", "handler:blpop"],
    ["RPUSH", "q", "job"],
    ["LRANGE", "q", "0", "-1"],
  );
  expect(replies.slice(1)).toEqual([1, ["job"]]);
  expect(await nextValue(waiter)).toBe(INTERNAL_ERROR);
  expect(await infoField("blocked_clients")).toBe(0);
  waiter.close();
});

test.each([
  { requests: [["CLIENT", "SETNAME", "n"]] },
  { requests: [["MULTI"], ["CLIENT", "SETNAME", "n"], ["EXEC"]] },
])(
  "a command that no unit covers gets no promise, and its connection ends: $requests",
  async ({ requests }) => {
    server = await new FailingServer().start();
    const replies = await ask(["ECHO", "handler:client|setname"], ...requests, ["PING"]);
    expect(replies.length).toBe(1 + requests.length);
    expect(replies.at(-1)).toStartWith("-UNKNOWN internal error");
    expect(await ask(["PING"])).toEqual(["PONG"]);
  },
);

test("an error after the unit has ended closes only that connection", async () => {
  server = await new FailingServer().start();
  const replies = await ask(["ECHO", "dispatcher"], ["SET", "a", "1"], ["SET", "b", "1"]);
  expect(replies.length).toBeLessThan(2);
  expect(await ask(["MGET", "a", "b"])).toEqual([["1", null]]);
  expect(await infoField("internal_errors")).toBe(1);
});

test("an error in the parser closes only that connection", async () => {
  server = await new FailingServer().start();
  const connection = await RawConnection.open(server.process.port);
  await askValue(connection, "ECHO", "parser");
  expect(await askValue(connection, "PING")).toBe("(closed)");
  expect(await infoField("internal_errors")).toBe(1);
});

test("a sweep passes over a key that fails, and removes the others", async () => {
  server = await new FailingServer().start();
  const expire = (key: string) => ["HPEXPIRE", key, "300", "FIELDS", "1000", ...fields(1000)];
  const others = fields(20).map((name) => ["SET", name, "v", "PX", "300"]);
  await ask(hset("h", 2000), ["MULTI"], expire("h"), ...others, ["ECHO", "poison:h"], ["EXEC"]);
  await until(
    "the others have expired",
    async () =>
      (await infoField("expired_keys")) === 20 && (await infoField("internal_errors")) > 0,
  );
  // A write of the key makes the sweep meet it again.
  await ask(["EXPIRE", "h", "1000"], ["SET", "last", "v", "PX", "300"]);
  await until("the last has expired", async () => (await infoField("expired_keys")) === 21);
  expect(await infoField("internal_errors")).toBe(1);
  expect(server.errorLines).toMatchObject([{ work: "sweep", database: 0, key: "h" }]);
  expect(await ask(["DEL", "h"], ["DBSIZE"])).toEqual([1, 0]);
});

test("an error in the store's core ends the process, and the directory starts without the write", async () => {
  server = await new FailingServer().start();
  await ask(["SET", "a", "1"]);
  expect((await ask(["ECHO", "core"], ["SET", "a", "2"])).length).toBeLessThan(2);
  expect(await server.process.exitCode(30_000)).toBe(1);
  await server.start();
  expect(await ask(["GET", "a"])).toEqual(["1"]);
});

test("under DKV_INVARIANTS every error ends the process", async () => {
  server = await new FailingServer().start([], true);
  await ask(["ECHO", "handler:get"], ["GET", "a"]);
  expect(await server.process.exitCode(30_000)).toBe(1);
});
