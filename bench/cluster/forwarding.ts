/**
 * `bench forward`: the server CPU of a forwarded GET or SET, both nodes together, against that of a direct one.
 *
 *     direct      redis-benchmark ─────────────────► owner
 *     forwarded   redis-benchmark ──► entry node ══► owner
 *
 * The owner has all slots and no replica, and the entry node is a spare. So every command is forwarded, keys have any slot, and
 * no work of replication hides the cost. In the mode "replica" the entry node is the replica of a plain set, and answers GET
 * itself after a confirmation. Rounds alternate, and medians are reported.
 */
import type { Zookeeper } from "../../test/support/zookeeper.ts";
import { command, info } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  counts,
  exitAfter,
  sizeOf,
  words,
} from "../command.ts";
import {
  checkoutKind,
  median,
  Progress,
  requireProgram,
  type ServerProcess,
  Workspace,
} from "../harness.ts";
import { runRedisBenchmark } from "../load/redis-benchmark.ts";
import { atMost, printBudgets, saveResults } from "../report.ts";
import { compareBefore } from "./forward-before.ts";
import {
  clusterAddress,
  clusterNodeKind,
  requireZookeeper,
  startZookeeper,
  until,
} from "./groups.ts";

const FORWARD_MODES = ["sharded", "plain", "replica"] as const;
type Mode = (typeof FORWARD_MODES)[number];

const RATIO_MAX = 2;
/** For a confirmed GET with a pipeline. */
const CONFIRMED_RATIO_MAX = 1.5;
const KEYSPACE = 100_000;
const VALUE_BYTES = 64;
/** Commands without a pipeline are so many times slower. */
const UNPIPELINED_FACTOR = 8;

interface ForwardOptions {
  modes: readonly Mode[];
  pipelines: readonly number[];
  rounds: number;
  connections: number;
  /** Of one measurement with a pipeline. */
  requests: number;
  /** Another checkout, whose nodes are measured. */
  tree: string | undefined;
  maxmemory: string;
  portBase: number;
  parent: string | undefined;
  keep: boolean;
  out: string | undefined;
  isLocal: boolean;
}

/** µs of CPU a command, and commands a second. */
interface Sample {
  readonly entryMicros: number;
  readonly ownerMicros: number;
  readonly rate: number;
}

interface Cell {
  readonly mode: Mode;
  readonly test: "get" | "set";
  readonly pipeline: number;
  readonly direct: Sample;
  readonly forwarded: Sample;
  /** The median of the rounds' ratios. */
  readonly ratio: number;
}

interface Pair {
  readonly mode: Mode;
  readonly owner: ServerProcess;
  readonly entry: ServerProcess;
}

async function startPair(
  workspace: Workspace,
  zookeeper: Zookeeper,
  mode: Mode,
  { tree, maxmemory }: ForwardOptions,
  root: string = mode,
): Promise<Pair> {
  const address = clusterAddress(zookeeper, root);
  const flags =
    mode === "sharded" ? ["--cluster-redirect", "forward"] : ["--cluster-mode", "plain"];
  const start = async (): Promise<ServerProcess> => {
    const single = tree === undefined ? undefined : checkoutKind("dkv", tree);
    const kind = clusterNodeKind(address, flags, mode === "replica" ? 2 : 1, single);
    return await workspace.start(kind, { fsync: "everysec", maxmemory });
  };
  const untilWritable = (node: ServerProcess) =>
    until("the node takes a write", async () => {
      return (await command(node.port, "SET", "k", "v").catch(String)) === "OK";
    });
  const first = await start();
  if (mode !== "replica") await untilWritable(first);
  const second = await start();
  await untilWritable(second);
  const isFirstOwner = (await info(first.port, "replication")).get("role") === "master";
  return { mode, owner: isFirstOwner ? first : second, entry: isFirstOwner ? second : first };
}

async function sample(
  { owner, entry }: Pair,
  through: ServerProcess,
  load: { test: Cell["test"]; pipeline: number; requests: number; connections: number },
): Promise<Sample> {
  const [entryBefore, ownerBefore] = [entry.cpuSeconds(), owner.cpuSeconds()];
  const { operations, seconds } = await runRedisBenchmark({
    ...load,
    executable: requireProgram("redis-benchmark", "redis-tools"),
    port: through.port,
    valueBytes: VALUE_BYTES,
    keyspace: KEYSPACE,
    threads: 1,
  });
  const entrySeconds = through === entry ? entry.cpuSeconds() - entryBefore : 0;
  return {
    entryMicros: (entrySeconds * 1e6) / operations,
    ownerMicros: ((owner.cpuSeconds() - ownerBefore) * 1e6) / operations,
    rate: operations / seconds,
  };
}

const microsOf = ({ entryMicros, ownerMicros }: Sample): number => entryMicros + ownerMicros;

const medianOf = (samples: readonly Sample[]): Sample => ({
  entryMicros: median(samples.map((each) => each.entryMicros)),
  ownerMicros: median(samples.map((each) => each.ownerMicros)),
  rate: median(samples.map((each) => each.rate)),
});

async function measureCell(
  pair: Pair,
  test: Cell["test"],
  pipeline: number,
  options: ForwardOptions,
): Promise<Cell> {
  const requests = options.requests / (pipeline === 1 ? UNPIPELINED_FACTOR : 1);
  const load = { test, pipeline, requests, connections: options.connections };
  const direct: Sample[] = [];
  const forwarded: Sample[] = [];
  // Round 0 warms both nodes up.
  for (let round = 0; round <= options.rounds; round++) {
    const ofOwner = await sample(pair, pair.owner, load);
    const ofEntry = await sample(pair, pair.entry, load);
    if (round === 0) continue;
    direct.push(ofOwner);
    forwarded.push(ofEntry);
  }
  return {
    mode: pair.mode,
    test,
    pipeline,
    direct: medianOf(direct),
    forwarded: medianOf(forwarded),
    ratio: median(forwarded.map((each, round) => microsOf(each) / microsOf(direct[round]!))),
  };
}

async function fill(pair: Pair, { connections }: ForwardOptions): Promise<void> {
  await sample(pair, pair.owner, {
    test: "set",
    pipeline: 16,
    requests: 5 * KEYSPACE,
    connections,
  });
}

const ratioMaxOf = ({ mode, pipeline }: Cell) =>
  mode === "replica" && pipeline > 1 ? CONFIRMED_RATIO_MAX : RATIO_MAX;

const nameOf = ({ mode, test, pipeline }: Cell) => `${mode} ${test.toUpperCase()} P${pipeline}`;

function lineOf(cell: Cell): string {
  const { direct, forwarded, ratio } = cell;
  const rateOf = ({ rate }: Sample) => `${Math.round(rate / 1000)} k/s`;
  return [
    nameOf(cell).padEnd(16),
    `direct ${direct.ownerMicros.toFixed(2)} µs, ${rateOf(direct)};`,
    `${cell.mode === "replica" ? "confirmed" : "forwarded"} ${forwarded.entryMicros.toFixed(2)} + ${forwarded.ownerMicros.toFixed(2)} µs, ${rateOf(forwarded)};`,
    `${ratio.toFixed(2)} times`,
  ].join(" ");
}

/** Runs everything, prints, saves; returns how many cells missed the budget. */
async function forwarding(options: ForwardOptions): Promise<number> {
  requireZookeeper();
  const workspace = await Workspace.open(options);
  const zookeeper = await startZookeeper();
  const progress = new Progress();
  const cells: Cell[] = [];
  for (const mode of options.modes) {
    const pair = await startPair(workspace, zookeeper, mode, options);
    for (const pipeline of options.pipelines.toSorted((a, b) => b - a)) {
      for (const test of ["set", "get"] as const) {
        progress.show(`${mode}: ${test}, pipeline ${pipeline}`);
        // A replica forwards SET as a spare does. The writes only fill the keys.
        if (mode === "replica" && test === "set") await fill(pair, options);
        else cells.push(await measureCell(pair, test, pipeline, options));
      }
    }
    await pair.entry.kill();
    await pair.owner.kill();
  }
  await zookeeper.stop();
  workspace.close();
  progress.done();
  console.log("CPU a command; forwarded: at the entry node + at the owner");
  for (const cell of cells) console.log(lineOf(cell));
  const budgets = cells.map((cell) =>
    atMost(`${nameOf(cell)}: times`, cell.ratio, ratioMaxOf(cell)),
  );
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const run = { benchmark: "forward", busyCoresBefore, settings: { ...options }, budgets, cells };
  console.log(`\nsaved ${await saveResults(run, { path: options.out, isLocal: options.isLocal })}`);
  return missed;
}

/** Like forwarding(), for the comparison with the checkout `before`, in the plain mode. */
async function againstBefore(
  options: ForwardOptions,
  before: string,
  scale: number,
): Promise<number> {
  requireZookeeper();
  const workspace = await Workspace.open(options);
  const zookeeper = await startZookeeper();
  const { cells, budgets } = await compareBefore({
    ...options,
    before: await startPair(workspace, zookeeper, "plain", { ...options, tree: before }, "before"),
    now: await startPair(workspace, zookeeper, "plain", options),
    scale,
    progress: new Progress(),
  });
  workspace.close();
  await zookeeper.stop();
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const settings = { ...options, before };
  const run = { benchmark: "forward-before", busyCoresBefore, settings, budgets, cells };
  console.log(`\nsaved ${await saveResults(run, { path: options.out, isLocal: options.isLocal })}`);
  return missed;
}

const FORWARD_SIZES = {
  full: { rounds: 5, requests: 640_000, beforeRounds: 55, scale: 1 },
  quick: { rounds: 3, requests: 320_000, beforeRounds: 25, scale: 1 },
  smoke: { rounds: 1, requests: 32_000, beforeRounds: 1, scale: 0.05 },
};

interface ForwardFlags extends CommonFlags {
  only: ForwardOptions["modes"];
  pipeline: number[];
  rounds?: number;
  tree?: string;
  before?: string;
}

export const forwardCommand = benchmarkCommand("forward", { maxmemory: "2gb", hasTarget: false })
  .description(
    "two nodes and ZooKeeper: the CPU of a forwarded GET or SET, and of a GET at a replica, against a direct one",
  )
  .option("--only <modes>", "of sharded,plain,replica", words(FORWARD_MODES), [...FORWARD_MODES])
  .option("--pipeline <depths>", "commands in flight on a connection", counts, [1, 16])
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .option("--tree <path>", "measure the nodes of this checkout instead")
  .option(
    "--before <checkout>",
    "compare direct and forwarded commands with those of this checkout",
  )
  .action(
    exitAfter((flags: ForwardFlags) => {
      const { rounds, requests, beforeRounds, scale } = FORWARD_SIZES[sizeOf(flags)];
      const { before } = flags;
      const options = {
        ...commonOptions(flags),
        modes: flags.only,
        pipelines: flags.pipeline,
        rounds: flags.rounds ?? (before === undefined ? rounds : beforeRounds),
        requests,
        tree: flags.tree,
      };
      return before === undefined ? forwarding(options) : againstBefore(options, before, scale);
    }),
  );
