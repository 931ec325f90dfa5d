/** Forwarded units that are sent again, and those that may not run any more. */
import { afterAll, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import type { TopologySet } from "../../src/cluster/topology.ts";
import { COMMANDS } from "../../src/execution/table/command-table.ts";
import { LostOwners } from "../../src/routing/lost-owners.ts";
import { until } from "../support/dkv-cluster.ts";
import { askText, askValue, encodeRequest, nextValue } from "../support/raw-connection.ts";
import { SocketLinks } from "../support/socket-links.ts";
import { MemoryLinks, type StaticCluster } from "../support/static-cluster.ts";
import { ask, bulk, RoutingFixture } from "./routing-fixture.ts";

const ENDLESS = "redis.call('incr',KEYS[1]) while true do end";

/** Links on which the next `losses` frames end the writer of the second set: its other node takes over. */
class FatalLinks extends MemoryLinks {
  losses = 0;
  /** If set, a lost writer refuses its units after this time. */
  refusesAfterMs: number | undefined = undefined;
  cluster!: StaticCluster;

  override forwarderOf(from: string): ReturnType<MemoryLinks["forwarderOf"]> {
    const forwarder = super.forwarderOf(from);
    const forward: typeof forwarder.forward = (node, units) => {
      if (this.losses === 0) return forwarder.forward(node, units);
      this.losses--;
      setImmediate(() => {
        const { cluster } = this;
        cluster.elect(1, 1 - cluster.nodesOf(1).indexOf(cluster.writer(1)));
        cluster.clock.shiftMs += this.refusesAfterMs ?? 0;
        const kind = this.refusesAfterMs === undefined ? "unknown" : "refused";
        for (const unit of units) unit.settle({ kind });
      });
    };
    return { ...forwarder, forward };
  }
}

describe("over links in memory,", () => {
  const links = new FatalLinks();
  let fixture: RoutingFixture;

  beforeAll(async () => {
    fixture = await RoutingFixture.start(links, [1, 2]);
    links.cluster = fixture.cluster;
  });
  beforeEach(() => {
    links.losses = 0;
    links.refusesAfterMs = undefined;
    fixture.cluster.showsHandovers = false;
    fixture.renew();
  });
  afterAll(() => fixture.cluster.stop());

  /** The last reply to the requests when `losses` writers end under them, and how many of these were spared. */
  async function underLosses(losses: number, ...requests: string[]): Promise<[string, number]> {
    const client = await fixture.named();
    links.losses = losses;
    const replies = await ask(
      client,
      ...requests.map((each) => each.replace("KEY", fixture.there)),
    );
    return [replies.at(-1)!, links.losses];
  }

  const COSTLY: [string[], string][] = [
    [["ZRANDMEMBER KEY -5"], "*0\r\n"],
    [["MULTI", "GET KEY", "LRANGE KEY 0 -1", "EXEC"], "*2\r\n$-1\r\n*0\r\n"],
    [["XREAD BLOCK 1 STREAMS KEY 0"], "*-1\r\n"],
  ];

  test.each(COSTLY)("%p is repeated at the next writer", async (requests, reply) => {
    expect(await underLosses(1, ...requests)).toEqual([reply, 0]);
  });

  test.each(COSTLY)("%p is not repeated at a third writer", async (requests) => {
    expect(await underLosses(4, ...requests)).toEqual([expect.stringMatching(/^-UNKNOWN two /), 2]);
  });

  test("a read of constant cost is repeated at writer after writer", async () => {
    expect(await underLosses(4, "GET KEY")).toEqual(["$-1\r\n", 0]);
    expect(await underLosses(4, "MULTI", "HLEN KEY", "EXEC")).toEqual(["*1\r\n:0\r\n", 0]);
  });

  const NOT_WRITTEN = /^-ERR two primaries .* nothing was written/;

  test.each([
    ["incr", ["INCR KEY"], NOT_WRITTEN],
    ["set", ["INCR KEY", "SET KEY 1"], NOT_WRITTEN],
    ["eval", ["EVAL return(1) 1 KEY"], NOT_WRITTEN],
    ["exec of pfcount, incr", ["MULTI", "PFCOUNT KEY", "INCR KEY", "EXEC"], NOT_WRITTEN],
    ["blpop", ["BLPOP KEY 1"], NOT_WRITTEN],
    ["pfcount", ["PFCOUNT KEY"], /^-UNKNOWN two primaries /],
  ])(
    "%s is given up and logged once two writers have taken it back",
    async (command, requests, reply) => {
      using warnings = spyOn(fixture.cluster.writer(0).server.context.logger, "warn");
      links.refusesAfterMs = 800;
      expect(await underLosses(4, ...requests)).toEqual([expect.stringMatching(reply), 2]);
      expect(warnings.mock.lastCall![0]).toMatchObject({
        command,
        address: expect.stringMatching(/^127/),
      });
      expect(await underLosses(1, "INCR KEY")).toEqual([":1\r\n", 0]);
    },
  );

  test("a write follows handover after handover", async () => {
    using _time = spyOn(fixture.cluster.clock, "monotonicMs").mockReturnValue(
      fixture.cluster.clock.monotonicMs(),
    );
    links.refusesAfterMs = 0;
    expect(await underLosses(4, "INCR KEY")).toEqual([":1\r\n", 0]);
  });

  test("a write follows slow handovers, too", async () => {
    fixture.cluster.showsHandovers = true;
    links.refusesAfterMs = 800;
    expect(await underLosses(2, "INCR KEY")).toEqual([":1\r\n", 0]);
  });

  test("a loss after a slow handover is the first one", () => {
    const owner = (epoch) => ({ id: "set", epoch, wasHandedOver: true }) as TopologySet;
    const lost = new LostOwners();
    lost.addOwnNode();
    expect(lost.addRefusal(owner(1))).toBe(false);
    expect([2, 3].map((epoch) => lost.add(owner(epoch)))).toEqual([false, true]);
  });

  test("the client's own node counts as the first lost writer", async () => {
    const { cluster, there } = fixture;
    const { server, store } = cluster.writer(1);
    const index = cluster.nodesOf(1).indexOf(cluster.writer(1));
    const client = await fixture.named(1, index);
    fixture.redirect("forward");
    const reply = askText(client, "EVAL", ENDLESS, "1", there);
    await until("the script runs", async () => store.hold.isTaken);
    links.losses = 4;
    links.refusesAfterMs = 800;
    await server.suspend();
    cluster.elect(1, 1 - index);
    server.resume(store);
    expect([await reply, links.losses]).toEqual([expect.stringMatching(NOT_WRITTEN), 3]);
  });

  test("a costly read is repeated while only the link to one writer fails", async () => {
    links.modes.set(fixture.cluster.writer(1).id, "lose-request");
    const replies = ask(await fixture.named(), `LRANGE ${fixture.there} 0 -1`);
    await until("three attempts", async () => links.frames.length >= 3);
    links.modes.clear();
    expect(await replies).toEqual(["*0\r\n"]);
  });

  test("a withdrawn read is not repeated after a script that has written and then failed", async () => {
    const { there, cluster } = fixture;
    const client = await fixture.named();
    const { authority, server, store } = cluster.writer(1);
    await ask(client, `SET ${there} old`);
    authority.isLeaseValid = false;
    authority.admission = "paused";
    const script = "redis.call('set',KEYS[1],'new')error('late')";
    const replies = ask(client, `GET ${there}`, `EVAL ${script} 1 ${there}`);
    await until("the read waits", async () => authority.rounds.length > 0);
    await server.suspend();
    authority.isLeaseValid = true;
    authority.admission = "accept";
    authority.rounds.length = 0;
    server.resume(store);
    const [read, failed] = await replies;
    expect(failed).toContain("late");
    expect(read).toStartWith("-TRYAGAIN ");
  });

  test("a script of SCRIPT LOAD stays known at the owner, whatever else runs there", async () => {
    const client = await fixture.named();
    const call = ["EVALSHA", "", "1", fixture.there];
    // The owner first gets it as a script that is not loaded.
    await askValue(client, "EVAL", "return 7", "0");
    call[1] = Bun.SHA1.hash("return 7", "hex");
    expect(await askValue(client, ...call)).toBe(7);
    await askValue(client, "SCRIPT", "LOAD", "return 7");
    expect(await askValue(client, ...call)).toBe(7);
    const owner = await fixture.connect(
      1,
      fixture.cluster.nodesOf(1).indexOf(fixture.cluster.writer(1)),
    );
    await ask(owner, ...Array.from({ length: 1500 }, (_, n) => `EVAL return(${n}) 0`));
    expect(await askValue(client, ...call)).toBe(7);
  });

  test("an EVALSHA that is sent again brings its text to the next writer", async () => {
    const client = await fixture.named();
    const sha = await askValue(client, "SCRIPT", "LOAD", "return 8");
    expect(await askValue(client, "EVALSHA_RO", `${sha}`, "1", fixture.there)).toBe(8);
    links.losses = 1;
    expect(await askValue(client, "EVALSHA_RO", `${sha}`, "1", fixture.there)).toBe(8);
  });

  test("a pipeline of EVALSHA that is sent again brings each text once", async () => {
    const { there, cluster } = fixture;
    const client = await fixture.named();
    const calls: string[] = [];
    for (const text of ["return 10", "return 11"])
      calls.push(`EVALSHA_RO ${await askValue(client, "SCRIPT", "LOAD", text)} 1 ${there}`);
    await ask(client, ...calls);
    const { id } = COMMANDS.find(({ name }) => name === "script|load")!;
    const loads = () =>
      cluster.nodesOf(1).reduce((sum, { server }) => sum + server.context.statistics.calls[id]!, 0);
    const before = loads();
    links.losses = 1;
    expect((await ask(client, ...calls, ...calls, ...calls)).join("")).toBe(
      ":10\r\n:11\r\n".repeat(3),
    );
    expect(loads() - before).toBe(2);
  });

  test("a long script at the owner ends when its client's connection does", async () => {
    const { scripts } = fixture.cluster.writer(1).server.context;
    const [client, admin] = [await fixture.named(), await fixture.named()];
    const id = await askValue(client, "CLIENT", "ID");
    client.send(encodeRequest(["EVAL", ENDLESS, "1", fixture.there]));
    await until("the script is long", async () => scripts.long !== undefined);
    fixture.cluster.writer(0).server.context.clients.get(Number(id))!.kill();
    expect(await askText(admin, "EXISTS", fixture.there)).toBe(":0");
  }, 120_000);

  test("SCRIPT KILL at the client's node ends a script at the owner", async () => {
    const { scripts } = fixture.cluster.writer(1).server.context;
    const [client, admin] = [await fixture.named(), await fixture.named()];
    expect(await askText(admin, "SCRIPT", "KILL")).toStartWith("-NOTBUSY ");
    client.send(encodeRequest(["EVAL", ENDLESS, "1", fixture.there]));
    await until("the script is long", async () => scripts.long !== undefined);
    expect(await askText(admin, "FUNCTION", "KILL")).toStartWith("-BUSY ");
    expect(await askText(admin, "SCRIPT", "KILL")).toBe("+OK");
    expect(JSON.stringify(await nextValue(client))).toContain("Script killed");
  });
});

test("a write that waits at its owner until it is given up never runs", async () => {
  const fixture = await RoutingFixture.start(new SocketLinks({ timeoutMs: 900 }), [1, 1]);
  try {
    fixture.renew();
    const { there } = fixture;
    const [client, owner] = [await fixture.named(), await fixture.named(1)];
    await ask(owner, "CLIENT PAUSE 60000 WRITE");
    expect((await ask(client, `SET ${there} late`))[0]).toStartWith("-UNKNOWN ");
    await ask(owner, "CLIENT UNPAUSE");
    expect(await ask(client, `APPEND ${there} next`, `GET ${there}`)).toEqual([
      ":4\r\n",
      bulk("next"),
    ]);
  } finally {
    await fixture.cluster.stop();
  }
});

test.each(["a job", "a held command"])(
  "%s outlasts the time limit of forwarded commands",
  async (kind) => {
    const fixture = await RoutingFixture.start(new SocketLinks({ timeoutMs: 6000 }), [1, 1]);
    try {
      fixture.renew();
      const { there, cluster } = fixture;
      const client = await fixture.named();
      await ask(client, `SETBIT ${there} 120000000 1`);
      const { store } = cluster.writer(1);
      const late = Bun.sleep(7000);
      using _turns = spyOn(store, "nextTurn").mockImplementation(() =>
        kind === "a job" || store.hold.isTaken ? late : Bun.sleep(0),
      );
      const request = kind === "a job" ? `BITCOUNT ${there}` : `DEL${` ${there}`.repeat(9000)}`;
      const { router } = cluster.writer(0).server.context.cluster!;
      expect([await ask(client, request), router.counts.refusals]).toEqual([[":1\r\n"], 0]);
    } finally {
      await fixture.cluster.stop();
    }
  },
);

test.each([
  ["finds nothing, its connection ends", 0, "(closed)"],
  ["finds an element, it gets it", 1, "*2\r\n"],
])("a node stops during an attempt of a waiting client: if that %s", async (_, elements, reply) => {
  const fixture = await RoutingFixture.of("memory", [1, 1]);
  try {
    fixture.renew();
    const { there, cluster } = fixture;
    const client = await fixture.named();
    if (elements > 0) await ask(await fixture.named(1), `RPUSH ${there} x`);
    const { authority } = cluster.writer(1);
    authority.admission = "paused";
    const replies = ask(client, `BLPOP ${there} 0`);
    await until("the attempt is sent", async () => cluster.links.frames.length > 0);
    const stopped = cluster.writer(0).server.stop();
    authority.admission = "accept";
    expect((await replies)[0]).toStartWith(reply);
    await stopped;
  } finally {
    await fixture.cluster.stop();
  }
});
