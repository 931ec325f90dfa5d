/** Queries by labels that match very many time series. */
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeOf,
} from "../command.ts";
import { type ContenderOptions, median, targetKind, Workspace } from "../harness.ts";
import { atMost, printBudgets, printTable, saveResults } from "../report.ts";
import { microsOf } from "./series.ts";

const SETTLE_MS_MAX = 20_000;
const LISTING = "TS.QUERYINDEX job=web";

interface LabelOptions extends Omit<ContenderOptions, "seconds"> {
  seriesCount: number;
}

/** Returns the number of missed budgets. */
async function run(options: LabelOptions): Promise<number> {
  const workspace = await Workspace.open(options);
  const server = await workspace.start(targetKind(options.target), {
    fsync: "everysec",
    maxmemory: options.maxmemory,
  });
  const addToAll = async (time: number): Promise<void> => {
    const add = (at: number) => `TS.ADD pod:${at} ${time} 1 LABELS job web env prod pod ${at}`;
    await microsOf(server, options.seriesCount, add, 800);
    await server.settle(SETTLE_MS_MAX);
  };
  const millisOf = async (line: string, rounds = options.rounds): Promise<number> => {
    const micros: number[] = [];
    while (micros.length < rounds) micros.push(await microsOf(server, 1, () => line, 1));
    return median(micros) / 1000;
  };
  await addToAll(1);
  const millis = {
    "TS.QUERYINDEX, the first": await millisOf(LISTING, 1),
    "TS.QUERYINDEX": await millisOf(LISTING),
    "with three matchers": await millisOf(`${LISTING} env=prod pod!=7`),
    "after a sample for each series": await addToAll(2).then(() => millisOf(LISTING, 1)),
    "with a matcher that reads each series": await millisOf(`${LISTING} env!=`, 1),
    "TS.MGET": await millisOf("TS.MGET FILTER job=web", 1),
  };
  workspace.close();
  printTable(
    `Server CPU for ${options.seriesCount} series`,
    ["", "ms"],
    Object.entries(millis).map(([name, figure]) => [name, figure.toFixed(0)]),
  );
  const budgets = [
    atMost("TS.QUERYINDEX / TS.MGET", millis["TS.QUERYINDEX"] / millis["TS.MGET"], 0.1),
  ];
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "labels", busyCoresBefore, settings: { ...options }, budgets, millis },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const SIZES = {
  full: { rounds: 15, seriesCount: 100_000 },
  quick: { rounds: 5, seriesCount: 20_000 },
  smoke: { rounds: 1, seriesCount: 300 },
};

export const labelsCommand = benchmarkCommand("labels")
  .description("time series: TS.QUERYINDEX and TS.MGET of 100,000 series")
  .action(
    exitAfter((flags: CommonFlags) => run({ ...commonOptions(flags), ...SIZES[sizeOf(flags)] })),
  );
