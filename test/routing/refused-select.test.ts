/** A client whose SELECT was refused does not use another database instead. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { Redis } from "ioredis";
import { DATABASE_COUNT_MAX } from "../../src/base/slots/database.ts";
import { ask, bulk, RoutingFixture } from "./routing-fixture.ts";

const OK = "+OK\r\n";
const KEPT = bulk("kept");
const NAMED = "CLIENT SETINFO LIB-NAME any";
const NOT_SHARDED = "-ERR SELECT is not allowed in cluster mode\r\n";
const REFUSED = expect.stringMatching(/^-ERR this connection runs no data commands/);
const ABORTED = expect.stringMatching(/^-EXECABORT /);
const ERROR = expect.stringMatching(/^-/);

let fixture: RoutingFixture;
const writer = () => fixture.connect(0, 0);
const replica = () => fixture.connect(0, 1);

function useCluster(start: () => Promise<RoutingFixture>): void {
  beforeAll(async () => {
    fixture = await start();
  });
  afterAll(() => fixture.cluster.stop());
  beforeEach(async () => {
    fixture.renew();
    expect(await ask(await writer(), "SET a kept")).toEqual([OK]);
  });
}

async function flushWithIoredis(database: number): Promise<void> {
  const redis = new Redis(`redis://127.0.0.1:${fixture.cluster.writer(0).port}/${database}`);
  redis.on("error", () => undefined);
  try {
    await expect(redis.flushdb()).rejects.toThrow("its SELECT was refused");
  } finally {
    redis.disconnect();
  }
  expect(await ask(await writer(), "GET a")).toEqual([KEPT]);
}

describe("a sharded cluster", () => {
  useCluster(() => RoutingFixture.of("memory", [2]));

  test("refuses the FLUSHDB of ioredis for database 1", () => flushWithIoredis(1));

  describe.each([
    ["the primary", writer],
    ["a replica", replica],
  ])("at %s", (_, connect) => {
    test.each(["SELECT 0", "RESET"])("runs no data command until %s", async (cure) => {
      const client = await connect();
      const data = ["SET a lost", "GET a", "DBSIZE", "FLUSHALL", "EVAL return 0", "WATCH a"];
      expect(await ask(client, NAMED, "GET a", "SELECT 1", "PING", ...data)).toEqual([
        ...[OK, KEPT, NOT_SHARDED, "+PONG\r\n"],
        ...data.map(() => REFUSED),
      ]);
      expect((await ask(client, cure, "GET a")).at(-1)).toBe(KEPT);
    });

    test("runs nothing of a transaction with SELECT, nor after it", async () => {
      const client = await connect();
      const requests = ["MULTI", "SET a lost", "SELECT 1", "SET a lost", "EXEC", "GET a"];
      expect((await ask(client, NAMED, ...requests)).slice(3)).toEqual([
        NOT_SHARDED,
        REFUSED,
        ABORTED,
        REFUSED,
      ]);
      expect(await ask(client, "SELECT 0", "MULTI", "SELECT 0", "GET a", "EXEC")).toContain(
        `*2\r\n${OK}${KEPT}`,
      );
    });

    test("leaves the connection alone if a script's SELECT fails", async () => {
      const script = "EVAL return(redis.call('select',1)) 0";
      expect(await ask(await connect(), NAMED, script, "GET a")).toEqual([OK, ERROR, KEPT]);
    });
  });
});

describe("a plain cluster", () => {
  useCluster(() => RoutingFixture.plain("memory"));

  test("refuses the FLUSHDB of ioredis for a database beyond `databases`", () =>
    flushWithIoredis(16));

  test.each([
    ["without a library's name", ["SELECT 16"]],
    ["after a data command", [NAMED, "GET a", "SELECT 16"]],
    ["after a SELECT that has succeeded", [NAMED, "SELECT 0", "SELECT x"]],
    ["within EXEC", [NAMED, "MULTI", "SELECT 16", "EXEC"]],
  ])("continues as Redis does after a refused SELECT %s", async (_, requests) => {
    const replies = await ask(await writer(), ...requests, "GET a");
    expect(replies.slice(-2)).toEqual([expect.stringContaining("-ERR "), KEPT]);
  });

  test("runs no data command after a SELECT that has met a node without its cluster", async () => {
    const { topology, server } = fixture.cluster.writer(0);
    const { lease } = server.context.users;
    const client = await writer();
    expect(await ask(client, "GET a")).toEqual([KEPT]);
    Object.defineProperty(lease, "isCurrent", { value: false, configurable: true });
    topology.isLost = true;
    const selected = await ask(client, "SELECT 1");
    topology.isLost = false;
    Object.defineProperty(lease, "isCurrent", { value: true });
    expect([...selected, ...(await ask(client, "GET a"))]).toEqual([ERROR, REFUSED]);
  });

  test("runs no data command after a SELECT beyond dkv's own limit", async () => {
    fixture.cluster.writer(0).config.adopt("databases", DATABASE_COUNT_MAX + 1);
    const select = `SELECT ${DATABASE_COUNT_MAX}`;
    expect(await ask(await writer(), "GET a", select, "GET a")).toEqual([KEPT, ERROR, REFUSED]);
    const replies = await ask(await writer(), "MULTI", select, "DEL a", "EXEC");
    expect(replies.at(-1)).toEqual(ABORTED);
  });

  // It comes last, since the password stays.
  test("runs no data command for a library whose SELECT has come before its AUTH", async () => {
    await ask(await writer(), "CONFIG SET requirepass hush");
    const login = ["AUTH hush", NAMED, "GET a"];
    const refused = await ask(await writer(), "SELECT 1", ...login);
    const harmless = await ask(await writer(), "SELECT 0", ...login);
    expect([refused, harmless]).toEqual([
      [ERROR, OK, OK, REFUSED],
      [ERROR, OK, OK, KEPT],
    ]);
  });
});
