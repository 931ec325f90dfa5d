/**
 * The sweep as a campaign: at the manual's limits, through a replica of three real nodes with the default timeouts. ioredis writes
 * to each node meanwhile. In the end the primary is killed, and every acknowledged write is read back.
 */
import { join } from "node:path";
import { Command } from "commander";
import { Redis } from "ioredis";
import { field, replicasOf, writerOf } from "../../support/cluster-view.ts";
import { DkvCluster, until } from "../../support/dkv-cluster.ts";
import { SWEPT, Sweep } from "./sweep.ts";
import type { Scale } from "./sweep-data.ts";

const FLAGS = [
  ...["--cluster-mode", "plain", "--maxmemory", "2gb", "--engine-segment-bytes", "0"],
  ...["--cluster-writer-timeout", "700", "--cluster-zookeeper-session-timeout", "10000"],
];
const WRITE_EVERY_MS = 50;
const WRITES_AFTER_KILL = 100;
/** No swept command names it. */
const DATABASE = 5;

const { only, observed, third, ...scale } = new Command("sweep")
  .option("--only <pattern>", "the commands to send", ".")
  .option("--observed", "with key events, tracking and a restricted user")
  .option(
    "--third <0|1|2>",
    "sends each request by one of its routes; the three thirds are the whole",
    Number,
  )
  .option("--arguments <count>", "of a request", Number, 1 << 20)
  .option("--keys <count>", "small values of each type", Number, 10_000)
  .option("--elements <count>", "of a large collection", Number, 200_000)
  .option("--bytes <count>", "of a long value", Number, 60 << 20)
  .parse()
  .opts<Scale & { only: string; observed?: true; third?: number }>();

const say = (line: string) => process.stdout.write(`${line}\n`);
const faults: string[] = [];
const acknowledged: string[] = [];
let phase: "sweep" | "kill" | "over" = "sweep";
let passed = 0;

function fail(text: string): void {
  faults.push(text);
  say(`FAULT ${text}`);
}

async function write(client: Redis): Promise<void> {
  client.on("error", () => undefined);
  client.on("close", () => phase === "sweep" && fail("a connection of ioredis was closed"));
  for (let count = 0; phase !== "over"; count++) {
    const key = `written:${client.options.port}:${count}`;
    if ((await client.set(key, key).catch(String)) === "OK") acknowledged.push(key);
    await Bun.sleep(WRITE_EVERY_MS);
  }
}

const preload = join(import.meta.dirname, "timed-silence.ts");
const cluster = await DkvCluster.start({
  sets: 1,
  nodesPerSet: 3,
  writeQuorum: 2,
  flags: FLAGS,
  preload,
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => cluster.stop());
const lastLogs = () => cluster.nodes.map(({ output }) => output.slice(-4000)).join("\n---\n");
const writer = await writerOf(cluster);
const replicas = await replicasOf(cluster);
const sweep = new Sweep([writer.port, replicas[0]!.port], scale);
let epoch = await field(writer, "dkv", "cluster_epoch");

async function send(specs: typeof SWEPT): Promise<void> {
  for (const [at, spec] of specs.entries()) {
    const startMs = performance.now();
    let longest = { silence: 0, title: spec.name, place: "" };
    const errors = new Set<string>();
    for (const run of sweep.runsOf(spec, third)) {
      const result = await run();
      const before = epoch;
      epoch = await field(writer, "dkv", "cluster_epoch");
      if (epoch !== before) fail(`a failover under ${result.title}\n${lastLogs()}`);
      else if (result.isClosed) fail(`a closed connection under ${result.title}`);
      else passed++;
      if (result.silence > longest.silence) longest = result;
      if (result.error !== undefined) errors.add(result.error.slice(0, 40));
    }
    const seconds = Math.round((performance.now() - startMs) / 1000);
    const { silence, title, place } = longest;
    say(
      `${at + 1}/${specs.length} ${seconds} s, silent for ${silence} ms: ${title} ${[...errors]} ${place}`,
    );
  }
}

try {
  if (observed) await sweep.observe();
  const specs = SWEPT.filter(({ name }) => new RegExp(only).test(name));
  await send(specs.filter(({ changesAllKeys }) => changesAllKeys));
  const clients = [...replicas, writer].map(
    ({ port }) => new Redis(port, "127.0.0.1", { db: DATABASE }),
  );
  for (const client of clients) void write(client);
  await send(specs.filter(({ changesAllKeys }) => !changesAllKeys));
  phase = "kill";
  await writer.kill();
  const goal = acknowledged.length + WRITES_AFTER_KILL;
  await until("writes continue", async () => acknowledged.length >= goal);
  phase = "over";
  const values = await clients[0]!.mget(acknowledged);
  const lost = values.filter((value, at) => value !== acknowledged[at]);
  (lost.length > 0 ? fail : say)(`${lost.length} of ${values.length} acknowledged writes are lost`);
} catch (error) {
  fail(`${error}\n${lastLogs()}`);
}
phase = "over";
await cluster.stop();
say(`${passed} passed, ${faults.length} failed`);
process.exit(faults.length > 0 ? 1 : 0);
