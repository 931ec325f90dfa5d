/**
 * Commands of hashes, lists, sets and sorted sets on dkv and redis-server, side by side (appendfsync everysec).
 * collections-load.ts has the workloads. Both servers get the same number of requests, so their collections have the same sizes.
 *
 * Commands that add elements and those that pop them take turns: so small collections stay small, and pops find elements.
 */

import {
  COLLECTION_COMMANDS,
  type CollectionPlace,
  type CollectionWorkload,
  commandsOf,
  loadCollections,
  runWorkload,
} from "./collections-load.ts";
import { measureQuorumBytes } from "./collections-quorum.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  counts,
  exitAfter,
  sizeOf,
  words,
} from "./command.ts";
import {
  type Cell,
  type Contenders,
  compareCell,
  contenderKinds,
  contenderList,
  SETTLE_DEADLINE_MS,
  startContenders,
} from "./compare/rounds.ts";
import {
  type ContenderOptions,
  median,
  Progress,
  requireProgram,
  type ServerProcess,
  Workspace,
} from "./harness.ts";
import type { LoadResult } from "./load/redis-benchmark.ts";
import {
  type BudgetCheck,
  type Comparison,
  isDisturbed,
  printBudgets,
  printComparisons,
  printTable,
  ratiosOf,
  saveResults,
} from "./report.ts";

const COLLECTION_PARTS = ["small", "hot", "large", "quorum"] as const;

const PREPARING_PIPELINE = 64;
/** How long the merges after loading are waited for. */
const LOADED_DEADLINE_MS = 30_000;
/** Commands that add an element, each with the one that pops it. */
const PAIRS = [
  ["lpush", "rpop"],
  ["sadd", "spop"],
  ["zadd", "zpopmin"],
];
/** Commands a second that a measurement's time is reckoned with, with and without a pipeline. */
const PIPELINED_RATE = 500_000;
const SINGLE_RATE = 60_000;
/** These get fewer requests, by this factor. */
const SLOWER: Readonly<Record<string, number>> = { hgetall: 3, lrange: 8, zrangebyscore: 2 };

interface CollectionsOptions extends ContenderOptions {
  parts: readonly (typeof COLLECTION_PARTS)[number][];
  commands: readonly string[];
  pipelines: readonly number[];
  /** Small collections of each type, and the elements of a large one. */
  keyspace: number;
  members: number;
  /** Runs of a command before the first measurement of it, until its code is compiled. */
  warmRequests: number;
}

interface Run {
  readonly options: CollectionsOptions;
  readonly progress: Progress;
  /** Bytes of log for a command, in each round, by cell and server. */
  readonly logBytes: Record<string, number[]>;
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
export async function collections(options: CollectionsOptions): Promise<number> {
  requireProgram("redis-benchmark", "redis-tools");
  const kinds = contenderKinds(options);
  const run: Run = { options, progress: new Progress(), logBytes: {} };
  const workspace = await Workspace.open(options);
  const settings = { fsync: "everysec", maxmemory: options.maxmemory } as const;
  const done: Comparison[] = [];
  for (const place of options.parts.filter((part) => part !== "quorum")) {
    const servers = await startContenders(workspace, kinds, settings);
    const cells = await measurePlace(run, servers, place);
    for (const server of contenderList(servers)) await server.stop();
    run.progress.done();
    printComparisons(cells, kinds);
    printLogBytes(run, cells, contenderList(servers));
    done.push(...cells);
  }
  const requestsAt = (depth: number) => requestsOf(options, "hset", depth);
  const quorum = options.parts.includes("quorum")
    ? await measureQuorumBytes(workspace, { ...options, requestsAt })
    : [];
  workspace.close();
  const budgets = kinds.peers.length === 0 ? [] : collectionBudgets(done);
  const missed = budgets.length === 0 ? 0 : printBudgets(budgets);
  const path = await saveResults(
    {
      benchmark: "collections",
      ...kinds,
      busyCoresBefore: workspace.busyCoresBefore,
      settings: { ...options },
      budgets,
      cells: done,
      logBytes: run.logBytes,
      quorum,
    },
    { path: options.out, isLocal: options.isLocal },
  );
  console.log(`\nsaved ${path}`);
  return missed;
}

const describe = (cell: Cell): string => `${cell.workload} pipeline ${cell.pipeline}`;

function requestsOf({ seconds }: CollectionsOptions, command: string, depth: number): number {
  return seconds * Math.min(depth * SINGLE_RATE, PIPELINED_RATE / (SLOWER[command] ?? 1));
}

async function measurePlace(
  run: Run,
  servers: Contenders,
  place: CollectionPlace,
): Promise<Comparison[]> {
  const { options, progress } = run;
  const commands = commandsOf(place).filter((command) => options.commands.includes(command));
  progress.show(`loading ${place} collections`);
  await Promise.all(
    contenderList(servers).map(({ port }) => loadCollections(port, place, commands, options)),
  );
  for (const server of contenderList(servers)) await server.settle(LOADED_DEADLINE_MS);
  const pairOf = (command: string) =>
    place === "large" ? undefined : PAIRS.find((pair) => pair.includes(command));
  const cells: Comparison[] = [];
  for (const group of new Set(commands.map((command) => pairOf(command) ?? [command]))) {
    const workloads = group.map((command) => ({ command, place }));
    for (const server of contenderList(servers)) await warmUp(options, server, workloads);
    for (const depth of options.pipelines)
      cells.push(...(await measureInTurns(run, servers, workloads, depth)));
  }
  return cells;
}

async function warmUp(
  options: CollectionsOptions,
  server: ServerProcess,
  workloads: readonly CollectionWorkload[],
): Promise<void> {
  if (options.warmRequests === 0) return;
  for (const workload of workloads) {
    const requests = options.warmRequests / (SLOWER[workload.command] ?? 1);
    await runWorkload(server.port, workload, options, PREPARING_PIPELINE, requests);
  }
  await server.settle(SETTLE_DEADLINE_MS);
}

/** Measures one workload, or a pair. If it is the turn of the other one of a pair, that runs first and is not measured. */
async function measureInTurns(
  run: Run,
  servers: Contenders,
  workloads: readonly CollectionWorkload[],
  depth: number,
): Promise<Comparison[]> {
  const { options, progress } = run;
  const requests = requestsOf(options, workloads[0]!.command, depth);
  const turns = new Map(contenderList(servers).map((server) => [server, 0]));
  const runNext = (server: ServerProcess, pipeline: number) => {
    const turn = turns.get(server)!;
    turns.set(server, (turn + 1) % workloads.length);
    return runWorkload(server.port, workloads[turn]!, options, pipeline, requests);
  };
  const skipTo = async (turn: number, server: ServerProcess) => {
    if (turns.get(server) === turn) return;
    await runNext(server, PREPARING_PIPELINE);
    await server.settle(SETTLE_DEADLINE_MS);
  };
  const cells: Comparison[] = [];
  for (const [turn, { command, place }] of workloads.entries()) {
    if (!options.commands.includes(command)) continue;
    const cell = {
      workload: `${command} ${place}`,
      valueBytes: 0,
      pipeline: depth,
      fsync: "everysec",
    };
    progress.show(describe(cell));
    const load = (server: ServerProcess) =>
      runLogged(run, server, cell, () => runNext(server, depth));
    cells.push(
      await compareCell(cell, servers, options.rounds, load, (server) => skipTo(turn, server)),
    );
  }
  for (const server of contenderList(servers)) await skipTo(0, server);
  return cells;
}

async function runLogged(
  run: Run,
  server: ServerProcess,
  cell: Cell,
  load: () => Promise<LoadResult>,
): Promise<LoadResult> {
  const before = await server.logBytes();
  const result = await load();
  const written = (await server.logBytes()) - before;
  const label = `${describe(cell)} ${server.name}`;
  run.logBytes[label] ??= [];
  // redis-server has written its log anew meanwhile.
  if (written >= 0) run.logBytes[label].push(written / result.operations);
  return result;
}

function printLogBytes(run: Run, done: Comparison[], servers: ServerProcess[]): void {
  const rows = done.map((cell) => [
    cell.workload,
    String(cell.pipeline),
    ...servers.map(({ name }) => {
      const bytes = median(run.logBytes[`${describe(cell)} ${name}`] ?? []);
      return Number.isNaN(bytes) ? "-" : bytes.toFixed(0);
    }),
  ]);
  printTable("bytes of log a command", ["workload", "P", ...servers.map(({ name }) => name)], rows);
}

const BUDGETS = [
  { of: /small|hot/, pipelines: [16, 64], ratio: "throughput", relation: ">=", budget: 1.5 },
  { of: /small|hot/, pipelines: [16, 64], ratio: "cpu", relation: "<=", budget: 0.75 },
  { of: /small|hot/, pipelines: [1], ratio: "throughput", relation: ">=", budget: 1.0 },
  {
    of: /(hget|zrank|zrangebyscore) large/,
    pipelines: [1, 16, 64],
    ratio: "cpu",
    relation: "<=",
    budget: 2,
  },
] as const;

/** One check for every budget and every cell that it is about. */
export function collectionBudgets(cells: readonly Comparison[]): BudgetCheck[] {
  return BUDGETS.flatMap(({ of, pipelines, ratio, relation, budget }) =>
    cells
      .filter(
        (cell) => pipelines.some((depth) => depth === cell.pipeline) && of.test(cell.workload),
      )
      .map((cell) => ({
        what: `${describe(cell)}: ${ratio} ratio`,
        measured: ratiosOf(cell)?.[ratio],
        relation,
        budget,
        unit: "x",
        isDisturbed: isDisturbed(cell),
      })),
  );
}

const COLLECTIONS_SIZES = {
  full: {
    rounds: 3,
    seconds: 1,
    keyspace: 20_000,
    members: 1e6,
    pipelines: [1, 16, 64],
    warmRequests: 300_000,
  },
  quick: {
    rounds: 1,
    seconds: 0.4,
    keyspace: 20_000,
    members: 1e6,
    pipelines: [1, 16, 64],
    warmRequests: 200_000,
  },
  smoke: {
    rounds: 1,
    seconds: 0.01,
    keyspace: 200,
    members: 2000,
    pipelines: [16],
    warmRequests: 0,
  },
};

interface CollectionsFlags extends CommonFlags {
  parts: CollectionsOptions["parts"];
  members?: number;
  only: string[];
  pipeline?: number[];
  rounds?: number;
  seconds?: number;
  keyspace?: number;
}

export const collectionsCommand = benchmarkCommand("collections")
  .description("hashes, lists, sets and sorted sets against redis-server")
  .option(
    "--only <commands>",
    `of ${COLLECTION_COMMANDS.join(",")}`,
    words(COLLECTION_COMMANDS),
    COLLECTION_COMMANDS,
  )
  .option("--pipeline <depths>", "commands in flight on a connection, e.g. 1,16,64", counts)
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement", count)
  .option("--keyspace <n>", "number of collections of each type", count)
  .option("--members <n>", "elements of a large collection", count)
  .option(
    "--parts <parts>",
    `of ${COLLECTION_PARTS.join(",")}; quorum needs ZooKeeper`,
    words(COLLECTION_PARTS),
    [...COLLECTION_PARTS],
  )
  .action(
    exitAfter((flags: CollectionsFlags) => {
      const size = COLLECTIONS_SIZES[sizeOf(flags)];
      return collections({
        ...commonOptions(flags),
        commands: flags.only,
        pipelines: flags.pipeline ?? size.pipelines,
        rounds: flags.rounds ?? size.rounds,
        seconds: flags.seconds ?? size.seconds,
        keyspace: flags.keyspace ?? size.keyspace,
        parts: flags.parts,
        members: flags.members ?? size.members,
        warmRequests: size.warmRequests,
      });
    }),
  );
