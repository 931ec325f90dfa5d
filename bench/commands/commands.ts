/**
 * Server CPU of every data command and of the common administrative ones, against the fastest peer (appendfsync everysec).
 *
 * One process of each server runs all chosen rows once before any is measured. Then each data set is loaded again, and its rows
 * run in alternating rounds. A sample counts all threads, but only while the requests run. So most work of flushes and compactions is
 * left out, and the peers do not rewrite their logs. The benchmark cpu counts that work, and has data in SSTables.
 */
import { InvalidArgumentError } from "commander";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
  words,
} from "../command.ts";
import { contenderKinds, inTurn } from "../compare/rounds.ts";
import {
  checkoutKind,
  kvrocksKind,
  Progress,
  type ServerKind,
  SetupError,
  Violation,
  Workspace,
} from "../harness.ts";
import { printBudgets, saveResults } from "../report.ts";
import { chooseData, DATA_SETS, type SizedData, SMOKE_SIZES, selectorsOf } from "./catalog.ts";
import {
  listServers,
  type MeasuredServers,
  printRows,
  rankRows,
  rowBudgets,
  rowChart,
} from "./commands-report.ts";
import { keepEveryday } from "./everyday.ts";
import { MeasuredServer } from "./measured-server.ts";
import { DATA_SIZES } from "./row.ts";
import { RowClient } from "./row-client.ts";

const RUN_SIZES = {
  full: { rounds: 3, seconds: 0.04 },
  quick: { rounds: 1, seconds: 0.02 },
  smoke: { rounds: 1, seconds: 0 },
};
/** Shorter samples of so few rows would measure the compiler. */
const EVERYDAY_RUN_SIZES = { ...RUN_SIZES, full: { rounds: 3, seconds: 0.3 } };
/** The first run of a row is this many times longer than a sample. */
const WARM_FACTOR = 3;
/** A peer compiles nothing and collects no garbage, so a shorter sample is as steady. */
const PEER_FACTOR = 0.4;

interface CommandsFlags extends CommonFlags {
  only?: string[];
  everyday?: true;
  sizes?: string[];
  rounds?: number;
  seconds?: number;
  pipeline: number;
  before?: string;
  kvrocks?: string;
}

function chooseRows({ smoke, sizes, only, everyday }: CommandsFlags): SizedData[] {
  const offered = smoke ? SMOKE_SIZES : DATA_SIZES;
  const named = chooseData(
    offered.filter(({ name }) => sizes?.includes(name) ?? true),
    only,
  );
  const chosen = everyday ? keepEveryday(named) : named;
  const known = chosen.flatMap((data) => data.rows.flatMap((row) => selectorsOf(data, row)));
  const unknown = only?.find((word) => !known.includes(word));
  if (unknown !== undefined)
    throw new SetupError(`no row matches ${unknown}; see --help for the forms of --only`);
  return chosen;
}

async function startServers(workspace: Workspace, flags: CommandsFlags): Promise<MeasuredServers> {
  const { target, peers } = contenderKinds(commonOptions(flags));
  const others = [
    ...(flags.before === undefined ? [] : [checkoutKind("before", flags.before)]),
    ...(flags.kvrocks === undefined ? [] : [kvrocksKind(flags.kvrocks)]),
  ];
  const start = async (kind: ServerKind) => {
    const server = await workspace.start(kind, { fsync: "everysec", maxmemory: flags.maxmemory });
    return new MeasuredServer(server, await RowClient.open(server.port, flags));
  };
  const withoutRewrites = (kind: ServerKind): ServerKind => ({
    ...kind,
    commandLine: (options) => [...kind.commandLine(options), "--auto-aof-rewrite-percentage", "0"],
  });
  return {
    target: await start(target),
    peers: await Promise.all(peers.map(withoutRewrites).map(start)),
    others: await Promise.all(others.map(start)),
  };
}

async function sampleAll(
  chosen: readonly SizedData[],
  servers: MeasuredServers,
  rounds: number,
  seconds: number,
): Promise<void> {
  const progress = new Progress();
  const runRound = async (data: SizedData, round: number, length: number) => {
    for (const row of data.rows)
      for (const server of inTurn(listServers(servers), round))
        await server.sample(
          data,
          row,
          servers.peers.includes(server) ? length * PEER_FACTOR : length,
        );
  };
  for (const data of chosen) {
    progress.show(`warming: ${data.title}`);
    await runRound(data, 0, seconds * WARM_FACTOR);
  }
  for (const server of listServers(servers)) server.samples.clear();
  for (const data of chosen) {
    progress.show(`measuring: ${data.title}`);
    for (let round = 0; round < rounds; round++) await runRound(data, round, seconds);
  }
  progress.done();
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
async function measureCommands(benchmark: string, flags: CommandsFlags): Promise<number> {
  const runSizes = flags.everyday ? EVERYDAY_RUN_SIZES : RUN_SIZES;
  const { rounds, seconds, pipeline, only, sizes } = { ...runSizes[sizeOf(flags)], ...flags };
  const options = commonOptions(flags);
  const chosen = chooseRows(flags);
  const workspace = await Workspace.open(options);
  const servers = await startServers(workspace, flags);
  await sampleAll(chosen, servers, rounds, seconds);
  const rows = rankRows(chosen, servers);
  printRows(rows, servers);
  const budgets = rowBudgets(rows, flags.everyday === true);
  const missed = printBudgets(budgets);
  const path = await saveResults(
    {
      benchmark,
      busyCoresBefore: workspace.busyCoresBefore,
      servers: listServers(servers).map(({ process }) => process.kind),
      settings: { ...options, rounds, seconds, pipeline, only, sizes },
      budgets,
      rows,
    },
    {
      path: options.out,
      isLocal: options.isLocal || (benchmark !== "bloom" && (only ?? sizes) !== undefined),
    },
  );
  console.log(`\nsaved ${path}`);
  const chart = rowChart(rows, servers);
  if (chart !== undefined) {
    const chartPath = `${path.replace(/\.json$/, "")}.svg`;
    await Bun.write(chartPath, chart);
    console.log(`      ${chartPath}`);
  }
  const failed = servers.target.failures.size;
  if (failed > 0)
    throw new Violation(`${failed} rows have failed; the reasons are below the table`);
  return missed;
}

function depth(text: string): number {
  if (!Number.isInteger(count(text))) throw new InvalidArgumentError("must be a whole number");
  return Number(text);
}

export const commandsCommand = benchmarkCommand("commands", { maxmemory: "2gb", connections: 16 })
  .description("server CPU of every command at two sizes against the fastest peer, the worst first")
  .option(
    "--only <rows>",
    "commands, data sets with a colon, or both, e.g. get,geo:,hash:dump",
    (text) => text.toLowerCase().split(","),
  )
  .option("--everyday", "only about 70 common rows, with budgets of their own")
  .option("--sizes <sizes>", "of small,middle", words(DATA_SIZES.map(({ name }) => name)))
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .option("--seconds <s>", "time of one sample; take 0.5 to judge a single row", count)
  .option("--pipeline <depth>", "requests in flight on a connection", depth, 8)
  .option("--before <checkout>", "measure dkv of this checkout too")
  .option("--kvrocks <program>", "measure Kvrocks too")
  .addHelpText("after", `\nData sets: ${Object.keys(DATA_SETS).join(" ")}`)
  .action(
    exitAfter((flags: CommandsFlags) =>
      measureCommands(flags.everyday ? "everyday" : "commands", flags),
    ),
  );

export const bloomCommand = benchmarkCommand("bloom")
  .description("the rows of commands for BF.ADD and BF.EXISTS, beside SET and GET, at pipeline 16")
  .action(
    exitAfter((flags: CommonFlags) =>
      measureCommands("bloom", {
        ...flags,
        ...(!flags.smoke && { rounds: flags.quick ? 3 : 5, seconds: 0.3 }),
        only: ["bf.add", "bf.exists", "set", "string:get"],
        pipeline: 16,
        peer: "none",
      }),
    ),
  );
