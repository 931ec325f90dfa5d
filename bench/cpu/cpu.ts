/**
 * Server CPU and bytes of log a command, against the fastest peer of each cell (appendfsync everysec).
 *
 * One server of each kind holds the data of all chosen cells and lives through the run. All servers get the same numbers
 * of commands, so their collections have the same sizes. A group begins with rounds that are not measured.
 * A median leaves out a flush or a rewrite that falls into few rounds, so the mean of all measurements is reported too.
 */

import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeBytes,
  sizeOf,
  words,
} from "../command.ts";
import { contenderKinds, inTurn, measure, SETTLE_DEADLINE_MS } from "../compare/rounds.ts";
import {
  type ContenderOptions,
  checkoutKind,
  Progress,
  requireProgram,
  type ServerKind,
  type ServerProcess,
  SetupError,
  Workspace,
} from "../harness.ts";
import { runRedisBenchmark } from "../load/redis-benchmark.ts";
import { printBudgets, saveResults } from "../report.ts";
import { CELL_NAMES, type CpuCell, type CpuGroup, GROUPS, namesOf } from "./cells.ts";
import {
  type CellRounds,
  cpuBudgets,
  printCpu,
  type Sample,
  saveCpuPages,
  summarize,
} from "./cpu-report.ts";
import { ballast, type DataSizes, pushToTables } from "./data.ts";

/** Several hundred measurements each wait this long at least. */
const QUIET_MS = 50;
/** How long the merges after loading are waited for. */
const LOADED_DEADLINE_MS = 60_000;

interface CpuOptions extends Omit<ContenderOptions, "seconds">, DataSizes {
  /** Names of groups, commands and cells; undefined for all. */
  readonly only: readonly string[] | undefined;
  readonly requests: number;
  readonly warmRounds: number;
  /** Another checkout of dkv. */
  readonly before: string | undefined;
}

/** The cells of a group that run, and those of them that are measured. */
interface Part {
  readonly group: CpuGroup;
  readonly running: readonly CpuCell[];
  readonly chosen: readonly CpuCell[];
}

interface Run {
  readonly options: CpuOptions;
  readonly generator: string;
  readonly workspace: Workspace;
  readonly progress: Progress;
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
async function cpu(options: CpuOptions): Promise<number> {
  const generator = requireProgram("redis-benchmark", "redis-tools");
  const parts = plan(options);
  const before = options.before === undefined ? undefined : checkoutKind("before", options.before);
  const kinds = { ...contenderKinds(options), before };
  const all = [kinds.target, ...(before === undefined ? [] : [before]), ...kinds.peers];
  const workspace = await Workspace.open(options);
  const run: Run = { options, generator, workspace, progress: new Progress() };
  const servers: ServerProcess[] = [];
  for (const kind of all) servers.push(await startLoaded(run, kind, parts));
  const cells: CellRounds[] = [];
  for (const part of parts) cells.push(...(await measurePart(run, part, servers)));
  workspace.close();
  run.progress.done();
  const summary = summarize(
    cells,
    all.map(({ name }) => name),
    kinds.peers.length,
  );
  printCpu(summary);
  const budgets = cpuBudgets(summary);
  const missed = budgets.length === 0 ? 0 : printBudgets(budgets);
  const path = await saveResults(
    {
      benchmark: "cpu",
      busyCoresBefore: workspace.busyCoresBefore,
      ...kinds,
      settings: { ...options },
      budgets,
      ...summary,
    },
    { path: options.out, isLocal: options.isLocal },
  );
  console.log(`\nsaved ${[path, ...(await saveCpuPages(summary, path))].join("\n      ")}`);
  return missed;
}

function plan({ only, ballastBytes }: CpuOptions): Part[] {
  const parts = GROUPS.filter(({ name }) => name !== "ballast" || ballastBytes > 0)
    .map((group) => {
      const chosen = group.cells.filter((cell) =>
        namesOf(group, cell).some((name) => only?.includes(name) ?? true),
      );
      const running = group.cells.filter((cell) =>
        chosen.some((other) => other === cell || other.partner === cell.command),
      );
      return { group, running, chosen };
    })
    .filter(({ chosen }) => chosen.length > 0);
  if (parts.length === 0) throw new SetupError("the group ballast has no data; give --ballast");
  return parts;
}

function start({ workspace, options }: Run, kind: ServerKind): Promise<ServerProcess> {
  return workspace.start(kind, { fsync: "everysec", maxmemory: options.maxmemory });
}

async function loadParts(run: Run, server: ServerProcess, parts: readonly Part[]): Promise<void> {
  const loaders = new Set(parts.flatMap(({ running }) => running.map((cell) => cell.load)));
  for (const load of loaders) await load?.(server.port, run.options);
}

async function startLoaded(
  run: Run,
  kind: ServerKind,
  parts: readonly Part[],
): Promise<ServerProcess> {
  run.progress.show(`loading ${kind.name}`, true);
  const server = await start(run, kind);
  if (run.options.ballastBytes > 0) await ballast(server.port, run.options);
  const inTables = parts.filter(({ group }) => !group.isInLog && !group.isNewProcess);
  await loadParts(run, server, inTables);
  if (inTables.length > 0) await pushToTables(server);
  await server.settle(LOADED_DEADLINE_MS);
  return server;
}

async function measurePart(
  run: Run,
  part: Part,
  servers: readonly ServerProcess[],
): Promise<CellRounds[]> {
  const { options, progress } = run;
  const { group, running, chosen } = part;
  const results = chosen.map((cell) => ({ group, cell, rounds: servers.map((): Sample[] => []) }));
  if (group.isInLog) for (const server of servers) await loadParts(run, server, [part]);
  const warmRounds = group.isNewProcess ? 0 : options.warmRounds;
  for (let round = 0; round < warmRounds + options.rounds; round++) {
    for (const cell of running) {
      progress.show(
        `${group.name}:${cell.command}, round ${round + 1} of ${warmRounds + options.rounds}`,
      );
      const result = results.find((candidate) => candidate.cell === cell);
      for (const [index, server] of inTurn([...servers.entries()], round)) {
        const sample = await runCell(run, group, cell, server, round);
        if (round >= warmRounds && result !== undefined) result.rounds[index]!.push(sample);
      }
    }
  }
  return results;
}

async function runCell(
  run: Run,
  group: CpuGroup,
  cell: CpuCell,
  warm: ServerProcess,
  round: number,
): Promise<Sample> {
  const { options } = run;
  const server = group.isNewProcess ? await start(run, warm.kind) : warm;
  // redis-benchmark gets whole turns of all connections.
  const turn = options.connections * group.pipeline;
  const requests = Math.ceil((options.requests * (group.requestsFactor ?? 1)) / turn) * turn;
  await cell.prepare?.(server, options, round * requests);
  if (cell.prepare !== undefined || group.isNewProcess) await server.settle(SETTLE_DEADLINE_MS);
  const load = () =>
    runRedisBenchmark({
      executable: run.generator,
      port: server.port,
      test: [cell.command, ...cell.args.split(" ")],
      pipeline: group.pipeline,
      valueBytes: 1,
      keyspace: cell.range(options),
      connections: options.connections,
      requests,
      threads: 1,
    });
  const logBefore = await server.logBytes();
  const measured = await measure(server, load, QUIET_MS);
  const logged = (await server.logBytes()) - logBefore;
  if (group.isNewProcess) await server.kill();
  return { ...measured, logBytes: logged < 0 ? undefined : logged / requests };
}

/** Holds all the data. */
export const CPU_MAXMEMORY = "2gb";
const CPU_DATA = { keys: 100_000, collections: 20_000, members: 1_000_000 };

const CPU_SIZES = {
  full: { ...CPU_DATA, rounds: 5, warmRounds: 2, requests: 100_000 },
  quick: { ...CPU_DATA, rounds: 3, warmRounds: 2, requests: 100_000 },
  smoke: { keys: 800, collections: 200, members: 2000, rounds: 1, warmRounds: 0, requests: 800 },
};

interface CpuFlags extends CommonFlags {
  only?: string[];
  rounds?: number;
  requests?: number;
  members?: number;
  before?: string;
  ballast?: string;
}

/** Returns how many budgets were missed. */
export function measureCpu(flags: CpuFlags): Promise<number> {
  const size = CPU_SIZES[sizeOf(flags)];
  const options = commonOptions(flags);
  return cpu({
    ...options,
    ...size,
    only: flags.only,
    rounds: flags.rounds ?? size.rounds,
    requests: flags.requests ?? size.requests,
    members: flags.members ?? size.members,
    before: flags.before,
    ballastBytes: flags.ballast === undefined ? 0 : sizeBytes(flags.ballast),
    isLocal: options.isLocal || flags.only !== undefined,
  });
}

export const cpuCommand = benchmarkCommand("cpu", { maxmemory: CPU_MAXMEMORY })
  .description("server CPU and bytes of log a command against the fastest peer: a table and charts")
  .option(
    "--only <cells>",
    "groups, commands or cells, e.g. small,get,large:zadd",
    words(CELL_NAMES),
  )
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .option("--requests <n>", "commands of one measurement", count)
  .option("--members <n>", "elements of a large collection", count)
  .option("--before <checkout>", "measure dkv of this checkout too")
  .option("--ballast <size>", "load so much more data first, and add the group ballast")
  .addHelpText(
    "after",
    `\nGroups:\n${GROUPS.map(({ name, title, cells }) => `  ${name.padEnd(8)} ${title}: ${cells.map((cell) => cell.command).join(" ")}`).join("\n")}`,
  )
  .action(exitAfter(measureCpu));
