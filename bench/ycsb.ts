/**
 * YCSB core workloads A, B, C, F and D against dkv and redis-server (appendfsync everysec), from an own generator.
 *
 * A record is one value of 1000 bytes, standing for ten fields of 100; a read-modify-write is a GET, then a SET of the
 * same key. Workload D, which inserts, runs last. Scans (E) need an order of keys that Redis does not have.
 */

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
  compareCell,
  contenderKinds,
  contenderList,
  startContenders,
} from "./compare/rounds.ts";
import {
  type ContenderOptions,
  Progress,
  type ServerProcess,
  SetupError,
  Workspace,
} from "./harness.ts";
import { runLoad } from "./load/load-process.ts";
import type { LoadReport } from "./load/protocol.ts";
import type { WorkloadSpec, YcsbName } from "./load/workloads.ts";
import { YCSB_NAMES } from "./load/workloads.ts";
import { type Comparison, printComparisons, saveResults } from "./report.ts";

const RECORD_BYTES = 1000;
const KEY_PREFIX = "user";
const LOAD_PIPELINE = 16;
const IN_ORDER: readonly YcsbName[] = ["a", "b", "c", "f", "d"];

interface YcsbOptions extends ContenderOptions {
  workloads: readonly string[];
  pipelines: readonly number[];
  records: number;
}

/** One run: what it is to do, and what the generator told beside the comparisons. */
interface Run {
  options: YcsbOptions;
  progress: Progress;
  /** The first key that the next insert on a server takes. */
  nextInsert: Map<ServerProcess, number>;
  generatorCores: Record<string, number[]>;
  seed: number;
}

/** Runs, prints, saves. There are no budgets for these workloads: always 0 missed. */
async function ycsb(options: YcsbOptions): Promise<number> {
  const kinds = contenderKinds(options);
  const workspace = await Workspace.open(options);
  const settings = { fsync: "everysec", maxmemory: options.maxmemory } as const;
  const servers = await startContenders(workspace, kinds, settings);
  const progress = new Progress();
  const run: Run = { options, progress, nextInsert: new Map(), generatorCores: {}, seed: 1 };
  for (const server of contenderList(servers)) await loadRecords(run, server);
  const done: Comparison[] = [];
  for (const cell of plan(options)) {
    const compared = await compareCell(cell, servers, options.rounds, (server) => {
      progress.show(`YCSB ${cell.workload} pipeline ${cell.pipeline}: ${server.name}`);
      return runWorkload(run, server, cell);
    });
    done.push(compared);
    const rate = (compared.target.operationsPerSecond / 1000).toFixed(1);
    progress.show(`YCSB ${cell.workload} pipeline ${cell.pipeline}: ${rate} k/s`, true);
  }
  workspace.close();
  progress.done();
  printComparisons(done, kinds);
  warnOfGenerator(run);
  const path = await saveResults(
    {
      benchmark: "ycsb",
      ...kinds,
      busyCoresBefore: workspace.busyCoresBefore,
      settings: { ...options, recordBytes: RECORD_BYTES },
      budgets: [],
      cells: done,
      generatorCores: run.generatorCores,
    },
    { path: options.out, isLocal: options.isLocal },
  );
  console.log(`\nsaved ${path}`);
  return 0;
}

function plan(options: YcsbOptions): Cell[] {
  return IN_ORDER.filter((name) => options.workloads.includes(name)).flatMap((workload) =>
    options.pipelines.map((pipeline) => ({
      workload,
      valueBytes: RECORD_BYTES,
      pipeline,
      fsync: "everysec",
    })),
  );
}

async function loadRecords(run: Run, server: ServerProcess): Promise<void> {
  const { records, connections } = run.options;
  run.progress.show(`loading ${records} records of ${RECORD_BYTES} B into ${server.name}`);
  await runLoad({
    port: server.port,
    ...{ connections, pipeline: LOAD_PIPELINE, keyPrefix: KEY_PREFIX, valueBytes: RECORD_BYTES },
    checksStamps: true,
    waitReplicas: 0,
    workload: { kind: "fill", keys: records, seed: 1 },
    seconds: undefined,
  });
  run.nextInsert.set(server, records);
  await server.settle(10_000);
}

async function runWorkload(run: Run, server: ServerProcess, cell: Cell): Promise<LoadReport> {
  const firstInsert = run.nextInsert.get(server)!;
  const name = cell.workload as YcsbName;
  const workload: WorkloadSpec = {
    kind: "ycsb",
    ...{ name, keys: run.options.records, firstInsert, seed: run.seed++ },
  };
  const report = await runLoad({
    port: server.port,
    connections: run.options.connections,
    pipeline: cell.pipeline,
    checksStamps: true,
    waitReplicas: 0,
    ...{ keyPrefix: KEY_PREFIX, valueBytes: RECORD_BYTES, workload, seconds: run.options.seconds },
  });
  if (report.misses > 0) {
    throw new SetupError(
      `${server.name}: ${report.misses} reads of existing records found nothing`,
    );
  }
  run.nextInsert.set(server, Math.max(firstInsert, report.nextInsert));
  const label = `${name} ${cell.pipeline} ${server.name}`;
  run.generatorCores[label] = [...(run.generatorCores[label] ?? []), report.generatorCores];
  return report;
}

/** Throughput says nothing of the server where the generator used up its core. */
function warnOfGenerator(run: Run): void {
  const limited = Object.entries(run.generatorCores)
    .filter(([, cores]) => Math.max(...cores) > 0.95)
    .map(([label]) => label);
  if (limited.length === 0) return;
  console.log(
    `\nthe generator used its whole core in: ${limited.join(", ")}; compare CPU, not throughput, there`,
  );
}

const YCSB_SIZES = {
  full: { records: 100_000, rounds: 3, seconds: 3, pipelines: [1, 16] },
  quick: { records: 100_000, rounds: 1, seconds: 1, pipelines: [1, 16] },
  smoke: { records: 2000, rounds: 1, seconds: 0.2, pipelines: [16] },
};

interface YcsbFlags extends CommonFlags {
  only: string[];
  pipeline?: number[];
  records?: number;
  rounds?: number;
  seconds?: number;
}

export const ycsbCommand = benchmarkCommand("ycsb")
  .description("YCSB A, B, C, D and F against redis-server")
  .option("--only <workloads>", "of a,b,c,d,f", words(YCSB_NAMES), [...YCSB_NAMES])
  .option("--pipeline <depths>", "operations in flight on a connection, e.g. 1,16", counts)
  .option("--records <n>", "records loaded before", count)
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement", count)
  .action(
    exitAfter((flags: YcsbFlags) => {
      const size = YCSB_SIZES[sizeOf(flags)];
      return ycsb({
        ...commonOptions(flags),
        workloads: flags.only,
        pipelines: flags.pipeline ?? size.pipelines,
        records: flags.records ?? size.records,
        rounds: flags.rounds ?? size.rounds,
        seconds: flags.seconds ?? size.seconds,
      });
    }),
  );
