/**
 * Three real nodes with a backup under steady loads, through twelve periods with a fault in each. The loads go through a
 * gateway, but for the stream, whose own node fails.
 *
 *     bun test/soak/main.ts [minutes]       120 by default. The data needs ten minutes to reach its size
 *
 * The exit status is 1 if a write is lost or counted twice, a node ends by itself, or a level grows from the third quarter to the fourth.
 */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Redis } from "ioredis";
import { median } from "../../bench/harness.ts";
import { diskUsage, memorySample } from "../../bench/process-stats.ts";
import { installLibraries } from "../../bench/programs/libraries.ts";
import { ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { runTool } from "../support/tool.ts";
import { FAULTS, makePrimary, recover } from "./faults.ts";
import { cappedStream, counter, jobs, type Load, Loss, ledger, search, sessions } from "./loads.ts";

const PERIODS = 12;
const SAMPLE_MS = 5000;
const IN_FLIGHT_MAX = 200;
const GROWTH_MAX = {
  memoryMib: 1.1,
  gatewayMib: 1.1,
  diskMib: 1.25,
  descriptors: 1.25,
  p99Ms: 1.5,
};
/** Of the operations that a load should have run. */
const DONE_SHARE_MIN = 0.9;
const FLAGS = [
  ...["--cluster-mode", "plain", "--maxmemory", "512mb", "--loglevel", "notice"],
  ...["--cluster-writer-timeout", "700", "--cluster-zookeeper-session-timeout", "10000"],
];

type Levels = typeof GROWTH_MAX;
const LEVELS = Object.keys(GROWTH_MAX) as (keyof Levels)[];

const durationMs = 60_000 * Number(Bun.argv[2] ?? 120);
const findings: string[] = [];
const latencies: number[] = [];

function connect({ port }: ClusterProcess): Redis {
  const client = new Redis({ host: "127.0.0.1", port, protocol: 2, maxRetriesPerRequest: null });
  return client.on("error", () => undefined);
}

async function drive({ name, perSecond, operate, finish }: Load): Promise<void> {
  const startMs = performance.now();
  const turns = (durationMs / 1000) * perSecond;
  const errors = new Set<string>();
  let [inFlight, done] = [0, 0];
  const run = async (turn: number, dueMs: number) => {
    inFlight++;
    try {
      await operate(turn);
      latencies.push(performance.now() - dueMs);
      done++;
    } catch (error) {
      if (error instanceof Loss) findings.push(error.message);
      else errors.add((error as Error).message.slice(0, 60));
    }
    inFlight--;
  };
  for (let turn = 0; turn < turns; turn++) {
    const dueMs = startMs + (turn * 1000) / perSecond;
    if (dueMs > performance.now()) await Bun.sleep(dueMs - performance.now());
    if (inFlight < IN_FLIGHT_MAX) void run(turn, dueMs);
  }
  await until(`${name} has its replies`, async () => inFlight === 0);
  await finish?.();
  console.log(
    `${name}: ${done} of ${turns} operations; errors: ${[...errors].join(" | ") || "none"}`,
  );
  if (done < DONE_SHARE_MIN * turns) findings.push(`${name} has run too few operations`);
}

/** Each other level than the gateway's is that of the highest node. */
function sample({ nodes, gateways }: DkvCluster): Levels {
  const ended = [...nodes, ...gateways].find(({ isRunning }) => !isRunning);
  if (ended !== undefined) throw new Error(`a node has ended:\n${ended.lastWords}`);
  const highest = (measure: (node: ClusterProcess) => number) => Math.max(...nodes.map(measure));
  const sorted = latencies.splice(0).sort((a, b) => a - b);
  return {
    memoryMib: highest(({ pid }) => memorySample(pid)!.rssBytes) / 2 ** 20,
    gatewayMib: memorySample(gateways[0]!.pid)!.rssBytes / 2 ** 20,
    diskMib:
      highest(({ directory }) =>
        diskUsage(directory)
          .values()
          .reduce((sum, bytes) => sum + bytes),
      ) /
      2 ** 20,
    descriptors: highest(({ pid }) => readdirSync(`/proc/${pid}/fd`).length),
    p99Ms: sorted[Math.floor(sorted.length * 0.99)] ?? SAMPLE_MS,
  };
}

const levelOf = (samples: Levels[], name: keyof Levels) =>
  median(samples.map((each) => each[name]));

async function runPeriods(cluster: DkvCluster): Promise<void> {
  const startMs = performance.now();
  const faults = Object.entries(FAULTS);
  const periods: Levels[][] = [];
  for (let period = 0; period < PERIODS; period++) {
    const [name, inject] = faults[period % faults.length]!;
    await inject(cluster);
    await recover(cluster);
    const samples: Levels[] = [];
    do {
      await Bun.sleep(SAMPLE_MS);
      samples.push(sample(cluster));
    } while (performance.now() < startMs + (durationMs * (period + 1)) / PERIODS);
    periods.push(samples);
    const levels = LEVELS.map((level) => `${level} ${levelOf(samples, level).toFixed(0)}`);
    console.log(`${period + 1} of ${PERIODS}, after ${name}: ${levels.join(", ")}`);
  }
  const [third, fourth] = [periods.slice(PERIODS / 2, -PERIODS / 4), periods.slice(-PERIODS / 4)];
  for (const level of LEVELS) {
    const growth = levelOf(fourth.flat(), level) / levelOf(third.flat(), level);
    if (growth > GROWTH_MAX[level]) findings.push(`${level} has grown ${growth.toFixed(2)} times`);
  }
}

async function restore(
  primary: ClusterProcess,
  repository: string,
  target: ClusterProcess,
): Promise<void> {
  const nowSeconds = Date.now() / 1000;
  await until("the backup has all writes", async () => {
    const info = `${await primary.ask("INFO", "persistence")}`;
    return Number(/backup_restorable_time:(\d+)/.exec(info)?.[1]) > nowSeconds;
  });
  const result = await runTool(["restore", repository, "--dir", target.directory]);
  if (result.status !== 0) throw new Error(`the restore has failed: ${JSON.stringify(result)}`);
  target.launch();
  await until(
    "the restored server answers",
    async () => (await target.ask("PING")) === "PONG",
    () => target.lastWords,
  );
}

async function soak(): Promise<void> {
  await using ending = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "dkv-soak-"));
  ending.defer(() => rmSync(folder, { recursive: true }));
  const libraries = await installLibraries(["bullmq"], join(folder, "libraries"));
  const repository = join(folder, "backup");
  const cluster = await DkvCluster.start({
    sets: 1,
    nodesPerSet: 3,
    writeQuorum: 2,
    flags: [...FLAGS, "--backup-to", repository],
  });
  ending.defer(() => cluster.stop());
  const gateway = await cluster.addGateway();
  const [bits, queue] = [ledger(connect(gateway)), jobs(libraries, gateway.port)];
  const loads = [
    bits,
    queue,
    counter(connect(gateway)),
    sessions(connect(gateway)),
    cappedStream(connect(cluster.nodes[2]!)),
    await search(connect(gateway)),
  ];
  await Promise.all([runPeriods(cluster), ...loads.map(drive)]);
  await until("all acknowledged jobs have run", async () => queue.notRun.size === 0);
  const restored = new ClusterProcess(join(folder, "restored"), ["--bind", "127.0.0.1"]);
  ending.defer(() => restored.kill());
  await restore(cluster.nodes[0]!, repository, restored);
  for (const node of [...cluster.nodes, restored]) {
    // A replica would forward the read.
    if (node !== restored) await makePrimary(node);
    const lost = await bits.countLost(connect(node));
    if (lost > 0) findings.push(`${node.directory} lacks ${lost} bits of the ledger`);
  }
}

if (!(durationMs > 0)) throw new Error("usage: bun test/soak/main.ts [minutes]");
await soak().catch((error) => findings.push(error.stack));
console.log(findings.length === 0 ? "nothing is lost, and all levels hold" : findings.join("\n"));
// The clients would connect again for ever.
process.exit(findings.length === 0 ? 0 : 1);
