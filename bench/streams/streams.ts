/**
 * Streams on dkv and redis-server, side by side.
 *
 *     xadd      appends to one stream                      tail     ten readers ask for the last ten entries
 *     capped    the same with MAXLEN ~ 10000               follow   one producer, and ten readers that wait
 *     many      appends to one of 1,000 streams            group    XREADGROUP and XACK, one entry each
 *     workers   one producer, and consumers that wait
 */
import { command } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  counts,
  exitAfter,
  FSYNC_POLICIES,
  sizeOf,
  words,
} from "../command.ts";
import {
  type Cell,
  type Contenders,
  compareCell,
  contenderKinds,
  contenderList,
  requestsFor,
  SETTLE_DEADLINE_MS,
  startContenders,
} from "../compare/rounds.ts";
import {
  type ContenderOptions,
  type FsyncPolicy,
  Progress,
  type ServerProcess,
  Workspace,
} from "../harness.ts";
import type { LoadResult } from "../load/redis-benchmark.ts";
import {
  type BudgetCheck,
  type Comparison,
  isDisturbed,
  printBudgets,
  printComparisons,
  ratiosOf,
  saveResults,
} from "../report.ts";
import {
  consume,
  dispatch,
  FIELDS,
  fill,
  follow,
  GROUP,
  KEY,
  readTail,
  repeat,
  type StreamLoad,
} from "./stream-load.ts";

const THROUGHPUT_RATIO_MIN = 1.3;
const WARMING_PIPELINE = 16;

interface Workload {
  readonly hasBudget: boolean;
  /** Fills an empty server. */
  prepare?(load: StreamLoad): Promise<unknown>;
  run(load: StreamLoad): Promise<LoadResult>;
}

const WORKLOADS: Readonly<Record<string, Workload>> = {
  xadd: { hasBudget: true, run: (load) => repeat(load, ["XADD", KEY, "*", ...FIELDS]) },
  group: {
    hasBudget: true,
    prepare: ({ port, requests }) =>
      fill(port, requests).then(() => command(port, "XGROUP", "CREATE", KEY, GROUP, "0")),
    run: consume,
  },
  tail: { hasBudget: true, prepare: ({ port }) => fill(port, 10_000), run: readTail },
  follow: { hasBudget: true, run: follow },
  workers: {
    hasBudget: false,
    prepare: ({ port }) => command(port, "XGROUP", "CREATE", KEY, GROUP, "0", "MKSTREAM"),
    run: dispatch,
  },
  capped: {
    hasBudget: false,
    run: (load) => repeat(load, ["XADD", KEY, "MAXLEN", "~", "10000", "*", ...FIELDS]),
  },
  many: {
    hasBudget: false,
    run: (load) => repeat(load, ["XADD", `${KEY}:__rand_int__`, "*", ...FIELDS], 1000),
  },
};

const STREAM_WORKLOADS = Object.keys(WORKLOADS);

interface StreamsOptions extends ContenderOptions {
  workloads: readonly string[];
  pipelines: readonly number[];
  fsyncs: readonly FsyncPolicy[];
  /** Operations before the first measurement of a workload, until its code is compiled. */
  warmRequests: number;
}

const describe = (cell: Cell): string => `${cell.workload} pipeline ${cell.pipeline} ${cell.fsync}`;

async function measureCell(
  options: StreamsOptions,
  servers: Contenders,
  cell: Cell,
): Promise<Comparison> {
  const workload = WORKLOADS[cell.workload]!;
  const prepared = async (load: StreamLoad) => {
    await command(load.port, "FLUSHALL");
    await workload.prepare?.(load);
    return load;
  };
  const loads = new Map<ServerProcess, StreamLoad>();
  for (const server of contenderList(servers)) {
    const load = { port: server.port, connections: options.connections, pipeline: cell.pipeline };
    const pilot = (requests: number, pipeline = cell.pipeline) =>
      prepared({ ...load, pipeline, requests }).then(workload.run);
    if (cell.pipeline === options.pipelines[0]) await pilot(options.warmRequests, WARMING_PIPELINE);
    loads.set(server, { ...load, requests: await requestsFor(options.seconds, server, pilot) });
  }
  const prepare = (server: ServerProcess) =>
    prepared(loads.get(server)!).then(() => server.settle(SETTLE_DEADLINE_MS));
  return await compareCell(
    cell,
    servers,
    options.rounds,
    (server) => workload.run(loads.get(server)!),
    prepare,
  );
}

function budgetOf(cell: Comparison): BudgetCheck {
  return {
    what: `${describe(cell)}: throughput ratio`,
    measured: ratiosOf(cell)?.throughput,
    relation: ">=",
    budget: THROUGHPUT_RATIO_MIN,
    unit: "x",
    isDisturbed: isDisturbed(cell),
  };
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
async function streams(options: StreamsOptions): Promise<number> {
  const kinds = contenderKinds(options);
  const workspace = await Workspace.open(options);
  const progress = new Progress();
  const cells: Comparison[] = [];
  for (const fsync of options.fsyncs) {
    const servers = await startContenders(workspace, kinds, {
      fsync,
      maxmemory: options.maxmemory,
    });
    for (const workload of options.workloads)
      for (const pipeline of options.pipelines) {
        const cell = { workload, pipeline, fsync, valueBytes: 0 };
        progress.show(describe(cell));
        cells.push(await measureCell(options, servers, cell));
      }
    for (const server of contenderList(servers)) await server.kill();
  }
  workspace.close();
  progress.done();
  printComparisons(cells, kinds);
  const budgets = cells.filter((cell) => WORKLOADS[cell.workload]!.hasBudget).map(budgetOf);
  const { busyCoresBefore } = workspace;
  const record = {
    benchmark: "streams",
    ...kinds,
    busyCoresBefore,
    settings: { ...options },
    budgets,
    cells,
  };
  const missed = printBudgets(budgets);
  console.log(
    `\nsaved ${await saveResults(record, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

const STREAMS_SIZES = {
  full: { rounds: 3, seconds: 1, pipelines: [1, 16], warmRequests: 100_000 },
  quick: { rounds: 1, seconds: 0.5, pipelines: [1, 16], warmRequests: 50_000 },
  smoke: { rounds: 1, seconds: 0.001, pipelines: [16], warmRequests: 1 },
};

interface StreamsFlags extends CommonFlags {
  only: string[];
  fsync: FsyncPolicy[];
  pipeline?: number[];
  rounds?: number;
  seconds?: number;
}

export const streamsCommand = benchmarkCommand("streams")
  .description("appending, following and consumer groups against redis-server")
  .option("--only <workloads>", `of ${STREAM_WORKLOADS}`, words(STREAM_WORKLOADS), STREAM_WORKLOADS)
  .option("--fsync <policies>", "of everysec,always", words(FSYNC_POLICIES), [...FSYNC_POLICIES])
  .option("--pipeline <depths>", "commands in flight on a connection, e.g. 1,16", counts)
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement", count)
  .action(
    exitAfter((flags: StreamsFlags) => {
      const size = STREAMS_SIZES[sizeOf(flags)];
      return streams({
        ...commonOptions(flags),
        workloads: flags.only,
        fsyncs: flags.fsync,
        pipelines: flags.pipeline ?? size.pipelines,
        rounds: flags.rounds ?? size.rounds,
        seconds: flags.seconds ?? size.seconds,
        warmRequests: size.warmRequests,
      });
    }),
  );
