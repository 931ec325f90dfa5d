import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import {
  ExportScene,
  LATER,
  run,
  SAMPLE_DATA,
  sampleView,
} from "../../migration/export/export-support.ts";
import { Gate } from "../../migration/export/gate.ts";
import { HAS_REDIS } from "../../model/subject.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { freePort } from "../../support/dkv-process.ts";
import { askValue, nextValue, RawConnection } from "../../support/raw-connection.ts";
import { AS_REDIS_70 } from "../../support/server-process.ts";
import { MemoryLinks, StaticCluster } from "../../support/static-cluster.ts";

describe.skipIf(!HAS_REDIS)("MIGRATE", () => {
  const scene = new ExportScene();
  let [dkv, redis, target] = [0, 0, 0];
  let gate: Gate;
  const to = (port: number, rest: string) => `MIGRATE 127.0.0.1 ${port} ${rest}`;

  beforeAll(async () => {
    dkv = (await scene.dkv("data", "--appendfsync", "no", ...AS_REDIS_70)).port;
    redis = (await scene.redis("redis-server")).port;
    target = (await scene.redis("redis-server")).port;
    gate = new Gate(target);
    await run(target, "ACL SETUSER u on >keys ~* +@all");
  }, 120_000);

  beforeEach(() => Promise.all([dkv, redis, target].map((port) => run(port, "FLUSHALL"))));

  afterAll(async () => {
    gate.stop();
    await scene.stop();
  });

  test("keeps the target's key if another writer may have migrated it meanwhile", async () => {
    const cluster = await StaticCluster.start({ sets: [1], links: new MemoryLinks() });
    try {
      const { port } = cluster.writer(0);
      await run(port, "SET k 1");
      const toDkv = new Gate(dkv);
      const replies = await toDkv.during(port, [to(toDkv.port, "k 0 9000")], () => {
        cluster.elect(0, 0);
        return run(port, "DEL k");
      });
      toDkv.stop();
      expect([replies, await run(dkv, "GET k")]).toEqual([["NOKEY"], ["1"]]);
    } finally {
      await cluster.stop();
    }
  });

  test("has the replies and effects of Redis", async () => {
    const lines = [
      ...[
        "MSET a 1 b 2 c 3 d 4 e 5 f 6 g 7",
        to(target, "none 0 9000"),
        to(target, " 0 9000 KEYS"),
      ],
      ...[
        "a x 9000",
        "a 0 x",
        "a 0 9000 other",
        "a 0 9000 AUTH",
        "a 0 9000 AUTH2 u",
        "a 0 9 KEYS b",
      ].map((rest) => to(target, rest)),
      ...["a 0 9000 COPY", "a 0 9000", " 0 9000 KEYS b a none c", "a 0 9000 REPLACE"].map((rest) =>
        to(target, rest),
      ),
      ...[to(target, "d 1 9000 AUTH2 u keys"), to(target, "e 0 9000 COPY AUTH2 u wrong")],
      ...["MULTI", "SET f 60", to(target, "f 2 9000"), "SET f 61", to(target, "f 3 9000"), "EXEC"],
      `EVAL redis.call('APPEND','g','0');return(redis.call(unpack(ARGV))) 0 ${to(target, "g 4 9000")}`,
      ...[`COMMAND GETKEYS ${to(0, " 0 1 AUTH keys KEYS a b")}`, "MGET a b c d e f g"],
    ];
    const atTarget = [
      "MGET a b c d f g",
      ...[1, 2, 3, 4].flatMap((n) => [`SELECT ${n}`, "MGET d f g"]),
    ];
    const outcome = async (port: number) => [
      await run(port, ...lines),
      await run(target, ...atTarget, "FLUSHALL"),
    ];
    expect(await outcome(dkv)).toEqual(await outcome(redis));
  });

  test("takes a binary key to a user with a binary password", async () => {
    const key = "\x00\xff\r\n\xc3\xa9";
    await run(target, "ACL SETUSER binary on >\xff\xe9 ~* +@all");
    const migrate = to(target, `${key} 0 9000 AUTH2 binary \xff\xe9`);
    expect(await run(dkv, `SET ${key} v`, migrate)).toEqual(["OK", "OK"]);
    expect(await run(target, `GET ${key}`)).toEqual(["v"]);
  });

  test("takes every type with its expiry", async () => {
    await askAll(dkv, SAMPLE_DATA);
    const expected = await sampleView(dkv);
    const [keys] = (await run(dkv, "KEYS *")) as [string[]];
    const migrate = [...to(target, " 0 30000 KEYS").split(" "), ...keys];
    expect(await askAll(dkv, [migrate, ["DBSIZE"]])).toEqual(["OK", 0]);
    for (const key of ["string", "long-hash"]) {
      const [expiry] = await run(target, `PEXPIRETIME ${key}`, `PEXPIREAT ${key} ${LATER}`);
      expect(Math.abs((expiry as number) - Number(LATER))).toBeLessThan(60_000);
    }
    await askAll(target, SAMPLE_DATA.slice(SAMPLE_DATA.findIndex(([name]) => name === "FUNCTION")));
    expect(await sampleView(target)).toEqual(expected);
  });

  test.each([
    ["a write", "APPEND k +", "OK", "v+"],
    ["a deletion", "DEL k", "NOKEY", null],
  ])("passes on %s that another client makes meanwhile", async (_, change, reply, value) => {
    await run(dkv, "SET k v");
    const replies = await gate.during(dkv, [to(gate.port, "k 0 50000"), "EXISTS k"], () =>
      run(dkv, change),
    );
    expect([...replies, ...(await run(target, "GET k"))]).toEqual([reply, 0, value]);
  });

  test("with COPY in a transaction sends the value that its next command sees", async () => {
    await run(dkv, "SET k v");
    const lines = ["MULTI", to(gate.port, "k 0 50000 COPY"), "GETDEL k", "EXEC"];
    const replies = await gate.during(dkv, lines, () => run(dkv, "APPEND k +"));
    expect([replies.at(-1), ...(await run(target, "GET k"))]).toEqual([["OK", "v+"], "v+"]);
  });

  test("twice in a transaction leaves the later value at the target", async () => {
    await run(dkv, "SET k first");
    const line = to(gate.port, "k 0 50000 REPLACE");
    const lines = ["MULTI", line, "SET k second", line, "EXEC"];
    const replies = await gate.during(dkv, lines, () => run(dkv, "DEL k"), "second");
    expect([replies.at(-1), ...(await run(target, "GET k"))]).toEqual([
      ["NOKEY", "OK", "OK"],
      "second",
    ]);
  });

  test("takes a key to which its transaction gives a time to live", async () => {
    const replies = await run(dkv, "MULTI", "SET k v EX 9000", to(gate.port, "k 0 50000"), "EXEC");
    expect([replies.at(-1), ...(await run(target, "GET k"))]).toEqual([["OK", "OK"], "v"]);
  });

  test("keeps a key that has its first value again, if the target may have a later one", async () => {
    const writes = ["SET k later", "SET k first"];
    const data = async (socket: Bun.Socket, chunk: Buffer): Promise<void> => {
      if (chunk.includes("RESTORE")) await run(dkv, writes.shift()!);
      if (writes.length > 0) socket.write("+OK\r\n");
      else socket.end();
    };
    const leaving = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data } });
    const replies = await run(dkv, "SET k first", to(leaving.port, "k 0 50000"), "GET k");
    leaving.stop(true);
    expect(replies).toEqual(["OK", expect.stringMatching(/^-IOERR/), "first"]);
  });

  test("waits for another MIGRATE of its key", async () => {
    const line = to(gate.port, "k 0 50000 REPLACE");
    const second = await RawConnection.open(dkv);
    await run(dkv, "SET k v");
    let later: Promise<unknown> | undefined;
    const first = await gate.during(dkv, [line], async () => {
      later = askValue(second, ...line.split(" "));
      await run(dkv, "PING");
    });
    expect([...first, await later, ...(await run(target, "GET k"))]).toEqual(["OK", "NOKEY", "v"]);
    second.close();
  });

  test("keeps the key if the target is silent, absent, or lacks the database or the expiries of fields", async () => {
    const silent = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
    const ports = [freePort(), 0, -1, 65_536 + target, Number.NaN];
    const replies = await run(
      dkv,
      ...[
        `HSETEX k PXAT ${LATER} FIELDS 1 f v`,
        to(silent.port, "k 0 20"),
        to(target, "k 99 9000"),
      ],
      ...[
        to(target, "k 0 9223372036854775807"),
        ...ports.map((port) => to(port, "k 0 -1")),
        "EXISTS k",
      ],
    );
    silent.stop(true);
    expect(replies).toEqual([
      1,
      expect.stringMatching(/^-IOERR error or timeout /),
      "-ERR Target instance replied with error: ERR DB index is out of range",
      expect.stringMatching(/payload version .* has fields that expire/),
      ...ports.map(() => "-IOERR error or timeout connecting to the client"),
      1,
    ]);
    expect(await run(target, "DBSIZE")).toEqual([0]);
  });

  test("to its own server keeps the key in its database, and takes it to another one", async () => {
    const replies = await run(
      dkv,
      ...[
        `HSETEX k PXAT ${LATER} FIELDS 1 f v`,
        to(dkv, "k 0 30000"),
        to(dkv, "k 0 30000 REPLACE"),
      ],
      ...[to(dkv, "k 1 30000"), "EXISTS k", "SELECT 1", "HPEXPIRETIME k FIELDS 1 f"],
    );
    const errors = ["BUSYKEY", "this server is its target"].map((text) =>
      expect.stringContaining(text),
    );
    expect(replies).toEqual([1, ...errors, "OK", 0, "OK", [Number(LATER)]]);
  });

  test("announces the deletion, and shows monitors no password", async () => {
    const [monitor, listener] = [await RawConnection.open(dkv), await RawConnection.open(dkv)];
    await run(dkv, "SET k v", "CONFIG SET notify-keyspace-events Eg");
    await askValue(listener, "PSUBSCRIBE", "*");
    await askValue(monitor, "MONITOR");
    await run(dkv, to(target, " 0 9000 AUTH2 u keys KEYS auth k"));
    expect(await nextValue(monitor)).toEndWith(
      '"AUTH2" "(redacted)" "(redacted)" "KEYS" "auth" "k"',
    );
    expect(await nextValue(listener)).toEqual(["pmessage", "*", "__keyevent@0__:del", "k"]);
    for (const each of [monitor, listener]) each.close();
  });

  test("RESTORE-ASKING restores", async () => {
    const [, payload] = await run(redis, "SET k v", "DUMP k");
    const requests = [
      ["RESTORE-ASKING", "k", "0", payload as string],
      ["GET", "k"],
    ];
    expect(await askAll(dkv, requests)).toEqual(["OK", "v"]);
  });
});
