/**
 * The peak of memory of every node under loads that take much of it, alone and in seeded mixes. Caches are filled before each
 * load, and the same servers run all of them. Another process measures a small GET meanwhile.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { command, info } from "../client.ts";
import { DkvGroup, requireZookeeper } from "../cluster/groups.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  counts,
  exitAfter,
  sizeBytes,
  sizeOf,
  words,
} from "../command.ts";
import { Progress, type ServerProcess, targetKind, Violation, Workspace } from "../harness.ts";
import type { ProbeReady, ProbeReport, ProbeSpec } from "../load/protocol.ts";
import { Random } from "../load/random.ts";
import { peakResidentBytes } from "../process-stats.ts";
import { atMost, printBudgets, printTable, saveResults } from "../report.ts";
import { fillCaches, LOADS, type LoadSetting, writeCached } from "./loads.ts";

type LoadName = keyof typeof LOADS;

interface MemoryFlags extends CommonFlags {
  only: string[];
  via: string[];
  crowds?: number[];
  mixes: number;
  seed: number;
  multiplexingApi: string;
}

interface PeakRow {
  readonly where: string;
  readonly load: string;
  readonly limitBytes: number;
  /** Of each node; the clients' node is first, and then its writer. */
  readonly peakBytes: number[];
  readonly p99Ms: number;
  readonly p99MsMax: number;
  readonly seconds: number;
}

const MIB = 1 << 20;
const NAMES = Object.keys(LOADS) as LoadName[];
const PLACES = ["standalone", "replica"];
const LOADS_PER_MIX = 3;
const P99_MS_MAX = 50;
const SMOKE_CROWD = 0.05;

/** Returns the function that ends the probes. */
async function startProbes(port: number): Promise<() => Promise<ProbeReport>> {
  const spec: ProbeSpec = { port, keyPrefix: "probe:", keys: 1, intervalMs: 5 };
  await command(port, "SET", `probe:${"0".repeat(12)}`, "v".repeat(64));
  const ready = Promise.withResolvers<void>();
  const report = Promise.withResolvers<ProbeReport>();
  const child = Bun.spawn(
    [process.execPath, join(import.meta.dir, "../load/prober.ts"), JSON.stringify(spec)],
    {
      ipc: (message: ProbeReady | ProbeReport) =>
        message.type === "ready" ? ready.resolve() : report.resolve(message),
    },
  );
  const failed = async (): Promise<never> => {
    await child.exited;
    throw new Violation("a small GET has failed");
  };
  await Promise.race([ready.promise, failed()]);
  return () => {
    if (child.exitCode === null) child.send("stop");
    return Promise.race([report.promise, failed()]);
  };
}

function plannedLoads({ only, mixes, seed }: MemoryFlags): LoadName[][] {
  const random = new Random(seed);
  const mix = (): LoadName[] => {
    // With another load they would exceed maxclients.
    const left = NAMES.filter((name) => name !== "connections");
    return Array.from(
      { length: LOADS_PER_MIX },
      () => left.splice(random.below(left.length), 1)[0]!,
    );
  };
  const single = NAMES.filter((name) => only.includes(name)).map((name) => [name]);
  return [...single, ...Array.from({ length: only.includes("mixes") ? mixes : 0 }, mix)];
}

async function startNodes(
  workspace: Workspace,
  via: string,
  maxmemory: string,
  flags: MemoryFlags,
) {
  const settings = { fsync: "everysec", maxmemory } as const;
  // On slow cores the last of 400 uploads of 8 MB waits for longer than the default allows.
  const more = ["--multiplexing-api", flags.multiplexingApi, "--memory-wait-timeout", "300"];
  if (via === "standalone") {
    const kind = targetKind(flags.target);
    const server = await workspace.start(
      { ...kind, commandLine: (options) => [...kind.commandLine(options), ...more] },
      settings,
    );
    return { nodes: [server], stop: () => server.kill() };
  }
  requireZookeeper();
  // The nodes spill gigabytes to one disk, which can block all three for seconds.
  const cluster = ["--cluster-mode", "plain", "--cluster-writer-timeout", "5000"];
  const group = await DkvGroup.start(workspace, settings, [...cluster, ...more]);
  const writer = await group.writer();
  const [first, second] = group.processes.filter((each) => each !== writer);
  return { nodes: [first!, writer, second!], stop: () => group.stop() };
}

async function measure(nodes: readonly ServerProcess[], names: LoadName[], setting: LoadSetting) {
  const epochOf = async () => (await info(setting.port, "dkv")).get("cluster_epoch");
  const epoch = await epochOf();
  await fillCaches(setting);
  const endProbes = await startProbes(setting.port);
  const startMs = performance.now();
  const allowedMs = [P99_MS_MAX];
  const onAtomic = (ms: number) => allowedMs.push(ms);
  await Promise.all(names.map((name) => LOADS[name]({ ...setting, onAtomic })));
  const seconds = (performance.now() - startMs) / 1000;
  const { p99Ms } = await endProbes();
  if ((await epochOf()) !== epoch) throw new Violation(`a failover under ${names.join(", ")}`);
  const peakBytes = nodes.map(({ pid }) => peakResidentBytes(pid));
  // The kernel begins VmHWM again, so each moment counts for one row.
  for (const { pid } of nodes) writeFileSync(`/proc/${pid}/clear_refs`, "5");
  return { peakBytes, p99Ms, p99MsMax: Math.max(...allowedMs), seconds };
}

const cellsOf = ({ where, load, peakBytes, p99Ms, seconds }: PeakRow): string[] => [
  where,
  load,
  peakBytes.map((bytes) => (bytes / MIB).toFixed(0)).join(", "),
  p99Ms.toFixed(0),
  seconds.toFixed(1),
];

async function measureAll(
  workspace: Workspace,
  via: string,
  maxmemory: string,
  flags: MemoryFlags,
): Promise<PeakRow[]> {
  const { nodes, stop } = await startNodes(workspace, via, maxmemory, flags);
  const limitBytes = sizeBytes(maxmemory);
  const writeBytesMax = via === "standalone" ? limitBytes / 4 : Math.min(64 * MIB, limitBytes / 8);
  const crowds = flags.crowds ?? { full: [1, 10], quick: [1], smoke: [SMOKE_CROWD] }[sizeOf(flags)];
  const base = { port: nodes[0]!.port, limitBytes, writeBytesMax };
  const progress = new Progress();
  const rows: PeakRow[] = [];
  await writeCached({ ...base, crowd: crowds[0]! });
  for (const crowd of crowds) {
    for (const names of plannedLoads(flags)) {
      const name = { where: `${maxmemory} ${via} ×${crowd}`, load: names.join(" + ") };
      rows.push({ ...name, limitBytes, ...(await measure(nodes, names, { ...base, crowd })) });
      progress.show(cellsOf(rows.at(-1)!).join(" | "), true);
    }
  }
  progress.done();
  await stop();
  return rows;
}

async function memory(flags: MemoryFlags): Promise<number> {
  const options = commonOptions(flags);
  const workspace = await Workspace.open(options);
  const results: PeakRow[] = [];
  for (const maxmemory of flags.maxmemory.split(","))
    for (const via of flags.via)
      results.push(...(await measureAll(workspace, via, maxmemory, flags)));
  workspace.close();
  printTable(
    `peaks of memory, seed ${flags.seed}`,
    ["", "load", "peaks, MiB", "GET p99, ms", "s"],
    results.map(cellsOf),
  );
  const shares = results.map(({ peakBytes, limitBytes }) => Math.max(...peakBytes) / limitBytes);
  const budgets = [
    atMost("highest peak, as a share of maxmemory", Math.max(...shares), 1),
    atMost(
      `p99 of a small GET, as a share of ${P99_MS_MAX} ms or of one atomic write`,
      Math.max(...results.map(({ p99Ms, p99MsMax }) => p99Ms / p99MsMax)),
      1,
    ),
  ];
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const { maxmemory, seed, multiplexingApi } = flags;
  const record = {
    benchmark: "memory",
    busyCoresBefore,
    settings: { maxmemory, seed, multiplexingApi },
    budgets,
    results,
  };
  console.log(
    `\nsaved ${await saveResults(record, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

export const memoryCommand = benchmarkCommand("memory", { maxmemory: "256mb,1gb" })
  .description("the peak of memory of every node, under large values and many clients")
  .option("--only <loads>", `of ${NAMES.join(",")},mixes`, words([...NAMES, "mixes"]), [
    ...NAMES,
    "mixes",
  ])
  .option("--via <places>", `of ${PLACES.join(",")}`, words(PLACES), PLACES)
  .option("--crowds <factors>", "factors for the number of clients (default: 1,10)", counts)
  .option("--mixes <n>", `number of random mixes of ${LOADS_PER_MIX} loads`, count, 3)
  .option("--seed <n>", "seed of the mixes", count, 1)
  .option("--multiplexing-api <name>", "that directive of the servers", "auto")
  .action(exitAfter(memory));
