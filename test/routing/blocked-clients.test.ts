/** Commands that wait for elements, in a cluster: where they wait, and what ends that. */

import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { WINDOW_ENTRIES } from "../../src/store/types/streams/idle-entries.ts";
import type { RawConnection } from "../support/raw-connection.ts";
import { slotOfKey } from "../support/static-cluster.ts";
import { ask, bulk, KINDS, RoutingFixture } from "./routing-fixture.ts";

describe.each(KINDS)("clients that wait, by %s", (kind) => {
  let fixture: RoutingFixture;
  let admin: RawConnection;

  beforeAll(async () => {
    fixture = await RoutingFixture.of(kind);
  });

  afterAll(() => fixture.cluster.stop());

  beforeEach(async () => {
    fixture.renew();
    admin = await fixture.named();
    await untilWaiting(0, 0);
    await untilWaiting(1, 0);
  });

  const popped = (key: string, element: string) => `*2\r\n${bulk(key)}${bulk(element)}`;

  /** The reply to a command that waits at the first node, and that of the PING behind it. */
  async function waiting(
    command: string,
    client?: RawConnection,
  ): Promise<{ replies: Promise<string[]> }> {
    const { blockedClients } = fixture.cluster.writer(0).server.context;
    const count = blockedClients.count;
    const replies = ask(client ?? (await fixture.named()), command, "PING");
    while (blockedClients.count === count) await Bun.sleep(1);
    return { replies };
  }

  test("the owner of the slot serves them in order", async () => {
    const { here } = fixture;
    const first = await waiting(`BLPOP ${here} 0`);
    const second = await waiting(`BLPOP ${here} 0`);
    const third = await waiting(`BRPOP ${here} 0`);
    expect(await ask(admin, `RPUSH ${here} 1 2`)).toEqual([":2\r\n"]);
    expect(await first.replies).toEqual([popped(here, "1"), "+PONG\r\n"]);
    expect(await second.replies).toEqual([popped(here, "2"), "+PONG\r\n"]);
    // Pushed through another node.
    expect(await ask(await fixture.named(1), `RPUSH ${here} 3 4`)).toEqual([":2\r\n"]);
    expect(await third.replies).toEqual([popped(here, "4"), "+PONG\r\n"]);
    expect(await ask(admin, `LRANGE ${here} 0 -1`)).toEqual([`*1\r\n${bulk("3")}`]);
  });

  test("every element is taken once, also when waits end while others are served", async () => {
    const [one, other] = [`{${fixture.here}}a`, `{${fixture.here}}b`];
    const taken: string[] = [];
    let isOver = false;
    const consume = async (_: unknown, index: number): Promise<void> => {
      const client = await fixture.named(index % 2);
      while (!isOver) {
        const [reply] = await ask(client, `BLPOP ${one} ${other} 0.00${1 + index}`);
        if (reply !== "*-1\r\n") taken.push(reply!.split("\r\n")[4]!);
      }
    };
    const consumers = Array.from({ length: 8 }, consume);
    const count = 400;
    for (let i = 0; i < count; i += 2) {
      await ask(admin, `RPUSH ${one} ${i}`, `RPUSH ${other} ${i + 1}`);
      if (i % 20 === 0) await Bun.sleep(3);
    }
    // What is pushed while all wait is taken at once.
    while (taken.length < count) await Bun.sleep(1);
    isOver = true;
    await Promise.all(consumers);
    expect(new Set(taken).size).toBe(count);
    await untilWaiting(0, 0);
  });

  const waitingAt = (set: number) =>
    fixture.cluster.writer(set).server.context.blockedClients.count;

  async function untilWaiting(set: number, count: number): Promise<void> {
    while (waitingAt(set) !== count) await Bun.sleep(1);
  }

  test("clients of all nodes are served in the order in which they came", async () => {
    const { here } = fixture;
    const clients = [];
    for (const [set, node] of [
      [1, 0],
      [0, 0],
      [0, 1],
      [1, 0],
      [0, 0],
    ])
      clients.push(await waiting(`BLPOP ${here} 0`, await fixture.named(set, node)));
    await ask(admin, `RPUSH ${here} 0 1 2 3 4`);
    for (const [index, { replies }] of clients.entries())
      expect(await replies).toEqual([popped(here, `${index}`), "+PONG\r\n"]);
  });

  test.each([0, 1])(
    "CLAIM at set %i gets an entry that becomes idle, behind a consumer that finds none",
    async (set) => {
      const { here } = fixture;
      const read = (options: string) => `XREADGROUP GROUP g ${options} BLOCK 0 STREAMS ${here} >`;
      await ask(admin, `XGROUP CREATE ${here} g $ MKSTREAM`);
      const first = await waiting(read("first"));
      const second = await waiting(read("second"));
      const claimer = await waiting(read("claimer CLAIM 80"), await fixture.named(set));
      await ask(admin, `XADD ${here} 1 f v`);
      expect((await first.replies)[0]).toContain(bulk("1-0"));
      expect((await claimer.replies)[0]).toMatch(/1-0.*:\d{2,}\r\n:1\r\n$/s);
      await ask(admin, `XADD ${here} 2 f v`);
      expect((await second.replies)[0]).toContain(bulk("2-0"));
    },
  );

  test("CLAIM searches many pending entries a window at a time, and a waiting one goes round all", async () => {
    const { here } = fixture;
    const last = 3 * WINDOW_ENTRIES + 1;
    const read = (options: string) => `XREADGROUP GROUP g c ${options} STREAMS ${here} >`;
    await ask(admin, `XGROUP CREATE ${here} g $ MKSTREAM`);
    for (let added = 0; added < last; added += 1024)
      await ask(admin, ...new Array(1024).fill(`XADD ${here} 0-* f v`), read("COUNT 1024"));
    await ask(admin, `XNACK ${here} g FAIL IDS 2 0-7 0-${last}`);
    const replies = await ask(admin, read("CLAIM 900000"), read("CLAIM 900000 BLOCK 0"));
    expect(replies.map((reply) => `${reply.match(/^0-\d+/gm)}`)).toEqual(["0-7", `0-${last}`]);
    // The first entry is idle again at each call, and fills COUNT.
    const age = (id: number, ms: number) => `XCLAIM ${here} g c 0 0-${id} TIME ${ms} JUSTID`;
    await ask(admin, age(last, 1));
    const rounds = new Array(6).fill([age(1, 2), read("CLAIM 90000000 COUNT 1")]).flat();
    expect(`${await ask(admin, ...rounds)}`).toContain(bulk(`0-${last}`));
  }, 60_000);

  test("readers and consumers of a stream wait through any node", async () => {
    const { here } = fixture;
    await ask(admin, `XADD ${here} 1 f old`, `XGROUP CREATE ${here} streams $`);
    const reader = await waiting(`XREAD BLOCK 0 COUNT 1 STREAMS ${here} $`, await fixture.named(1));
    const consume = `XREADGROUP GROUP streams c BLOCK 0 COUNT 1 STREAMS ${here} >`;
    const consumers = [];
    for (const set of [1, 0, 1]) consumers.push(await waiting(consume, await fixture.named(set)));
    await ask(admin, ...[2, 3, 4].map((ms) => `XADD ${here} ${ms} f new`));
    expect((await reader.replies)[0]).toContain(bulk("2-0"));
    for (const [index, { replies }] of consumers.entries())
      expect((await replies)[0]).toContain(bulk(`${index + 2}-0`));
  });

  test("with 7.4, consumers exist while they wait through any node, and are served in order", async () => {
    const { here, cluster } = fixture;
    const setAll = (release: string) => {
      for (const { config } of cluster.members) config.set([["redis-compatibility", release]]);
    };
    using _ = { [Symbol.dispose]: () => setAll("7.0") };
    setAll("7.4");
    await ask(admin, `XGROUP CREATE ${here} g $ MKSTREAM`);
    const consumers = [];
    for (const [name, set] of [1, 0, 1, 0, 1].entries()) {
      const consume = `XREADGROUP GROUP g ${name} BLOCK 0 COUNT 1 STREAMS ${here} >`;
      consumers.push(await waiting(consume, await fixture.named(set)));
    }
    expect((await ask(admin, `XINFO GROUPS ${here}`))[0]).toContain(`${bulk("consumers")}:5\r\n`);
    await ask(admin, ...[1, 2, 3].map((ms) => `XADD ${here} ${ms} f v`));
    for (const [index, { replies }] of consumers.splice(0, 3).entries())
      expect((await replies)[0]).toContain(bulk(`${index + 1}-0`));
    await ask(admin, `DEL ${here}`);
    for (const { replies } of consumers) expect((await replies)[0]).toStartWith("-NOGROUP No such");
  });

  test("another node answers what is there, mistakes and timeouts", async () => {
    const { there } = fixture;
    const pop = `BLPOP ${there} 0.01`;
    expect(await ask(admin, `RPUSH ${there} a`, pop, pop, `BLPOP ${there} -1`)).toEqual([
      ":1\r\n",
      popped(there, "a"),
      "*-1\r\n",
      "-ERR timeout is negative\r\n",
    ]);
    const replies = await ask(admin, "MULTI", `RPUSH ${there} a`, `BLPOP ${there} 0`, "EXEC");
    expect(replies.at(-1)).toBe(`*2\r\n:1\r\n${popped(there, "a")}`);
    fixture.redirect("moved");
    expect(await ask(admin, pop)).toEqual([fixture.movedTo(there)]);
  });

  test("a client that has left another node is given no element", async () => {
    const { here } = fixture;
    const client = await fixture.named(1);
    await waiting(`BLPOP ${here} 0`, client);
    const next = await waiting(`BLPOP ${here} 0`);
    client.close();
    await untilWaiting(0, 1);
    await ask(admin, `RPUSH ${here} a`);
    expect((await next.replies)[0]).toBe(popped(here, "a"));
  });

  test("CLIENT UNBLOCK ends a wait at another node", async () => {
    const client = await fixture.named(1);
    const id = (await ask(client, "CLIENT ID"))[0]!.slice(1, -2);
    const { replies } = await waiting(`BLPOP ${fixture.here} 0`, client);
    expect(await ask(await fixture.named(1), `CLIENT UNBLOCK ${id} ERROR`)).toEqual([":1\r\n"]);
    expect((await replies)[0]).toStartWith("-UNBLOCKED ");
  });

  test("a client that waits for another type lets the next one pass", async () => {
    const { here } = fixture;
    const sorted = await waiting(`BZPOPMIN ${here} 0`, await fixture.named(1));
    const list = await waiting(`BLPOP ${here} 0`);
    await ask(admin, `RPUSH ${here} a`);
    expect((await list.replies)[0]).toBe(popped(here, "a"));
    await ask(admin, `ZADD ${here} 1 m`);
    expect((await sorted.replies)[0]).toBe(`*3\r\n${bulk(here)}${bulk("m")}${bulk("1")}`);
  });

  test("a wait outlasts the link to the owner", async () => {
    const { cluster, here } = fixture;
    const { replies } = await waiting(`BLPOP ${here} 0`, await fixture.named(1));
    // This reply follows that of the first attempt, whose outcome would be unknown.
    await ask(await fixture.named(1), `LLEN ${here}`);
    cluster.links.breakLinks(cluster.writer(0).id);
    await ask(admin, `RPUSH ${here} a`);
    expect((await replies)[0]).toBe(popped(here, "a"));
    await cluster.links.ready();
  });

  test("waits follow their slot to another set", async () => {
    const { cluster, here } = fixture;
    const own = await waiting(`BLPOP ${here} 0`);
    const other = await waiting(`BLPOP ${here} 0`, await fixture.named(1));
    const slot = slotOfKey(here);
    cluster.move([slot], 1);
    try {
      await untilWaiting(1, 2);
      await ask(admin, `RPUSH ${here} a a`);
      expect(await own.replies).toEqual([popped(here, "a"), "+PONG\r\n"]);
      expect(await other.replies).toEqual([popped(here, "a"), "+PONG\r\n"]);
    } finally {
      cluster.move([slot], 0);
    }
  });

  test("a command that finds no writer gets TRYAGAIN in the end", async () => {
    const { cluster, there } = fixture;
    cluster.elect(1, -1);
    cluster.clock.speed = 100;
    expect((await ask(admin, `BLPOP ${there} 0`))[0]).toStartWith("-TRYAGAIN ");
    cluster.elect(1, 0);
  });

  test("waits outlast a step-down, and go on at the next writer", async () => {
    const { cluster, here } = fixture;
    const old = cluster.writer(0);
    const own = await waiting(`BLPOP ${here} 0`);
    const other = await waiting(`BLPOP ${here} 0`, await fixture.named(1));
    old.authority.isServing = false;
    old.authority.admission = "not-writer";
    await old.server.suspend();
    cluster.elect(0, -1);
    old.server.resume(old.store);
    cluster.elect(0, 1);
    await untilWaiting(0, 2);
    await ask(await fixture.named(0, 1), `RPUSH ${here} a a`);
    expect(await own.replies).toEqual([popped(here, "a"), "+PONG\r\n"]);
    expect(await other.replies).toEqual([popped(here, "a"), "+PONG\r\n"]);
  });
});
