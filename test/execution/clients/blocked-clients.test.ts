/** Clients that wait for elements, over sockets, with the server as a process. What they are answered: golden/compat/blocking.txt. */
import { heapStats } from "bun:jsc";
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { BlockedClients } from "../../../src/execution/clients/blocked-clients.ts";
import { SimRandom } from "../../sim/random.ts";
import { DKV } from "../../support/dkv-program.ts";
import {
  askValue as ask,
  encodeRequest,
  nextValue as next,
  RawConnection,
  type ReplyValue,
} from "../../support/raw-connection.ts";
import { type ServerProcess, START_TIMEOUT_MS, startServer } from "../../support/server-process.ts";

let server: ServerProcess;
let admin: RawConnection;
const opened: RawConnection[] = [];

async function open(): Promise<RawConnection> {
  const connection = await RawConnection.open(server.port);
  opened.push(connection);
  return connection;
}

async function blockedClients(): Promise<number> {
  const fields = String(await ask(admin, "INFO", "clients"));
  return Number(/blocked_clients:(\d+)/.exec(fields)![1]);
}

async function untilBlocked(count: number): Promise<void> {
  while ((await blockedClients()) !== count) await Bun.sleep(2);
}

/** A client that waits behind all that wait already. */
async function waiting(...words: string[]): Promise<RawConnection> {
  const client = await open();
  const count = await blockedClients();
  client.send(encodeRequest(words));
  await untilBlocked(count + 1);
  return client;
}

beforeAll(async () => {
  server = await startServer((port, directory) => [
    ...[...DKV, "--port", `${port}`, "--dir", directory, "--loglevel", "nothing"],
    ...["--maxmemory", "512mb"],
  ]);
}, START_TIMEOUT_MS + 1000);

afterAll(() => server.stop());

beforeEach(async () => {
  for (const connection of opened.splice(0)) connection.close();
  admin = await open();
  await untilBlocked(0);
  await ask(admin, "FLUSHALL");
});

test("elements of one pipeline go to the clients in the order in which they began to wait", async () => {
  const clients = [];
  for (let i = 0; i < 20; i++) clients.push(await waiting("BLPOP", `k${i % 3}`, "l", "0"));
  const pushes = clients.map((_, i) => encodeRequest(["RPUSH", "l", `${i}`]));
  admin.send(Buffer.concat([...pushes, encodeRequest(["LLEN", "l"])]));
  for (const _ of pushes) expect(await next(admin)).toBe(1);
  expect(await next(admin)).toBe(0);
  for (const [i, client] of clients.entries()) expect(await next(client)).toEqual(["l", `${i}`]);
});

test("a client waits on when its key has expired and is not removed yet", async () => {
  await ask(admin, "XADD", "s", "1", "f", "v");
  const first = await waiting("XREAD", "BLOCK", "0", "STREAMS", "s", "$");
  const second = await open();
  await ask(admin, "PEXPIRE", "s", "1");
  await Bun.sleep(3);
  expect(await ask(second, "XREAD", "BLOCK", "1", "STREAMS", "s", "$")).toBeNull();
  await ask(admin, "XADD", "s", "2", "f", "v");
  expect(await next(first)).toEqual([["s", [["2-0", ["f", "v"]]]]]);
});

test("a client is served before the next command of the pipeline that has pushed", async () => {
  const client = await waiting("BLPOP", "l", "0");
  const requests = [
    ["RPUSH", "l", "a"],
    ["LPOP", "l"],
    ["RPUSH", "l", "b"],
    ["LPOP", "l"],
  ];
  admin.send(Buffer.concat(requests.map((words) => encodeRequest(words))));
  expect([await next(admin), await next(admin), await next(admin), await next(admin)]).toEqual([
    1,
    null,
    1,
    "b",
  ]);
  expect(await next(client)).toEqual(["l", "a"]);
});

test("CLIENT UNBLOCK ends the wait as a timeout or with an error, and CLIENT LIST shows it", async () => {
  for (const [reason, reply] of [
    ["TIMEOUT", null],
    ["ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK"],
  ] as const) {
    const client = await open();
    const id = String(await ask(client, "CLIENT", "ID"));
    client.send(encodeRequest(["BLMOVE", "l", "m", "LEFT", "LEFT", "0"]));
    client.send(encodeRequest(["PING"]));
    await untilBlocked(1);
    const line = String(await ask(admin, "CLIENT", "LIST", "ID", id));
    expect(line).toContain(" flags=b ");
    expect(line).toContain(" cmd=blmove ");
    expect(await ask(admin, "CLIENT", "UNBLOCK", id, reason)).toBe(1);
    expect(await ask(admin, "CLIENT", "UNBLOCK", id, reason)).toBe(0);
    expect(await next(client)).toBe(reply);
    expect(await next(client)).toBe("PONG");
  }
  await ask(admin, "RPUSH", "l", "a");
  expect(await ask(admin, "LLEN", "l")).toBe(1);
});

test("clients that have gone get no elements", async () => {
  const killed = await open();
  const id = String(await ask(killed, "CLIENT", "ID"));
  killed.send(encodeRequest(["BLPOP", "l", "0"]));
  await untilBlocked(1);
  const closed = await waiting("BLPOP", "l", "0");
  const alive = await waiting("BLPOP", "l", "0");
  closed.close();
  await untilBlocked(2);
  // Both within one batch: the connection has not ended yet.
  admin.send(encodeRequest(["CLIENT", "KILL", "ID", id]));
  admin.send(encodeRequest(["RPUSH", "l", "a"]));
  expect([await next(admin), await next(admin)]).toEqual([1, 1]);
  expect(await next(alive)).toEqual(["l", "a"]);
  expect(await killed.closes(30_000)).toBe(true);
  expect(await blockedClients()).toBe(0);
});

test("a timeout ends the wait in time, while elements come to other keys", async () => {
  const client = await open();
  const startMs = performance.now();
  // The answer to PING leaves when BLPOP waits. A poll could miss so short a wait.
  client.send(Buffer.concat([["PING"], ["BLPOP", "a", "b", "0.2"]].map(encodeRequest)));
  expect(await next(client)).toBe("PONG");
  while ((await blockedClients()) === 1) await ask(admin, "RPUSH", "c", "x");
  expect(performance.now() - startMs).toBeWithin(190, 10_000);
  expect(await next(client)).toBeNull();
  await ask(admin, "RPUSH", "a", "x");
  expect(await ask(client, "BLPOP", "a", "b", "0")).toEqual(["a", "x"]);
});

test("a server that stops does not wait for them", async () => {
  const other = await startServer((port, directory) => [
    ...[...DKV, "--port", `${port}`, "--dir", directory, "--loglevel", "nothing"],
    ...["--maxmemory", "256mb"],
  ]);
  const client = await RawConnection.open(other.port);
  client.send(encodeRequest(["BLPOP", "l", "0"]));
  const asker = await RawConnection.open(other.port);
  while (!String(await ask(asker, "INFO", "clients")).includes("blocked_clients:1"))
    await Bun.sleep(2);
  const startMs = performance.now();
  asker.send(encodeRequest(["SHUTDOWN"]));
  expect(await client.closes(10_000)).toBe(true);
  // The server would wait this long for a command that is under way.
  expect(performance.now() - startMs).toBeLessThan(5000);
  await other.stop();
});

test("MONITOR shows a command when it begins to wait, and once", async () => {
  const monitor = await open();
  await ask(monitor, "MONITOR");
  const client = await waiting("BLPOP", "l", "0");
  await ask(admin, "RPUSH", "l", "a");
  await next(client);
  await ask(client, "ECHO", "end");
  const shown: string[] = [];
  while (!shown.at(-1)?.includes("end"))
    shown.push(String(await next(monitor)).replace(/^.*?\] /, ""));
  const wanted = shown.filter((line) => !line.includes("INFO"));
  expect(wanted).toEqual(['"BLPOP" "l" "0"', '"RPUSH" "l" "a"', '"ECHO" "end"']);
});

test("CLIENT PAUSE holds back pushes, not timeouts", async () => {
  const [served, timed] = [await waiting("BLPOP", "l", "0"), await open()];
  // The answer to PING leaves when BLPOP waits. A poll could miss so short a wait.
  timed.send(Buffer.concat([["PING"], ["BLPOP", "l", "0.1"]].map(encodeRequest)));
  expect(await next(timed)).toBe("PONG");
  await ask(admin, "CLIENT", "PAUSE", "10000", "WRITE");
  const pusher = await open();
  pusher.send(encodeRequest(["RPUSH", "l", "a"]));
  expect(await next(timed)).toBeNull();
  await untilBlocked(2);
  await ask(admin, "CLIENT", "UNPAUSE");
  expect(await next(served)).toEqual(["l", "a"]);
  expect(await next(pusher)).toBe(1);
});

test("WATCH and waiting clients see the same writes", async () => {
  const watcher = await open();
  await ask(watcher, "WATCH", "w");
  const client = await waiting("BLPOP", "l", "0");
  await ask(watcher, "UNWATCH");
  await ask(admin, "RPUSH", "l", "a");
  expect(await next(client)).toEqual(["l", "a"]);
  const second = await waiting("BLPOP", "l", "0");
  await ask(watcher, "WATCH", "l");
  await ask(admin, "RPUSH", "l", "b");
  expect(await next(second)).toEqual(["l", "b"]);
  await ask(watcher, "MULTI");
  await ask(watcher, "PING");
  expect(await ask(watcher, "EXEC")).toBeNull();
});

test("every element is taken once, whoever waits, is unblocked or times out", async () => {
  const seed = Math.floor(Math.random() * 2 ** 32);
  const random = new SimRandom(seed);
  const lists = ["a", "b", "c"];
  const pick = () => lists[random.below(lists.length)]!;
  const taken: ReplyValue[] = [];
  /** Commands that wait for a short while, and what they take for good. */
  const kinds: ((client: RawConnection, timeout: string) => Promise<unknown>)[] = [
    (client, timeout) => ask(client, "BLMOVE", pick(), pick(), "LEFT", "RIGHT", timeout),
    async (client, timeout) => {
      const many = ["BLMPOP", timeout, "2", pick(), pick(), "LEFT", "COUNT", "3"];
      const reply = (await ask(client, ...many)) as [string, string[]] | null;
      taken.push(...(reply?.[1] ?? []));
    },
    async (client, timeout) => {
      const reply = (await ask(client, "BRPOP", pick(), pick(), timeout)) as string[] | null;
      taken.push(...(reply?.slice(1) ?? []));
    },
  ];
  let isOver = false;
  const consume = async (): Promise<void> => {
    const client = await open();
    while (!isOver)
      await kinds[random.below(kinds.length)]!(client, random.below(3) === 0 ? "0.002" : "0.05");
  };
  const consumers = Array.from({ length: 12 }, consume);
  const count = 3000;
  for (let i = 0; i < count;) {
    const requests = Array.from({ length: 1 + random.below(5) }, () => ["RPUSH", pick(), `${i++}`]);
    if (random.below(4) === 0) requests.unshift(["MULTI"]);
    const isTransaction = requests[0]!.length === 1;
    if (isTransaction) requests.push(["EXEC"]);
    admin.send(Buffer.concat(requests.map((words) => encodeRequest(words))));
    for (const _ of requests) await next(admin);
  }
  isOver = true;
  await Promise.all(consumers);
  for (const list of lists)
    taken.push(...((await ask(admin, "LRANGE", list, "0", "-1")) as string[]));
  const sorted = taken.map(Number).sort((a, b) => a - b);
  expect(sorted.length, `seed ${seed}`).toBeGreaterThanOrEqual(count);
  expect(sorted, `seed ${seed}`).toEqual(sorted.map((_, index) => index));
  expect(await blockedClients()).toBe(0);
}, 120_000);

test("a consumer of a group learns that its stream has expired, although no command follows", async () => {
  await ask(admin, "XGROUP", "CREATE", "s", "g", "$", "MKSTREAM");
  const client = await waiting(..."XREADGROUP GROUP g c BLOCK 0 STREAMS s >".split(" "));
  await ask(admin, "PEXPIRE", "s", "1");
  expect(Buffer.from((await client.reply())!).toString()).toStartWith("-NOGROUP");
});

test("a wait for many keys takes few objects, and a later wait joins it only at its own key", () => {
  const blocked = new BlockedClients();
  const turns = [];
  const wait = (name, keys) =>
    blocked.addStandIn({ keys, passesOn: true }, 0, false, () => turns.push(name));
  const keys = Array.from({ length: 10_000 }, (_, at) => `${at}`);
  const setCount = () => heapStats().objectTypeCounts.Set;
  Bun.gc(true);
  const before = setCount();
  const wide = wait("wide", keys);
  expect(setCount() - before).toBeLessThan(100);
  wait("narrow", ["1"]);
  blocked.touch(Buffer.from("2"), 0, 1, 0);
  blocked.serve();
  expect(turns).toEqual(["wide"]);
  blocked.removeStandIn(wide);
  expect(blocked.keyCount).toBe(1);
  blocked.touch(Buffer.from("1"), 0, 1, 0);
  blocked.serve();
  expect(turns).toEqual(["wide", "narrow"]);
});

test("a flush wakes a wait for several keys, also if another wait joins it first", () => {
  const blocked = new BlockedClients();
  const turns = [];
  const wait = (name) => blocked.addStandIn({ keys: ["a", "b"] }, 0, false, () => turns.push(name));
  wait("earlier");
  blocked.touchAll();
  wait("later");
  blocked.serve();
  expect(turns).toEqual(["earlier"]);
});
