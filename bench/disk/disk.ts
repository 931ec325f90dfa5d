/**
 * Reads and writes of more data than memory, with a limited page cache, beside the disk's own rate and another checkout.
 * Values have 1,000 bytes. Seven tenths of them are strings, and the rest are fields of hashes.
 */

import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { encodeCommand, pipeline } from "../client.ts";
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
import {
  checkoutKind,
  median,
  Progress,
  requireProgram,
  type ServerKind,
  type ServerProcess,
  targetKind,
  Workspace,
} from "../harness.ts";
import { Prober } from "../load/load-process.ts";
import { runRedisBenchmark } from "../load/redis-benchmark.ts";
import { diskUsage, peakResidentBytes, readBytes, writtenBytes } from "../process-stats.ts";
import { atMost, type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";
import { diskRate, limitedKind, ownGroup } from "./machine.ts";

const VALUE_BYTES = 1000;
const RECORD_BYTES = VALUE_BYTES + 16;
const KEY = "key:__rand_int__";
const MGET_KEYS = 16;
const SETTLE_MS = 60_000;
const READ_KIB_MAX = 4.5;
const WRITTEN_MAX = 3.5;

interface Cell {
  readonly test: "set" | readonly string[];
  readonly pipeline: number;
  /** The number of different random numbers, given the number of values. */
  keyspace(values: number): number;
  /** Keys of one measurement, as a share of the values. */
  readonly share: number;
  readonly connections?: number;
  /** The least rate, as a multiple of 0.4.0's. */
  readonly gain: number;
}

const stringCount = (values: number): number => Math.round(0.7 * values);
/** The number of hashes, and of the fields in each. */
const hashCount = (values: number): number => Math.round(Math.sqrt(0.3 * values));

const GET = { test: ["GET", KEY], keyspace: stringCount, pipeline: 1, share: 0.02 };
const HGET = { ...GET, test: ["HGET", "hash:__rand_int__", "__rand_int__"], keyspace: hashCount };
export const CELLS: Readonly<Record<string, Cell>> = {
  get: { ...GET, gain: 1.5 },
  "get-p16": { ...GET, pipeline: 16, gain: 1.35 },
  mget: { ...GET, test: ["MGET", ...new Array(MGET_KEYS).fill(KEY)], gain: 1.6 },
  hget: { ...HGET, gain: 1.4 },
  "hget-p16": { ...HGET, pipeline: 16, gain: 1.4 },
  alone: { ...GET, connections: 1, share: 0.004, gain: 1 },
  cached: { ...GET, pipeline: 16, keyspace: (values) => values / 100, share: 0.2, gain: 1 },
  set: { test: "set", pipeline: 16, keyspace: (values) => values, share: 2, gain: 1.3 },
};

interface DiskFlags extends CommonFlags {
  before?: string;
  only: string[];
  rounds?: number;
  limit?: string;
  cgroup?: string;
}

const SIZES = {
  full: { values: 2_000_000, rounds: 5, limit: "384mb" },
  quick: { values: 1_000_000, rounds: 1, limit: "384mb" },
  smoke: { values: 2000, rounds: 1, limit: "none" },
};

type DiskOptions = ReturnType<typeof commonOptions> & typeof SIZES.full;

const HEADS = {
  rate: "k keys/s",
  micros: "CPU µs",
  readKib: "KiB read",
  written: "bytes written",
  hotMs: "hot GET ms",
  hotP99Ms: "its p99",
  diskGib: "disk GiB",
  peakMib: "peak MiB",
};
type Figures = Record<keyof typeof HEADS, number>;

interface Sample extends Figures {
  readonly cell: string;
  readonly server: string;
}

/** Each key begins with `tag`. */
export async function fill(server: ServerProcess, values: number, tag = ""): Promise<void> {
  // Equal values in one block would be compressed.
  const pool = Array.from({ length: 10_007 }, () => randomBytes(VALUE_BYTES));
  const value = (at: number): Buffer => pool[at % pool.length]!;
  const digits = (number: number): string => String(number).padStart(12, "0");
  const hashes = hashCount(values);
  await pipeline(server.port, stringCount(values), (at) =>
    encodeCommand(["SET", `${tag}key:${digits(at)}`, value(at)]),
  );
  await pipeline(server.port, hashes ** 2, (at) =>
    encodeCommand([
      "HSET",
      `${tag}hash:${digits(Math.floor(at / hashes))}`,
      digits(at % hashes),
      value(at),
    ]),
  );
  await server.settle(SETTLE_MS, values / 2000);
}

async function measure(server: ServerProcess, name: string, options: DiskOptions): Promise<Sample> {
  const { port, pid } = server;
  const cell = CELLS[name]!;
  const keysEach = cell.test[0] === "MGET" ? MGET_KEYS : 1;
  const load = (share: number) =>
    runRedisBenchmark({
      executable: requireProgram("redis-benchmark", "redis-tools"),
      port,
      test: cell.test,
      pipeline: cell.pipeline,
      valueBytes: VALUE_BYTES,
      keyspace: cell.keyspace(options.values),
      connections: cell.connections ?? options.connections,
      requests: (share * options.values) / keysEach,
      threads: 1,
    });
  if (cell.test !== "set") await load(cell.share / 3);
  const prober = await Prober.start({ port, keyPrefix: "key:", keys: 1, intervalMs: 5 });
  const [cpu, read, written] = [server.cpuSeconds(), readBytes(pid), writtenBytes(pid)];
  const { operations, seconds } = await load(cell.share);
  const hot = await prober.stop();
  const diskBytes = [...diskUsage(server.options.directory).values()].reduce((a, b) => a + b);
  if (cell.test === "set") await server.settle(SETTLE_MS, options.values / 2000);
  const keys = operations * keysEach;
  return {
    cell: name,
    server: server.name,
    rate: keys / seconds / 1000,
    micros: ((server.cpuSeconds() - cpu) * 1e6) / keys,
    readKib: (readBytes(pid) - read) / 1024 / keys,
    written: (writtenBytes(pid) - written) / RECORD_BYTES / keys,
    hotMs: hot.p50Ms,
    hotP99Ms: hot.p99Ms,
    diskGib: diskBytes / 2 ** 30,
    peakMib: peakResidentBytes(pid) / 2 ** 20,
  };
}

/** The servers take turns. All reads use the same data, and each round of writes begins with an empty directory. */
async function measureAll(
  workspace: Workspace,
  kinds: readonly ServerKind[],
  names: readonly string[],
  options: DiskOptions,
): Promise<Sample[]> {
  const progress = new Progress();
  const samples: Sample[] = [];
  const run = async (cells: readonly string[], rounds: number): Promise<void> => {
    const servers: ServerProcess[] = [];
    for (const kind of kinds) {
      progress.show(`${kind.name}: getting ready`, true);
      servers.push(
        await workspace.start(kind, { fsync: "everysec", maxmemory: options.maxmemory }),
      );
      if (cells[0] !== "set") await fill(servers.at(-1)!, options.values);
    }
    for (const cell of cells)
      for (let turn = 0; turn < rounds * servers.length; turn++) {
        const server = servers[turn % servers.length]!;
        progress.show(`${server.name}: ${cell}`);
        samples.push(await measure(server, cell, options));
      }
    for (const server of servers) {
      await server.stop();
      if (!options.keep) rmSync(server.options.directory, { recursive: true });
    }
  };
  const reads = names.filter((name) => name !== "set");
  if (reads.length > 0) await run(reads, options.rounds);
  for (let round = 0; names.includes("set") && round < options.rounds; round++)
    await run(["set"], 1);
  progress.done();
  return samples;
}

/** Returns one sample for each cell and server. */
function mediansOf(samples: readonly Sample[]): Sample[] {
  const groups = Map.groupBy(samples, ({ cell, server }) => `${cell} ${server}`);
  return [...groups.values()].map((group) => {
    const medians = { ...group[0]! };
    for (const name of Object.keys(HEADS) as (keyof Figures)[])
      medians[name] = median(group.map((sample) => sample[name]));
    return medians;
  });
}

function budgetsOf(own: Sample, before: Sample | undefined, maxmemory: string): BudgetCheck[] {
  const { cell } = own;
  const budgets = [atMost(`${cell}: peak MiB`, own.peakMib, sizeBytes(maxmemory) / 2 ** 20)];
  if (cell === "get-p16") budgets.push(atMost(`${cell}: KiB read`, own.readKib, READ_KIB_MAX));
  if (cell === "set") budgets.push(atMost(`${cell}: bytes written`, own.written, WRITTEN_MAX));
  if (before === undefined) return budgets;
  budgets.push(
    atMost(`${cell}: time against before`, before.rate / own.rate, 1 / CELLS[cell]!.gain),
  );
  if (cell === "get-p16")
    budgets.push(atMost(`${cell}: hot GET against before`, own.hotMs / before.hotMs, 1 / 3));
  return budgets;
}

/** Returns the number of missed budgets. */
async function disk(flags: DiskFlags): Promise<number> {
  const size = SIZES[sizeOf(flags)];
  const { rounds = size.rounds, limit = size.limit } = flags;
  const options = { ...commonOptions(flags), ...size, rounds, limit };
  const workspace = await Workspace.open(options);
  const others = flags.before === undefined ? [] : [checkoutKind("before", flags.before)];
  const kinds = [targetKind(flags.target), ...others].map((kind) =>
    limit === "none" ? kind : limitedKind(kind, flags.cgroup ?? ownGroup(), sizeBytes(limit)),
  );
  const rate = diskRate(workspace.root, size.values * VALUE_BYTES, size.values / 500_000);
  const samples = await measureAll(workspace, kinds, flags.only, options);
  const cells = mediansOf(samples);
  const names = Object.keys(HEADS) as (keyof Figures)[];
  printTable(
    Number.isNaN(rate)
      ? "Install fio for the disk's own rate"
      : `The disk gives ${rate} reads a second`,
    ["", "", ...Object.values(HEADS)],
    cells.map((each) => [each.cell, each.server, ...names.map((name) => each[name].toFixed(1))]),
  );
  const budgets = [...Map.groupBy(cells, ({ cell }) => cell).values()].flatMap(([own, before]) =>
    budgetsOf(own!, before, options.maxmemory),
  );
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "disk", busyCoresBefore, settings: options, budgets, diskRate: rate, samples },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const NAMES = Object.keys(CELLS);

export const diskCommand = benchmarkCommand("disk", { maxmemory: "256mb" })
  .description("reads and writes of 2 GB with a limited page cache, beside the disk's own rate")
  .option("--before <checkout>", "measure dkv of this checkout too; the budgets are against 0.4.0")
  .option("--only <cells>", `some of ${NAMES.join(",")}`, words(NAMES), NAMES)
  .option("--rounds <n>", "measurements of each cell (default: 5)", count)
  .option("--limit <size>", "memory of a server with its page cache, or none (default: 384mb)")
  .option("--cgroup <directory>", "the control group below which servers run (default: its own)")
  .action(exitAfter(disk));
