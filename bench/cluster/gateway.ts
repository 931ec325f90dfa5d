/**
 * `bench gateway`: what `dkv gateway` costs, in front of a plain cluster of three nodes.
 *
 *     load   an application's requests at a fixed rate go to the primary, through HAProxy and through a gateway, in turns
 *     idle   the CPU of each node at rest, without gateways and with many
 */
import { join } from "node:path";
import { command } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
  words,
} from "../command.ts";
import { inTurn } from "../compare/rounds.ts";
import {
  median,
  Progress,
  requireProgram,
  type ServerKind,
  type ServerProcess,
  SetupError,
  targetKind,
  Workspace,
} from "../harness.ts";
import { PacedGenerator } from "../latency/generator.ts";
import { fillUsers } from "../latency/requests.ts";
import { peakResidentBytes } from "../process-stats.ts";
import { atMost, type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";
import {
  clusterAddress,
  DkvGroup,
  requireZookeeper,
  SECRET,
  startZookeeper,
  until,
} from "./groups.ts";

const PARTS = ["load", "idle"];
const HAPROXY_CONFIG = join(import.meta.dir, "../../docker/haproxy.cfg");
const RESIDENT_MIB_MAX = 150;
const IDLE_PERCENT_MAX = 5;
/** A replica's warm-up would count as its CPU at rest. */
const NODE_FLAGS = ["--cluster-mode", "plain", "--engine-warm-up-ms", "0"];
const USERS = 10_000;
const SETTLE_MS_MAX = 10_000;
/** Gateways that start at the same time. */
const STARTS_MAX = 4;

const SIZES = {
  full: { rounds: 7, seconds: 2, gateways: 50, idleSeconds: 20 },
  quick: { rounds: 3, seconds: 2, gateways: 50, idleSeconds: 10 },
  smoke: { rounds: 1, seconds: 0.3, gateways: 2, idleSeconds: 1 },
};

interface GatewayFlags extends CommonFlags {
  only: string[];
  rate: number;
  haproxy: string;
}

interface GatewayRun {
  readonly options: GatewayFlags & (typeof SIZES)["full"];
  readonly group: DkvGroup;
  readonly progress: Progress;
  /** Resolves when it answers a read. */
  start(kind: ServerKind): Promise<ServerProcess>;
  readonly gateway: ServerKind;
}

interface PartResult {
  readonly rows: readonly object[];
  readonly budgets: BudgetCheck[];
}

/** A gateway at its defaults. */
function gatewayKind(zookeeper: string): ServerKind {
  const node = targetKind(undefined);
  return {
    ...node,
    name: "gateway",
    commandLine(options) {
      const line = node.commandLine(options);
      return [
        ...[...line.slice(0, line.indexOf("--port")), "gateway", "--port", `${options.port}`],
        ...["--bind", "127.0.0.1", "--zookeeper", zookeeper, "--cluster-secret", SECRET],
      ];
    },
  };
}

function haproxyKind(program: string, nodes: readonly ServerProcess[]): ServerKind {
  const executable = requireProgram(program, "haproxy");
  const addresses = nodes.map(({ port }, at) => `NODE_${at}=127.0.0.1:${port}`);
  return {
    name: "HAProxy",
    version: "",
    commandLine: ({ port }) => [
      ...["env", ...addresses, `LISTEN=127.0.0.1:${port}`, "PASSWORD="],
      ...[executable, "-db", "-f", HAPROXY_CONFIG],
    ],
  };
}

async function startHaproxy(run: GatewayRun, primary: ServerProcess): Promise<ServerProcess> {
  const haproxy = await run.start(haproxyKind(run.options.haproxy, run.group.processes));
  await until("HAProxy sends new connections to the primary", async () => {
    if ((await run.group.writer()) !== primary)
      throw new SetupError("another node has become the primary: run this on a quieter machine");
    const infos = await Promise.all([1, 2, 3].map(() => command(haproxy.port, "INFO", "server")));
    return infos.every((info) => info.includes(`tcp_port:${primary.port}\r`));
  });
  return haproxy;
}

async function loadPart(run: GatewayRun): Promise<PartResult> {
  const { rounds, seconds, rate, connections } = run.options;
  const primary = await run.group.writer();
  await fillUsers(primary.port, USERS);
  const [haproxy, gateway] = [await startHaproxy(run, primary), await run.start(run.gateway)];
  const samples = new Map([primary, haproxy, gateway].map((each) => [each, [] as number[][]]));
  const generator = new PacedGenerator();
  // Round 0 warms the processes up.
  for (let round = 0; round <= rounds; round++)
    for (const [server, own] of inTurn([...samples], round)) {
      run.progress.show(`load: round ${round} of ${rounds}`);
      await generator.prepare({
        kind: "mixed",
        users: USERS,
        connections,
        seed: round + 1,
        rate,
        seconds,
      });
      const before = [server.cpuSeconds(), primary.cpuSeconds()];
      const { requests, reads, writes } = await generator.run(server.port);
      const micros = [server, primary].map(
        (it, at) => ((it.cpuSeconds() - before[at]!) * 1e6) / requests,
      );
      if (server === primary) micros[0] = 0;
      if (round > 0) own.push([...micros, reads[50], reads[99], writes[50], writes[99]]);
    }
  generator.close();
  const rows = [...samples].map(([server, own]) => ({
    through: server === primary ? "nothing" : server.name,
    figures: own[0]!.map((_, at) => median(own.map((each) => each[at]!))),
    peakMebibytes: server === primary ? 0 : peakResidentBytes(server.pid) / 2 ** 20,
  }));
  await Promise.all([haproxy.stop(), gateway.stop()]);
  run.progress.done();
  printTable(
    `${rate} mixed requests a second: µs of CPU a request, and latency in ms with what the proxy adds`,
    ["through", "proxy's CPU", "primary's", "read p50", "p99", "write p50", "p99", "peak MiB"],
    rows.map(({ through, figures, peakMebibytes }) => [
      through,
      ...figures.slice(0, 2).map((micros) => micros.toFixed(1)),
      ...figures
        .slice(2)
        .map((ms, at) => `${ms.toFixed(2)} (${(ms - rows[0]!.figures[at + 2]!).toFixed(2)})`),
      peakMebibytes.toFixed(0),
    ]),
  );
  const peak = atMost("a gateway's peak memory, MiB", rows.at(-1)!.peakMebibytes, RESIDENT_MIB_MAX);
  return { rows, budgets: [peak] };
}

/** Returns the percent of a core that each process uses at rest. */
async function restingPercents(
  run: GatewayRun,
  processes: readonly ServerProcess[],
): Promise<number[]> {
  await Promise.all(processes.map((each) => each.settle(SETTLE_MS_MAX)));
  // The compiler still works for a while after a start or a load.
  await Bun.sleep(run.options.idleSeconds * 500);
  const before = processes.map((each) => each.cpuSeconds());
  const startMs = performance.now();
  await Bun.sleep(run.options.idleSeconds * 1000);
  const seconds = (performance.now() - startMs) / 1000;
  return processes.map((each, at) => ((each.cpuSeconds() - before[at]!) * 100) / seconds);
}

async function idlePart(run: GatewayRun): Promise<PartResult> {
  const nodes = run.group.processes;
  const primary = await run.group.writer();
  run.progress.show("idle: without gateways", true);
  const alone = await restingPercents(run, nodes);
  const gateways: ServerProcess[] = [];
  while (gateways.length < run.options.gateways) {
    run.progress.show(`idle: ${gateways.length} of ${run.options.gateways} gateways run`);
    const length = Math.min(STARTS_MAX, run.options.gateways - gateways.length);
    gateways.push(...(await Promise.all(Array.from({ length }, () => run.start(run.gateway)))));
  }
  run.progress.show("idle: with gateways", true);
  const beside = await restingPercents(run, [...nodes, ...gateways]);
  await Promise.all(gateways.map((each) => each.stop()));
  const rows = nodes.map((node, at) => ({
    node: node === primary ? "primary" : "replica",
    alone: alone[at]!,
    beside: beside[at]!,
  }));
  run.progress.done();
  printTable(
    `% of a core at rest; a gateway uses ${median(beside.slice(nodes.length)).toFixed(2)}`,
    ["node", "alone", `with ${gateways.length} gateways`],
    rows.map((row) => [row.node, row.alone.toFixed(2), row.beside.toFixed(2)]),
  );
  const added = Math.max(...rows.map((row) => row.beside - row.alone));
  return {
    rows,
    budgets: [atMost("idle gateways add to a node, % of a core", added, IDLE_PERCENT_MAX)],
  };
}

/** Runs everything, prints, saves; returns how many budgets were missed. */
async function measureGateway(flags: GatewayFlags): Promise<number> {
  requireZookeeper();
  if (flags.only.includes("load")) requireProgram(flags.haproxy, "haproxy");
  const common = commonOptions(flags);
  const settings = { fsync: "always", maxmemory: flags.maxmemory } as const;
  const workspace = await Workspace.open(common);
  const zookeeper = await startZookeeper();
  const run: GatewayRun = {
    options: { ...flags, ...SIZES[sizeOf(flags)] },
    group: await DkvGroup.start(workspace, settings, NODE_FLAGS, zookeeper),
    progress: new Progress(),
    gateway: gatewayKind(clusterAddress(zookeeper)),
    async start(kind) {
      const server = await workspace.start(kind, settings);
      const reads = async () =>
        (await command(server.port, "EXISTS", "none").catch(String)) === "0";
      await until(`${kind.name} answers a read`, reads);
      return server;
    },
  };
  const load = flags.only.includes("load") ? await loadPart(run) : undefined;
  const idle = flags.only.includes("idle") ? await idlePart(run) : undefined;
  await run.group.stop();
  workspace.close();
  const budgets = [load, idle].flatMap((part) => part?.budgets ?? []);
  const missed = printBudgets(budgets);
  const record = {
    benchmark: "gateway",
    busyCoresBefore: workspace.busyCoresBefore,
    settings: { ...common, ...SIZES[sizeOf(flags)], rate: flags.rate },
    budgets,
    load: load?.rows,
    idle: idle?.rows,
  };
  console.log(
    `\nsaved ${await saveResults(record, { path: common.out, isLocal: common.isLocal })}`,
  );
  return missed;
}

export const gatewayCommand = benchmarkCommand("gateway", { hasTarget: false })
  .description(
    "three nodes and ZooKeeper: a gateway's memory, CPU and latency beside HAProxy's, and fifty idle gateways",
  )
  .option("--only <parts>", `of ${PARTS}`, words(PARTS), PARTS)
  .option("--rate <n>", "requests a second", count, 2000)
  .option("--haproxy <program>", "its name or path", "haproxy")
  .action(exitAfter(measureGateway));
