/**
 * Entry of all load benchmarks: `bench` (against redis-server), `bench cpu`, `bench collections`, `bench ycsb`, `bench large`,
 * `bench pubsub`, `bench noisy`, `bench cluster`, `bench sets`, `bench forward`, `bench tls`, `bench users`, `bench start`,
 * `bench console`.
 *
 * Without arguments it runs the canonical comparison. Exit status: 0, or 1 when `--assert` is given and a budget was
 * missed, or when moving slots did harm, or 2 when the benchmark could not run.
 */

import { Command, InvalidArgumentError, Option } from "commander";
import { ANY_SIZE_PARTS, anySize } from "./any-size/any-size.ts";
import { BACKUP_PARTS, backup } from "./backup/backup.ts";
import { CLUSTER_PARTS, type ClusterPart, cluster } from "./cluster/cluster.ts";
import { FORWARD_MODES, type ForwardOptions, forwarding } from "./cluster/forwarding.ts";
import { manySets } from "./cluster/many-sets.ts";
import { moveRate } from "./cluster/move-rate.ts";
import { COLLECTION_PARTS, type CollectionsOptions, collections } from "./collections.ts";
import { COLLECTION_COMMANDS } from "./collections-load.ts";
import { CANONICAL_WORKLOADS, compare } from "./compare/compare.ts";
import { consoleCost } from "./console.ts";
import { CELL_NAMES, GROUPS } from "./cpu/cells.ts";
import { cpu } from "./cpu/cpu.ts";
import { eviction } from "./eviction.ts";
import { expiry } from "./expiry.ts";
import { FOLLOW_WAYS, follow } from "./follow.ts";
import { type FsyncPolicy, PEERS_HELP, SetupError, Violation } from "./harness.ts";
import { IMPORT_PARTS, type ImportOptions, importing } from "./import.ts";
import { large, sizeBytes } from "./large.ts";
import { YCSB_NAMES } from "./load/workloads.ts";
import { noisy } from "./noisy.ts";
import { PUBSUB_PARTS, pubsub, USUAL_PUBSUB_PARTS } from "./pubsub/pubsub.ts";
import { scan } from "./scan.ts";
import { scripts } from "./scripts/scripts.ts";
import { SCRIPT_WORKLOADS } from "./scripts/workloads.ts";
import { startTimes } from "./start.ts";
import { longStream } from "./streams/long-stream.ts";
import { STREAM_WORKLOADS, streams } from "./streams/streams.ts";
import { TLS_PARTS, tls } from "./tls.ts";
import { users } from "./users.ts";
import { ycsb } from "./ycsb.ts";

type Size = "full" | "quick" | "smoke";

interface CommonFlags {
  quick?: true;
  smoke?: true;
  target?: string;
  peer: string;
  maxmemory: string;
  portBase: number;
  dir?: string;
  keep?: true;
  out?: string;
  assert?: true;
  connections: number;
}

interface CompareFlags extends CommonFlags {
  only: string[];
  pipeline?: number[];
  valueSize?: number[];
  fsync: string[];
  rounds?: number;
  seconds?: number;
  keyspace?: number;
  generatorThreads: number;
}

interface CpuFlags extends CommonFlags {
  only?: string[];
  rounds?: number;
  requests?: number;
  members?: number;
  before?: string;
  ballast?: string;
}

interface CollectionsFlags extends CommonFlags {
  parts: CollectionsOptions["parts"];
  members?: number;
  only: string[];
  pipeline?: number[];
  rounds?: number;
  seconds?: number;
  keyspace?: number;
}

interface YcsbFlags extends CommonFlags {
  only: string[];
  pipeline?: number[];
  records?: number;
  rounds?: number;
  seconds?: number;
}

interface LargeFlags extends CommonFlags {
  keys?: number;
  readSeconds?: number;
  logPattern: string;
}

interface AnySizeFlags extends CommonFlags {
  only: string[];
  members?: number;
  listBytes?: string;
}

interface ExpiryFlags extends CommonFlags {
  keys?: number;
  rate: number;
  seconds?: number;
  loadSeconds?: number;
}

interface ImportFlags extends CommonFlags {
  keys?: number;
  hashFactor?: number;
  only: ImportOptions["parts"];
}

interface BackupFlags extends CommonFlags {
  only: string[];
  rounds?: number;
  seconds?: number;
  keyspace?: number;
  size?: string;
  writeRate?: number;
  key: boolean;
}

interface FollowFlags extends CommonFlags {
  only: string[];
  requests?: number;
}

interface EvictionFlags extends CommonFlags {
  workingSet?: string;
  maxData?: string;
  valueSize: number;
  policy: string;
  seconds?: number;
}

interface NoisyFlags extends CommonFlags {
  keys?: number;
  largeBytes?: string;
  seconds?: number;
}

interface ClusterFlags extends CommonFlags {
  only: string[];
  pipeline?: number[];
  fsync: string[];
  rounds?: number;
  seconds?: number;
  keyspace?: number;
  failovers?: number;
  handovers?: number;
  keys?: number;
  valueSize: number;
  rate: number;
  copies: number;
}

interface ForwardFlags extends CommonFlags {
  only: ForwardOptions["modes"];
  pipeline: number[];
  rounds?: number;
  tree?: string;
}

interface MoveRateFlags extends CommonFlags {
  size?: string;
  valueSizes: number[];
  delay: number;
  moveRate: string;
  tree?: string;
}

const MOVE_RATE_SIZES = { full: "2gb", quick: "256mb", smoke: "4mb" };

interface TlsFlags extends CommonFlags {
  only: string[];
  rounds?: number;
}

const TLS_SIZES = {
  full: { rounds: 5, requests: 50_000, handshakes: 20_000 },
  quick: { rounds: 3, requests: 20_000, handshakes: 4000 },
  smoke: { rounds: 1, requests: 100, handshakes: 16 },
};

const FORWARD_SIZES = {
  full: { rounds: 5, requests: 640_000 },
  quick: { rounds: 3, requests: 320_000 },
  smoke: { rounds: 1, requests: 32_000 },
};

const FSYNC_POLICIES = ["everysec", "always"] as const;

const COMPARE_SIZES = {
  full: {
    rounds: 3,
    seconds: 2,
    keyspace: 100_000,
    pipelines: [1, 16, 64],
    valueSizes: [64, 1024],
  },
  quick: { rounds: 3, seconds: 0.7, keyspace: 100_000, pipelines: [1, 16, 64], valueSizes: [64] },
  smoke: { rounds: 1, seconds: 0.1, keyspace: 2000, pipelines: [16], valueSizes: [64] },
};

const CPU_DATA = { keys: 100_000, collections: 20_000, members: 1_000_000 };
const CPU_SIZES = {
  full: { ...CPU_DATA, rounds: 5, warmRounds: 2, requests: 100_000 },
  quick: { ...CPU_DATA, rounds: 3, warmRounds: 2, requests: 100_000 },
  smoke: { keys: 800, collections: 200, members: 2000, rounds: 1, warmRounds: 0, requests: 800 },
};

const PUBSUB_SIZES = {
  full: { rounds: 3, seconds: 0.5, pipelines: [1, 16, 64], keyspace: 10_000_000 },
  quick: { rounds: 1, seconds: 0.6, pipelines: [16], keyspace: 1_000_000 },
  smoke: { rounds: 1, seconds: 0.02, pipelines: [16], keyspace: 10_000 },
};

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

const YCSB_SIZES = {
  full: { records: 100_000, rounds: 3, seconds: 3, pipelines: [1, 16] },
  quick: { records: 100_000, rounds: 1, seconds: 1, pipelines: [1, 16] },
  smoke: { records: 2000, rounds: 1, seconds: 0.2, pipelines: [16] },
};

const STREAMS_SIZES = {
  full: { rounds: 3, seconds: 1, pipelines: [1, 16], warmRequests: 100_000 },
  quick: { rounds: 1, seconds: 0.5, pipelines: [1, 16], warmRequests: 50_000 },
  smoke: { rounds: 1, seconds: 0.001, pipelines: [16], warmRequests: 1 },
};

const LONG_STREAM_SIZES = {
  full: { entries: 100_000_000, requests: 200_000, reclaimSeconds: 600 },
  quick: { entries: 5_000_000, requests: 100_000, reclaimSeconds: 40 },
  smoke: { entries: 5000, requests: 800, reclaimSeconds: 0 },
};

const LARGE_SIZES = {
  full: { keys: 10_000_000, readSeconds: 10, quietSeconds: 4 },
  quick: { keys: 1_000_000, readSeconds: 3, quietSeconds: 3 },
  smoke: { keys: 20_000, readSeconds: 0.3, quietSeconds: 0.5 },
};

const ANY_SIZES = {
  full: { members: 1_000_000, listBytes: "5gb" },
  quick: { members: 200_000, listBytes: "500mb" },
  smoke: { members: 2000, listBytes: "2mb" },
};

const IMPORT_SIZES = {
  full: { keys: 10_000_000, hashFactor: 4 },
  quick: { keys: 1_000_000, hashFactor: 0.25 },
  smoke: { keys: 5000, hashFactor: 0.002 },
};

const BACKUP_SIZES = {
  full: { rounds: 3, seconds: 20, keyspace: 1_000_000, size: "5gb", writeRate: 1000 },
  quick: { rounds: 2, seconds: 12, keyspace: 1_000_000, size: "512mb", writeRate: 200 },
  smoke: { rounds: 1, seconds: 1, keyspace: 5000, size: "40mb", writeRate: 5 },
};

const FOLLOW_REQUESTS = { full: 10_000_000, quick: 1_000_000, smoke: 10_000 };

const EXPIRY_SIZES = {
  full: { keys: 10_000_000, seconds: 20, loadSeconds: 70 },
  quick: { keys: 1_000_000, seconds: 5, loadSeconds: 12 },
  smoke: { keys: 5000, seconds: 1, loadSeconds: 2 },
};

const EVICTION_SIZES = {
  full: { workingSet: "512mb", seconds: 20 },
  quick: { workingSet: "128mb", seconds: 6 },
  smoke: { workingSet: "8mb", seconds: 1 },
};

const NOISY_SIZES = {
  full: { keys: 1_000_000, largeBytes: "100m", seconds: 25, flushIntervalMs: 6000 },
  quick: { keys: 300_000, largeBytes: "100m", seconds: 10, flushIntervalMs: 3000 },
  smoke: { keys: 20_000, largeBytes: "16m", seconds: 2, flushIntervalMs: 700 },
};

const SETS_SIZES = {
  full: { sets: 10, restSeconds: 16 },
  quick: { sets: 4, restSeconds: 8 },
  smoke: { sets: 2, restSeconds: 4 },
};

const CLUSTER_SIZES = {
  full: {
    ...{ rounds: 3, seconds: 2, keyspace: 100_000, pipelines: [1, 16, 64] },
    ...{ failovers: 30, nodeRedisFailovers: 5, handovers: 20 },
    ...{ keys: 1_000_000, restSeconds: 10 },
  },
  quick: {
    ...{ rounds: 3, seconds: 0.7, keyspace: 100_000, pipelines: [1, 16, 64] },
    ...{ failovers: 5, nodeRedisFailovers: 1, handovers: 3 },
    ...{ keys: 100_000, restSeconds: 5 },
  },
  smoke: {
    ...{ rounds: 1, seconds: 0.2, keyspace: 2000, pipelines: [16] },
    ...{ failovers: 1, nodeRedisFailovers: 0, handovers: 1 },
    ...{ keys: 5000, restSeconds: 1 },
  },
};

function count(text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new InvalidArgumentError("must be a positive number");
  return value;
}

const counts = (text: string): number[] => text.split(",").map(count);

/** A parser of comma-separated words that refuses others than `offered`. */
function words(offered: readonly string[]): (text: string) => string[] {
  return (text) => {
    const chosen = text.split(",");
    const unknown = chosen.find((word) => !offered.includes(word));
    if (unknown === undefined) return chosen;
    throw new InvalidArgumentError(`${unknown} is none of ${offered.join(", ")}`);
  };
}

function withCommonOptions(command: Command, maxmemory = "512mb"): Command {
  return command
    .option("--quick", "shorter and fewer cells")
    .option("--smoke", "seconds only: does the tool work")
    .option("--maxmemory <size>", "memory budget given to dkv", maxmemory)
    .option("--connections <n>", "client connections", count, 50)
    .option("--port-base <port>", "first port to try", count, 21200)
    .option("--dir <path>", "where to put temporary data (default: the system's)")
    .option("--keep", "keep the data and the servers' logs")
    .option("--out <file>", "where to save the results")
    .option("--assert", "exit with 1 when a budget is missed")
    .addOption(
      new Option(
        "--peer <programs>",
        "what to compare with, or none; of several (a,b) the best counts in each cell, but cluster, eviction and any-size take one; compare also takes epoll: dkv without io_uring",
      ).default("redis-server"),
    )
    .addHelpText("after", `\n${PEERS_HELP}`);
}

function withTarget(command: Command): Command {
  return command.option(
    "--target <command>",
    "measure this instead of dkv; {port} {dir} {fsync} {maxmemory}",
  );
}

function sizeOf(flags: CommonFlags): Size {
  return flags.smoke ? "smoke" : flags.quick ? "quick" : "full";
}

function common(flags: CommonFlags) {
  return {
    connections: flags.connections,
    maxmemory: flags.maxmemory,
    peer: flags.peer,
    target: flags.target,
    portBase: flags.portBase,
    parent: flags.dir,
    keep: flags.keep === true,
    out: flags.out,
    isLocal: sizeOf(flags) !== "full",
  };
}

async function runCompare(flags: CompareFlags): Promise<number> {
  const size = COMPARE_SIZES[sizeOf(flags)];
  return await compare({
    ...common(flags),
    workloads: flags.only,
    pipelines: flags.pipeline ?? size.pipelines,
    valueSizes: flags.valueSize ?? size.valueSizes,
    fsyncs: flags.fsync as FsyncPolicy[],
    rounds: flags.rounds ?? size.rounds,
    seconds: flags.seconds ?? size.seconds,
    keyspace: flags.keyspace ?? size.keyspace,
    generatorThreads: flags.generatorThreads,
  });
}

async function runCpu(flags: CpuFlags): Promise<number> {
  const size = CPU_SIZES[sizeOf(flags)];
  const options = common(flags);
  return await cpu({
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

async function runCollections(flags: CollectionsFlags): Promise<number> {
  const size = COLLECTIONS_SIZES[sizeOf(flags)];
  return await collections({
    ...common(flags),
    commands: flags.only,
    pipelines: flags.pipeline ?? size.pipelines,
    rounds: flags.rounds ?? size.rounds,
    seconds: flags.seconds ?? size.seconds,
    keyspace: flags.keyspace ?? size.keyspace,
    parts: flags.parts,
    members: flags.members ?? size.members,
    warmRequests: size.warmRequests,
  });
}

async function runPubsub(flags: CollectionsFlags): Promise<number> {
  const size = PUBSUB_SIZES[sizeOf(flags)];
  return await pubsub({
    ...common(flags),
    ...size,
    parts: flags.only,
    pipelines: flags.pipeline ?? size.pipelines,
    keyspace: flags.keyspace ?? size.keyspace,
  });
}

async function runYcsb(flags: YcsbFlags): Promise<number> {
  const size = YCSB_SIZES[sizeOf(flags)];
  return await ycsb({
    ...common(flags),
    workloads: flags.only,
    pipelines: flags.pipeline ?? size.pipelines,
    records: flags.records ?? size.records,
    rounds: flags.rounds ?? size.rounds,
    seconds: flags.seconds ?? size.seconds,
  });
}

async function runStreams(flags: CollectionsFlags & { fsync: FsyncPolicy[] }): Promise<number> {
  const size = STREAMS_SIZES[sizeOf(flags)];
  return await streams({
    ...common(flags),
    workloads: flags.only,
    fsyncs: flags.fsync,
    pipelines: flags.pipeline ?? size.pipelines,
    rounds: flags.rounds ?? size.rounds,
    seconds: flags.seconds ?? size.seconds,
    warmRequests: size.warmRequests,
  });
}

async function runLongStream(flags: CommonFlags & { entries?: number }): Promise<number> {
  const size = LONG_STREAM_SIZES[sizeOf(flags)];
  return await longStream({ ...common(flags), ...size, entries: flags.entries ?? size.entries });
}

async function runLarge(flags: LargeFlags): Promise<number> {
  const size = LARGE_SIZES[sizeOf(flags)];
  return await large({
    ...common(flags),
    keys: flags.keys ?? size.keys,
    readSeconds: flags.readSeconds ?? size.readSeconds,
    quietSeconds: size.quietSeconds,
    logPattern: flags.logPattern,
  });
}

async function runAnySize(flags: AnySizeFlags): Promise<number> {
  const size = ANY_SIZES[sizeOf(flags)];
  return await anySize({
    ...common(flags),
    parts: flags.only,
    members: flags.members ?? size.members,
    listBytes: sizeBytes(flags.listBytes ?? size.listBytes),
  });
}

async function runExpiry(flags: ExpiryFlags): Promise<number> {
  const size = EXPIRY_SIZES[sizeOf(flags)];
  return await expiry({
    ...common(flags),
    keys: flags.keys ?? size.keys,
    rate: flags.rate,
    seconds: flags.seconds ?? size.seconds,
    loadSeconds: flags.loadSeconds ?? size.loadSeconds,
  });
}

async function runImport(flags: ImportFlags): Promise<number> {
  const size = IMPORT_SIZES[sizeOf(flags)];
  return await importing({
    ...common(flags),
    keys: flags.keys ?? size.keys,
    hashFactor: flags.hashFactor ?? size.hashFactor,
    parts: flags.only,
  });
}

async function runTls(flags: TlsFlags): Promise<number> {
  const size = TLS_SIZES[sizeOf(flags)];
  return await tls({
    ...common(flags),
    ...size,
    parts: flags.only,
    rounds: flags.rounds ?? size.rounds,
  });
}

async function runUsers(flags: Omit<TlsFlags, "only">): Promise<number> {
  const { requests, rounds } = TLS_SIZES[sizeOf(flags)];
  return await users({ ...common(flags), requests, rounds: flags.rounds ?? rounds });
}

async function runEviction(flags: EvictionFlags): Promise<number> {
  const size = EVICTION_SIZES[sizeOf(flags)];
  const workingSetBytes = sizeBytes(flags.workingSet ?? size.workingSet);
  return await eviction({
    ...common(flags),
    workingSetBytes,
    limitBytes:
      flags.maxData === undefined ? Math.floor(workingSetBytes / 2) : sizeBytes(flags.maxData),
    valueBytes: flags.valueSize,
    policy: flags.policy,
    seconds: flags.seconds ?? size.seconds,
  });
}

async function runNoisy(flags: NoisyFlags): Promise<number> {
  const size = NOISY_SIZES[sizeOf(flags)];
  return await noisy({
    ...common(flags),
    keys: flags.keys ?? size.keys,
    largeBytes: sizeBytes(flags.largeBytes ?? size.largeBytes),
    seconds: flags.seconds ?? size.seconds,
    flushIntervalMs: size.flushIntervalMs,
  });
}

async function runCluster(flags: ClusterFlags): Promise<number> {
  const size = CLUSTER_SIZES[sizeOf(flags)];
  return await cluster({
    ...common(flags),
    parts: flags.only as ClusterPart[],
    pipelines: flags.pipeline ?? size.pipelines,
    fsyncs: flags.fsync as FsyncPolicy[],
    rounds: flags.rounds ?? size.rounds,
    seconds: flags.seconds ?? size.seconds,
    keyspace: flags.keyspace ?? size.keyspace,
    failovers: flags.failovers ?? size.failovers,
    nodeRedisFailovers: size.nodeRedisFailovers,
    handovers: flags.handovers ?? size.handovers,
    moves: {
      keys: flags.keys ?? size.keys,
      ...{ valueBytes: flags.valueSize, rate: flags.rate, restSeconds: size.restSeconds },
      copies: flags.copies,
    },
  });
}

async function runForward(flags: ForwardFlags): Promise<number> {
  const { rounds, requests } = FORWARD_SIZES[sizeOf(flags)];
  return await forwarding({
    ...common(flags),
    modes: flags.only,
    pipelines: flags.pipeline,
    rounds: flags.rounds ?? rounds,
    requests,
    tree: flags.tree,
  });
}

async function runMoveRate(flags: MoveRateFlags): Promise<number> {
  return await moveRate({
    ...common(flags),
    bytes: sizeBytes(flags.size ?? MOVE_RATE_SIZES[sizeOf(flags)]),
    valueSizes: flags.valueSizes,
    delayMs: flags.delay,
    bytesPerSecond: sizeBytes(flags.moveRate),
    tree: flags.tree,
  });
}

async function run(flags: CommonFlags, benchmark: () => Promise<number>): Promise<void> {
  try {
    const missed = await benchmark();
    process.exit(flags.assert && missed > 0 ? 1 : 0);
  } catch (error) {
    if (error instanceof Violation) {
      console.error(`bench: ${error.message}`);
      process.exit(1);
    }
    if (error instanceof SetupError) console.error(`bench: ${error.message}`);
    else console.error(error);
    process.exit(2);
  }
}

const program = new Command("bench").description("load benchmarks of dkv");

withTarget(withCommonOptions(program.command("compare", { isDefault: true })))
  .description("SET, GET, INCR, MSET and a mix against redis-server (the default)")
  .option("--only <workloads>", "of set,get,incr,mset,mixed", words(CANONICAL_WORKLOADS), [
    ...CANONICAL_WORKLOADS,
  ])
  .option("--pipeline <depths>", "commands in flight on a connection, e.g. 1,16,64", counts)
  .option("--value-size <bytes>", "value sizes, e.g. 64,1024", counts)
  .option("--fsync <policies>", "of everysec,always", words(FSYNC_POLICIES), [...FSYNC_POLICIES])
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement", count)
  .option("--keyspace <n>", "number of keys", count)
  .option(
    "--generator-threads <n>",
    "threads of redis-benchmark, on machines with cores to spare",
    count,
    1,
  )
  .action((flags: CompareFlags) => run(flags, () => runCompare(flags)));

withTarget(withCommonOptions(program.command("cpu"), "2gb"))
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
  .action((flags: CpuFlags) => run(flags, () => runCpu(flags)));

withTarget(withCommonOptions(program.command("collections")))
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
  .action((flags: CollectionsFlags) => run(flags, () => runCollections(flags)));

const SCRIPT_NAMES = Object.keys(SCRIPT_WORKLOADS);
const SCRIPTS_SIZES = {
  full: { rounds: 3, seconds: 1 },
  quick: { rounds: 1, seconds: 1 },
  smoke: { rounds: 1, seconds: 0.001 },
};

withTarget(withCommonOptions(program.command("scripts")))
  .description("rate limiters, locks and BullMQ's scripts against redis-server")
  .option("--only <workloads>", `of ${SCRIPT_NAMES.join(",")}`, words(SCRIPT_NAMES), SCRIPT_NAMES)
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "rough time of one measurement", count)
  .action((flags: CollectionsFlags) => {
    const { rounds, seconds } = { ...SCRIPTS_SIZES[sizeOf(flags)], ...flags };
    return run(flags, () => scripts({ ...common(flags), workloads: flags.only, rounds, seconds }));
  });

withTarget(withCommonOptions(program.command("pubsub")))
  .description("publish and subscribe against redis-server, and the delay of the event expired")
  .option("--only <parts>", `of ${PUBSUB_PARTS.join(",")}`, words(PUBSUB_PARTS), USUAL_PUBSUB_PARTS)
  .option("--pipeline <depths>", "commands in flight on a connection, e.g. 1,16,64", counts)
  .option("--keyspace <n>", "keys with an expiry, for the part expired", count)
  .action((flags: CollectionsFlags) => run(flags, () => runPubsub(flags)));

withTarget(withCommonOptions(program.command("ycsb")))
  .description("YCSB A, B, C, D and F against redis-server")
  .option("--only <workloads>", "of a,b,c,d,f", words(YCSB_NAMES), [...YCSB_NAMES])
  .option("--pipeline <depths>", "operations in flight on a connection, e.g. 1,16", counts)
  .option("--records <n>", "records loaded before", count)
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement", count)
  .action((flags: YcsbFlags) => run(flags, () => runYcsb(flags)));

withTarget(withCommonOptions(program.command("streams")))
  .description("appending, following and consumer groups against redis-server")
  .option("--only <workloads>", `of ${STREAM_WORKLOADS}`, words(STREAM_WORKLOADS), STREAM_WORKLOADS)
  .option("--fsync <policies>", "of everysec,always", words(FSYNC_POLICIES), [...FSYNC_POLICIES])
  .option("--pipeline <depths>", "commands in flight on a connection, e.g. 1,16", counts)
  .option("--rounds <n>", "interleaved rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement", count)
  .action((flags) => run(flags, () => runStreams(flags)));

withTarget(withCommonOptions(program.command("long-stream")))
  .description("a stream larger than memory beside a short one; space after XTRIM")
  .option("--entries <n>", "length of the long stream", count)
  .action((flags) => run(flags, () => runLongStream(flags)));

withTarget(withCommonOptions(program.command("noisy"), "1gb"))
  .description("ten hostile clients beside one that must not notice: stalls, memory, correctness")
  .option("--keys <n>", "number of small keys", count)
  .option("--large-bytes <size>", "size of the large values, at most an eighth of maxmemory")
  .option("--seconds <s>", "time for which the hostile clients run", count)
  .action((flags: NoisyFlags) => run(flags, () => runNoisy(flags)));

withTarget(withCommonOptions(program.command("any-size")))
  .description("very large collections: how long they hold up another client, memory, disk space")
  .option("--only <parts>", `of ${ANY_SIZE_PARTS.join(",")}`, words(ANY_SIZE_PARTS), [
    ...ANY_SIZE_PARTS,
  ])
  .option("--members <n>", "members for the commands; the largest set has ten times as many", count)
  .option("--list-bytes <size>", "size of the largest list")
  .action((flags: AnySizeFlags) => run(flags, () => runAnySize(flags)));

withTarget(withCommonOptions(program.command("expiry")))
  .description("how soon keys in tables are removed after their expiry, while no client reads them")
  .option("--keys <n>", "number of keys with an expiry", count)
  .option("--rate <n>", "keys that expire in a second", count, 5000)
  .option("--seconds <s>", "time for which keys expire", count)
  .option("--load-seconds <s>", "time for loading, before the first key expires", count)
  .action((flags: ExpiryFlags) => run(flags, () => runExpiry(flags)));

withTarget(withCommonOptions(program.command("import")))
  .description("time and memory of a start beside dump.rdb, against redis-server's own start")
  .option("--only <parts>", `of ${IMPORT_PARTS.join(",")}`, words(IMPORT_PARTS), [...IMPORT_PARTS])
  .option("--keys <n>", "number of strings of 100 bytes; a tenth as many small hashes", count)
  .option("--hash-factor <n>", "size of one-hash, in multiples of maxmemory", count)
  .action((flags: ImportFlags) => run(flags, () => runImport(flags)));

withTarget(withCommonOptions(program.command("follow")))
  .description("whether REPLICAOF and dkv import --follow keep up with redis-benchmark's SET")
  .option("--only <ways>", `of ${FOLLOW_WAYS.join(",")}`, words(FOLLOW_WAYS), [...FOLLOW_WAYS])
  .option("--requests <n>", "number of SETs", count)
  .action((flags: FollowFlags) => {
    const requests = flags.requests ?? FOLLOW_REQUESTS[sizeOf(flags)];
    return run(flags, () => follow({ ...common(flags), only: flags.only, requests }));
  });

withTarget(withCommonOptions(program.command("backup")))
  .description("SET with a backup; a base and a restore beside a plain copy; an hour's increment")
  .option("--only <parts>", `of ${BACKUP_PARTS.join(",")}`, words(BACKUP_PARTS), [...BACKUP_PARTS])
  .option("--rounds <n>", "alternating rounds of load; medians are reported", count)
  .option("--seconds <n>", "length of a round", count)
  .option("--keyspace <n>", "number of keys of load", count)
  .option("--size <size>", "data for size and increment; the disk needs three times as much")
  .option("--write-rate <n>", "SETs a second in the hour of increment", count)
  .option("--no-key", "do not encrypt the repository")
  .action((flags: BackupFlags) => {
    const { only, rounds, seconds, keyspace, size, writeRate } = {
      ...BACKUP_SIZES[sizeOf(flags)],
      ...flags,
    };
    const parts = { only, rounds, seconds, keyspace, writesPerSecond: writeRate };
    return run(flags, () =>
      backup({ ...common(flags), ...parts, dataBytes: sizeBytes(size), isEncrypted: flags.key }),
    );
  });

withTarget(withCommonOptions(program.command("scan")))
  .description("time, CPU and memory of dkv import --scan and dkv verify")
  .option("--items <n>", "number of keys, and of fields of one hash", count, 1_000_000)
  .action((flags: CommonFlags & { items: number }) =>
    run(flags, () => scan({ ...common(flags), items: flags.items })),
  );

withTarget(withCommonOptions(program.command("tls")))
  .description("server CPU a command and a connection with TLS, against redis-server")
  .option("--only <parts>", `of ${TLS_PARTS.join(",")}`, words(TLS_PARTS), [...TLS_PARTS])
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .action((flags: TlsFlags) => run(flags, () => runTls(flags)));

withTarget(withCommonOptions(program.command("users")))
  .description("server CPU for GET by a user with five key patterns, over that for default")
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .action((flags: Omit<TlsFlags, "only">) => run(flags, () => runUsers(flags)));

withTarget(withCommonOptions(program.command("eviction")))
  .description("a cache smaller than its working set, against redis-server: hits, p99, disk")
  .option("--working-set <size>", "bytes of all values")
  .option(
    "--max-data <size>",
    "the limit, also of the peer's memory (default: half the working set)",
  )
  .option("--value-size <bytes>", "size of a value", count, 1000)
  .option("--policy <name>", "an allkeys policy", "allkeys-lru")
  .option("--seconds <s>", "time of reading with the limit", count)
  .action((flags: EvictionFlags) => run(flags, () => runEviction(flags)));

withTarget(withCommonOptions(program.command("large")))
  .description("data larger than memory: stalls, memory, amplification, restart")
  .option("--keys <n>", "number of keys of 100 bytes", count)
  .option("--read-seconds <s>", "time of each read phase", count)
  .option(
    "--log-pattern <regexp>",
    "which files of the directory are log",
    "(^|/)wal/|\\.(wal|log)$",
  )
  .action((flags: LargeFlags) => run(flags, () => runLarge(flags)));

withCommonOptions(program.command("cluster"))
  .description(
    "nodes and ZooKeeper: quorum writes against Redis with WAIT, takeovers, moves of slots",
  )
  .option("--only <parts>", "of quorum,failover,handover,moves", words(CLUSTER_PARTS), [
    ...CLUSTER_PARTS,
  ])
  .option("--pipeline <depths>", "commands in flight on a connection, e.g. 1,16,64", counts)
  .option("--fsync <policies>", "of everysec,always; for quorum writes", words(FSYNC_POLICIES), [
    ...FSYNC_POLICIES,
  ])
  .option("--rounds <n>", "interleaved rounds of quorum writes; medians are reported", count)
  .option("--seconds <s>", "time of one measurement of quorum writes", count)
  .option("--keyspace <n>", "number of keys of quorum writes", count)
  .option("--failovers <n>", "writers killed under ioredis", count)
  .option("--handovers <n>", "handovers by SIGTERM, and as many by CLUSTER FAILOVER", count)
  .option("--keys <n>", "number of keys while slots move", count)
  .option("--value-size <bytes>", "size of their values", count, 100)
  .option("--rate <n>", "commands a second of each of two clients while slots move", count, 600)
  .option("--copies <n>", "nodes of each replica set while slots move", count, 3)
  .action((flags: ClusterFlags) => run(flags, () => runCluster(flags)));

withTarget(withCommonOptions(program.command("sets"), "128mb"))
  .description(
    "many replica sets: CPU, sockets and ZooKeeper's work at rest, in a failover, in growth",
  )
  .option("--sets <n>", "replica sets of three nodes (default: 10; quick 4; smoke 2)", count)
  .option("--tree <path>", "measure the nodes of this checkout instead")
  .action((flags: CommonFlags & { sets?: number; tree?: string }) => {
    const { sets, restSeconds } = { ...SETS_SIZES[sizeOf(flags)], ...flags };
    return run(flags, () => manySets({ ...common(flags), sets, restSeconds, tree: flags.tree }));
  });

const CONSOLE_SIZES = {
  full: { nodes: [1, 6, 60], pages: [1, 5], rounds: 3, seconds: 32 },
  quick: { nodes: [1, 6], pages: [1], rounds: 3, seconds: 8 },
  smoke: { nodes: [1], pages: [1], rounds: 1, seconds: 2 },
};

withCommonOptions(program.command("console"), "128mb")
  .description("CPU that open pages of the console cost a server by itself, and nodes of clusters")
  .option("--nodes <counts>", "1 for a server by itself, or multiples of 3, e.g. 1,6,60", counts)
  .option("--pages <counts>", "pages that are open at once, e.g. 1,5", counts)
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement; for 60 nodes a multiple of 16", count)
  .action((flags: CommonFlags) => {
    const { nodes, pages, rounds, seconds } = { ...CONSOLE_SIZES[sizeOf(flags)], ...flags };
    return run(flags, () => consoleCost({ ...common(flags), nodes, pages, rounds, seconds }));
  });

withCommonOptions(program.command("forward"), "2gb")
  .description(
    "two nodes and ZooKeeper: the CPU of a forwarded GET or SET, and of a GET at a replica, against a direct one",
  )
  .option("--only <modes>", "of sharded,plain,replica", words(FORWARD_MODES), [...FORWARD_MODES])
  .option("--pipeline <depths>", "commands in flight on a connection", counts, [1, 16])
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .option("--tree <path>", "measure the nodes of this checkout instead")
  .action((flags: ForwardFlags) => run(flags, () => runForward(flags)));

withCommonOptions(program.command("move-rate"))
  .description(
    "two nodes and ZooKeeper: the rate of one large move of slots, with and without delay",
  )
  .option("--size <size>", "bytes that move (default: 2gb; 256mb with --quick)")
  .option("--value-sizes <bytes>", "sizes of the values, e.g. 100,1024", counts, [1024])
  .option("--delay <ms>", "delay between the nodes, in each direction", count, 20)
  .option("--move-rate <size>", "cluster-move-rate of the nodes", "64mb")
  .option("--tree <path>", "measure the nodes of this checkout instead")
  .action((flags: MoveRateFlags) => run(flags, () => runMoveRate(flags)));

withCommonOptions(program.command("start"))
  .description("start() of the package: time and CPU until a server, or a set of three, is ready")
  .option("--rounds <n>", "starts of each; medians are reported (default: 11; smoke 1)", count)
  .option("--tree <path>", "measure the package that is installed in this folder instead")
  .action((flags: CommonFlags & { rounds?: number; tree?: string }) => {
    const { rounds = flags.smoke ? 1 : 11, tree } = flags;
    return run(flags, () => startTimes({ ...common(flags), rounds, tree }));
  });

await program.parseAsync();
