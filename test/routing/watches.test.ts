/** WATCH through any node: EXEC is nil whenever a watched key may have changed. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import type { RawConnection } from "../support/raw-connection.ts";
import { type StaticCluster, slotOfKey } from "../support/static-cluster.ts";
import { ask, bulk, KINDS, RoutingFixture } from "./routing-fixture.ts";

const TIMEOUT_MS = 60_000;
const NIL = "*-1\r\n";
const DONE = "*1\r\n+OK\r\n";

describe.each(KINDS)("over %s:", (kind) => {
  let fixture: RoutingFixture;
  let cluster: StaticCluster;
  let here: string;
  let there: string;
  const named = (set = 0, node = 0) => fixture.named(set, node);

  beforeAll(async () => {
    fixture = await RoutingFixture.of(kind, [2, 2]);
    ({ cluster } = fixture);
  }, TIMEOUT_MS);
  afterAll(() => cluster.stop(), TIMEOUT_MS);

  beforeEach(() => {
    for (const set of [0, 1]) cluster.elect(set, 0);
    fixture.renew();
    ({ here, there } = fixture);
  });

  /** What EXEC answers to a client that sets a key to "mine". */
  const setMine = async (client: RawConnection, key: string) =>
    (await ask(client, "MULTI", `SET ${key} mine`, "EXEC")).at(-1);

  describe("while the set has no writer", () => {
    test("WATCH is answered, and EXEC is nil", async () => {
      const client = await named();
      cluster.elect(1, -1);
      expect(await ask(client, `WATCH ${there}`)).toEqual(["+OK\r\n"]);
      cluster.elect(1, 0);
      await ask(await named(1), `SET ${there} theirs`);
      expect(await setMine(client, there)).toBe(NIL);
      expect(await ask(client, `GET ${there}`)).toEqual([bulk("theirs")]);
      // The watch has ended with it.
      expect(await setMine(client, there)).toBe(DONE);
    });

    test("a WATCH that joins an earlier one breaks it", async () => {
      const client = await named();
      await ask(client, `WATCH a{${there}}`);
      cluster.elect(1, -1);
      expect(await ask(client, `WATCH b{${there}}`)).toEqual(["+OK\r\n"]);
      cluster.elect(1, 0);
      expect(await setMine(client, `a{${there}}`)).toBe(NIL);
    });
  });

  describe("an EXEC that has to wait is nil if its watch is broken:", () => {
    test("its node steps down", async () => {
      const old = cluster.writer(0);
      const client = await named();
      await ask(client, `SET ${here} 0`, `WATCH ${here}`, `GET ${here}`);
      // As ClusterNode does it: the topology has no writer, then the server comes to rest.
      old.authority.isServing = false;
      old.authority.admission = "not-writer";
      cluster.elect(0, -1);
      await old.server.suspend();
      const reply = setMine(client, here);
      await Bun.sleep(30);
      cluster.elect(0, 1);
      const other = await named(0, 1);
      expect(await ask(other, `SET ${here} theirs`)).toEqual(["+OK\r\n"]);
      old.server.resume(old.store);
      expect(await reply).toBe(NIL);
      expect(await ask(other, `GET ${here}`)).toEqual([bulk("theirs")]);
      old.authority.isServing = true;
      old.authority.admission = "accept";
    });

    test("the watched key's set has another writer, and CLIENT PAUSE holds EXEC", async () => {
      const client = await named();
      await ask(client, `SET ${there} 0`, `WATCH ${there}`);
      cluster.elect(1, 1);
      const other = await named(1, 1);
      await ask(other, `SET ${there} theirs`);
      await ask(await named(), "CLIENT PAUSE 60 WRITE");
      expect(await setMine(client, there)).toBe(NIL);
      expect(await ask(other, `GET ${there}`)).toEqual([bulk("theirs")]);
      // Nothing is left of the watch.
      expect(await setMine(client, here)).toBe(DONE);
    });

    test("the slot moves away, and the store is throttled", async () => {
      const { store } = cluster.writer(0);
      const client = await named();
      await ask(client, `SET ${here} 0`, `WATCH ${here}`);
      cluster.move([slotOfKey(here)], 1);
      const other = await named(1);
      await ask(other, `SET ${here} theirs`);
      let isThrottled = true;
      Object.defineProperty(store.housekeeping, "throttled", {
        configurable: true,
        get: () => (isThrottled ? Bun.sleep(5) : undefined),
      });
      setTimeout(() => {
        isThrottled = false;
      }, 30);
      expect(await setMine(client, here)).toBe(NIL);
      expect(await ask(other, `GET ${here}`)).toEqual([bulk("theirs")]);
      cluster.move([slotOfKey(here)], 0);
    });
  });

  describe("two WATCHes at another node, between which", () => {
    const breaks: Record<string, () => void> = {
      "the link ends": () => cluster.links.breakLinks(cluster.writer(1).id),
      "the slot goes and comes back": () => {
        for (const owner of [0, 1]) cluster.move([slotOfKey(there)], owner);
      },
      "the set elects its writer again": () => cluster.elect(1, 0),
    };
    test.each(Object.keys(breaks))("%s: EXEC is nil", async (name) => {
      for (const second of ["a", "b"]) {
        const client = await named();
        await ask(client, `SET a{${there}} 0`, `WATCH a{${there}}`, `GET a{${there}}`);
        breaks[name]!();
        await cluster.links.ready();
        expect(await ask(client, `WATCH ${second}{${there}}`)).toEqual(["+OK\r\n"]);
        await ask(await named(1), `SET a{${there}} theirs`);
        expect(await setMine(client, `a{${there}}`)).toBe(NIL);
        expect(await setMine(client, `a{${there}}`)).toBe(DONE);
      }
    });
  });

  test("UNWATCH of a watch whose link has ended leaves the new link alone", async () => {
    const client = await named();
    for (let round = 0; round < 5; round++) {
      await ask(client, `WATCH ${there}`);
      cluster.links.breakLinks(cluster.writer(1).id);
      await cluster.links.ready();
      await ask(client, "UNWATCH");
      await ask(client, `WATCH ${there}`);
      expect(await setMine(client, there)).toBe(DONE);
    }
  });

  test("two WATCHes at another node: both count", async () => {
    const other = await named(1);
    for (const changed of ["a", "b", "c"]) {
      const client = await named();
      await ask(client, `WATCH a{${there}}`, `WATCH b{${there}}`);
      await ask(other, `SET ${changed}{${there}} theirs`);
      expect(await setMine(client, `a{${there}}`)).toBe(changed === "c" ? DONE : NIL);
    }
  });

  test("READONLY: what is read under a WATCH is not older than the watch", async () => {
    // Earlier tests have changed the writer, and the replica leaves reads to a new one.
    cluster.clock.shiftMs += 1001;
    const replica = cluster.nodesOf(0)[1]!;
    const bytes = Buffer.from(here);
    await replica.store.runUnit(() => {
      replica.store.select(bytes, 0, bytes.length);
      replica.store.strings.put(Buffer.from("old"), 0, 3, 0);
    });
    await ask(await named(), `SET ${here} new`);
    const client = await named(0, 1);
    const requests = ["READONLY", `WATCH ${here}`, `GET ${here}`, `MGET ${here} ${here}`];
    expect((await ask(client, ...requests)).slice(2)).toEqual([
      bulk("new"),
      `*2\r\n${bulk("new")}${bulk("new")}`,
    ]);
    expect(await ask(client, "UNWATCH", `GET ${here}`)).toEqual(["+OK\r\n", bulk("old")]);
  });

  test("a watched EXEC that its owner refuses leaves no watch behind", async () => {
    const client = await named();
    await ask(client, `SET ${there} 0`, `WATCH ${there}`);
    cluster.links.modes.set(cluster.writer(1).id, "refuse");
    expect(await setMine(client, there)).toBe(NIL);
    cluster.links.modes.clear();
    await ask(await named(1), `SET ${there} 2`);
    expect(await setMine(client, there)).toBe(DONE);
    const { watchedKeys } = cluster.writer(1).server.context;
    while (watchedKeys.count > 0) await Bun.sleep(5);
  });

  test("what a pipeline sends around WATCH and UNWATCH at another node runs in order", async () => {
    const client = await named();
    const requests = [`SET ${there} 1`, `WATCH ${there}`, `INCR ${there}`, "UNWATCH"];
    const replies = await ask(client, ...requests, `INCR ${there}`, `WATCH ${there}`, "DISCARD");
    expect(replies).toEqual([
      ...["+OK\r\n", "+OK\r\n", ":2\r\n", "+OK\r\n", ":3\r\n", "+OK\r\n"],
      "-ERR DISCARD without MULTI\r\n",
    ]);
    expect(await setMine(client, there)).toBe(DONE);
  });

  test.each(["PING", "READONLY"])(
    "%s in a forwarded transaction does not make other clients' reads stale",
    async (command) => {
      const asker = cluster.nodesOf(1)[0]!;
      const old = cluster.writer(0);
      const first = await named(1);
      await ask(first, `SET ${here} old`);
      const replies = await ask(first, "MULTI", command, `GET ${here}`, "EXEC");
      expect(replies.at(-1)).toEndWith(bulk("old"));
      // Another writer; the node that is asked has not heard of it yet.
      old.authority.isServing = false;
      old.authority.admission = "not-writer";
      cluster.elect(0, 1, [asker]);
      await ask(await named(0, 1), `SET ${here} new`);
      setTimeout(() => cluster.tellAll(), 30);
      expect(await ask(await named(1), `GET ${here}`)).toEqual([bulk("new")]);
      old.authority.isServing = true;
      old.authority.admission = "accept";
    },
  );
});
