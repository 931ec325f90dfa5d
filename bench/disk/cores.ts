/**
 * `bench cores`: reads from the disk with one replica set on this machine, with two, and with Kvrocks.
 *
 * Each has the data of `bench disk`, and the same memory in all. The keys have one of two tags, and each tag has its own
 * redis-benchmark. So all get the same requests, and each request goes to its owner, as from a cluster client. Sets have no replicas.
 */
import { slotOfName } from "../../src/base/slots/slot.ts";
import { requireZookeeper } from "../cluster/groups.ts";
import { SetsCluster } from "../cluster/sets-cluster.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeBytes,
  sizeOf,
} from "../command.ts";
import { inTurn } from "../compare/rounds.ts";
import {
  kvrocksKind,
  median,
  Progress,
  requireProgram,
  type ServerKind,
  type ServerProcess,
  targetKind,
  Workspace,
} from "../harness.ts";
import { runRedisBenchmark } from "../load/redis-benchmark.ts";
import { type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";
import { CELLS, fill } from "./disk.ts";
import { limitedKind, ownGroup } from "./machine.ts";

const NAMES = ["get", "get-p16", "hget", "hget-p16"];
/** The least rate of two sets, as a multiple of another's. */
const GAINS = [
  { cell: "hget", other: "one-set", gain: 1.5 },
  { cell: "hget", other: "kvrocks", gain: 1.1 },
  { cell: "get", other: "kvrocks", gain: 1.7 },
];
/** Within 512 MiB, with dkv's size of a block, and without an archive of old log files. */
const KVROCKS_FLAGS =
  `--rocksdb.block_cache_size 128 --rocksdb.write_buffer_size 32 --rocksdb.max_write_buffer_number 3
  --rocksdb.block_size 4096 --rocksdb.compression no --rocksdb.wal_ttl_seconds 0 --rocksdb.wal_size_limit_mb 0`.split(
    /\s+/,
  );

/** `values` and `requests` are for each tag. */
const SIZES = {
  full: { values: 1_000_000, requests: 40_000, rounds: 5, limit: "768mb" },
  quick: { values: 1_000_000, requests: 30_000, rounds: 3, limit: "768mb" },
  smoke: { values: 500, requests: 100, rounds: 1, limit: "none" },
};

interface CoresFlags extends CommonFlags {
  kvrocks?: string;
  limit?: string;
  cgroup?: string;
}

type CoresOptions = Omit<CoresFlags, "limit"> & typeof SIZES.full;

/** The server of each tag. */
type Owners = readonly ServerProcess[];

const slotOfTag = (tag: string): number => slotOfName(tag, "crc32");

/** One in each half of the slots. */
const TAGS = ["{10}", "{20}"];

async function startAll(workspace: Workspace, options: CoresOptions): Promise<Owners[]> {
  const limited = (plain: ServerKind, flags: readonly string[]) => {
    const kind: ServerKind = { ...plain, commandLine: (o) => [...plain.commandLine(o), ...flags] };
    if (options.limit === "none") return kind;
    return limitedKind(kind, options.cgroup ?? ownGroup(), sizeBytes(options.limit));
  };
  const all: Owners[] = [];
  for (const [at, name] of ["one-set", "two-sets"].entries()) {
    const sets = at + 1;
    const kind = limited({ ...targetKind(undefined), name }, ["--machine-nodes", `${sets}`]);
    const maxmemory = `${sizeBytes(options.maxmemory) / sets}`;
    const settings = { fsync: "everysec", maxmemory, kind } as const;
    const cluster = await SetsCluster.start(workspace, settings, { sets, copies: 1 });
    const ports = await cluster.writers();
    all.push(TAGS.map((tag) => cluster.processes.find((it) => it.port === ports[slotOfTag(tag)])!));
  }
  if (options.kvrocks === undefined) return all;
  const kind = limited(kvrocksKind(options.kvrocks), KVROCKS_FLAGS);
  const kvrocks = await workspace.start(kind, { fsync: "everysec", maxmemory: options.maxmemory });
  return [...all, [kvrocks, kvrocks]];
}

async function measure(owners: Owners, name: string, options: CoresOptions) {
  const { test, pipeline, keyspace } = CELLS[name]!;
  const [verb, key, ...rest] = test;
  const cpuSeconds = () => [...new Set(owners)].reduce((sum, it) => sum + it.cpuSeconds(), 0);
  const start = cpuSeconds();
  const loads = await Promise.all(
    owners.map(({ port }, at) =>
      runRedisBenchmark({
        executable: requireProgram("redis-benchmark", "redis-tools"),
        port,
        test: [verb!, TAGS[at]! + key, ...rest],
        pipeline,
        valueBytes: 1,
        keyspace: keyspace(options.values),
        connections: Math.ceil(options.connections / TAGS.length),
        requests: options.requests,
        threads: 1,
      }),
    ),
  );
  const keys = loads.reduce((sum, { operations }) => sum + operations, 0);
  return {
    rate: keys / Math.max(...loads.map(({ seconds }) => seconds)) / 1000,
    micros: ((cpuSeconds() - start) * 1e6) / keys,
  };
}

/** Returns the medians of each contender. Two rounds warm them up. */
async function measureCell(all: readonly Owners[], cell: string, options: CoresOptions) {
  const samples = new Map(all.map((it) => [it, [] as { rate: number; micros: number }[]]));
  for (let round = -2; round < options.rounds; round++)
    for (const [owners, own] of inTurn([...samples], round)) {
      const sample = await measure(owners, cell, options);
      if (round >= 0) own.push(sample);
    }
  return [...samples].map(([owners, own]) => ({
    cell,
    server: owners[0]!.name,
    rate: median(own.map(({ rate }) => rate)),
    micros: median(own.map(({ micros }) => micros)),
  }));
}

/** Returns the number of missed budgets. */
async function cores(flags: CoresFlags): Promise<number> {
  requireZookeeper();
  const common = commonOptions(flags);
  const size = SIZES[sizeOf(flags)];
  const options = { ...size, ...flags };
  const workspace = await Workspace.open(common);
  const progress = new Progress();
  const all = await startAll(workspace, options);
  for (const owners of all) {
    progress.show(`${owners[0]!.name}: filling`, true);
    await Promise.all(owners.map((owner, at) => fill(owner, size.values, TAGS[at])));
  }
  const rows: Awaited<ReturnType<typeof measureCell>> = [];
  for (const cell of NAMES) {
    progress.show(cell, true);
    rows.push(...(await measureCell(all, cell, options)));
  }
  progress.done();
  for (const server of new Set(all.flat())) await server.kill();
  printTable(
    `Reads of more data than memory; the limit is ${options.limit}`,
    ["", "", "k keys/s", "CPU µs"],
    rows.map(({ cell, server, rate, micros }) => [
      cell,
      server,
      rate.toFixed(1),
      micros.toFixed(1),
    ]),
  );
  const budgets = GAINS.flatMap(({ cell, other, gain }): BudgetCheck[] => {
    const [own, theirs] = ["two-sets", other].map((name) =>
      rows.find((row) => row.cell === cell && row.server === name),
    );
    if (theirs === undefined) return [];
    const what = `${cell}: the rate of two sets against ${other}`;
    return [{ what, measured: own!.rate / theirs.rate, relation: ">=", budget: gain, unit: "" }];
  });
  const { busyCoresBefore } = workspace;
  const settings = { ...common, ...size, limit: options.limit };
  await saveResults(
    { benchmark: "cores", busyCoresBefore, settings, budgets, rows },
    { path: common.out, isLocal: common.isLocal },
  );
  return printBudgets(budgets);
}

export const coresCommand = benchmarkCommand("cores", { hasTarget: false })
  .description("reads of 2 GB from the disk: two replica sets on this machine against one")
  .option("--kvrocks <program>", "measure Kvrocks too")
  .option("--limit <size>", "memory of all sets with their page cache, or none (default: 768mb)")
  .option("--cgroup <directory>", "the control group below which servers run (default: its own)")
  .action(exitAfter(cores));
