/** FEED: the commands of another server apply late, whole and exactly once. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { ask, RoutingFixture } from "../../routing/routing-fixture.ts";
import { until } from "../../support/dkv-cluster.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { RawConnection } from "../../support/raw-connection.ts";

/** Returns the reply to the last request, without line ends. */
const last = async (connection: RawConnection, ...requests: string[]) =>
  (await ask(connection, ...requests)).at(-1)!.trim().replaceAll("\r\n", " ");

describe("a server by itself", () => {
  let dkv: ManagedDkv;
  let feed: RawConnection;
  let client: RawConnection;
  const connect = async () => {
    feed = await RawConnection.open(dkv.port);
    client = await RawConnection.open(dkv.port);
  };
  beforeAll(async () => {
    dkv = await ManagedDkv.start(["--engine-segment-bytes", "1mb"]);
  });
  beforeEach(connect);
  afterEach(async () => {
    await ask(client, "FEED CLOSE redis", "FLUSHALL");
    for (const each of [feed, client]) each.close();
  });
  afterAll(() => dkv.dispose());

  test("nothing has expired for a feed, and clients see no expired key or field", async () => {
    await ask(feed, "FEED OPEN redis", "SET k 5 PXAT 1000", "SET gone 1 PXAT 1000");
    await ask(feed, "HSET h a 1 b 2 c 3", "HPEXPIREAT h 1000 FIELDS 3 a b c", "PEXPIREAT h 1000");
    expect(await last(client, "MGET k gone")).toBe("*2 $-1 $-1");
    expect(await last(client, "KEYS *")).toBe("*0");
    // Several rounds of the sweep.
    await Bun.sleep(300);
    expect(await last(feed, "SCAN 0 MATCH gone COUNT 100")).toEndWith("gone");
    expect(await last(feed, "INCR k", "PERSIST k")).toBe(":1");
    await ask(feed, "PERSIST h", "HPERSIST h FIELDS 2 a c", "HGETDEL h FIELDS 1 c");
    expect(await last(client, "GET k")).toBe("$1 6");
    expect(await last(client, "HGETALL h")).toBe("*2 $1 a $1 1");
    expect(await last(feed, "HLEN h")).toBe(":2");
    expect(await last(client, "DBSIZE")).toBe(":3");

    await ask(client, "FEED CLOSE redis");
    await until("the sweep removes the key", async () => (await last(client, "DBSIZE")) === ":2");
  });

  test("jobs and long strings of a feed find expired keys", async () => {
    const members = Array.from({ length: 5000 }, (_, index) => `m${index}`).join(" ");
    await ask(feed, "FEED OPEN redis", `SADD s ${members}`, "PEXPIREAT s 1000");
    expect(await last(feed, "SUNIONSTORE copy s other")).toBe(":5000");
    expect(await last(client, "SUNIONSTORE none s other")).toBe(":0");
    expect(await last(client, "SDIFFSTORE rest copy s")).toBe(":5000");
    await ask(feed, "SETRANGE long 3000000 x", "PEXPIREAT long 1000");
    expect(await last(feed, "BITOP NOT inverse long")).toBe(":3000001");
    await ask(client, "SETRANGE live 3000000 y", "BITOP XOR mixed long live");
    expect(await last(client, "GETRANGE mixed -1 -1")).toBe("$1 y");
  });

  test("a batch applies only at its mark, and only if none of its commands fails", async () => {
    const batch = (from: string, to: string, ...commands: string[]) =>
      last(feed, "MULTI", ...commands, `FEED MARK redis ${from} ${to}`, "EXEC");
    await ask(feed, "FEED OPEN redis");
    expect(await batch("", "a", "INCR n")).toBe("*2 :1 +OK");
    expect(await batch("", "a", "INCR n")).toBe("-FEEDMARK a");
    expect(await batch("a", "b", "INCR n", "LPUSH n x")).toStartWith("-FEEDERROR 1 WRONGTYPE");
    const spin = "EVAL for\ti=1,1e7\tdo\tend 0";
    expect(await batch("a", "b", "INCR n", spin, "LPUSH n x")).toStartWith("-FEEDERROR 2 ");
    expect(await last(client, "FEED LIST")).toBe("*2 $5 redis $1 a");
    expect(await last(client, "FEED MARK redis a b")).toStartWith("-ERR FEED MARK without");
    await ask(client, "FEED CLOSE redis");
    expect(await batch("a", "b", "INCR n")).toStartWith("-ERR no such feed");
    expect(await last(client, "GET n")).toBe("$1 1");
  });

  test("READONLY keeps the writes of clients, transactions and scripts out", async () => {
    await ask(client, "MULTI", "SET a 1");
    await ask(feed, "FEED OPEN redis READONLY");
    expect(await last(client, "EXEC")).toContain("READONLY");
    expect(await last(client, "FLUSHALL")).toStartWith("-READONLY");
    expect(await last(client, "EVAL redis.call('set','a',1) 0")).toStartWith("-READONLY");
    expect(await last(feed, "EVAL return\tredis.call('incr','a') 0")).toBe(":1");
    expect(await last(feed, "RESET", "INCR a")).toStartWith("-READONLY");
  });

  test("a source outlasts FLUSHALL and kill -9, in the log and in the tables", async () => {
    await ask(feed, "FEED OPEN redis READONLY", "FEED MARK redis  a", "FLUSHALL");
    await ask(feed, "SET k 5 PXAT 1000");
    for (const isFlushed of [false, true]) {
      const isInTables = async () => /table_bytes:[1-9]/.test(await last(client, "INFO dkv"));
      for (let pad = 0; isFlushed && pad < 2000 && !(await isInTables()); pad++)
        await ask(feed, `SET pad${pad} ${"x".repeat(60_000)}`);
      if (isFlushed) expect(await isInTables()).toBe(true);
      await dkv.kill();
      await dkv.restart();
      await connect();
      expect(await last(client, "DEL k")).toStartWith("-READONLY");
      expect(await last(feed, "FEED OPEN redis READONLY")).toBe("$1 a");
      expect(await last(feed, "GET k")).toBe("$1 5");
    }
    // A table reports an expired key only once, so their sweep, which comes every second, has to rest.
    await Bun.sleep(1500);
    const size = await last(client, "DBSIZE");
    await ask(client, "FEED CLOSE redis");
    await until("the sweep removes the key", async () => (await last(client, "DBSIZE")) !== size);
  });

  test("a fed cache refuses writes instead of evicting keys", async () => {
    await ask(client, "CONFIG SET maxmemory-policy allkeys-lru max-data 16mb");
    await ask(feed, "FEED OPEN redis");
    let reply = "+OK";
    for (let key = 0; key < 1000 && reply === "+OK"; key++) {
      const value = Buffer.from(crypto.getRandomValues(new Uint8Array(30_000))).toString("hex");
      reply = await last(feed, `SET ${key} ${value}`);
    }
    expect(reply).toStartWith("-OOM");
    expect(await last(client, "INFO stats")).toContain("evicted_keys:0 ");
  });
});

test("a feed of a cluster runs at the writer, on any slots of its set, and keeps them from moving", async () => {
  const fixture = await RoutingFixture.of("memory");
  const { cluster } = fixture;
  try {
    expect(await last(await fixture.connect(0, 1), "FEED OPEN redis")).toStartWith("-TRYAGAIN");
    const feed = await fixture.connect();
    await ask(feed, "FEED OPEN redis");
    const [one, two, other] = [cluster.keyOf(0, 0), cluster.keyOf(0, 1), cluster.keyOf(1)];
    expect(await last(feed, "MULTI", `SET ${one} 1`, `RENAME ${one} ${two}`, "EXEC")).toBe(
      "*2 +OK +OK",
    );
    expect(await last(feed, `MSET ${one} 1 ${other} 1`)).toStartWith("-CROSSSLOT");
    expect(await last(feed, "CLUSTER REBALANCE")).toStartWith("-ERR slots do not move");
    cluster.elect(0, 1);
    expect(await last(feed, `SET ${one} 2`)).toStartWith("-TRYAGAIN");
  } finally {
    fixture.renew();
    await cluster.stop();
  }
});
