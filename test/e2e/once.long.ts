/** Stock ioredis at a replica of real processes, while the primary is killed; at a primary whose replicas stall; and the tools on its log. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { ownSetOf } from "../migration/export/export-support.ts";
import { field } from "../support/cluster-view.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { PlainCluster } from "../support/plain-cluster.ts";

setDefaultTimeout(400_000);

const CONNECTIONS = 20;
const CALLS_BEFORE = 200;
const JOBS = 100_000;

const scratch = mkdtempSync(join(tmpdir(), "dkv-once-"));
const repository = join(scratch, "backup");
let cluster: PlainCluster;
beforeAll(async () => {
  // On a busy machine a long script may take seconds.
  cluster = await PlainCluster.start(["--backup-to", repository, "--busy-reply-threshold", "0"]);
});
afterAll(async () => {
  await cluster?.stop();
  rmSync(scratch, { recursive: true });
});

/** Repeats `call` on many connections while the primary is killed. Returns the replies. */
async function throughCrash<T>(
  call: (redis: Redis, connection: number) => Promise<T>,
): Promise<T[]> {
  const { replica, writer } = cluster;
  const countOf = async (name: string) => Number(await field(replica, "dkv", name));
  const settled = await countOf("cluster_forwards_settled");
  const replies: T[] = [];
  const troubles: string[] = [];
  let isRunning = true;
  const hasPassed = (count: number) => replies.length > count + CALLS_BEFORE || troubles.length > 0;
  const clients = Array.from({ length: CONNECTIONS }, async (_, connection) => {
    const redis = new Redis(replica.port, "127.0.0.1", { protocol: connection % 2 === 0 ? 2 : 3 });
    redis.on("error", () => undefined);
    redis.on("close", () => isRunning && troubles.push("closed"));
    while (isRunning && troubles.length === 0)
      await call(redis, connection).then(
        (reply) => replies.push(reply),
        (error: Error) => troubles.push(error.message),
      );
    redis.disconnect();
  });
  try {
    await until("the clients run", async () => hasPassed(0));
    // Stopped first, so that it dies with commands of all connections.
    writer.signal("SIGSTOP");
    await replica.ask("PING");
    await cluster.failOver();
    const { length } = replies;
    await until("the clients go on", async () => hasPassed(length));
  } finally {
    isRunning = false;
  }
  await Promise.all(clients);
  expect(troubles).toEqual([]);
  expect(await countOf("cluster_forwards_settled")).toBeGreaterThan(settled);
  expect(await countOf("cluster_forwards_unknown")).toBe(0);
  return replies;
}

test("each INCR adds one and gets its own number, also if the primary dies under it", async () => {
  const replies = await throughCrash((redis) => redis.incr("sold"));
  expect(replies.toSorted((a, b) => a - b)).toEqual(replies.map((_, at) => at + 1));
  expect(await cluster.writer.ask("GET", "sold")).toBe(`${replies.length}`);
});

test("each job is in the list or has reached one worker, also if the primary dies under a BRPOP", async () => {
  const jobs = Array.from({ length: JOBS }, (_, at) => `${at}`);
  await cluster.writer.ask("LPUSH", "jobs", ...jobs);
  const replies = await throughCrash((redis) => redis.brpop("jobs", 1));
  const taken = replies.flatMap((reply) => (reply === null ? [] : [Number(reply[1])]));
  expect(taken.toSorted((a, b) => a - b)).toEqual(taken.map((_, at) => at));
  expect(await cluster.writer.ask("LLEN", "jobs")).toBe(JOBS - taken.length);
});

test("pipelines with transactions, scripts and long values get their true replies in any database", async () => {
  const counts = Array<number>(CONNECTIONS).fill(0);
  const script = "for i = 1, ARGV[1] do end return redis.call('incr', KEYS[1])";
  await throughCrash(async (redis, connection) => {
    const [key, count] = [`own${connection}`, counts[connection]!];
    const text = `${count}`.padEnd(connection < 2 ? 150_000 : 10);
    const replies = await Promise.all([
      redis.select(connection % 3),
      redis.get(key),
      redis.set(`${key}:text`, text, "PX", 600_000, "NX"),
      redis.incr(key),
      redis.getdel(`${key}:text`),
      redis.eval(script, 1, key, connection === 2 && count % 30 === 0 ? 4e6 : 0),
      redis.multi().incr(key).exec(),
    ]);
    counts[connection] = count + 3;
    const before = count === 0 ? null : `${count}`;
    expect(replies).toEqual(["OK", before, "OK", count + 1, text, count + 2, [[null, count + 3]]]);
  });
  const reads = counts.flatMap((_, at) => [
    ["SELECT", `${at % 3}`],
    ["GET", `own${at}`],
  ]);
  expect(await cluster.writer.pipeline(reads)).toEqual(counts.flatMap((each) => ["OK", `${each}`]));
});

test("the primary's own clients count once and stay connected while its replicas stall", async () => {
  const { writer, nodes } = cluster;
  const clients = Array.from({ length: CONNECTIONS }, () => new Redis(writer.port, "127.0.0.1"));
  let closes = 0;
  for (const redis of clients) redis.on("close", () => closes++);
  await Promise.all(clients.map((redis) => redis.ping()));
  await writer.ask("CONFIG", "SET", "cluster-quorum-timeout", "2000");
  for (const node of nodes.slice(1)) node.signal("SIGSTOP");
  const calls = Promise.allSettled(clients.map((redis) => redis.incr("stalled")));
  try {
    // This read is given up after cluster-quorum-timeout.
    await until("a read times out", async () => `${await writer.ask("GET", "stalled")}`[0] === "-");
  } finally {
    for (const node of nodes.slice(1)) node.signal("SIGCONT");
  }
  const outcomes = await calls;
  await writer.ask("CONFIG", "SET", "cluster-quorum-timeout", "30000");
  expect(closes).toBe(0);
  for (const redis of clients) redis.disconnect();
  // A call that arrives after the lease has ended is not begun.
  const errors = outcomes.flatMap((each) => (each.status === "rejected" ? [`${each.reason}`] : []));
  expect(errors.filter((error) => !error.includes("NOREPLICAS"))).toEqual([]);
  expect(await writer.ask("GET", "stalled")).toBe(`${CONNECTIONS - errors.length}`);
});

/** Returns the output of a tool that ends with `status`. */
async function run(status: number, ...words: string[]): Promise<string> {
  const child = Bun.spawn([...DKV, ...words], { stderr: "pipe" });
  const output = (await Promise.all([child.stdout.text(), child.stderr.text()])).join("");
  expect([words, await child.exited, output]).toEqual([words, status, output]);
  return output;
}

/** Checks the directory, and returns the keys and the counter of a server that starts on it. */
async function contentsOf(directory: string): Promise<unknown[]> {
  await run(0, "check", directory);
  const server = await DkvProcess.start({
    directory,
    arguments: ["--engine-segment-bytes", "4mb"],
  });
  const replies = await askAll(server.port, [
    ["KEYS", "*"],
    ["GET", "counted"],
  ]);
  await server.kill();
  return replies;
}

test("restore, export, check and repair pass over the receipts in a log", async () => {
  const { replica, writer } = cluster;
  const increments = Array<string[]>(100).fill(["INCR", "counted"]);
  await replica.pipeline([["FLUSHALL"], ...increments]);
  await Bun.sleep(10);
  const moment = `${Date.now()}`;
  await Bun.sleep(10);
  await replica.pipeline([
    ...increments,
    ["SET", "later", "only-in-a-receipt"],
    ["GETDEL", "later"],
  ]);
  expect(await writer.ask("SAVE")).toBe("OK");
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  const [newest, earlier] = [join(scratch, "newest"), join(scratch, "earlier")];

  await run(0, "restore", repository, "--dir", newest);
  expect(await contentsOf(newest)).toEqual([["counted"], "200"]);
  await run(0, "restore", repository, "--dir", earlier, "--at", moment);
  expect(await contentsOf(earlier)).toEqual([["counted"], "100"]);

  // One node of three may lack acknowledged writes.
  await run(1, "export", writer.directory, join(scratch, "dump.rdb"));
  for (const source of [[repository], [writer.directory, ...ownSetOf(writer.directory)]]) {
    const file = join(scratch, "dump.aof");
    await run(0, "export", "--aof", ...source, file);
    expect(readFileSync(file, "latin1")).toContain("counted");
    expect(readFileSync(file, "latin1")).not.toContain("only-in-a-receipt");
  }

  await run(0, "check", writer.directory);
  await run(0, "repair", writer.directory);
});
