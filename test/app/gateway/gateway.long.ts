/** Two gateways before a plain cluster of real processes. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import {
  type ClusterProcess,
  DkvCluster,
  type GatewayProcess,
  until,
} from "../../support/dkv-cluster.ts";
import { runDkv } from "../../support/managed-dkv.ts";
import {
  askEach,
  askValue,
  encodeRequest,
  nextValue,
  RawConnection,
  silentClient,
} from "../../support/raw-connection.ts";
import { differingReplies } from "./same-replies.ts";

let cluster: DkvCluster;
let first: GatewayProcess;
let second: GatewayProcess;
const connections: RawConnection[] = [];

async function connect({ port }: ClusterProcess): Promise<RawConnection> {
  connections.push(await RawConnection.open(port));
  return connections.at(-1)!;
}

async function infoOf(node: ClusterProcess, section: string): Promise<string> {
  return `${await node.ask("INFO", section)}`;
}

async function untilWhole(): Promise<void> {
  await until("each node is an up-to-date member with links from all gateways", async () => {
    const count = cluster.gateways.filter(({ isRunning }) => isRunning).length;
    for (const node of cluster.nodes) {
      if ((await node.readiness()).trim() !== "ok") return false;
      if (!(await infoOf(node, "dkv")).includes(`cluster_gateways:${count}\r`)) return false;
    }
    return true;
  });
}

const primary = () => cluster.writerOf("any");

beforeAll(async () => {
  cluster = await DkvCluster.start({
    ...{ sets: 1, nodesPerSet: 3, writeQuorum: 2, absent: 3, hasHttp: true },
    flags: [
      ...["--cluster-mode", "plain", "--appendfsync", "no", "--databases", "20"],
      ...["--maxmemory-policy", "volatile-lru", "--cluster-quorum-timeout", "30000"],
    ],
  });
  first = cluster.prepareGateway();
  first.launch();
});

afterEach(() => {
  for (const connection of connections.splice(0)) connection.close();
});

afterAll(() => cluster?.stop());

test("a gateway founds no cluster, and waits for one", async () => {
  await first.untilLogged("no cluster has formed");
  expect(await first.readiness()).toContain("loading");
  expect(await first.ask("PING")).toBeUndefined();
  cluster.add();
  cluster.add();
  await cluster.nodes[1]!.untilLogged("2 of 3 have joined");
  cluster.add();
  await first.untilReady();
  second = await cluster.addGateway(["--dir", `${first.directory}/missing`, "--timeout", "9999"]);
  expect([first, second].map(({ output }) => output.includes("dir is missing"))).toEqual([
    false,
    true,
  ]);
  await untilWhole();
  expect(await first.ask("SET", "key", "value")).toBe("OK");
  expect(await second.ask("GET", "key")).toBe("value");
  expect(readdirSync(first.directory)).toEqual([]);
});

test("a gateway shows itself as a primary, with the data's figures and the cluster's settings", async () => {
  const [, , , info, role, hello, policy] = await first.pipeline([
    ["SELECT", "19"],
    ["SET", "a", "1"],
    ["SET", "b", "1"],
    ["INFO"],
    ["ROLE"],
    ["HELLO", "2"],
    ["CONFIG", "GET", "maxmemory-policy"],
  ]);
  for (const line of ["role:master", "db19:keys=2,", "maxmemory_policy:volatile-lru", "loading:0"])
    expect(info).toContain(line);
  expect(info).toContain("cluster_role:gateway");
  const metrics = await (await fetch(`http://127.0.0.1:${first.httpPort}/metrics`)).text();
  expect(metrics.match(/(?<=_info\{.*role=")\w+/g)).toEqual(["master", "gateway"]);
  expect(role).toEqual(["master", 0, []]);
  expect(hello).toContain("master");
  expect(policy).toEqual(["maxmemory-policy", "volatile-lru"]);
  expect(await second.ask("CONFIG", "GET", "timeout")).toEqual(["timeout", "9999"]);
});

test("each command gets the primary's reply at a gateway", async () => {
  const node = await primary();
  expect(await differingReplies(node.port, first.port)).toEqual([]);
  await node.ask("FLUSHALL");
});

test("cluster status lists the gateways", async () => {
  const { stdout } = await runDkv(["cluster", "status", "-p", `${first.port}`]);
  expect(stdout).toMatch(new RegExp(`^2 gateways: .*:${first.port}\\b`, "m"));
});

test("messages pass between gateways and nodes, in order and counted", async () => {
  const places = [first, second, ...cluster.nodes];
  const subscribers = await Promise.all(places.map(connect));
  for (const each of subscribers) await askValue(each, "SUBSCRIBE", "news");
  for (const place of places) {
    const texts = Array.from({ length: 50 }, (_, at) => `${at}`);
    const counts = await place.pipeline(texts.map((text) => ["PUBLISH", "news", text]));
    expect(counts).toEqual(texts.map(() => places.length));
    expect(await place.ask("PUBSUB", "NUMSUB", "news")).toEqual(["news", places.length]);
    for (const each of subscribers)
      for (const text of texts) expect(await nextValue(each)).toEqual(["message", "news", text]);
  }
  const replies = await first.pipeline([["MULTI"], ["PUBLISH", "news", "last"], ["EXEC"]]);
  expect(replies.at(-1)).toEqual([places.length]);
});

test("CONFIG SET at a gateway reaches the nodes and the other gateway, and keyspace notifications follow", async () => {
  const subscriber = await connect(second);
  await askValue(subscriber, "SUBSCRIBE", "__keyevent@0__:set");
  await first.pipeline([
    ["CONFIG", "SET", "notify-keyspace-events", "E$", "activerehashing", "yes"],
    ["SET", "noticed", "1"],
  ]);
  expect(await nextValue(subscriber)).toEqual(["message", "__keyevent@0__:set", "noticed"]);
  for (const place of [first, second, ...cluster.nodes])
    expect(await place.ask("CONFIG", "GET", "notify-keyspace-events")).toContain("$E");
  expect(await first.ask("CONFIG", "SET", "timeout", "9", "maxclients", "9")).toContain("separate");
  expect(await first.ask("CONFIG", "SET", "maxclients", "9000")).toBe("OK");
  expect(await (await primary()).ask("CONFIG", "GET", "maxclients")).not.toContain("9000");
  await second.ask("CONFIG", "SET", "notify-keyspace-events", "");
});

test("CONFIG SET in a transaction goes to the same place as outside of it", async () => {
  for (const name of ["maxclients", "slowlog-max-len"])
    await first.pipeline([["MULTI"], ["CONFIG", "SET", name, "777"], ["EXEC"]]);
  const has = async (place: ClusterProcess, name: string) =>
    `${await place.ask("CONFIG", "GET", name)}`.endsWith(",777");
  const node = await primary();
  expect([await has(first, "maxclients"), await has(node, "maxclients")]).toEqual([true, false]);
  expect(await has(node, "slowlog-max-len")).toBe(true);
});

test("MONITOR at a gateway shows its own commands and the forwarded ones, with their time", async () => {
  const monitor = await connect(first);
  await askValue(monitor, "MONITOR");
  const sinceSeconds = Math.floor(Date.now() / 1000);
  for (const name of ["ECHO", "GET"]) {
    await first.ask(name, "shown");
    const line = `${await nextValue(monitor)}`;
    expect(line).toEndWith(`"${name}" "shown"`);
    expect(Number.parseFloat(line)).toBeGreaterThanOrEqual(sinceSeconds);
  }
});

test("CLIENT LIST, UNBLOCK and KILL reach the clients of a gateway from everywhere", async () => {
  for (const place of [first, second, cluster.nodes[0]!]) {
    const worker = await connect(second);
    const [id] = await askEach(worker, [
      ["CLIENT", "ID"],
      ["CLIENT", "SETNAME", "worker"],
    ]);
    expect(`${await place.ask("CLIENT", "LIST")}`.match(/name=worker/g)).toHaveLength(1);
    worker.send(encodeRequest(["BLPOP", "nothing", "0"]));
    await until("it waits", async () => (await place.ask("CLIENT", "UNBLOCK", `${id}`)) === 1);
    expect(await nextValue(worker)).toBeNull();
    expect(await place.ask("CLIENT", "KILL", "ID", `${id}`)).toBe(1);
    expect(await nextValue(worker)).toBe("(closed)");
  }
});

test("a change of the users holds at all gateways when it is answered, wherever it is made", async () => {
  for (const place of [first, ...cluster.nodes.slice(0, 1)]) {
    expect(await place.ask("ACL", "SETUSER", "app", "on", ">word", "~app:*", "+@all")).toBe("OK");
    const client = await connect(second);
    expect(await askValue(client, "AUTH", "app", "word")).toBe("OK");
    expect(await askValue(client, "GET", "other")).toStartWith("-NOPERM");
    const script = "return redis.call('get', 'other')";
    expect(await askValue(client, "EVAL", script, "0")).toContain("No permissions to access a key");
    expect(await place.ask("ACL", "DELUSER", "app")).toBe(1);
    expect(await askValue(client, "GET", "app:1")).toBe("(closed)");
  }
});

test("a frozen gateway blocks no change of the users, and then serves neither the deleted user nor an old value", async () => {
  const node = await primary();
  await node.ask("ACL", "SETUSER", "gone", "on", ">word", "~*", "&*", "+@all");
  const [revoked, listener, reader] = await Promise.all([second, second, second].map(connect));
  await askValue(revoked!, "AUTH", "gone", "word");
  await askValue(listener!, "AUTH", "gone", "word");
  await askValue(listener!, "SUBSCRIBE", "secrets");
  await askValue(reader!, "SET", "fresh", "old");
  second.signal("SIGSTOP");
  try {
    expect(await node.ask("ACL", "DELUSER", "gone")).toBe(1);
    await first.ask("PUBLISH", "secrets", "later");
    await first.ask("SET", "fresh", "new");
    revoked!.send(encodeRequest(["PING"]));
    reader!.send(encodeRequest(["GET", "fresh"]));
  } finally {
    second.signal("SIGCONT");
  }
  expect(await nextValue(revoked!)).toBe("(closed)");
  expect(await nextValue(listener!)).toBe("(closed)");
  expect(await nextValue(reader!)).toBe("new");
});

test("a write that waits at a silent primary gets its reply from the successor, and runs once; a message is not repeated", async () => {
  await untilWhole();
  const node = await primary();
  const [client, publisher] = [await connect(first), await connect(first)];
  await askValue(await connect(second), "SUBSCRIBE", "silent");
  expect(await askValue(client, "INCR", "silent")).toBe(1);
  node.signal("SIGSTOP");
  try {
    publisher.send(encodeRequest(["PUBLISH", "silent", "once"]));
    expect(await askValue(client, "INCR", "silent")).toBe(2);
    expect(await nextValue(publisher)).toBe(0);
  } finally {
    node.signal("SIGCONT");
  }
  await untilWhole();
  expect(await askValue(client, "GET", "silent")).toBe("2");
});

test("connections keep their user, database, subscription, tracking and wait through the death of each node", async () => {
  await first.ask("ACL", "SETUSER", "kept", "on", ">word", "~*", "&*", "+@all");
  const [client, subscriber, waiter, tracker] = (await Promise.all(
    [first, first, first, first].map(connect),
  )) as [RawConnection, RawConnection, RawConnection, RawConnection];
  for (const each of [client, waiter]) {
    await askValue(each, "AUTH", "kept", "word");
    await askValue(each, "SELECT", "7");
  }
  await askValue(subscriber, "SUBSCRIBE", "alive");
  await askValue(tracker, "HELLO", "3");
  await askValue(tracker, "CLIENT", "TRACKING", "ON");
  const living = [...cluster.nodes];
  for (let round = 1; living.length > 0; round++) {
    await untilWhole();
    const writer = await primary();
    const [node] = living.splice(Math.max(0, living.indexOf(writer)), 1);
    waiter.send(encodeRequest(["BLPOP", "jobs", "0"]));
    await until("it waits", async () => /blocked_clients:1/.test(await infoOf(first, "clients")));
    await askValue(tracker, "GET", "cached");
    await askValue(client, "WATCH", "watched");
    await node!.kill();
    await until("a primary serves", async () => (await second.ask("SET", "cached", "1")) === "OK");
    const [, , outcome] = await askEach(client, [["MULTI"], ["GET", "watched"], ["EXEC"]]);
    expect(outcome).toEqual(node === writer ? null : [null]);
    expect(await askValue(client, "INCR", "rounds")).toBe(round);
    expect(await askValue(client, "ACL", "WHOAMI")).toBe("kept");
    await askValue(client, "RPUSH", "jobs", `${round}`);
    expect(await nextValue(waiter)).toEqual(["jobs", `${round}`]);
    expect(await second.ask("PUBLISH", "alive", `${round}`)).toBe(1);
    expect(await nextValue(subscriber)).toEqual(["message", "alive", `${round}`]);
    expect(await nextValue(tracker)).toEqual(["invalidate", ["cached"]]);
    node!.launch();
  }
  await untilWhole();
});

test("a gateway serves while ZooKeeper is away", async () => {
  const [server] = cluster.zookeeper.servers;
  const client = await connect(first);
  server!.pause();
  try {
    await until("the gateway has noticed it", async () =>
      /cluster_coordination:(suspended|expired)/.test(await infoOf(first, "dkv")),
    );
    expect(await askValue(client, "SET", "alone", "1")).toBe("OK");
    expect(await first.ask("AUTH", "kept", "word")).toBe("OK");
    expect((await first.readiness()).trim()).toBe("ok");
  } finally {
    server!.go();
  }
  await untilWhole();
});

test("a gateway holds commands for longer than a replica does, and drops those whose client has given up", async () => {
  const [server] = cluster.zookeeper.servers;
  const node = await primary();
  const replica = cluster.nodes.find((each) => each !== node)!;
  const [client, waiter, hasty] = await Promise.all([first, first, first].map(connect));
  await first.ask("RPUSH", "held:jobs", "job");
  await first.ask("CONFIG", "SET", "cluster-quorum-timeout", "3000");
  server!.pause();
  try {
    await node.kill();
    await until("the gateway has noticed it", async () =>
      /^-TRYAGAIN/.test(`${await replica.ask("INCR", "held:probe")}`),
    );
    client!.send(encodeRequest(["INCR", "held"]));
    waiter!.send(encodeRequest(["BLPOP", "held:jobs", "0"]));
    hasty!.send(encodeRequest(["INCR", "held:hasty"]));
    for (const _ of [1, 2]) expect(await replica.ask("INCR", "held")).toStartWith("-TRYAGAIN");
    hasty!.close();
    await first.ask("PING");
  } finally {
    server!.go();
    node.launch();
  }
  expect(await nextValue(client!)).toBe(1);
  expect(await nextValue(waiter!)).toEqual(["held:jobs", "job"]);
  await untilWhole();
  expect(await first.ask("GET", "held:hasty")).toBeNull();
  await first.ask("CONFIG", "SET", "cluster-quorum-timeout", "30000");
});

test("large values pass, beside many clients and one that reads nothing", async () => {
  const value = "v".repeat(20 * 2 ** 20);
  const client = await connect(first);
  expect(await askValue(client, "SET", "large", value)).toBe("OK");
  await askValue(client, "SET", "medium", value.slice(0, 100_000));
  const requests = Array.from({ length: 2000 }, () => encodeRequest(["GET", "medium"]));
  const slow = await silentClient(first.port, Buffer.concat(requests));
  const many = await Promise.all(Array.from({ length: 300 }, () => connect(first)));
  const counts = await Promise.all(many.map((each) => askValue(each, "INCR", "many")));
  expect(new Set(counts).size).toBe(many.length);
  expect((await askValue(client, "GET", "large")) === value).toBe(true);
  slow.terminate();
});

test("a gateway that stops answers the commands that are on their way, and a dead one leaves nothing", async () => {
  const node = await primary();
  const client = await connect(first);
  await node.ask("CLIENT", "PAUSE", "60000", "WRITE");
  client.send(Buffer.concat([encodeRequest(["PING"]), encodeRequest(["INCR", "slow"])]));
  await nextValue(client);
  first.signal("SIGTERM");
  await until("its port is closed", async () => (await first.ask("PING")) === undefined);
  expect(await node.ask("GET", "slow")).toBeNull();
  await node.ask("CLIENT", "UNPAUSE");
  expect(await nextValue(client)).toBe(1);
  expect(await first.exited()).toBe(0);
  await second.kill();
  await untilWhole();
  expect(await node.ask("ACL", "DELUSER", "kept")).toBe(1);
  expect(readdirSync(first.directory)).toEqual([]);
});
