/** REPLICAOF beside Debian's Redis. test/peers/replicaof.peers.ts has random loads, newer servers and failovers. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../../support/managed-dkv.ts";
import { freePort } from "../../support/ports.ts";
import { redisCommand, type ServerProcess, startServer } from "../../support/server-process.ts";

let redis: ServerProcess;
let dkv: ManagedDkv;
let follow: string;
const httpPort = freePort();

const ask = async ({ port }: { port: number }, ...lines: string[]) =>
  (
    await askAll(
      port,
      lines.map((line) => line.split(" ")),
    )
  ).at(-1);
const field = async (server: { port: number }, name: string) =>
  new RegExp(`^${name}:(.*)\r$`, "m").exec(`${await ask(server, "INFO")}`)?.[1];
const untilField = (name: string, value: RegExp) =>
  until(`${name} is ${value}`, async () => value.test(`${await field(dkv, name)}`));
/** WAIT counts only what is committed in dkv. */
const write = async (...lines: string[]) =>
  expect(await ask(redis, ...lines, "WAIT 1 50000")).toBe(1);
/** Makes the master forget its history, so that it has to send a full copy. */
const breakHistory = (...lines: string[]) =>
  ask(redis, "MULTI", "CLIENT KILL TYPE replica", "DEBUG CHANGE-REPL-ID", ...lines, "EXEC");

beforeAll(async () => {
  redis = await startServer((port, directory) => [
    ...redisCommand(port, directory),
    ...["--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"],
    ...["--user", "copier", "on", ">a secret", "+psync", "+replconf", "+ping"],
  ]);
  follow = `REPLICAOF 127.0.0.1 ${redis.port}`;
  await ask(redis, "SET before 1", "SELECT 3", "RPUSH list a");
  const login = ["--masteruser", "copier", "--masterauth", "a secret"];
  const flags = [...login, "--http-port", `${httpPort}`];
  dkv = await ManagedDkv.start(["--replicaof", "127.0.0.1", `${redis.port}`, ...flags]);
});
afterAll(() => Promise.all([redis.stop(), dkv.dispose()]));

test("a server takes the master's keys and later writes, and looks like its replica", async () => {
  await untilField("master_link_status", /up/);
  await write("INCR before");
  expect(await ask(dkv, "GET before")).toBe("2");
  expect(await ask(dkv, "SET other 1")).toStartWith("-READONLY");
  expect(await ask(dkv, follow)).toBe("OK Already connected to specified master");
  expect(await ask(dkv, "FEED OPEN other")).toStartWith("-ERR this server follows a master");
  const role = ["slave", "127.0.0.1", redis.port, "connected", expect.any(Number)];
  expect(await ask(dkv, "ROLE")).toEqual(role);
  expect(await field(dkv, "slave_priority")).toBe("0");
  expect(await field(dkv, "master_replid")).toBe((await field(redis, "master_replid"))!);
});

test("after kill -9 it continues in the right database, without a new copy", async () => {
  await write("SELECT 3", "RPUSH list b");
  await dkv.kill();
  await ask(redis, "SELECT 3", "RPUSH list c");
  const foreign = `${dkv.directory}/spool/of-another-program`;
  writeFileSync(foreign, "");
  await dkv.restart();
  expect(existsSync(foreign)).toBe(true);
  await write("SELECT 3", "RPUSH list d");
  expect(await ask(dkv, "SELECT 3", "LRANGE list 0 -1")).toEqual(["a", "b", "c", "d"]);
  expect(await field(redis, "sync_full")).toBe("1");
});

test("a pipeline that ends it and begins again gets a new copy", async () => {
  expect(await ask(dkv, "REPLICAOF NO ONE", "FLUSHALL", follow)).toBe("OK");
  await until("the copy is loaded", async () => (await ask(dkv, "GET before")) === "2");
  await write("SET before 3");
  expect(await field(dkv, "role")).toBe("slave");
});

test("a new copy replaces the keys, unless it is empty", async () => {
  await ask(redis, "CONFIG SET rdb-key-save-delay 60000000 repl-diskless-sync no");
  await breakHistory("DEL before", "SET after 1");
  await untilField("replicaof_state", /waiting|receiving/);
  expect(await ask(dkv, "REPLICAOF NO ONE")).toContain("(a new copy is on its way)");
  await ask(redis, "CONFIG SET rdb-key-save-delay 0", "CLIENT KILL TYPE replica");
  await until("the copy is loaded", async () => (await ask(dkv, "GET after")) === "1");
  expect(await ask(dkv, "EXISTS before")).toBe(0);

  await breakHistory("FLUSHALL");
  await untilField("replicaof_error", /^the master has no keys/);
  expect(await ask(dkv, "REPLICAOF NO ONE", "INCR after")).toBe(2);
  expect(await field(dkv, "role")).toBe("master");
});

test("a server with keys refuses to follow, also by the directive", async () => {
  expect(await ask(dkv, follow)).toStartWith("-ERR this server has keys");
  expect(await ask(dkv, "FEED OPEN replicaof")).toStartWith("-ERR no such feed");
  for (const port of ["", "-1", "65536", "1e3", "9223372036854775808"])
    expect(await ask(dkv, `SLAVEOF 127.0.0.1 ${port}`)).toBe("-ERR Invalid master port");
  for (const host of ["", "a\r\nb", "x".repeat(70_000)])
    expect(await ask(dkv, `REPLICAOF ${host} 1`)).toBe("-ERR Invalid master host");
  await dkv.terminate();
  await dkv.restart();
  expect(await ask(dkv, "INCR after")).toBe(3);
});

test("a copy that is loaded in part is not shown, also after a restart", async () => {
  await ask(redis, "SET first 1", "SELECT 3", "SET second 1");
  await ask(dkv, "FLUSHALL", "CONFIG SET proto-max-bulk-len 1mb");
  await ask(redis, "SELECT 3", "SETRANGE long 2000000 x");
  expect(await ask(dkv, follow)).toBe("OK");
  await untilField("replicaof_error", /"long" in database 3/);
  await ask(redis, "ACL SETUSER copier off");
  await dkv.kill();
  const exported = await runDkv(["export", dkv.directory, `${dkv.directory}/part.rdb`]);
  expect(exported.stderr).toContain("is loaded only in part");
  await dkv.restart();
  expect(await ask(dkv, "GET first")).toStartWith("-LOADING");
  expect((await fetch(`http://127.0.0.1:${httpPort}/readyz`)).status).toBe(503);
  expect(await ask(dkv, "REPLICAOF NO ONE")).toStartWith("-ERR the master's copy is loaded only");
  await ask(redis, "ACL SETUSER copier on");
  await write("DEL first");
  expect(await ask(dkv, "SELECT 3", "STRLEN long")).toBe(2_000_001);
});

test.each([
  ["a value", "proto-max-bulk-len 1mb", "proto-max-bulk-len 8mb", /"long" in database 3/],
  ["max-data", "max-data 2mb", "max-data 0", /needs about 2\.\d MiB, max-data has room for 1\.8/],
])("a new copy is refused before the keys are deleted: %s", async (_name, limit, relief, error) => {
  await write("SET kept old");
  await ask(dkv, `CONFIG SET ${limit}`);
  await breakHistory("SET kept new", `SET filler ${"x".repeat(200_000)}`);
  await untilField("replicaof_error", error);
  expect(await ask(dkv, "GET kept")).toBe("old");
  expect(await ask(dkv, `CONFIG SET ${relief}`, follow)).toBe("OK");
  await until("the copy is loaded", async () => (await ask(dkv, "GET kept")) === "new");
});

test("a new copy with a string that is too long for its key is refused before the keys are deleted", async () => {
  const key = "k".repeat(60_000);
  await write("SET kept old");
  await ask(dkv, "CONFIG SET proto-max-bulk-len 32mb");
  await breakHistory("SET kept new", `SETRANGE ${key} 19000000 x`);
  await untilField("replicaof_error", /the key is too long for a value of this length/);
  expect(await ask(dkv, "GET kept")).toBe("old");
  await ask(redis, `DEL ${key}`);
  expect(await ask(dkv, follow)).toBe("OK");
  await until("the copy is loaded", async () => (await ask(dkv, "GET kept")) === "new");
});

test("a command that dkv refuses stops it there, and keeps the cut-over from losing the rest", async () => {
  await ask(dkv, "CONFIG SET proto-max-bulk-len 1mb");
  await ask(redis, "SET one 1", "SETRANGE longer 2000000 x", "SET two 2");
  await untilField("replicaof_error", /^SETRANGE "longer" was refused/);
  expect(await ask(dkv, "MGET one two")).toEqual(["1", null]);
  expect(await ask(dkv, "REPLICAOF NO ONE")).toStartWith("-ERR writes of the master are missing");
  expect(await ask(dkv, "CONFIG SET proto-max-bulk-len 8mb", follow)).toBe("OK");
  await write("INCR two");
  expect(await ask(dkv, "REPLICAOF NO ONE", "INCR two")).toBe(4);
});

test("with import-skip, a skipped database is passed over, and no batch passes another obstacle", async () => {
  const server = await startServer((port, directory) => [
    ...redisCommand(port, directory),
    ...["--repl-diskless-sync-delay", "0", "--databases", "32"],
    ...["--user", "copier", "on", ">a secret", "+psync", "+replconf", "+ping"],
  ]);
  const again = `REPLICAOF 127.0.0.1 ${server.port}`;
  const write = async (...lines: string[]) =>
    expect(await ask(server, ...lines, "WAIT 1 50000")).toBe(1);
  try {
    await ask(dkv, "FLUSHALL", "CONFIG SET import-skip databases proto-max-bulk-len 1mb", again);
    await write("SELECT 20", "INCR skipped");
    await write("SELECT 20", "INCR skipped");
    // Each LTRIM is a batch.
    const batches = new Array(20).fill(["RPUSH list x", "LTRIM list 0 98"]).flat();
    const long = `SET long ${"x".repeat(1_100_000)}`;
    await ask(server, ...batches, "MULTI", "INCR n", long, "EXEC", ...batches);
    await untilField("replicaof_error", /"long"/);
    expect(
      await askAll(dkv.port, [
        ["LLEN", "list"],
        ["EXISTS", "n", "skipped"],
      ]),
    ).toEqual([20, 0]);
    await ask(dkv, "CONFIG SET proto-max-bulk-len 8mb", again);
    await write("INCR n");
    expect(
      await askAll(dkv.port, [
        ["LLEN", "list"],
        ["GET", "n"],
      ]),
    ).toEqual([40, "2"]);
  } finally {
    await server.stop();
  }
});
