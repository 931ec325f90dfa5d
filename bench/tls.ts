/**
 * The cost of TLS, beside each peer: server CPU a command with and without it, CPU a connection, and memory while connections
 * come and go. Keys are P-256, and clients show a certificate.
 */
import {
  LOCAL_NAMES,
  removeCertificates,
  serverFlags,
  TestAuthority,
} from "../test/support/certificates.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeOf,
  words,
} from "./command.ts";
import {
  type ContenderOptions,
  median,
  Progress,
  peerKinds,
  requireProgram,
  type ServerKind,
  type ServerProcess,
  targetKind,
  Workspace,
} from "./harness.ts";
import { type RedisBenchmarkRun, runRedisBenchmark } from "./load/redis-benchmark.ts";
import { memorySample } from "./process-stats.ts";
import { atMost, mebibytes, printBudgets, printTable, saveResults } from "./report.ts";

const TLS_PARTS = ["commands", "connections"] as const;

/** A server's TLS port is this far above its plain one. */
const TLS_PORT_OFFSET = 500;
const KEYSPACE = 10_000;
const PIPELINES = [1, 16];
/** A measurement with a pipeline sends this many times more commands. */
const PIPELINED_FACTOR = 8;
const MEMORY_SAMPLES = 4;
const SETTLE_MS = 3000;

interface TlsOptions extends Omit<ContenderOptions, "seconds"> {
  parts: readonly string[];
  /** Commands of one measurement without a pipeline. */
  requests: number;
  handshakes: number;
}

type Load = Pick<RedisBenchmarkRun, "test" | "pipeline" | "requests" | "isReconnecting"> & {
  isTls: boolean;
};
/** Returns the server's CPU for one request, in microseconds. */
type Measure = (server: ServerProcess, load: Load) => Promise<number>;

/** Returns the number of missed budgets. */
async function tls(options: TlsOptions): Promise<number> {
  const executable = requireProgram("redis-benchmark", "redis-tools");
  const workspace = await Workspace.open(options);
  process.on("exit", removeCertificates);
  const authority = new TestAuthority("bench");
  const flags = serverFlags(authority.issue("server", { names: LOCAL_NAMES }));
  const client = authority.issue("client");
  const withTls = (kind: ServerKind): ServerKind => ({
    ...kind,
    commandLine: (o) => [
      ...kind.commandLine(o),
      "--tls-port",
      `${o.port + TLS_PORT_OFFSET}`,
      ...flags,
    ],
  });
  const servers: ServerProcess[] = [];
  for (const kind of [targetKind(options.target), ...peerKinds(options.peer)])
    servers.push(
      await workspace.start(withTls(kind), { fsync: "everysec", maxmemory: options.maxmemory }),
    );
  const measure: Measure = async (server, { isTls, ...load }) => {
    await server.settle(SETTLE_MS, 50);
    const before = server.cpuSeconds();
    const { operations } = await runRedisBenchmark({
      ...load,
      executable,
      port: server.port + (isTls ? TLS_PORT_OFFSET : 0),
      tls: isTls ? client : undefined,
      valueBytes: 64,
      keyspace: KEYSPACE,
      connections: options.connections,
      threads: 1,
    });
    return ((server.cpuSeconds() - before) * 1e6) / operations;
  };
  const cells = options.parts.includes("commands")
    ? await measureCommands(servers, measure, options)
    : [];
  const connections = options.parts.includes("connections")
    ? await measureConnections(servers, measure, options)
    : [];
  const budgets = cells
    .filter(({ isTls }) => isTls && servers.length > 1)
    .map(({ name, micros: [own, ...peers] }) =>
      atMost(`${name}: CPU over the best peer's`, own! / Math.min(...peers), 1),
    );
  const { busyCoresBefore } = workspace;
  const versions = servers.map(({ kind }) => kind.version);
  await saveResults(
    {
      benchmark: "tls",
      busyCoresBefore,
      settings: { ...options },
      budgets,
      versions,
      cells,
      connections,
    },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

async function measureCommands(
  servers: readonly ServerProcess[],
  measure: Measure,
  options: TlsOptions,
) {
  const progress = new Progress();
  const cells = [];
  const loads = (["set", "get"] as const).flatMap((test) =>
    PIPELINES.flatMap((pipeline) => [false, true].map((isTls) => ({ test, pipeline, isTls }))),
  );
  for (const load of loads) {
    const name = `${load.test.toUpperCase()} P${load.pipeline} ${load.isTls ? "TLS" : "plain"}`;
    const requests = options.requests * (load.pipeline > 1 ? PIPELINED_FACTOR : 1);
    const rounds = servers.map((): number[] => []);
    // Round 0 warms up.
    for (let round = 0; round <= options.rounds; round++) {
      progress.show(`${name}, round ${round}`);
      for (const [at, server] of servers.entries())
        rounds[at]!.push(await measure(server, { ...load, requests }));
    }
    cells.push({
      name,
      isTls: load.isTls,
      micros: rounds.map((all) => median(all.slice(1))),
      rounds,
    });
  }
  progress.done();
  printTable(
    "Server CPU a command, µs",
    ["", ...servers.map(({ name }) => name)],
    cells.map(({ name, micros }) => [name, ...micros.map((each) => each.toFixed(2))]),
  );
  return cells;
}

async function measureConnections(
  servers: readonly ServerProcess[],
  measure: Measure,
  { handshakes }: TlsOptions,
) {
  const load = {
    test: ["PING"],
    pipeline: 1,
    requests: handshakes / MEMORY_SAMPLES,
    isTls: true,
    isReconnecting: true,
  };
  const results = [];
  for (const server of servers) {
    const residentBytes = [memorySample(server.pid)!.rssBytes];
    const micros: number[] = [];
    for (let sample = 0; sample < MEMORY_SAMPLES; sample++) {
      micros.push(await measure(server, load));
      residentBytes.push(memorySample(server.pid)!.rssBytes);
    }
    results.push({ server: server.name, micros: median(micros), residentBytes });
  }
  printTable(
    `${handshakes} connections, each with a handshake and PING`,
    ["", "CPU µs a connection", "memory before, and after each quarter"],
    results.map(({ server, micros, residentBytes }) => [
      server,
      micros.toFixed(0),
      residentBytes.map(mebibytes).join(", "),
    ]),
  );
  return results;
}

const TLS_SIZES = {
  full: { rounds: 5, requests: 50_000, handshakes: 20_000 },
  quick: { rounds: 3, requests: 20_000, handshakes: 4000 },
  smoke: { rounds: 1, requests: 100, handshakes: 16 },
};

interface TlsFlags extends CommonFlags {
  only: string[];
  rounds?: number;
}

export const tlsCommand = benchmarkCommand("tls")
  .description("server CPU a command and a connection with TLS, against redis-server")
  .option("--only <parts>", `of ${TLS_PARTS.join(",")}`, words(TLS_PARTS), [...TLS_PARTS])
  .option("--rounds <n>", "alternating rounds; medians are reported", count)
  .action(
    exitAfter((flags: TlsFlags) => {
      const size = TLS_SIZES[sizeOf(flags)];
      return tls({
        ...commonOptions(flags),
        ...size,
        parts: flags.only,
        rounds: flags.rounds ?? size.rounds,
      });
    }),
  );
