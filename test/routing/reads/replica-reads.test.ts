/**
 * When a replica answers a read itself. The test carries the questions and answers between the nodes by hand. No log connects their
 * stores, so a value tells where the read ran.
 */
import { afterAll, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { CorruptionError } from "../../../src/base/errors.ts";
import { ReadIndexPort } from "../../../src/cluster/member/read-index-port.ts";
import type { Message, ReadIndexReply } from "../../../src/cluster/replication/message.ts";
import { Loading } from "../../../src/execution/loading.ts";
import { KeyGuards } from "../../../src/store/units/key-guards.ts";
import { until } from "../../support/dkv-cluster.ts";
import { encodeRequest, nextValue, type RawConnection } from "../../support/raw-connection.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { partsOf } from "../../support/store-parts.ts";
import { ask, RoutingFixture } from "../routing-fixture.ts";

const HERE = "replica's";
const THERE = "writer's";

class Wire {
  readonly ports = new Map<string, ReadIndexPort>();
  readonly sent: { from: string; to: string; message: Message }[] = [];
  epoch = 1;
  commitIndex = 0;

  portOf(id: string): ReadIndexPort {
    const port = new ReadIndexPort({
      peers: { send: (to, message) => this.sent.push({ from: id, to, message }) > 0 },
      member: () => ({ epoch: this.epoch, commitIndex: this.commitIndex, receive: () => {} }),
      random: (bytes) => crypto.getRandomValues(new Uint8Array(bytes)),
    });
    this.ports.set(id, port);
    return port;
  }

  untilSent(count = 1): Promise<void> {
    return until(`${count} messages are sent`, async () => this.sent.length >= count);
  }

  /** Delivers the oldest message. */
  async deliver(change: Partial<ReadIndexReply> = {}): Promise<void> {
    await this.untilSent();
    const { from, to, message } = this.sent.shift()!;
    this.ports.get(to)!.receive(from, { ...message, ...change } as Message);
  }

  /** Carries the oldest question to the writer, and its answer back. */
  async carry(change: Partial<ReadIndexReply> = {}): Promise<void> {
    await this.deliver();
    this.sent.unshift(this.sent.pop()!);
    await this.deliver(change);
  }
}

function send(client: RawConnection, ...requests: string[]): void {
  client.send(Buffer.concat(requests.map((each) => encodeRequest(each.split(" ")))));
}

async function values(client: RawConnection, count: number): Promise<unknown[]> {
  const all = [];
  while (all.length < count) all.push(await nextValue(client));
  return all;
}

describe.each(["plain", "sharded"] as const)("a replica of a %s cluster", (mode) => {
  const wire = new Wire();
  let fixture: RoutingFixture;
  let key: string;
  let get: string;
  const writer = () => fixture.cluster.nodesOf(0)[0]!;
  const replica = () => fixture.cluster.nodesOf(0)[1]!;
  const counts = () => replica().server.context.cluster!.router.counts;
  const configure = (name: string, value: string) =>
    expect(replica().config.set([[name, value]])).toBeUndefined();
  const reader = async (...requests: string[]) => {
    const client = await fixture.connect(0, 1);
    await ask(client, "READONLY", ...requests);
    return client;
  };
  /** Resolves when the replica has handled all that was sent to it. */
  const settle = async () => {
    await ask(await fixture.connect(0, 1), "PING");
    await Bun.sleep(5);
  };

  beforeAll(async () => {
    const sets = mode === "plain" ? [2] : [2, 1];
    const readIndexOf = (id: string) => wire.portOf(id);
    fixture = new RoutingFixture(await StaticCluster.start({ sets, mode, readIndexOf }));
    // No question runs out of time unless a test says so.
    fixture.cluster.clock.stop();
  });
  afterAll(() => {
    fixture.cluster.clock.stoppedMs = undefined;
    return fixture.cluster.stop();
  });
  beforeEach(async () => {
    fixture.renew();
    Object.assign(writer().authority, { isServing: true, isLeaseValid: true });
    key = fixture.here;
    get = `GET ${key}`;
    for (const [node, value] of [HERE, THERE].entries()) {
      fixture.cluster.elect(0, 1 - node);
      await ask(await fixture.connect(0, 1 - node), `SET ${key} ${value}`);
    }
    replica().replication.hearsWriter = true;
    wire.sent.length = 0;
    wire.commitIndex = 0;
  });

  test("forwards the read of a large string that keeps changing", async () => {
    fixture.cluster.elect(0, 1);
    await ask(await fixture.connect(0, 1), `SETRANGE ${key} ${3 << 20} x`);
    fixture.cluster.elect(0, 0);
    // The key changes during each copy.
    const { begin } = KeyGuards.prototype;
    using _changes = spyOn(KeyGuards.prototype, "begin").mockImplementation(function (
      this: KeyGuards,
      ...given
    ) {
      const guard = begin.apply(this, given);
      this.break(guard);
      return guard;
    });
    const script = `EVAL_RO return(redis.call('get',KEYS[1])) 1 ${key}`;
    for (const requests of [[get], ["MULTI", get, "EXEC"], [script]]) {
      const client = await reader();
      send(client, ...requests);
      await wire.carry();
      expect((await values(client, requests.length)).flat().at(-1)).toBe(THERE);
    }
  });

  const readsOfKey = () => [
    [get],
    ["MULTI", get, "EXEC"],
    [`EVAL_RO return(redis.pcall('get',KEYS[1])) 1 ${key}`],
    [`MGET {${key}}other ${key}`],
  ];
  const lastOf = async (client: RawConnection, requests: string[]) =>
    (await values(client, requests.length)).flat().at(-1);
  const staleReader = () => {
    // Soon after an election a stale read gets MOVED.
    fixture.cluster.clock.shiftMs += 60_000;
    return reader("CLIENT READS STALE");
  };
  const damage = () => {
    throw new CorruptionError("wrong checksum", { path: "000001.table" });
  };

  test("forwards a read that meets a damaged block, also a stale one, and has the table verified", async () => {
    using suspect = spyOn(replica().store.housekeeping.health, "suspect");
    for (const isStale of [false, true])
      for (const requests of readsOfKey()) {
        const client = await (isStale ? staleReader() : reader());
        const find = spyOn(replica().store, "findAny").mockImplementation(damage);
        send(client, ...requests);
        if (!isStale) await wire.carry();
        expect(await lastOf(client, requests)).toBe(THERE);
        find.mockRestore();
        send(client, get);
        if (!isStale) await wire.carry();
        expect(await nextValue(client)).toBe(HERE);
      }
    expect(suspect).toHaveBeenCalledTimes(8);
  });

  test("forwards a scan that meets a damaged block, unless that scan is of this node", async () => {
    const client = await staleReader();
    using _ = spyOn(replica().store.keyspace, "scan").mockImplementation(damage);
    for (const request of ["SCAN 0 COUNT 1000", "KEYS *"]) {
      if (request === "KEYS *" && mode === "sharded") continue;
      const [reply] = await ask(client, request);
      expect(reply).toContain(mode === "plain" ? key : "data on the disk is damaged");
    }
  });

  test("answers with the error if the writer's block is damaged, too", async () => {
    const client = await staleReader();
    using _ = spyOn(replica().store, "findAny").mockImplementation(damage);
    using __ = spyOn(writer().store, "findAny").mockImplementation(damage);
    expect((await ask(client, get))[0]).toContain("data on the disk is damaged");
  });

  test("forwards all reads while it has lost keys and hears its writer", async () => {
    const client = await staleReader();
    const { corruption } = partsOf(replica().store).lsm;
    corruption.hasLostKeys = true;
    // No maintenance may take the mark back.
    using _ = spyOn(corruption, "maintain").mockReturnValue();
    configure("replica-serve-stale-data", "yes");
    try {
      for (const requests of readsOfKey()) {
        send(client, ...requests);
        expect(await lastOf(client, requests)).toBe(THERE);
      }
      replica().replication.hearsWriter = false;
      send(client, get);
      expect(await nextValue(client)).toBe(HERE);
    } finally {
      corruption.hasLostKeys = false;
      configure("replica-serve-stale-data", "no");
    }
  });

  test("serves no read while it waits for the base of a patch", async () => {
    const client = await staleReader();
    const { store } = replica();
    const waiting = { unreadBase: {}, continueFlush() {} };
    Object.defineProperty(store, "replica", { value: waiting, configurable: true });
    try {
      for (const requests of readsOfKey()) {
        send(client, ...requests);
        expect(await lastOf(client, requests)).toBe(THERE);
      }
      const [scan, ping] = await ask(client, "SCAN 0 COUNT 1000", "PING");
      expect(scan).toContain(mode === "plain" ? key : "TRYAGAIN this replica cannot read");
      expect(ping).toBe("+PONG\r\n");
    } finally {
      Reflect.deleteProperty(store, "replica");
    }
  });

  test("asks once for a pipeline, and answers it itself", async () => {
    const before = counts().confirmedReads;
    const client = await reader();
    send(client, ...Array(200).fill(get), "MULTI", get, "EXEC", `MGET ${key}`);
    await wire.carry();
    const expected = [...Array(200).fill(HERE), "OK", "QUEUED", [HERE], [HERE]];
    expect(await values(client, expected.length)).toEqual(expected);
    expect(wire.sent).toEqual([]);
    expect(counts().confirmedReads - before).toBe(202);
  });

  test("does not let a read join a question that has left", async () => {
    const [first, second] = [await reader(), await reader()];
    send(first, get);
    await wire.untilSent();
    send(first, get);
    send(second, get);
    await wire.untilSent(2);
    await wire.carry();
    expect(await nextValue(first)).toBe(HERE);
    await wire.untilSent(2);
    await wire.carry({ isConfirmed: false });
    await wire.carry({ isConfirmed: false });
    expect([await nextValue(first), await nextValue(second)]).toEqual([THERE, THERE]);
  });

  test("asks again after the client has done something else", async () => {
    const client = await reader();
    send(client, get, "PING", get);
    await wire.carry();
    await wire.carry({ isConfirmed: false });
    expect(await values(client, 3)).toEqual([HERE, "PONG", THERE]);
  });

  test("forwards a read that follows the client's own write", async () => {
    fixture.redirect("forward");
    const client = await reader();
    send(client, get, `SET ${key} new`, get);
    await wire.carry();
    expect(await values(client, 3)).toEqual([HERE, "OK", "new"]);
  });

  test.each([
    ["caches its reads", () => ["HELLO 3", "CLIENT TRACKING ON"]],
    ["watches the key", () => [`WATCH ${key}`]],
  ])("forwards the reads of a client that %s", async (_, requests) => {
    fixture.redirect("forward");
    const client = await reader(...requests());
    send(client, get);
    expect(await nextValue(client)).toBe(THERE);
    expect(wire.sent).toEqual([]);
  });

  test("forwards the reads of a slot that its log shows as moving", async () => {
    fixture.redirect("forward");
    const { heldSlots } = fixture.cluster;
    for (let slot = 0; slot < 1024; slot++) heldSlots.add(slot);
    const client = await reader();
    send(client, get);
    await settle();
    heldSlots.clear();
    expect(wire.sent).toEqual([]);
    expect(await nextValue(client)).toBe(THERE);
  });

  test("asks again if the topology has changed since the question", async () => {
    const client = await reader();
    send(client, get);
    await wire.untilSent();
    fixture.cluster.tellAll();
    await wire.carry();
    await wire.carry({ isConfirmed: false });
    expect(await nextValue(client)).toBe(THERE);
  });

  test("forwards without MOVED if the index is not applied in time, and then stops asking", async () => {
    const before = counts().forwardedReads;
    const client = await reader();
    wire.commitIndex = 1e9;
    send(client, get);
    await wire.carry();
    fixture.cluster.clock.shiftMs += 51;
    expect(await nextValue(client)).toBe(THERE);
    send(client, get, "MULTI", get, "EXEC");
    expect(await values(client, 4)).toEqual([THERE, "OK", "QUEUED", [THERE]]);
    expect(wire.sent).toEqual([]);
    expect(counts().forwardedReads - before).toBe(3);
  });

  test("ignores an answer of another epoch, and one to another question", async () => {
    const client = await reader();
    send(client, get);
    await wire.deliver();
    wire.sent.push(wire.sent[0]!);
    await wire.deliver({ epoch: 2 });
    await wire.deliver({ number: 1 });
    await settle();
    fixture.cluster.clock.shiftMs += 51;
    expect(await nextValue(client)).toBe(THERE);
  });

  test("has at most eight questions under way", async () => {
    const clients = [];
    for (let count = 1; count <= 10; count++) {
      clients.push(await reader());
      send(clients.at(-1)!, get);
      await settle();
    }
    expect(wire.sent.length).toBe(8);
    for (let count = 0; count < 9; count++) await wire.carry();
    for (const client of clients) expect(await nextValue(client)).toBe(HERE);
  });

  test("gets an answer without a lease only after a round of that epoch", async () => {
    const { authority } = writer();
    authority.isLeaseValid = false;
    for (const isSameEpoch of [true, false]) {
      send(await reader(), get);
      await wire.deliver();
      await until("a round begins", async () => authority.rounds.length > 0);
      expect(wire.sent).toEqual([]);
      if (!isSameEpoch) wire.epoch++;
      authority.rounds.shift()!(true);
      await settle();
      expect(wire.sent.splice(0).length).toBe(isSameEpoch ? 1 : 0);
    }
  });

  test("gets a refusal from a node that does not serve", async () => {
    writer().authority.isServing = false;
    send(await reader(), get);
    await wire.deliver();
    expect(wire.sent[0]!.message).toMatchObject({ isConfirmed: false });
  });

  test("gets a refusal from a writer that loads a copy of Redis's data", async () => {
    const { context } = writer().server;
    send(await reader(), get);
    context.loading = new Loading(fixture.cluster.clock, 1);
    await wire.deliver();
    context.loading = undefined;
    expect(wire.sent[0]!.message).toMatchObject({ isConfirmed: false });
  });

  test("serves stale reads by CLIENT READS STALE, until RESET", async () => {
    // Stale reads pause for a second after a change of the writer.
    fixture.cluster.clock.shiftMs += 1001;
    const before = counts().staleReads;
    const client = await reader("CLIENT READS STALE");
    send(client, get, "RESET", "READONLY", get);
    await wire.carry({ isConfirmed: false });
    expect(await values(client, 4)).toEqual([HERE, "RESET", "OK", THERE]);
    expect(counts().staleReads - before).toBe(1);
    expect(await ask(client, "CLIENT READS SOON")).toEqual(["-ERR syntax error\r\n"]);
  });

  test("serves stale reads without its writer by replica-serve-stale-data, unless replica-reads is set", async () => {
    const read = async (...requests: string[]) => {
      const client = await reader(...requests);
      send(client, get);
      return nextValue(client);
    };
    replica().replication.hearsWriter = false;
    expect(await read()).toBe(THERE);
    configure("replica-serve-stale-data", "yes");
    expect([await read(), await read("CLIENT READS CONFIRMED")]).toEqual([HERE, THERE]);
    configure("replica-reads", "stale");
    expect([await read(), await read("CLIENT READS CONFIRMED")]).toEqual([HERE, THERE]);
    replica().replication.isEmpty = true;
    expect(await read()).not.toBe(HERE);
    replica().replication.isEmpty = false;
    configure("replica-reads", "confirmed");
    expect(await read()).toBe(THERE);
    configure("replica-serve-stale-data", "no");
  });

  if (mode === "plain") {
    test("serves a client without READONLY, unless the writer has to see its reads", async () => {
      const client = await fixture.connect(0, 1);
      send(client, get);
      await wire.carry();
      expect(await nextValue(client)).toBe(HERE);
      for (const [name, value, usual] of [
        ["maxmemory-policy", "allkeys-lfu", "noeviction"],
        ["notify-keyspace-events", "Em", ""],
      ] as const) {
        configure(name, value);
        send(client, get);
        expect(await nextValue(client)).toBe(THERE);
        configure(name, usual);
      }
      send(client, `EVAL_RO return(redis.call('get',KEYS[1])) 1 ${key}`);
      expect(await nextValue(client)).toBe(THERE);
    });

    test("leaves the times of expiries to the writer, whose system clock converts them", async () => {
      const client = await fixture.connect(0, 1);
      const times = ["EXPIRETIME", "PEXPIRETIME"].map((name) => `${name} ${key}`);
      await ask(client, `EXPIREAT ${key} 4102444800`, "HSET hash f v");
      await ask(client, "HEXPIREAT hash 4102444800 FIELDS 1 f");
      const fieldTimes = ["HEXPIRETIME", "HPEXPIRETIME"].map((name) => `${name} hash FIELDS 1 f`);
      send(client, ...times, ...fieldTimes, "MULTI", times[0]!, "EXEC");
      const isAnswered = values(client, 7);
      await settle();
      expect(wire.sent).toEqual([]);
      const [seconds, ms] = [4102444800, 4102444800000];
      expect(await isAnswered).toEqual([seconds, ms, [seconds], [ms], "OK", "QUEUED", [seconds]]);
    });
    return;
  }

  test("confirms KEYS, holds it without a writer, and refuses it in the end", async () => {
    const client = await fixture.connect(0, 1);
    send(client, `KEYS ${key}`);
    await wire.carry();
    expect(await nextValue(client)).toEqual([key]);
    replica().replication.hearsWriter = false;
    const passing = setInterval(() => (fixture.cluster.clock.shiftMs += 1000), 5);
    using _ = { [Symbol.dispose]: () => clearInterval(passing) };
    send(client, "DBSIZE", "MULTI", "DBSIZE", "EXEC");
    const refusal = expect.stringMatching(/^-TRYAGAIN this replica cannot confirm/);
    expect(await values(client, 4)).toEqual([refusal, "OK", "QUEUED", refusal]);
  });

  test("lets a script without keys read only after a confirmation", async () => {
    const client = await reader();
    const script = `EVAL return(redis.call('get','${key}')) 0`;
    send(client, script);
    await wire.carry();
    expect(await nextValue(client)).toBe(HERE);
    send(client, script);
    await wire.carry({ isConfirmed: false });
    expect(await nextValue(client)).toContain("non local key");
  });

  test("does not let a read pass a write that has got MOVED", async () => {
    const client = await reader();
    send(client, `SET ${key} new`, get);
    const moved = fixture.movedTo(key).trimEnd();
    expect(await values(client, 2)).toEqual([moved, moved]);
  });
});
