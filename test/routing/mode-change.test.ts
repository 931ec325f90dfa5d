/** What clients and operators see of the mode: the commands, the counts, and the end of connections. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { Refusal } from "../../src/base/reply-errors.ts";
import { until } from "../support/dkv-cluster.ts";
import { ask, bulk, RoutingFixture } from "./routing-fixture.ts";

const OK = "+OK\r\n";
const CLOSED = "(closed)";

let fixture: RoutingFixture;
const writer = () => fixture.connect(0, 0);
const replica = () => fixture.connect(0, 1);

/** The counts of each node: several slots, another database. */
const counts = () =>
  fixture.cluster.members.map(({ server }) => {
    const { crossSlotCommands, otherDatabaseCommands } = server.context.statistics;
    return [crossSlotCommands, otherDatabaseCommands];
  });

const pausedNodes = () =>
  [0, 1, 2].filter((at) => fixture.cluster.members[at]!.server.context.clients.pausedUntilMs > 0);

beforeAll(async () => {
  fixture = await RoutingFixture.plain("memory, with waits");
});
afterAll(() => fixture.cluster.stop());
beforeEach(async () => {
  fixture.renew();
  for (const { topology } of fixture.cluster.members) topology.setMode("plain");
  await ask(await writer(), "FLUSHALL", "CONFIG RESETSTAT");
});

describe.each([
  ["the writer", writer],
  ["a replica", replica],
])("a client of %s", (_, connect) => {
  const twoKeys = "redis.call('get','a');redis.call('get','b')";
  const sleep = "for\ti=1,2e7\tdo\tend;";
  test.each<[string, number, number]>([
    ["SET a 1, GET b, DEL a, MSET {t}a 1 {t}b 2, DBSIZE, PUBLISH a b, SELECT 1, PING", 0, 0],
    [
      "WATCH {t}w, MULTI, GET {t}a, GET {t}b, EXEC, WATCH a b, UNWATCH, MULTI, MGET a b, DISCARD, GET a",
      0,
      0,
    ],
    ["EVAL redis.call('get','a');redis.call('get','{a}b') 1 a, EVAL redis.call('get','b') 0", 0, 0],
    ["MSET a 1 b 2, GET a, RENAME a b, ZUNION 2 c d", 3, 0],
    ["MULTI, MSET a 1 b 2, MGET a b, EXEC, MULTI, GET a, GET b, EXEC", 2, 0],
    ["WATCH a, MULTI, GET b, EXEC", 1, 0],
    [`EVAL return 2 a b, EVAL ${twoKeys} 0, MULTI, EVAL ${twoKeys} 2 a b, EXEC`, 3, 0],
    [`EVAL ${sleep}${twoKeys} 0, GET a`, 1, 0],
    ["SORT l BY {l}w_* GET # GET {l}:*->f, SORT_RO {t}l GET {t}*", 0, 0],
    [
      "SORT l BY w_*, SORT l GET {m}*, SORT l BY nosort, EVAL #!lua\tflags=no-cluster\nreturn 0",
      3,
      0,
    ],
    ["BRPOP a b 0.05", 1, 0],
    ["SELECT 1, SET a 1, MSET a 1 b 2, DBSIZE, MULTI, GET a, GET b, EXEC, SELECT 0, GET a", 0, 4],
    [
      "MOVE a 1, COPY a a DB 1, MULTI, SELECT 1, SET a 1, SELECT 0, EXEC, EVAL redis.call('select',1) 0",
      0,
      4,
    ],
  ])("sends %p: the writer counts %d and %d", async (requests, slots, databases) => {
    const replies = await ask(await connect(), ...requests.split(", "));
    expect(replies.filter((reply) => reply.startsWith("-"))).toEqual([]);
    expect(counts()).toEqual([
      [slots, databases],
      [0, 0],
      [0, 0],
    ]);
  });

  test("counts once when its wait for an element ends", async () => {
    const waiting = ask(await connect(), "BRPOP a b 0");
    const { blockedClients } = fixture.cluster.writer(0).server.context;
    await until("the wait", () => Promise.resolve(blockedClients.count > 0));
    await ask(await writer(), "RPUSH b x");
    await waiting;
    const [info] = await ask(await writer(), "INFO dkv");
    expect(info).toMatch(
      /cluster_mode:plain\r\n[\s\S]*cross_slot_commands:1\r\ncluster_other_database_commands:0/,
    );
  });

  test("gets the replies of the commands that have run before a change closes it", async () => {
    const { authority, server } = fixture.cluster.writer(0);
    const client = await connect();
    authority.isLeaseValid = false;
    const replies = ask(client, "INCR a", "BLPOP q 0", "INCR a");
    await until("a round", () => Promise.resolve(authority.rounds.length > 0));
    fixture.cluster.members[connect === writer ? 0 : 1]!.topology.setMode("sharded");
    authority.isLeaseValid = true;
    for (const end of authority.rounds.splice(0)) end(true);
    const [first, , last] = await replies;
    expect([first, last]).toEqual([":1\r\n", CLOSED]);
    expect(server.context.blockedClients.count).toBe(0);
    expect(await ask(await writer(), "GET a")).toEqual([bulk("1")]);
  });

  test("is closed by a change, which ends a pause without running its waiting command", async () => {
    const [idle, paused, operator] = [await connect(), await connect(), await writer()];
    await ask(idle, "WATCH a");
    await ask(paused, "SELECT 1");
    await ask(operator, "CLIENT PAUSE 60000 WRITE");
    const waiting = ask(paused, "SET a 1");
    await ask(idle, "GET a");
    expect(await ask(operator, "CLUSTER MODE SHARDED", "PING")).toEqual([OK, CLOSED]);
    expect([await waiting, await ask(idle, "PING")]).toEqual([[CLOSED], [CLOSED]]);
    expect(pausedNodes()).toEqual([]);
    expect(await ask(await writer(), "CLUSTER MODE", "DBSIZE", "MGET a b")).toEqual([
      bulk("sharded"),
      ":0\r\n",
      expect.stringMatching(/^-CROSSSLOT/),
    ]);
    expect(counts()[0]).toEqual([0, 0]);
    await ask(await writer(), "CLUSTER MODE PLAIN");
    expect(await ask(await connect(), "SELECT 1", "DBSIZE")).toEqual([OK, ":0\r\n"]);
  });
});

test("a node that has not seen the change to sharded pauses no node that has", async () => {
  fixture.cluster.members[2]!.topology.setMode("sharded");
  const client = await replica();
  expect(await ask(client, "CLIENT PAUSE 60000 WRITE")).toEqual([OK]);
  const paused = pausedNodes();
  await ask(client, "CLIENT UNPAUSE");
  expect(paused).toEqual([0, 1]);
});

test("a plain cluster refuses moves in words, and shows its map to CLUSTER SHOW", async () => {
  const client = await replica();
  const { id } = fixture.cluster.writer(0);
  for (const reply of await ask(
    client,
    `CLUSTER MOVE 1 TO ${id}`,
    "CLUSTER REBALANCE DRYRUN",
    `CLUSTER DRAIN ${id}`,
  ))
    expect(reply).toStartWith("-ERR a plain cluster has one replica set and moves no slots");
  const names = ["SLOTS", "SHARDS", "INFO"];
  const shown = await ask(client, ...names.map((name) => `CLUSTER SHOW ${name}`));
  await ask(client, "CLUSTER MODE sharded");
  expect(await ask(await replica(), ...names.map((name) => `CLUSTER ${name}`))).toEqual(shown);
});

test("CLUSTER MODE and SHOW refuse other words, and a transaction cannot change the mode", async () => {
  const requests = [
    "CLUSTER MODE x",
    "CLUSTER MODE plain x",
    "CLUSTER SHOW x",
    "MULTI",
    "CLUSTER MODE sharded",
  ];
  expect(await ask(await writer(), ...requests)).toEqual([
    ...Array(3).fill("-ERR syntax error\r\n"),
    OK,
    "-ERR Command not allowed inside a transaction\r\n",
  ]);
});

test("a store with closed databases takes no key there by any command, and still deletes", async () => {
  const { databases } = fixture.cluster.writer(0).store;
  const client = await writer();
  await ask(client, "SET a 1", "SELECT 1", "SET old 1", "SELECT 0");
  databases.guardOthers(() => new Refusal("ERR closed"));
  const refused = [
    "MOVE a 1",
    "COPY a b DB 1",
    "SWAPDB 0 1",
    "EVAL redis.call('select',1);redis.call('set','b',1) 0",
  ];
  const replies = await ask(
    client,
    ...refused,
    "GET a",
    "SELECT 1",
    "HSET h f v",
    "XADD s * f v",
    "DEL old",
    "DBSIZE",
  );
  databases.guardOthers(() => undefined);
  const closed = "-ERR closed\r\n";
  expect(replies).toEqual([
    ...refused.map(() => closed),
    bulk("1"),
    OK,
    closed,
    closed,
    ":1\r\n",
    ":0\r\n",
  ]);
});
