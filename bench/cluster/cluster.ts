/**
 * `bench cluster`: what the cluster costs and how long it pauses, on one machine.
 *
 *     quorum     writes that two of three processes have, against Redis with two replicas and WAIT
 *     failover   kill -9 of the writer
 *     handover   SIGTERM of the writer, CLUSTER FAILOVER
 *     moves      a third replica set joins under load, and is drained again
 */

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
import { type FsyncPolicy, Progress, Violation, Workspace } from "../harness.ts";
import { printBudgets, saveResults } from "../report.ts";
import { clusterBudgets, printQuorum, printTakeovers } from "./cluster-report.ts";
import { requireZookeeper } from "./groups.ts";
import { type MovesOptions, measureMoves, violationsOf } from "./moves.ts";
import { movesBudgets, printMoves } from "./moves-report.ts";
import { measureQuorum } from "./quorum.ts";
import { measureTakeovers } from "./takeover.ts";

const CLUSTER_PARTS = ["quorum", "failover", "handover", "moves"] as const;
type ClusterPart = (typeof CLUSTER_PARTS)[number];

interface ClusterOptions {
  parts: readonly ClusterPart[];
  fsyncs: readonly FsyncPolicy[];
  pipelines: readonly number[];
  rounds: number;
  seconds: number;
  keyspace: number;
  connections: number;
  failovers: number;
  nodeRedisFailovers: number;
  /** Of each kind. */
  handovers: number;
  moves: Omit<MovesOptions, "maxmemory">;
  maxmemory: string;
  peer: string;
  portBase: number;
  parent: string | undefined;
  keep: boolean;
  out: string | undefined;
  isLocal: boolean;
}

/** Runs everything, prints, saves; returns how many budgets were missed. Throws a Violation when moves do harm. */
async function cluster(options: ClusterOptions): Promise<number> {
  requireZookeeper();
  const { parts } = options;
  const workspace = await Workspace.open(options);
  const progress = new Progress();
  const quorum = parts.includes("quorum") ? await measureQuorum(options, workspace, progress) : [];
  const failovers = parts.includes("failover") ? options.failovers : 0;
  const byNodeRedis = parts.includes("failover") ? options.nodeRedisFailovers : 0;
  const handovers = parts.includes("handover") ? options.handovers : 0;
  const takeovers =
    failovers + handovers === 0
      ? undefined
      : await measureTakeovers(
          {
            failovers: { ioredis: failovers, "node-redis": byNodeRedis },
            handovers: { stop: handovers, request: handovers },
            maxmemory: options.maxmemory,
          },
          workspace,
          progress,
        );
  const moves = parts.includes("moves")
    ? await measureMoves({ ...options.moves, maxmemory: options.maxmemory }, workspace, progress)
    : undefined;
  workspace.close();
  progress.done();
  printQuorum(quorum);
  if (takeovers !== undefined) printTakeovers(takeovers);
  if (moves !== undefined) printMoves(moves);
  const budgets = [
    ...clusterBudgets(quorum, takeovers),
    ...(moves === undefined ? [] : movesBudgets(moves)),
  ];
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const settings = { ...options };
  const run = {
    benchmark: "cluster",
    busyCoresBefore,
    settings,
    budgets,
    quorum,
    takeovers,
    moves,
  };
  const path = await saveResults(run, { path: options.out, isLocal: options.isLocal });
  console.log(`\nsaved ${path}`);
  const violations = moves === undefined ? [] : violationsOf(moves);
  if (violations.length > 0) throw new Violation(`moves: ${violations.join(", ")}`);
  return missed;
}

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

export const clusterCommand = benchmarkCommand("cluster", { hasTarget: false })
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
  .action(
    exitAfter((flags: ClusterFlags) => {
      const size = CLUSTER_SIZES[sizeOf(flags)];
      return cluster({
        ...commonOptions(flags),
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
    }),
  );
