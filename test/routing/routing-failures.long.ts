/** Routing when slots move, writers change and links fail: order, and what may be repeated. */

import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { NO_USER } from "../../src/execution/access/user.ts";
import { SimRandom } from "../sim/random.ts";
import { until } from "../support/dkv-cluster.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { MemoryLinks, StaticCluster, slotOfKey } from "../support/static-cluster.ts";
import { ask, bulk, KINDS, RoutingFixture, testTogether } from "./routing-fixture.ts";

const TIMEOUT_MS = 60_000;

test("a node that has just started, and knows of no owner yet: commands wait until it does", async () => {
  const cluster = await StaticCluster.start({
    ...{ sets: [1, 1], links: new MemoryLinks(), isUntold: true },
  });
  try {
    const connection = await RawConnection.open(cluster.members[0]!.port);
    const requests = [0, 1].flatMap((set) => {
      const key = cluster.keyOf(set);
      return [`SET ${key} 1`, `GET ${key}`];
    });
    const replies = ask(connection, "HELLO 3", ...requests);
    setTimeout(() => cluster.tellAll(), 100);
    expect((await replies).slice(1)).toEqual(["+OK\r\n", bulk("1"), "+OK\r\n", bulk("1")]);
    connection.close();
  } finally {
    await cluster.stop();
  }
});

test("a busy client that was told of a slot is served here once the slot is here", async () => {
  const cluster = await StaticCluster.start({ sets: [1, 1], links: new MemoryLinks() });
  try {
    const [here, there] = [cluster.keyOf(0), cluster.keyOf(1)];
    const { authority, port } = cluster.writer(0);
    const client = await RawConnection.open(port);
    const send = (key: string) => client.send(encodeRequest(["GET", key]));
    const read = async () => Buffer.from((await client.reply())!).toString();
    const rounds = async (count: number) => {
      while (authority.rounds.length < count) await Bun.sleep(1);
    };
    // Reads are answered when the test says so: there is always a reply that has not left.
    authority.isLeaseValid = false;
    send(here);
    await rounds(1);
    send(there);
    await Bun.sleep(10);
    send(here);
    await rounds(2);
    authority.rounds.shift()!(true);
    expect(await read()).toBe("$-1\r\n");
    expect(await read()).toStartWith("-MOVED ");
    cluster.move([slotOfKey(there)], 0);
    send(there);
    await rounds(2);
    for (const end of authority.rounds.splice(0)) end(true);
    expect([await read(), await read()]).toEqual(["$-1\r\n", "$-1\r\n"]);
    client.close();
  } finally {
    await cluster.stop();
  }
});

describe.each(KINDS)("over %s:", (kind) => {
  let fixture: RoutingFixture;
  let cluster: StaticCluster;
  let there: string;
  const together = testTogether(kind);
  const connect = (set = 0, node = 0) => fixture.connect(set, node);
  const named = (set = 0, node = 0) => fixture.named(set, node);
  const redirect = (mode: string) => fixture.redirect(mode);

  beforeAll(async () => {
    fixture = await RoutingFixture.of(kind);
    ({ cluster } = fixture);
  }, TIMEOUT_MS);
  afterAll(() => cluster.stop(), TIMEOUT_MS);

  beforeEach(() => {
    fixture.renew();
    ({ there } = fixture);
  });

  describe("slots that move, links that fail", () => {
    test.each([true, false])(
      "a client's commands for a node that is slow wait in the client, beyond some bytes; replies: %s",
      async (replies) => {
        const connection = await named();
        const { authority } = cluster.writer(1);
        const value = "x".repeat(500_000);
        const keys = Array.from({ length: 60 }, (_, index) => cluster.keyOf(1, index, "slow"));
        const owner = await connect(1);
        await ask(owner, "CONFIG RESETSTAT");
        authority.admission = "paused";
        const silence = replies ? [] : [["CLIENT", "REPLY", "OFF"]];
        const writes = keys.map((key) => ["SET", key, value]);
        connection.send(Buffer.concat([...silence, ...writes].map((each) => encodeRequest(each))));
        const sent = () => cluster.links.frames.reduce((sum, { units }) => sum + units, 0);
        let waiting = 0;
        for (let calm = 0; waiting === 0 || calm < 25; calm++) {
          await Bun.sleep(20);
          if (sent() !== waiting) calm = 0;
          waiting = sent();
        }
        authority.admission = "accept";
        expect(waiting).toBeLessThan(25);
        // A unit that was refused is sent again, so the owner counts what has run.
        const calls = async () =>
          Number(/cmdstat_set:calls=(\d+)/.exec(`${await ask(owner, "INFO commandstats")}`)?.[1]);
        await until("all writes have run", async () => (await calls()) >= keys.length);
        const lengths = await ask(owner, ...keys.map((key) => `STRLEN ${key}`));
        expect(lengths).toEqual(keys.map(() => `:${value.length}\r\n`));
        expect(await calls()).toBe(keys.length);
      },
    );

    test("a refused command follows the new topology, and what comes behind waits for it", async () => {
      const connection = await named();
      const slot = slotOfKey(there);
      await ask(connection, `SET ${there} 0`);
      // The node that is asked learns first that the slot is not its own any more.
      cluster.move([slot], 0, [cluster.members[0]!]);
      const replies = ask(connection, ...Array.from({ length: 50 }, () => `INCR ${there}`));
      setTimeout(() => cluster.tellAll(), 30);
      expect(await replies).toEqual(Array.from({ length: 50 }, (_, i) => `:${i + 1}\r\n`));
      expect(await ask(await connect(), `GET ${there}`)).toEqual([bulk("50")]);
      cluster.move([slot], 1);
    });

    test("while other slots move, a refused command is sent again for no shorter time", async () => {
      const connection = await named();
      const other = slotOfKey(cluster.keyOf(0, 1));
      cluster.links.modes.set(cluster.writer(1).id, "refuse");
      const reply = ask(connection, `SET ${there} 1`);
      for (let i = 0; i < 30; i++) {
        cluster.move([other], i % 2 === 0 ? 1 : 0);
        await Bun.sleep(5);
      }
      cluster.links.modes.clear();
      expect(await reply).toEqual(["+OK\r\n"]);
    });

    test("a large command whose client must give a password meanwhile: its reply is not the next one's", async () => {
      const connection = await named();
      const asked = cluster.members[0]!;
      const { authority } = cluster.writer(1);
      authority.admission = "paused";
      const large = "x".repeat(2 << 20);
      const replies = ask(connection, `SET ${there} ${large}`, `GET ${fixture.here}`, "PING");
      while (cluster.links.frames.length === 0) await Bun.sleep(1);
      for (const session of asked.server.context.clients.all()) session.user = NO_USER;
      authority.admission = "accept";
      const refused = "-NOAUTH Authentication required.\r\n";
      expect(await replies).toEqual(["+OK\r\n", refused, refused]);
    });

    test("a full disk refuses transactions for this node, not those for another one", async () => {
      const connection = await named();
      const { housekeeping } = cluster.writer(0).store;
      const refusal = "MISCONF the disk is full";
      // The store looks at the disk after a commit, and would find room.
      Object.defineProperty(housekeeping, "refusal", {
        configurable: true,
        get: () => refusal,
        set: () => undefined,
      });
      try {
        const transaction = (key: string) => ["MULTI", `SET ${key} 1`, "EXEC"];
        expect((await ask(connection, ...transaction(there))).at(-1)).toBe("*1\r\n+OK\r\n");
        expect((await ask(connection, ...transaction(fixture.here)))[1]).toBe(`-${refusal}\r\n`);
      } finally {
        Reflect.deleteProperty(housekeeping, "refusal");
      }
    });

    test("a slot of nobody, and one whose writer is being elected", async () => {
      const connection = await named();
      const slot = slotOfKey(there);
      cluster.move([slot], -1);
      cluster.clock.speed = 100;
      expect(await ask(connection, `GET ${there}`)).toEqual([
        "-CLUSTERDOWN Hash slot not served\r\n",
      ]);
      cluster.clock.speed = 1;
      cluster.move([slot], 1);
      cluster.elect(1, -1);
      const reply = ask(connection, `SET ${there} 1`);
      setTimeout(() => cluster.elect(1, 0), 100);
      expect(await reply).toEqual(["+OK\r\n"]);
      redirect("moved");
      cluster.elect(1, -1);
      expect((await ask(connection, `GET ${there}`))[0]).toStartWith("-TRYAGAIN ");
      cluster.elect(1, 0);
    });

    test("a slot that is nobody's for a moment: commands wait for its owner, wherever that is", async () => {
      const connection = await named();
      const slot = slotOfKey(there);
      const requests = [
        ...[`SET ${there} 1`, `GET ${there}`, "MULTI", `INCR ${there}`, "EXEC"],
        `MGET ${there} ${there}`,
      ];
      for (const owner of [1, 0]) {
        cluster.move([slot], -1);
        const replies = ask(connection, ...requests);
        setTimeout(() => cluster.move([slot], owner), 100);
        const [set, get, , , exec] = await replies;
        expect([set, get, exec]).toEqual(["+OK\r\n", bulk("1"), "*1\r\n:2\r\n"]);
      }
      redirect("moved");
      cluster.move([slot], -1);
      expect((await ask(connection, `GET ${there}`))[0]).toStartWith("-CLUSTERDOWN ");
      cluster.move([slot], 1);
    });

    test("a refused command whose slot is nobody's by then is held until it is somebody's", async () => {
      const connection = await named();
      const slot = slotOfKey(there);
      cluster.links.modes.set(cluster.writer(1).id, "refuse");
      const reply = ask(connection, `SET ${there} 1`);
      setTimeout(() => cluster.move([slot], -1), 20);
      setTimeout(() => {
        cluster.links.modes.clear();
        cluster.move([slot], 1);
      }, 200);
      expect(await reply).toEqual(["+OK\r\n"]);
    });

    for (const name of ["", "CLIENT SETINFO LIB-NAME crc32"]) {
      test(`auto, ${name === "" ? "no name" : name}: while there is no writer to tell of, commands wait`, async () => {
        const connection = await connect();
        if (name !== "") await ask(connection, name);
        for (const requests of [[`SET ${there} 1`], ["MULTI", `INCR ${there}`, "EXEC"]]) {
          cluster.elect(1, -1);
          const replies = ask(connection, ...requests);
          setTimeout(() => cluster.elect(1, 0), 100);
          expect((await replies).at(-1)).toBeOneOf(["+OK\r\n", "*1\r\n:2\r\n"]);
        }
        expect(await ask(connection, `GET ${there}`)).toEqual([fixture.movedTo(there)]);
      });
    }

    test(
      "an owner that nobody reaches: TRYAGAIN in the end",
      async () => {
        const connection = await named();
        cluster.links.modes.set(cluster.writer(1).id, "refuse");
        cluster.clock.speed = 100;
        const replies = await ask(connection, `SET ${there} 1`, `GET ${there}`, "PING");
        expect(replies.map((each) => each.split(" ")[0])).toEqual([
          "-TRYAGAIN",
          "-TRYAGAIN",
          "+PONG\r\n",
        ]);
      },
      TIMEOUT_MS,
    );

    for (const set of [0, 1]) {
      test(`WATCH ${set === 0 ? "here" : "at another node"}: EXEC is nil once the slot has been elsewhere, even if it is back`, async () => {
        const connection = await named();
        const key = set === 0 ? fixture.here : there;
        const execAfterMoveOf = async (moved: string) => {
          await ask(connection, `SET ${key} 0`, `WATCH ${key}`);
          for (const owner of [1 - set, set]) cluster.move([slotOfKey(moved)], owner);
          return (await ask(connection, "MULTI", `INCR ${key}`, "EXEC")).at(-1);
        };
        expect(await execAfterMoveOf(key)).toBe("*-1\r\n");
        expect(await execAfterMoveOf(cluster.keyOf(set, 1, key))).toBe("*1\r\n:1\r\n");
      });
    }

    /** Once the next frame has been lost. */
    const carryAgain = async () => {
      while (cluster.links.frames.length === 0) await Bun.sleep(1);
      cluster.links.modes.clear();
    };

    for (const mode of ["lose-request", "lose-reply"] as const) {
      test(`${mode}: a write is unknown and not repeated, a read is`, async () => {
        const connection = await named();
        await ask(connection, `SET ${there} 0`);
        cluster.links.modes.set(cluster.writer(1).id, mode);
        cluster.links.frames.length = 0;
        const replies = ask(connection, `INCR ${there}`, `GET ${there}`);
        await carryAgain();
        const [write, read] = await replies;
        expect(write).toStartWith("-UNKNOWN ");
        expect(read).toBe(bulk(mode === "lose-reply" ? "1" : "0"));
      });

      together(
        `${mode}: a read is not repeated behind a write that may have run, others of the client are`,
        async () => {
          const connection = await named();
          await ask(connection, `SET ${there} old`);
          cluster.links.modes.set(cluster.writer(1).id, mode);
          cluster.links.frames.length = 0;
          const other = cluster.keyOf(1, 1, `${there}:`);
          const requests = [`GET ${there}`, `SET ${there} new`, `GET ${there}`, `GET ${other}`];
          const replies = ask(connection, ...requests);
          await carryAgain();
          const [before, write, after, elsewhere] = await replies;
          expect(before).toStartWith("-TRYAGAIN ");
          expect(write).toStartWith("-UNKNOWN ");
          expect(after).toBe(bulk(mode === "lose-reply" ? "new" : "old"));
          expect(elsewhere).toBe("$-1\r\n");
        },
      );
    }

    for (const [admission, outcome] of [
      ["accept", "-UNKNOWN"],
      ["paused", "+OK"],
    ] as const) {
      together(
        `a read that its owner withdraws is not repeated behind a write that answers ${outcome}`,
        async () => {
          const connection = await named();
          const { authority, server, store } = cluster.writer(1);
          await ask(connection, `SET ${there} old`);
          authority.isLeaseValid = false;
          authority.admission = admission;
          const replies = ask(connection, `GET ${there}`, `SET ${there} new`, `GET ${there}`);
          while (authority.rounds.length === 0) await Bun.sleep(1);
          await server.suspend();
          authority.isLeaseValid = true;
          authority.admission = "accept";
          authority.rounds.length = 0;
          server.resume(store);
          const [before, write, after] = await replies;
          expect(before).toStartWith("-TRYAGAIN ");
          expect(write).toStartWith(outcome);
          expect(after).toBe(bulk("new"));
        },
      );
    }

    test("elections at any moment: every command runs once, in order, on each connection", async () => {
      const seed = Math.floor(Math.random() * 2 ** 32);
      const random = new SimRandom(seed);
      cluster.clock.speed = 20;
      const clients = await Promise.all([named(), named(), named(0, 1)]);
      const rounds = 40;
      const lengths = clients.map(() => 0);
      try {
        for (let round = 0; round < rounds; round++) {
          const asked = clients.map(async (client, index) => {
            const count = 1 + random.below(20);
            const requests = Array.from({ length: count }, () => `APPEND ${there}${index} x`);
            const expected = requests.map(() => `:${++lengths[index]!}\r\n`);
            expect({ seed, round, index, replies: await ask(client, ...requests) }).toEqual({
              seed,
              round,
              index,
              replies: expected,
            });
          });
          // There is a writer again as soon as everybody has heard of the election.
          for (let turn = random.below(4); turn > 0; turn--) await Bun.sleep(0);
          const unaware = cluster.members.filter(() => random.below(2) === 0);
          cluster.elect(1, random.below(2) === 0 ? -1 : 0, unaware);
          for (let turn = random.below(4); turn > 0; turn--) await Bun.sleep(0);
          cluster.elect(1, 0);
          await Promise.all(asked);
        }
      } finally {
        cluster.elect(1, 0);
      }
    });
  });
});
