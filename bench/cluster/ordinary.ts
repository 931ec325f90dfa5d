/**
 * `bench ordinary`: what three nodes with `appendfsync always` cost at an ordinary application's rate, and at rest.
 *
 * The sets take turns under load, and rest at the same time. The peer has two replicas, and waits for none.
 */
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
} from "../command.ts";
import { inTurn } from "../compare/rounds.ts";
import { checkoutKind, median, Progress, targetKind, Workspace } from "../harness.ts";
import { PacedGenerator } from "../latency/generator.ts";
import { fillUsers } from "../latency/requests.ts";
import { wakeUps } from "../process-stats.ts";
import { atMost, type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";
import { DkvGroup, type Group, RedisGroup, requireZookeeper } from "./groups.ts";

const WARM_RATE = 10_000;
const PEER_RATIOS_MAX = { primaryPercent: 1.5, writeP50Ms: 1.3, writeP99Ms: 2.5 };
/** Against 0.11.0. */
const REST_RATIO_MAX = 0.5;

const SIZES = {
  full: { users: 20_000, warmSeconds: 25, rounds: 9, seconds: 2, restSeconds: 10 },
  quick: { users: 20_000, warmSeconds: 10, rounds: 5, seconds: 1, restSeconds: 4 },
  smoke: { users: 100, warmSeconds: 0.05, rounds: 1, seconds: 0.2, restSeconds: 0.1 },
};

const HEADS = {
  primaryPercent: "% of a core: primary",
  allPercent: "all",
  wakeUps: "primary's wake-ups",
  writeP50Ms: "writes, ms: p50",
  writeP99Ms: "p99",
  restPercent: "at rest: % of all",
  restWakeUps: "primary's wake-ups",
};
type Figure = keyof typeof HEADS;
type Figures = Record<Figure, number>;
const FIGURES = Object.keys(HEADS) as Figure[];

interface OrdinaryFlags extends CommonFlags {
  rate: number;
  before?: string;
}

type OrdinaryOptions = OrdinaryFlags & typeof SIZES.full;

/** Returns a function that tells what the set has used a second since this call. */
async function startMeter(group: Group) {
  const primary = await group.writer();
  const read = () => ({
    seconds: performance.now() / 1000,
    primary: primary.cpuSeconds(),
    all: group.processes.reduce((sum, each) => sum + each.cpuSeconds(), 0),
    wakeUps: wakeUps(primary.pid),
  });
  const start = read();
  return () => {
    const end = read();
    const rateOf = (name: keyof typeof end) =>
      (end[name] - start[name]) / (end.seconds - start.seconds);
    return {
      primaryPercent: 100 * rateOf("primary"),
      allPercent: 100 * rateOf("all"),
      wakeUps: rateOf("wakeUps"),
    };
  };
}

/** Returns the medians of each set. */
async function measure(groups: readonly Group[], options: OrdinaryOptions): Promise<Figures[]> {
  const { users, connections, rounds, restSeconds } = options;
  const progress = new Progress();
  const generator = new PacedGenerator();
  const load = async (group: Group, rate: number, seconds: number, seed: number) => {
    await generator.prepare({ kind: "mixed", users, connections, rate, seconds, seed });
    const { port } = await group.writer();
    const used = await startMeter(group);
    const { writes } = await generator.run(port);
    return { ...used(), writeP50Ms: writes[50], writeP99Ms: writes[99] };
  };
  for (const group of groups) {
    progress.show(`${group.name}: warming up`, true);
    await fillUsers((await group.writer()).port, users);
    await load(group, WARM_RATE, options.warmSeconds / (group instanceof DkvGroup ? 1 : 5), -1);
  }
  const samples = new Map(groups.map((group) => [group, [] as Partial<Figures>[]]));
  for (let round = 0; round < rounds; round++)
    for (const [group, own] of inTurn([...samples], round)) {
      progress.show(`round ${round + 1} of ${rounds}`);
      own.push(await load(group, options.rate, options.seconds, round));
    }
  generator.close();
  progress.show("at rest", true);
  // The compiler still works for a while.
  await Bun.sleep(3 * restSeconds * 1000);
  for (let round = 0; round < 3; round++) {
    const meters = await Promise.all(groups.map(startMeter));
    await Bun.sleep(restSeconds * 1000);
    for (const [at, own] of [...samples.values()].entries()) {
      const used = meters[at]!();
      own.push({ restPercent: used.allPercent, restWakeUps: used.wakeUps });
    }
  }
  progress.done();
  return [...samples.values()].map((own) => {
    const medians = FIGURES.map((name) => [name, median(own.flatMap((each) => each[name] ?? []))]);
    return Object.fromEntries(medians) as Figures;
  });
}

/** Returns the number of missed budgets. */
async function ordinary(flags: OrdinaryFlags): Promise<number> {
  requireZookeeper();
  const common = commonOptions(flags);
  const size = SIZES[sizeOf(flags)];
  const workspace = await Workspace.open(common);
  const settings = { fsync: "always", maxmemory: flags.maxmemory } as const;
  const start = (kind = targetKind(undefined)) =>
    DkvGroup.start(workspace, { ...settings, kind }, ["--cluster-mode", "plain"]);
  const [own, before, peer] = await Promise.all([
    start(),
    flags.before === undefined ? undefined : start(checkoutKind("before", flags.before)),
    RedisGroup.start(workspace, flags.peer, settings),
  ]);
  const groups: Group[] = [own, before, peer].filter((group) => group !== undefined);
  const figures = await measure(groups, { ...flags, ...size });
  await Promise.all(groups.map((group) => group.stop()));
  const rows = figures.map((each, at) => ({ server: groups[at]!.name, ...each }));
  printTable(
    `${flags.rate} mixed requests a second, and none; wake-ups are of all threads, in a second`,
    ["", ...Object.values(HEADS)],
    rows.map((row) => [row.server, ...FIGURES.map((name) => row[name].toFixed(2))]),
  );
  const against = (other: Group | undefined, name: Figure, ratioMax: number): BudgetCheck[] => {
    if (other === undefined) return [];
    const ratio = figures[0]![name] / figures[groups.indexOf(other)]![name];
    return [atMost(`${HEADS[name]}, against ${other.name}`, ratio, ratioMax)];
  };
  const budgets = [
    ...Object.entries(PEER_RATIOS_MAX).flatMap(([name, max]) => against(peer, name as Figure, max)),
    ...against(before, "restPercent", REST_RATIO_MAX),
  ];
  const { busyCoresBefore } = workspace;
  const record = { busyCoresBefore, settings: { ...common, ...size, rate: flags.rate }, rows };
  await saveResults(
    { benchmark: "ordinary", budgets, ...record },
    { path: common.out, isLocal: common.isLocal },
  );
  return printBudgets(budgets);
}

export const ordinaryCommand = benchmarkCommand("ordinary", { maxmemory: "2gb", hasTarget: false })
  .description("three nodes and ZooKeeper: CPU, wake-ups and latency at a low rate, and at rest")
  .option("--rate <n>", "requests a second", count, 2000)
  .option("--before <checkout>", "measure dkv of this checkout too; the budget is against 0.11.0")
  .action(exitAfter(ordinary));
