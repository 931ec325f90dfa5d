/**
 * Real programs (libraries.ts) on dkv and a peer, standalone and on three nodes, with appendfsync always.
 *
 * Three nodes of dkv are a plain cluster, which acknowledges a write once two disks have it. The peer is a primary with two replicas.
 * The libraries send no WAIT, so the peer waits for one disk only. CPU is that of all nodes until they are quiet again, without ZooKeeper.
 * The programs run in this process. If it uses a whole core, it limits the rate.
 */
import { join } from "node:path";
import { command } from "../client.ts";
import { DkvGroup, type Group, RedisGroup, requireZookeeper } from "../cluster/groups.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
  words,
} from "../command.ts";
import { inTurn, medians, SETTLE_DEADLINE_MS } from "../compare/rounds.ts";
import {
  checkoutKind,
  median,
  Progress,
  peerKind,
  type ServerKind,
  targetKind,
  Workspace,
} from "../harness.ts";
import { othersCpuSeconds } from "../process-stats.ts";
import {
  atMost,
  BUSY_CORES_MAX,
  type BudgetCheck,
  type Measurement,
  printBudgets,
  printTable,
  saveResults,
} from "../report.ts";
import { installLibraries, PROGRAMS, type RunningProgram } from "./libraries.ts";

const CPU_RATIO_MAX = 1.5;
const RATE_RATIO_MIN = 0.9;
const NAMES = Object.keys(PROGRAMS);
const PARTS = ["standalone", "three"];
const RUN_SIZES = {
  full: { rounds: 5, seconds: 1.5, warmSeconds: 45 },
  quick: { rounds: 3, seconds: 0.7, warmSeconds: 3 },
  smoke: { rounds: 1, seconds: 0.05, warmSeconds: 0.05 },
};

interface ProgramsFlags extends CommonFlags {
  only: string[];
  parts: string[];
  rounds?: number;
  seconds?: number;
  warmSeconds?: number;
  before?: string;
}

type Settings = ProgramsFlags & typeof RUN_SIZES.full;
type Deployment = Pick<Group, "name" | "processes" | "writer" | "stop">;

interface ProgramSample extends Measurement {
  clientCores: number;
}

interface Side {
  readonly deployment: Deployment;
  readonly program: RunningProgram;
  /** Operations that each caller has run. */
  readonly turns: number[];
  readonly rounds: ProgramSample[];
}

interface ProgramCell {
  readonly name: string;
  /** This dkv is the first, and the peer is the last. */
  readonly servers: readonly (ProgramSample & { name: string; rounds: ProgramSample[] })[];
}

async function startStandalone(
  workspace: Workspace,
  kind: ServerKind,
  { maxmemory }: Settings,
): Promise<Deployment> {
  const server = await workspace.start(kind, { fsync: "always", maxmemory });
  return {
    name: kind.name,
    processes: [server],
    writer: () => Promise.resolve(server),
    stop: () => server.kill(),
  };
}

async function startThree(
  workspace: Workspace,
  dkvs: readonly ServerKind[],
  { peer, maxmemory }: Settings,
): Promise<Deployment[]> {
  const settings = { fsync: "always", maxmemory } as const;
  const groups: Deployment[] = [];
  for (const kind of dkvs)
    groups.push(
      await DkvGroup.start(workspace, { ...settings, kind }, ["--cluster-mode", "plain"]),
    );
  const peers = await RedisGroup.start(workspace, peer, settings);
  return peers === undefined ? groups : [...groups, peers];
}

async function sample(
  { deployment, program, turns }: Side,
  seconds: number,
): Promise<ProgramSample> {
  const cpuSeconds = () => deployment.processes.reduce((sum, node) => sum + node.cpuSeconds(), 0);
  const before = { servers: cpuSeconds(), others: othersCpuSeconds(), client: process.cpuUsage() };
  const latencies: number[] = [];
  const startMs = performance.now();
  await Promise.all(
    turns.map(async (_, caller) => {
      do {
        const sentMs = performance.now();
        await program.operate(caller, turns[caller]!++);
        latencies.push(performance.now() - sentMs);
      } while (performance.now() < startMs + seconds * 1000);
    }),
  );
  const elapsed = (performance.now() - startMs) / 1000;
  const otherCores = (othersCpuSeconds() - before.others) / elapsed;
  const { user, system } = process.cpuUsage(before.client);
  await Promise.all(deployment.processes.map((node) => node.settle(SETTLE_DEADLINE_MS)));
  latencies.sort((left, right) => left - right);
  return {
    operationsPerSecond: latencies.length / elapsed,
    p50Ms: latencies[latencies.length >> 1]!,
    p99Ms: latencies[Math.floor(latencies.length * 0.99)]!,
    cpuMicros: ((cpuSeconds() - before.servers) * 1e6) / latencies.length,
    otherCores,
    clientCores: (user + system) / 1e6 / elapsed,
  };
}

async function compare(
  open: (port: number) => Promise<RunningProgram>,
  deployments: readonly Deployment[],
  settings: Settings,
): Promise<ProgramCell["servers"]> {
  const sides: Side[] = [];
  for (const deployment of deployments) {
    const { port } = await deployment.writer();
    await command(port, "FLUSHALL");
    const turns = Array.from({ length: settings.connections }, () => 0);
    sides.push({ deployment, program: await open(port), turns, rounds: [] });
  }
  // A peer compiles nothing.
  const isPeer = (side: Side) => settings.peer !== "none" && side === sides.at(-1);
  for (const side of sides) await sample(side, settings.warmSeconds / (isPeer(side) ? 10 : 1));
  for (let round = 0; round < settings.rounds; round++)
    for (const side of inTurn(sides, round)) side.rounds.push(await sample(side, settings.seconds));
  for (const { program } of sides) await program.close();
  return sides.map(({ deployment, rounds }) => ({
    name: deployment.name,
    ...medians(rounds),
    clientCores: median(rounds.map(({ clientCores }) => clientCores)),
    rounds,
  }));
}

function budgetsOf({ name, servers }: ProgramCell): BudgetCheck[] {
  const [dkv, peer] = [servers[0]!, servers.at(-1)!];
  const isDisturbed = Math.max(dkv.otherCores, peer.otherCores) > BUSY_CORES_MAX;
  return [
    { ...atMost(`${name}: CPU ratio`, dkv.cpuMicros / peer.cpuMicros, CPU_RATIO_MAX), isDisturbed },
    {
      what: `${name}: rate ratio`,
      measured: dkv.operationsPerSecond / peer.operationsPerSecond,
      relation: ">=",
      budget: RATE_RATIO_MIN,
      unit: "",
      isDisturbed,
    },
  ];
}

function printCells(cells: readonly ProgramCell[]): void {
  printTable(
    "appendfsync always: medians for one operation",
    ["", "server", "a second", "µs CPU", "p50 ms", "p99 ms", "client's cores"],
    cells.flatMap(({ name, servers }) =>
      servers.map((server) => [
        name,
        server.name,
        server.operationsPerSecond.toFixed(0),
        ...[server.cpuMicros, server.p50Ms, server.p99Ms, server.clientCores].map((value) =>
          value.toFixed(2),
        ),
      ]),
    ),
  );
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
async function programs(flags: ProgramsFlags): Promise<number> {
  const settings = { ...RUN_SIZES[sizeOf(flags)], ...flags };
  const { only, parts, before, rounds, seconds, warmSeconds } = settings;
  if (parts.includes("three")) requireZookeeper();
  const dkvs = [
    targetKind(undefined),
    ...(before === undefined ? [] : [checkoutKind("before", before)]),
  ];
  const peer = peerKind(flags.peer);
  const kinds = peer === undefined ? dkvs : [...dkvs, peer];
  const options = commonOptions(flags);
  const workspace = await Workspace.open(options);
  const progress = new Progress();
  progress.show("installing the libraries", true);
  const load = await installLibraries(only, join(workspace.root, "libraries"));
  const cells: ProgramCell[] = [];
  for (const part of parts) {
    const deployments =
      part === "three"
        ? await startThree(workspace, dkvs, settings)
        : await Promise.all(kinds.map((kind) => startStandalone(workspace, kind, settings)));
    for (const program of only) {
      const name = `${program}, ${part}`;
      progress.show(name, true);
      const open = (port: number) => PROGRAMS[program]!.open(load, port, flags.connections);
      cells.push({ name, servers: await compare(open, deployments, settings) });
    }
    for (const deployment of deployments) await deployment.stop();
  }
  progress.done();
  printCells(cells);
  const budgets = peer === undefined ? [] : cells.flatMap(budgetsOf);
  const missed = budgets.length === 0 ? 0 : printBudgets(budgets);
  const path = await saveResults(
    {
      benchmark: "programs",
      busyCoresBefore: workspace.busyCoresBefore,
      servers: kinds,
      settings: { ...options, rounds, seconds, warmSeconds },
      budgets,
      cells,
    },
    { path: options.out, isLocal: options.isLocal || cells.length < NAMES.length * PARTS.length },
  );
  console.log(`\nsaved ${path}`);
  return missed;
}

export const programsCommand = benchmarkCommand("programs", { hasTarget: false })
  .description("BullMQ, a session store and a rate limiter, standalone and on three nodes")
  .option("--only <programs>", `of ${NAMES.join(",")}`, words(NAMES), NAMES)
  .option("--parts <parts>", `of ${PARTS.join(",")}; three needs ZooKeeper`, words(PARTS), PARTS)
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .option("--seconds <s>", "time of one measurement", count)
  .option("--warm-seconds <s>", "time of the load before the first measurement", count)
  .option("--before <checkout>", "measure dkv of this checkout too")
  .addHelpText(
    "after",
    `\n--connections operations run at a time, over the connections that the library opens:\n${NAMES.map((name) => `  ${name.padEnd(9)} ${PROGRAMS[name]!.operation}`).join("\n")}`,
  )
  .action(exitAfter(programs));
