/** A plain cluster behind a load balancer: each connection of a program is at another node. */
import { afterAll, afterEach, beforeAll, describe, expect, spyOn, test } from "bun:test";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import { firstClientId } from "../../../src/execution/clients/client-registry.ts";
import { encodeWords } from "../../../src/resp/request-encoder.ts";
import { NodeQuestions } from "../../../src/routing/node-questions.ts";
import { until } from "../../support/dkv-cluster.ts";
import { encodeRequest } from "../../support/raw-connection.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { SocketLinks } from "../../support/socket-links.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { PushClient } from "./push-client.ts";

const NODES = [0, 1, 2];
const EVENTS = "notify-keyspace-events";
const shaOf = (script: string) => Bun.SHA1.hash(script, "hex");

const links = new SocketLinks();
let cluster: StaticCluster;
const open: PushClient[] = [];

/** Node 0 is the writer. */
async function connect(node: number, ...subscriptions: string[]): Promise<PushClient> {
  const client = await PushClient.open(cluster.members[node]!.port);
  open.push(client);
  await client.drain(...subscriptions);
  return client;
}

/** Returns the reply to the last request at each node. */
async function askEach(...requests: string[]): Promise<string[]> {
  const replies: string[] = [];
  for (const node of NODES) replies.push(await (await connect(node)).ask(...requests));
  return replies;
}

const thrice = (reply: string) => [reply, reply, reply];
const contextOf = (node: number) => cluster.members[node]!.server.context;
const allJoined = () => Promise.all(cluster.members.map(({ server }) => server.joined()));

/** Runs `action` while node 2 has no links, as if it had not started. Resolves when it has joined. */
async function withoutLastNode(action: () => Promise<void>): Promise<void> {
  const { id, server } = cluster.members[2]!;
  for (const member of cluster.members) links.transportOf(member.id).setPeers(new Map());
  await until("the links have ended", async () =>
    cluster.members.every((each) => links.transportOf(each.id).link(id, "forward") === undefined),
  );
  await action();
  const joined = server.joined();
  await Promise.all([links.ready(), joined]);
}

beforeAll(async () => {
  cluster = await StaticCluster.start({ sets: [3], links, mode: "plain" });
  await allJoined();
});
afterEach(async () => {
  for (const node of NODES) contextOf(node).clients.unpause();
  cluster.elect(0, 0);
  await allJoined();
  await (await connect(0)).ask("FLUSHALL", "SCRIPT FLUSH", `CONFIG SET ${EVENTS} `);
  for (const client of open.splice(0)) client.connection.close();
  await until("all clients have gone", async () =>
    NODES.every((node) => {
      const { clients, keyEvents, broker } = contextOf(node);
      const hasTopics = keyEvents.peers!.hasListeners || !broker.topics.isEmpty;
      return clients.count === 0 && !clients.isMonitored && !hasTopics;
    }),
  );
});
afterAll(() => cluster.stop());

describe("messages in a plain cluster", () => {
  test("PUBLISH, SPUBLISH and PUBSUB count all nodes, also in transactions and scripts", async () => {
    for (const node of [...NODES, 2])
      await connect(node, "SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE news");
    expect(await askEach("PUBLISH news a")).toEqual(thrice("8"));
    expect(await askEach("SPUBLISH news a")).toEqual(thrice("4"));
    expect(await askEach("SET k v", "PUBLISH night a")).toEqual(thrice("4"));
    expect(await askEach("EVAL return(redis.call('publish','news','a')) 0")).toEqual(thrice("8"));
    const all = ["PUBLISH news a", "SPUBLISH news a", "PUBSUB NUMSUB news", "PUBSUB NUMPAT"];
    expect(await askEach("MULTI", ...all, "EXEC")).toEqual(thrice("8 4 news 4 1"));
    expect(await askEach("MULTI", "SET k v", ...all, "EXEC")).toEqual(thrice("OK 8 4 news 4 1"));
    expect(await askEach("PUBSUB SHARDNUMSUB news")).toEqual(thrice("news 4"));
  });

  test.each([
    ["SUBSCRIBE news", "news"],
    ["UNSUBSCRIBE old", "old"],
  ])("%s is answered only when the other nodes know of it", async (request, channel) => {
    const subscriber = await connect(1, "SUBSCRIBE old");
    const { broker } = contextOf(1);
    const peers = broker.peers!;
    const informed = Promise.withResolvers<() => void>();
    const whenInformed = peers.whenInformed.bind(peers);
    peers.whenInformed = (done) => whenInformed(() => informed.resolve(done));
    const confirmed = subscriber.drain(request);
    const done = await informed.promise;
    Reflect.deleteProperty(peers, "whenInformed");
    const count = channel === "news" ? "1" : "0";
    expect(await askEach(`PUBSUB NUMSUB ${channel}`)).toEqual(thrice(`${channel} ${count}`));
    expect(Bun.peek.status(confirmed)).toBe("pending");
    done();
    await confirmed;
  });

  test("a node that has joined knows the subscriptions of the others", async () => {
    await withoutLastNode(async () => void (await connect(1, "SUBSCRIBE news")));
    expect(contextOf(2).broker.peers!.countOf("channel", "news")).toBe(1);
  });

  test("a forwarded transaction refuses SUBSCRIBE in words, and runs its other commands", async () => {
    const client = await connect(1);
    expect(await client.ask("MULTI", "SUBSCRIBE news", "INCR n", "EXEC")).toMatch(
      /subscriptions cannot change in a transaction on another node.* 1$/,
    );
    expect(await askEach("PUBLISH news a")).toEqual(thrice("0"));
  });
});

describe("notify-keyspace-events in a plain cluster", () => {
  test.each(NODES)("CONFIG SET at node %d counts everywhere, in each database", async (node) => {
    const subscribers = await Promise.all(NODES.map((at) => connect(at, "PSUBSCRIBE __key*")));
    const [admin, user] = [await connect(node), await connect((node + 1) % 3)];
    await admin.ask(`CONFIG SET ${EVENTS} Eg$`);
    await user.ask("SELECT 3", "SET k v", "MOVE k 4");
    expect(await askEach(`CONFIG GET ${EVENTS}`)).toEqual(thrice(`${EVENTS} g$E`));
    await admin.ask(`CONFIG SET ${EVENTS} Kl`);
    await user.ask("SET k v", "RPUSH l a");
    for (const subscriber of subscribers)
      expect(await subscriber.pushes(4)).toEqual([
        "pmessage __key* __keyevent@3__:set k",
        "pmessage __key* __keyevent@3__:move_from k",
        "pmessage __key* __keyevent@4__:move_to k",
        "pmessage __key* __keyspace@3__:l rpush",
      ]);
  });

  test("a node that joins later gets it, and keeps it as the next writer", async () => {
    await withoutLastNode(async () => {
      await (await connect(1)).ask(`CONFIG SET ${EVENTS} E$`);
      expect(cluster.members[2]!.config.getString(EVENTS)).toBe("");
    });
    expect(cluster.members[2]!.config.getString(EVENTS)).toBe("$E");
    await allJoined();
    cluster.elect(0, 2);
    const subscriber = await connect(0, "SUBSCRIBE __keyevent@0__:set");
    await (await connect(1)).ask("SET k v");
    expect(await subscriber.pushes(1)).toEqual(["message __keyevent@0__:set k"]);
    expect(await askEach(`CONFIG GET ${EVENTS}`)).toEqual(thrice(`${EVENTS} $E`));
  });

  test("all nodes agree after changes at the same time", async () => {
    const clients = await Promise.all(NODES.map((node) => connect(node)));
    await Promise.all(clients.map((each, at) => each.ask(`CONFIG SET ${EVENTS} E${"lsh"[at]}`)));
    expect(new Set(await askEach(`CONFIG GET ${EVENTS}`)).size).toBe(1);
  });
});

describe("CONFIG SET in a plain cluster", () => {
  const POLICY = "maxmemory-policy";
  afterEach(async () => {
    await (await connect(0)).ask(`CONFIG SET ${POLICY} noeviction hash-max-listpack-entries 512`);
  });

  test.each(NODES)("at node %d applies to the commands that the writer runs", async (node) => {
    const client = await connect(node);
    const set = `CONFIG SET ${POLICY} allkeys-lfu hash-max-listpack-entries 1`;
    expect(await client.ask(set, "HSET h a 1 b 2", "OBJECT ENCODING h")).toBe("hashtable");
    expect(await askEach(`CONFIG GET ${POLICY}`)).toEqual(thrice(`${POLICY} allkeys-lfu`));
  });

  test("reaches a node that joins later, which keeps the value as the next writer", async () => {
    await withoutLastNode(async () => {
      await (await connect(1)).ask("CONFIG SET hash-max-listpack-entries 1");
      expect(cluster.members[2]!.config.get("hash-max-listpack-entries")).toBe(512);
    });
    await allJoined();
    cluster.elect(0, 2);
    expect(await (await connect(0)).ask("HSET h a 1 b 2", "OBJECT ENCODING h")).toBe("hashtable");
  });

  test("leaves the directives of one node with that node", async () => {
    await (await connect(1)).ask("CONFIG SET maxclients 700");
    const values = await askEach("CONFIG GET maxclients");
    expect(values.map((each) => each.split(" ")[1])).toEqual(["10000", "700", "10000"]);
  });
});

describe("scripts in a plain cluster", () => {
  const script = "return(redis.call('incr','n'))";
  const sha = shaOf(script);
  const isCached = () => NODES.map((node) => contextOf(node).scripts.cache.get(sha) !== undefined);

  test.each(NODES)(
    "SCRIPT LOAD and FLUSH at node %d reach all before their replies",
    async (node) => {
      const client = await connect(node);
      expect(await client.ask(`SCRIPT LOAD ${script}`)).toBe(sha);
      expect(isCached()).toEqual([true, true, true]);
      expect(await askEach(`SCRIPT EXISTS ${sha}`)).toEqual(thrice("1"));
      expect(await askEach(`EVALSHA ${sha} 0`)).toEqual(["1", "2", "3"]);
      expect(await client.ask("SCRIPT FLUSH", `EVALSHA ${sha} 0`)).toContain("NOSCRIPT");
      expect(isCached()).toEqual([false, false, false]);
    },
  );

  test.each([`SCRIPT LOAD ${script}`, `EVAL ${script} 0`])(
    "the next writer has the script of %s",
    async (request) => {
      const client = await connect(1);
      expect(await client.ask(request, `SCRIPT EXISTS ${sha}`)).toBe("1");
      await until("all nodes have the script", async () => !isCached().includes(false));
      cluster.elect(0, 2);
      expect(await client.ask("DEL n", "MULTI", `EVALSHA ${sha} 0`, "EXEC")).toBe("1");
    },
  );

  test("a node that joins later gets the scripts, and brings no flushed one back", async () => {
    const client = await connect(0);
    await client.ask(`SCRIPT LOAD ${script}`);
    await withoutLastNode(async () => {
      await client.ask("SCRIPT FLUSH", "SCRIPT LOAD return(7)");
    });
    await allJoined();
    expect(isCached()).toEqual([false, false, false]);
    expect(contextOf(2).scripts.cache.isLoaded({ name: shaOf("return(7)") })).toBe(true);
  });

  test.each(NODES)(
    "SCRIPT KILL at node %d ends the script of another node's client",
    async (node) => {
      const [runner, killer] = [await connect((node + 1) % 3), await connect(node)];
      expect(await killer.ask("SCRIPT KILL")).toContain("NOTBUSY");
      runner.send("EVAL while(true)do\tend 0");
      await until(
        "the script runs",
        async () => contextOf(0).scripts.long?.invocation !== undefined,
      );
      expect(await killer.ask("SCRIPT KILL")).toBe("OK");
      expect(await runner.reply()).toContain("Script killed by user");
    },
  );

  test("a function that was loaded through one node is called through all", async () => {
    const client = await connect(1);
    const code = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";
    client.connection.send(encodeRequest(["FUNCTION", "LOAD", code]));
    expect(await client.reply()).toBe("lib");
    expect(await askEach("FCALL seven 0")).toEqual(thrice("7"));
  });
});

describe("clients of a plain cluster", () => {
  async function named(node: number, name: string): Promise<[PushClient, string]> {
    const client = await connect(node);
    return [client, await client.ask(`CLIENT SETNAME ${name}`, "CLIENT ID")];
  }
  const namesIn = (list: string) =>
    [...list.matchAll(/ name=(\w+)/g)].map((each) => each[1]).sort();

  test("CLIENT LIST shows each client of all nodes once, under an id of its own", async () => {
    const ids: string[] = [];
    for (const node of NODES) ids.push((await named(node, `n${node}`))[1]);
    await (await named(2, "sub"))[0].drain("SUBSCRIBE news");
    expect(new Set(ids.map((id) => id.slice(0, -4))).size).toBe(3);
    for (const list of await askEach("CLIENT LIST"))
      expect(namesIn(list)).toEqual(["n0", "n1", "n2", "sub"]);
    for (const list of await askEach(`CLIENT LIST ID ${ids[1]} ${ids[2]}`))
      expect(namesIn(list)).toEqual(["n1", "n2"]);
    for (const list of await askEach("MULTI", "CLIENT LIST TYPE pubsub", "EXEC"))
      expect(namesIn(list)).toEqual(["sub"]);
  });

  test("CLIENT LIST leaves out a node that cannot be reached", async () => {
    for (const node of NODES) await named(node, `n${node}`);
    links.modes.set(cluster.members[2]!.id, "lose-request");
    const list = await (await connect(0)).ask("CLIENT LIST");
    links.modes.clear();
    expect(namesIn(list)).toEqual(["n0", "n1"]);
  });

  test("a question ends without the nodes that are silent for 2 s", async () => {
    const clock = new SimulatedClock(0);
    const { id, topology } = cluster.members[0]!;
    const forwarder = { forward: () => undefined, abandon: () => undefined };
    const answers = new NodeQuestions({ id, topology, forwarder }, clock).ask([]);
    clock.advance(2000);
    expect(await answers).toEqual([]);
  });

  test("CLIENT KILL ends clients of other nodes, by id, address and type", async () => {
    const [[admin], [first, id], [second]] = [
      await named(0, "a"),
      await named(1, "b"),
      await named(2, "c"),
    ];
    const others = [await connect(0), await connect(1), await connect(2)];
    const address = /addr=(\S+)/.exec(await second.ask("CLIENT INFO"))![1];
    expect(await admin.ask(`CLIENT KILL ID ${id}`)).toBe("1");
    expect(await admin.ask(`CLIENT KILL ${address}`)).toBe("OK");
    expect([await first.reply(), await second.reply()]).toEqual(["(closed)", "(closed)"]);
    expect(await admin.ask("CLIENT KILL 127.0.0.1:1")).toContain("No such client");
    expect(await admin.ask("CLIENT KILL TYPE normal")).toBe("3");
    for (const other of others) expect(await other.reply()).toBe("(closed)");
  });

  test.each(NODES)("CLIENT UNBLOCK ends a wait at node %d from another node", async (node) => {
    const [[waiter, id], admin] = [await named(node, "w"), await connect((node + 1) % 3)];
    expect(await admin.ask(`CLIENT UNBLOCK ${id}`)).toBe("0");
    waiter.send("BLPOP l 0");
    await until(
      "it is unblocked",
      async () => (await admin.ask(`CLIENT UNBLOCK ${id} ERROR`)) === "1",
    );
    expect(await waiter.reply()).toContain("UNBLOCKED");
  });

  test("CLIENT PAUSE at a replica holds writes until CLIENT UNPAUSE at another", async () => {
    await (await connect(1)).ask("CLIENT PAUSE 20000 WRITE");
    const written = (await connect(2)).ask("SET k v");
    expect(await askEach("EXISTS k")).toEqual(thrice("0"));
    await (await connect(2)).ask("CLIENT UNPAUSE");
    expect(await written).toBe("OK");
  });

  test("CLIENT PAUSE does not overtake the forwarded write before it", async () => {
    const client = await connect(1);
    expect(await client.ask("SET k v", "CLIENT PAUSE 20000 WRITE", "GET k")).toBe("v");
    await client.ask("CLIENT UNPAUSE");
  });

  test("CLIENT PAUSE holds no question of a node, which CLIENT UNPAUSE would have to wait for", async () => {
    const client = await connect(1);
    await client.ask("CLIENT PAUSE 20000");
    const answers = contextOf(1).cluster!.others.ask([encodeWords("ROLE")]);
    await client.ask("CLIENT UNPAUSE");
    expect(NODES.map((node) => contextOf(node).clients.pausedUntilMs)).toEqual([0, 0, 0]);
    expect(await answers).toHaveLength(2);
  });

  test("CLIENT PAUSE holds a write at its client's node, where no time limit ends it", async () => {
    const [admin, [client, id]] = [await connect(0), await named(1, "w")];
    await admin.ask("CLIENT PAUSE 20000 WRITE");
    const { clients, cluster: node } = contextOf(1);
    const { forwards } = node!.router.counts;
    const written = client.ask("SET k v");
    await until("the write has arrived", async () =>
      (await admin.ask(`CLIENT LIST ID ${id}`)).includes("cmd=set"),
    );
    const held = [clients.isBlocked(clients.get(Number(id))!), node!.router.counts.forwards];
    await admin.ask("CLIENT UNPAUSE");
    expect(held).toEqual([true, forwards]);
    expect(await written).toBe("OK");
  });

  test("a transaction that asks the nodes several times is not held by its own pause, and counts all kills", async () => {
    const admin = await connect(0);
    for (const node of NODES) await connect(node);
    const requests = ["CLIENT PAUSE 600000", "CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub"];
    expect(await admin.ask("MULTI", ...requests, "CLIENT UNPAUSE", "EXEC")).toBe("OK 3 0 OK");
    expect(contextOf(0).clients.pausedUntilMs).toBe(0);
    const own = `CLIENT KILL ID ${await admin.ask("CLIENT ID")} SKIPME no`;
    expect(await admin.ask("MULTI", own, "CLIENT KILL TYPE pubsub", "EXEC")).toBe("1 0");
    expect(await admin.reply()).toBe("(closed)");
  });

  test("a client id keeps its digits as a number of Lua", async () => {
    const id = `${firstClientId("f".repeat(40)) + 10 ** 12}`;
    const client = await connect(1);
    expect(await client.ask(`EVAL return(tostring(tonumber(ARGV[1]))) 0 ${id}`)).toBe(id);
  });

  test("a replica counts and times the commands that it forwards", async () => {
    const client = await connect(1);
    await client.ask("CONFIG RESETSTAT", "SET k 1", "SET k 2", "MULTI", "SET k 3", "GET k", "EXEC");
    const info = await client.ask("INFO commandstats");
    expect(info).toMatch(/cmdstat_set:calls=3,usec=[1-9]/);
    expect(info).toMatch(/cmdstat_get:calls=1,/);
    expect(info).toMatch(/cmdstat_exec:calls=1,/);
  });

  test("a replica shows its keyspace once it knows that its frames are committed, or soon after", async () => {
    const { replication } = cluster.members[1]!;
    const client = await connect(1);
    replication.override = { commitIndex: 4, lastIndex: 5 };
    expect(await client.ask("INFO keyspace")).toContain("# Keyspace");
    const nowMs = cluster.clock.monotonicMs();
    const stopped = spyOn(cluster.clock, "monotonicMs").mockReturnValue(nowMs);
    const shown = client.ask("INFO keyspace");
    expect(await (await connect(1)).ask("INFO")).toContain("role:slave");
    expect(Bun.peek.status(shown)).toBe("pending");
    replication.override = { commitIndex: 5, lastIndex: 6 };
    expect(await shown).toContain("# Keyspace");
    replication.override = {};
    stopped.mockRestore();
  });

  test.each(NODES)("MONITOR at node %d shows each command of all nodes once", async (node) => {
    const clients = await Promise.all(NODES.map((at) => connect(at)));
    const monitor = await connect(node);
    expect(await monitor.ask("MONITOR")).toBe("OK");
    for (const client of clients) {
      for (const request of ["ECHO a", "SET k v"]) {
        await client.ask(request);
        expect(await monitor.reply()).toEndWith(`"${request.replaceAll(" ", '" "')}"`);
      }
    }
  });

  test("the nodes make lines for a monitor only while they have a link to its node", async () => {
    await (await connect(2)).ask("MONITOR");
    const isMonitored = async () => contextOf(0).clients.isMonitored;
    await withoutLastNode(() => until("it makes no lines", async () => !(await isMonitored())));
    await until("it makes lines", isMonitored);
  });

  test("a client of a replica that has read nothing is told of FLUSHALL", async () => {
    const client = await connect(1);
    await client.ask("CLIENT TRACKING on");
    await (await connect(0)).ask("FLUSHALL");
    expect(await client.pushes(1)).toEqual(["invalidate null"]);
  });

  test("MONITOR shows a forwarded transaction as its client has sent it, and an unknown script", async () => {
    const [monitor, client] = [await connect(2), await connect(1)];
    await monitor.ask("MONITOR");
    const sha = "0".repeat(40);
    const requests = [
      "WATCH k",
      "UNWATCH",
      "MULTI",
      "SELECT 1",
      "INCR k",
      "EXEC",
      `EVALSHA ${sha} 0`,
      "GET end",
    ];
    await client.ask(...requests);
    const shown: string[] = [];
    for (const _ of requests)
      shown.push((await monitor.reply()).replace(/^.*\[(\d+) .*\] "(\w+)".*$/, "$1 $2"));
    expect(shown.sort().join()).toBe(
      "0 MULTI,0 UNWATCH,0 WATCH,1 EVALSHA,1 EXEC,1 GET,1 INCR,1 SELECT",
    );
  });

  test("a client of a replica is told of changes in its database, and of FLUSHDB", async () => {
    const [reader, user] = [await connect(1), await connect(2)];
    await reader.ask("SELECT 5", "CLIENT TRACKING on", "MGET a b");
    await user.ask("SELECT 5", "SET b 1");
    expect(await reader.pushes(1)).toEqual(["invalidate b"]);
    await user.ask("FLUSHDB");
    expect(await reader.pushes(1)).toEqual(["invalidate null"]);
  });

  test.each([
    [0, 1],
    [1, 0],
    [1, 2],
  ])("TRACKING REDIRECT at node %d reaches a client of node %d", async (from, to) => {
    const [reader, [target, id], user] = [
      await connect(from),
      await named(to, "t"),
      await connect(2),
    ];
    for (const unknown of ["1", "9223372036854775807"])
      expect(await reader.ask(`CLIENT TRACKING on REDIRECT ${unknown}`)).toContain("not exist");
    expect(await reader.ask(`CLIENT TRACKING on REDIRECT ${id}`, "GET k", "CLIENT GETREDIR")).toBe(
      id,
    );
    await user.ask("SET k 1");
    expect(await target.pushes(1)).toEqual(["invalidate k"]);
    await user.ask("FLUSHALL");
    expect(await target.pushes(1)).toEqual(["invalidate null"]);
    await user.ask(`CLIENT KILL ID ${id}`);
    await until(
      "the target has gone",
      async () => contextOf(to).clients.get(Number(id)) === undefined,
    );
    await reader.ask("GET k");
    await user.ask("SET k 2");
    expect(await reader.pushes(1)).toEqual([`tracking-redir-broken ${id}`]);
  });

  test("a client that redirects to another node loses its connection with the link", async () => {
    const [reader, [, id]] = [await connect(1), await named(2, "t")];
    await reader.ask(`CLIENT TRACKING on REDIRECT ${id}`);
    await withoutLastNode(async () => expect(await reader.reply()).toBe("(closed)"));
  });
});

describe("a change of the mode", () => {
  function changeTo(mode: ClusterMode): void {
    for (const { topology } of cluster.members) topology.setMode(mode);
  }
  afterEach(() => changeTo("plain"));

  test("to sharded ends the lines of MONITOR between the nodes", async () => {
    await (await connect(1)).ask("MONITOR");
    changeTo("sharded");
    await until("no node is monitored", async () =>
      NODES.every((node) => !contextOf(node).clients.isMonitored),
    );
  });

  test("to sharded leaves a new monitor with the commands of its own node", async () => {
    changeTo("sharded");
    await (await connect(1)).ask("MONITOR");
    await connect(1, "SUBSCRIBE after-the-wish");
    expect(NODES.map((node) => contextOf(node).clients.isMonitored)).toEqual([false, true, false]);
  });

  test("to sharded lets the subscriber's node choose its key events again", async () => {
    await (await connect(1)).ask(`CONFIG SET ${EVENTS} El`);
    changeTo("sharded");
    await (await connect(1)).ask(`CONFIG SET ${EVENTS} E$`);
    const subscriber = await connect(1, "PSUBSCRIBE __keyevent*");
    await (await connect(0)).ask("SET k v", "RPUSH l a");
    expect(await subscriber.pushes(1)).toEqual(["pmessage __keyevent* __keyevent@0__:set k"]);
  });

  test("to plain gives the writer the scripts of the other nodes", async () => {
    changeTo("sharded");
    const sha = await (await connect(1)).ask("SCRIPT LOAD return(8)");
    changeTo("plain");
    await until("the writer has it", async () => contextOf(0).scripts.cache.get(sha) !== undefined);
    expect(await askEach(`EVALSHA ${sha} 0`)).toEqual(thrice("8"));
  });
});
