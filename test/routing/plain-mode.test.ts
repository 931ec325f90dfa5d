import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { SYSTEM_USER } from "../../src/execution/access/user.ts";
import type { ForwardUnit } from "../../src/routing/forward-unit.ts";
import { until } from "../support/dkv-cluster.ts";
import { askText, encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { SocketLinks } from "../support/socket-links.ts";
import { StaticCluster } from "../support/static-cluster.ts";
import { ask, bulk, KINDS, RoutingFixture, testTogether } from "./routing-fixture.ts";

const OK = "+OK\r\n";
const QUEUED = "+QUEUED\r\n";
const NIL = "$-1\r\n";
const CLOSED = "(closed)";
const array = (...elements: string[]) => `*${elements.length}\r\n${elements.join("")}`;

function sendSilently(client: RawConnection, ...words: string[]): void {
  const requests = [["CLIENT", "REPLY", "OFF"], words];
  client.send(Buffer.concat(requests.map((each) => encodeRequest(each))));
}

describe.each([...KINDS])("a plain cluster, with links in %s", (kind) => {
  let fixture: RoutingFixture;
  const writer = () => fixture.connect(0, 0);
  const replica = () => fixture.connect(0, 1);
  const writerId = () => fixture.cluster.nodesOf(0)[0]!.id;
  const setDoubt = (value: string) => {
    for (const { config } of fixture.cluster.members)
      config.set([["cluster-write-in-doubt", value]]);
  };
  /** No successor ever tells this writer the outcome of its writes. */
  const giveUpSoon = () => {
    const { config } = fixture.cluster.writer(0);
    config.set([["cluster-quorum-timeout", "100"]]);
    return { [Symbol.dispose]: () => config.set([["cluster-quorum-timeout", "5000"]]) };
  };
  beforeAll(async () => {
    fixture = await RoutingFixture.plain(kind);
  });
  afterAll(() => fixture.cluster.stop());
  beforeEach(async () => {
    fixture.renew();
    fixture.cluster.elect(0, 0);
    setDoubt("error");
    expect(await ask(await writer(), "FLUSHALL")).toEqual([OK]);
  });

  describe.each([
    ["the writer", writer],
    ["a replica", replica],
  ])("at %s", (_, connect) => {
    test("INFO, HELLO and CLUSTER show a server without a cluster", async () => {
      const replies = await ask(
        await connect(),
        "INFO",
        "HELLO 2",
        "CLUSTER SLOTS",
        "CLUSTER INFO",
      );
      expect(replies[0]).toMatch(/redis_mode:standalone\r\n[\s\S]*cluster_enabled:0/);
      expect(replies[1]).toContain(bulk("standalone"));
      expect(replies.slice(2)).toEqual(
        Array(2).fill("-ERR This instance has cluster support disabled\r\n"),
      );
    });

    test("cluster-announce-role primary changes the role in INFO and HELLO, and not ROLE", async () => {
      const client = await connect();
      const actual = await ask(client, "ROLE", "INFO replication");
      expect(actual[1]).toContain(connect === writer ? "connected_slaves:2" : "role:slave");
      await ask(client, "CONFIG SET cluster-announce-role primary");
      const [role, info, hello] = await ask(client, "ROLE", "INFO replication", "HELLO 2");
      await ask(client, "CONFIG SET cluster-announce-role auto");
      expect(role).toBe(actual[0]!);
      expect(info).toContain("role:master\r\nconnected_slaves:0\r\n");
      expect(hello).toContain(bulk("role") + bulk("master"));
    });

    test("CONFIG GET says that cluster-enabled is off", async () => {
      const requests = ["CONFIG GET cluster-enabled", "CONFIG GET cluster-enabl*"];
      const expected = array(bulk("cluster-enabled"), bulk("no"));
      expect(await ask(await connect(), ...requests)).toEqual([expected, expected]);
      expect(fixture.cluster.writer(0).config.get("cluster-enabled")).toBe(true);
    });

    test("commands, transactions and scripts have any keys, whatever cluster-redirect says", async () => {
      fixture.redirect("moved");
      const script = "#!lua flags=no-cluster\nreturn redis.call('incr','a')+redis.call('incr','b')";
      const client = await connect();
      expect(
        await ask(client, "MSET a 1 b 2", "WATCH a b", "MULTI", "RENAME a c", "INCR b", "EXEC"),
      ).toEqual([...[OK, OK, OK, QUEUED, QUEUED], array(OK, ":3\r\n")]);
      client.send(encodeRequest(["EVAL", script, "0"]));
      expect(`${Buffer.from((await client.reply())!)}`).toBe(":5\r\n");
      expect(
        await ask(
          client,
          "RPUSH l a b",
          "SET w_a 2",
          "SET w_b 1",
          "SORT l BY w_*",
          "BLMOVE l m LEFT LEFT 1",
        ),
      ).toEqual([":2\r\n", OK, OK, array(bulk("b"), bulk("a")), bulk("a")]);
    });

    test("each command of a pipeline runs in the database that was selected before it", async () => {
      const sets = [
        "SET k zero",
        "SELECT 1",
        "SET k one",
        "SELECT 2",
        "SET k two",
        "FLUSHDB",
        "SELECT 1",
        "COPY k k DB 3",
      ];
      await ask(await connect(), ...sets);
      const reads = [
        "GET k",
        "SELECT 1",
        "KEYS *",
        "GET k",
        "SELECT 2",
        "DBSIZE",
        "SELECT 3",
        "SCAN 0",
      ];
      const expected = [
        bulk("zero"),
        OK,
        array(bulk("k")),
        bulk("one"),
        OK,
        ":0\r\n",
        OK,
        array(bulk("0"), array(bulk("k"))),
      ];
      expect(await ask(await connect(), ...reads)).toEqual(expected);
      expect(await ask(await writer(), ...reads)).toEqual(expected);
    });

    test("SELECT in a transaction applies to later commands if it has run, and to no other client", async () => {
      const client = await connect();
      await ask(client, "MULTI", "SELECT 1", "SET a 1", "SELECT 99", "EXEC", "SET b 1");
      await ask(await connect(), "SET c 1");
      await ask(client, "WATCH a", "SET a 2", "MULTI", "SELECT 2", "SET x 1", "EXEC", "SET d 1");
      expect(await ask(await writer(), "KEYS *", "SELECT 1", "EXISTS a b d")).toEqual([
        array(bulk("c")),
        OK,
        ":3\r\n",
      ]);
    });

    test("a transaction with only commands for all keys runs at the writer", async () => {
      const replies = await ask(
        await connect(),
        "SET a 1",
        "MULTI",
        "DBSIZE",
        "FLUSHALL",
        "DBSIZE",
        "EXEC",
      );
      expect(replies.at(-1)).toBe(array(":1\r\n", OK, ":0\r\n"));
    });

    test("EXEC discards a transaction in which a command was refused", async () => {
      const replies = await ask(await connect(), "MULTI", "SET a 1", "NOSUCH", "EXEC", "GET a");
      expect(replies.slice(3)).toEqual([
        "-EXECABORT Transaction discarded because of previous errors.\r\n",
        NIL,
      ]);
    });

    test("a watch belongs to its database", async () => {
      const [client, other] = [await connect(), await writer()];
      const exec = async () => (await ask(client, "MULTI", "GET x", "EXEC"))[2];
      await ask(client, "SELECT 1", "WATCH a", "SELECT 2");
      await ask(other, "SET a 1", "SELECT 2", "SET a 1");
      expect(await exec()).toBe(array(NIL));
      await ask(client, "SELECT 1", "WATCH a", "SELECT 2");
      await ask(other, "SELECT 1", "SET a 1");
      expect(await exec()).toBe("*-1\r\n");
    });

    test("a waiting client gets only elements of its database", async () => {
      const waiting = ask(await connect(), "SELECT 1", "BRPOP high low 0");
      const { blockedClients } = fixture.cluster.writer(0).server.context;
      await until("the wait", () => Promise.resolve(blockedClients.count > 0));
      await ask(await writer(), "RPUSH low wrong", "SELECT 1", "RPUSH low right");
      expect(await waiting).toEqual([OK, array(bulk("low"), bulk("right"))]);
    });

    test("a write in its database wakes a waiting client, and it holds up no client of another one", async () => {
      const { blockedClients } = fixture.cluster.writer(0).server.context;
      const waitIn = async (database: number, count: number) => {
        const replies = ask(await connect(), `SELECT ${database}`, "BLPOP l 5");
        await until("the wait", () => Promise.resolve(blockedClients.count === count));
        return { replies };
      };
      await until("earlier waits end", () => Promise.resolve(blockedClients.count === 0));
      const [one, zero] = [await waitIn(1, 1), await waitIn(0, 2)];
      await ask(await writer(), "RPUSH l zero");
      expect(await zero.replies).toEqual([OK, array(bulk("l"), bulk("zero"))]);
      await ask(await writer(), "SELECT 1", "RPUSH l one");
      expect(await one.replies).toEqual([OK, array(bulk("l"), bulk("one"))]);
    });

    test("WAIT counts the replicas that have the client's write", async () => {
      const { replication } = fixture.cluster.writer(0);
      const slow = fixture.cluster.nodesOf(0)[2]!.id;
      const client = await connect();
      replication.acknowledge(slow, fixture.cluster.writer(0).store.log.writtenIndex);
      expect(await ask(client, "SET a 1")).toEqual([OK]);
      expect(await ask(client, "WAIT 2 20")).toEqual([":1\r\n"]);
      replication.durable.clear();
      expect(await ask(client, "WAIT 2 0")).toEqual([":2\r\n"]);
    });
  });

  test("after READONLY a replica reads by itself, and still forwards writes", async () => {
    const client = await replica();
    await ask(client, "READONLY", "SET a 1");
    // Nothing is replicated here.
    expect(await ask(client, "GET a", "DBSIZE")).toEqual([NIL, ":0\r\n"]);
    await ask(client, "MULTI", "FLUSHDB", "EXEC");
    expect(await ask(await writer(), "DBSIZE")).toEqual([":0\r\n"]);
  });

  test("a refused pipeline over many keys and databases keeps its order at the next writer", async () => {
    const { cluster } = fixture;
    cluster.links.modes.set(writerId(), "refuse");
    const replies = ask(
      await replica(),
      "SELECT 4",
      "SET a 1",
      "MSET a 2 b 2",
      "APPEND b 3",
      "MGET a b",
      "FLUSHALL",
    );
    await until("a frame", () => Promise.resolve(cluster.links.frames.length > 0));
    cluster.elect(0, 2);
    expect(await replies).toEqual([OK, OK, OK, ":2\r\n", array(bulk("2"), bulk("23")), OK]);
  });

  test("SELECT in a transaction that its sender has given up does not change the database of the next unit", async () => {
    const link = fixture.cluster.writer(0).server.peerLink();
    const send = (kind: "command" | "transaction", ...requests: string[]) =>
      new Promise((settle) => {
        const bytes = requests.map((each) => Buffer.from(encodeRequest(each.split(" "))));
        const place = { client: 1, slot: 0, database: 0, epoch: 0, protocol: 2 } as const;
        const unwatched = { isWatched: false, watch: undefined };
        link.execute([{ ...place, ...unwatched, kind, bytes, requests: bytes.length, settle }]);
      });
    await Promise.all([
      send("transaction", "MULTI", "SELECT 1", "SET other 1", "EXEC"),
      send("command", "SET k zero"),
    ]);
    link.close();
    expect(await ask(await writer(), "GET k")).toEqual([bulk("zero")]);
  });

  test("a unit runs in its own database while its client's session has a unit of another", async () => {
    const link = fixture.cluster.writer(0).server.peerLink();
    const settled: string[] = [];
    const unitIn = (database: number): ForwardUnit => ({
      ...{ client: 1, slot: 0, database, epoch: 0, protocol: 2, kind: "command" },
      ...{ isWatched: false, watch: undefined, requests: 1 },
      bytes: [Buffer.from(encodeRequest(["INCR", "a"]))],
      settle: (outcome) =>
        void settled.push(`${database} ${outcome.kind === "reply" ? outcome.bytes : outcome.kind}`),
    });
    link.execute([unitIn(1), unitIn(2)]);
    await until("both outcomes", () => Promise.resolve(settled.length === 2));
    link.close();
    expect(settled).toEqual(["1 :1\r\n", "2 :1\r\n"]);
  });

  test("a forwarded WAIT is sent again while the writer does not serve", async () => {
    const { links } = fixture.cluster;
    const { replication } = fixture.cluster.writer(0);
    replication.override = { isServing: false };
    const replies = ask(await replica(), "WAIT 2 0");
    await Promise.race([replies, until("a repeat", async () => links.frames.length > 1)]);
    replication.override = {};
    expect(await replies).toEqual([":2\r\n"]);
  });

  test("a reply after CLIENT REPLY OFF says that the silent commands before it have run", async () => {
    const { authority } = fixture.cluster.writer(0);
    const client = await replica();
    authority.admission = "paused";
    sendSilently(client, "SET", "a", "1");
    const seen = ask(client, "CLIENT REPLY ON").then(async () => ask(await writer(), "GET a"));
    await Bun.sleep(30);
    authority.admission = "accept";
    expect(await seen).toEqual([bulk("1")]);
  });

  test("a waiting client gets no BUSY when its replica asks again over a new link", async () => {
    const { scripts, blockedClients, config, statistics } =
      fixture.cluster.writer(0).server.context;
    config.set([["busy-reply-threshold", "1"]]);
    const waiting = ask(await replica(), "BLPOP q 0");
    await until("the wait", () => Promise.resolve(blockedClients.count > 0));
    (await writer()).send(encodeRequest(["EVAL", "while true do end", "0"]));
    const admin = await writer();
    await until("BUSY", async () => (await askText(admin, "GET", "q")).startsWith("-BUSY"));
    const rejected = () => statistics.rejected.reduce((sum, each) => sum + each, 0);
    const before = rejected();
    fixture.cluster.links.breakLinks(writerId());
    await until("the attempt", () => Promise.resolve(rejected() > before));
    await ask(admin, "SCRIPT KILL");
    await until("the script's end", () => Promise.resolve(scripts.long === undefined));
    config.set([["busy-reply-threshold", "5000"]]);
    await ask(admin, "RPUSH q job");
    expect(await waiting).toEqual([array(bulk("q"), bulk("job"))]);
  });

  test("without a writer a command gets TRYAGAIN in the end", async () => {
    fixture.cluster.clock.speed = 100;
    fixture.cluster.elect(0, -1);
    expect(await ask(await replica(), "DBSIZE")).toEqual([
      "-TRYAGAIN The replica set has no primary at the moment\r\n",
    ]);
  });

  test("a writer that has become sharded refuses the units of a node that is still plain", async () => {
    const { topology } = fixture.cluster.writer(0);
    fixture.cluster.clock.speed = 100;
    topology.setMode("sharded");
    const replies = await ask(await replica(), "SELECT 1", "SET a 1");
    topology.setMode("plain");
    expect(replies[1]).toStartWith("-TRYAGAIN");
  });

  describe("a write in doubt, with cluster-write-in-doubt close", () => {
    beforeEach(() => setDoubt("close"));

    test("ends the connection after the earlier replies, and no later command runs", async () => {
      const { links } = fixture.cluster;
      links.modes.set(writerId(), "lose-reply");
      // PUBLISH waits for the forwarded commands before it.
      const replies = await ask(await replica(), "PING", "INCR a", "PUBLISH c m", "INCR b");
      expect(replies).toEqual(["+PONG\r\n", CLOSED, CLOSED, CLOSED]);
      links.modes.clear();
      expect(await ask(await replica(), "EXISTS b")).toEqual([":0\r\n"]);
    });

    testTogether(kind)("ends it at a read before the write, which cannot be repeated", async () => {
      fixture.cluster.links.modes.set(writerId(), "lose-reply");
      expect(await ask(await replica(), "GET a", "INCR a")).toEqual([CLOSED, CLOSED]);
    });

    testTogether(kind)("keeps the commands after it from being sent again", async () => {
      const { links, clock } = fixture.cluster;
      clock.speed = 100;
      links.modes.set(writerId(), "lose-request");
      expect(await ask(await replica(), "INCR a", "GET a")).toEqual([CLOSED, CLOSED]);
      await Bun.sleep(20);
      expect(links.frames).toHaveLength(1);
    });

    test("ends it at a replica if the writer withdraws the reply", async () => {
      const { authority, server, store } = fixture.cluster.writer(0);
      authority.isLeaseValid = false;
      const replies = ask(await replica(), "INCR a");
      await until("a round", () => Promise.resolve(authority.rounds.length > 0));
      await server.suspend();
      authority.isLeaseValid = true;
      server.resume(store);
      for (const end of authority.rounds.splice(0)) end(true);
      expect(await replies).toEqual([CLOSED]);
    });

    test("gets UNKNOWN at the HTTP port", async () => {
      fixture.cluster.links.modes.set(writerId(), "lose-reply");
      const client = fixture.cluster.members[1]!.server.localClient(
        SYSTEM_USER,
        "127.0.0.1",
        1,
        () => undefined,
      );
      await client.send(Buffer.from(encodeRequest(["INCR", "a"])));
      const reply = await client.read();
      client.close();
      expect(`${reply}`).toStartWith("-UNKNOWN ");
    });

    test("ends it for a blocking command, too", async () => {
      fixture.cluster.links.modes.set(writerId(), "lose-reply");
      expect(await ask(await replica(), "BRPOP q 1")).toEqual([CLOSED]);
    });

    test("ends it for a write without a reply, whatever is set", async () => {
      setDoubt("error");
      fixture.cluster.links.modes.set(writerId(), "lose-request");
      const client = await replica();
      sendSilently(client, "INCR", "a");
      expect(await ask(client, "CLIENT REPLY ON")).toEqual([CLOSED]);
    });

    test("ends it at a writer that loses its role before a write without a reply is committed", async () => {
      const { server, store } = fixture.cluster.writer(0);
      setDoubt("error");
      using _ = giveUpSoon();
      const [silent, answered] = [await writer(), await writer()];
      await ask(answered, "SET b 1");
      const { committed } = store;
      Object.defineProperty(store, "committed", { value: committed, configurable: true });
      sendSilently(silent, "INCR", "a");
      await until("the write", () => Promise.resolve(store.log.newestIndex > committed));
      await server.suspend();
      Reflect.deleteProperty(store, "committed");
      server.resume(store);
      expect(await ask(silent, "CLIENT REPLY ON")).toEqual([CLOSED]);
      expect(await ask(answered, "PING")).toEqual(["+PONG\r\n"]);
    });

    test("gets UNKNOWN with cluster-write-in-doubt error", async () => {
      setDoubt("error");
      fixture.cluster.links.modes.set(writerId(), "lose-reply");
      const replies = await ask(await replica(), "INCR a", "PING");
      expect(replies).toEqual([expect.stringMatching(/^-UNKNOWN /), "+PONG\r\n"]);
    });

    test("is not what a script's own error says", async () => {
      const client = await replica();
      client.send(encodeRequest(["EVAL", "return redis.error_reply('UNKNOWN user')", "0"]));
      expect(`${Buffer.from((await client.reply())!)}`).toBe("-UNKNOWN user\r\n");
    });

    test("ends the connection at a writer that loses its role before the reply is sure", async () => {
      const { authority, server, store } = fixture.cluster.writer(0);
      const client = await writer();
      authority.isLeaseValid = false;
      const replies = ask(client, "GET a", "INCR a");
      await until("a round", () => Promise.resolve(authority.rounds.length > 0));
      await server.suspend();
      using _ = giveUpSoon();
      authority.isLeaseValid = true;
      server.resume(store);
      for (const end of authority.rounds.splice(0)) end(true);
      expect(await replies).toEqual([CLOSED, CLOSED]);
    });
  });
});

test("SELECT in a transaction applies although the reply of EXEC is too large to forward", async () => {
  const links = new SocketLinks({ unitBytesMax: 1000 });
  const cluster = await StaticCluster.start({ sets: [2], links, mode: "plain" });
  const client = await RawConnection.open(cluster.nodesOf(0)[1]!.port);
  try {
    const queued = ["SELECT 1", "SETRANGE a 2000 x", "GET a", "SELECT 99", "SELECT x"];
    const replies = await ask(client, "MULTI", ...queued, "EXEC", "STRLEN a");
    expect(replies.at(-2)).toStartWith("-ERR the command has run");
    expect(replies.at(-1)).toBe(":2001\r\n");
  } finally {
    client.close();
    await cluster.stop();
  }
});

describe("a sharded cluster of one set", () => {
  let fixture: RoutingFixture;
  beforeAll(async () => {
    fixture = await RoutingFixture.of("memory", [2]);
  });
  afterAll(() => fixture.cluster.stop());
  beforeEach(() => fixture.renew());

  test("a replica says so whatever cluster-announce-role is", async () => {
    const requests = ["CONFIG SET cluster-announce-role primary", "INFO replication"];
    expect((await ask(await fixture.connect(0, 1), ...requests))[1]).toContain("role:slave");
  });

  test("CONFIG GET says that cluster-enabled is on", async () => {
    expect(await ask(await fixture.connect(), "CONFIG GET cluster-enabled")).toEqual([
      array(bulk("cluster-enabled"), bulk("yes")),
    ]);
  });

  test("a replica answers WAIT after a forwarded write", async () => {
    expect(await ask(await fixture.named(0, 1), "SET a 1", "WAIT 1 1000")).toEqual([OK, ":1\r\n"]);
  });

  test("the writer runs a script without keys that a replica gets, in the client's order", async () => {
    const script = "EVAL return(redis.call('incr','counter')) 0";
    const replies = await ask(await fixture.named(0, 1), "SET counter 5", script, "GET counter");
    expect(replies).toEqual([OK, ":6\r\n", bulk("6")]);
    // Units of one message could pass each other after a refusal.
    expect(fixture.cluster.links.frames.map(({ units }) => units)).toEqual([1, 1, 1]);
  });

  test("cluster-write-in-doubt close ends the connection", async () => {
    const [writer, replica] = fixture.cluster.members;
    replica!.config.set([["cluster-write-in-doubt", "close"]]);
    fixture.cluster.links.modes.set(writer!.id, "lose-reply");
    expect(await ask(await fixture.named(0, 1), "INCR a")).toEqual([CLOSED]);
  });
});
