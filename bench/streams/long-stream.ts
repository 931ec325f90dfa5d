/** One stream that is larger than memory: what its commands cost beside those of a short one, and whether trimmed space comes back. */
import { command } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeBytes,
  sizeOf,
} from "../command.ts";
import {
  type ContenderOptions,
  Progress,
  type ServerProcess,
  targetKind,
  Workspace,
} from "../harness.ts";
import type { LoadResult } from "../load/redis-benchmark.ts";
import { matchingFileBytes, memorySample } from "../process-stats.ts";
import { type BudgetCheck, mebibytes, printBudgets, printTable, saveResults } from "../report.ts";
import {
  consume,
  FIELDS,
  fill,
  GROUP,
  KEY,
  readTail,
  repeat,
  type StreamLoad,
} from "./stream-load.ts";

const PIPELINE = 16;
const KEPT_ENTRIES = 1000;
const SETTLE_MS_MAX = 60_000;
const POLL_MS = 500;
const SLOWDOWN_MAX = 1.5;
const TABLE_SHARE_MAX = 0.1;

interface LongStreamOptions extends Omit<ContenderOptions, "rounds" | "seconds"> {
  entries: number;
  /** Operations of one measurement. The short stream has twice as many entries. */
  requests: number;
  /** How long the trimmed space may take to come back. */
  reclaimSeconds: number;
}

/** In this order: the first ones count on IDs without gaps. */
const STEPS: Record<string, (load: StreamLoad, length: number) => Promise<LoadResult>> = {
  "XREAD of the last 10": readTail,
  "XRANGE of 10 at random": (load, length) =>
    repeat(load, ["XRANGE", KEY, "1-__rand_int__", "+", "COUNT", "10"], length),
  "XREADGROUP + XACK from the middle": async (load, length) => {
    await command(load.port, "XGROUP", "CREATE", KEY, GROUP, `1-${Math.floor(length / 2)}`);
    return await consume(load);
  },
  "XADD MAXLEN ~": (load, length) =>
    repeat(load, ["XADD", KEY, "MAXLEN", "~", `${length}`, "*", ...FIELDS]),
  XADD: (load) => repeat(load, ["XADD", KEY, "*", ...FIELDS]),
};

/** Makes a stream of `length` entries. Returns the microseconds that an operation of each step takes. */
async function measureAt(
  server: ServerProcess,
  load: StreamLoad,
  length: number,
): Promise<number[]> {
  await command(server.port, "FLUSHALL");
  const { seconds } = await fill(server.port, length);
  new Progress().show(`${length} entries added in ${seconds.toFixed(1)} s`, true);
  const micros: number[] = [];
  for (const step of Object.values(STEPS)) {
    await server.settle(SETTLE_MS_MAX);
    const result = await step(load, length);
    micros.push((result.seconds * 1e6) / result.operations);
  }
  return micros;
}

async function measureTrim(server: ServerProcess, secondsMax: number) {
  const tableBytes = () => matchingFileBytes(server.options.directory, /\.table$/);
  const bytesBefore = tableBytes();
  const startMs = performance.now();
  const elapsedMs = () => performance.now() - startMs;
  await command(server.port, "XTRIM", KEY, "MAXLEN", `${KEPT_ENTRIES}`);
  const replyMs = elapsedMs();
  while (tableBytes() > bytesBefore * TABLE_SHARE_MAX && elapsedMs() < secondsMax * 1000)
    await Bun.sleep(POLL_MS);
  return { replyMs, bytesBefore, bytesAfter: tableBytes(), seconds: elapsedMs() / 1000 };
}

const atMost = (
  what: string,
  measured: number | undefined,
  budget: number,
  unit = "x",
): BudgetCheck => ({
  what,
  measured,
  relation: "<=",
  budget,
  unit,
});

/** Runs everything, prints, saves; returns how many budgets were missed. */
async function longStream(options: LongStreamOptions): Promise<number> {
  const { maxmemory, connections, requests, entries } = options;
  const workspace = await Workspace.open(options);
  const server = await workspace.start(targetKind(options.target), {
    fsync: "everysec",
    maxmemory,
  });
  const load = { port: server.port, connections, pipeline: PIPELINE, requests };
  let peakBytes = 0;
  const sampler = setInterval(() => {
    peakBytes = Math.max(peakBytes, memorySample(server.pid)?.rssBytes ?? 0);
  }, POLL_MS);
  // The first pass compiles the code.
  await measureAt(server, load, 2 * requests);
  const short = await measureAt(server, load, 2 * requests);
  const long = await measureAt(server, load, Math.max(entries, 2 * requests));
  const trim = await measureTrim(server, options.reclaimSeconds);
  clearInterval(sampler);
  workspace.close();
  const names = Object.keys(STEPS);
  const rows = names.map((name, index) => [
    name,
    short[index]!.toFixed(2),
    long[index]!.toFixed(2),
  ]);
  printTable("µs an operation, by entries", ["", `${2 * requests}`, `${entries}`], rows);
  console.log(
    `\nXTRIM to ${KEPT_ENTRIES} entries: answered in ${trim.replyMs.toFixed(1)} ms; tables ${mebibytes(trim.bytesBefore)}, after ${trim.seconds.toFixed(0)} s ${mebibytes(trim.bytesAfter)}`,
  );
  const budgets = [
    ...names.map((name, index) =>
      atMost(`${name}: long over short`, long[index]! / short[index]!, SLOWDOWN_MAX),
    ),
    atMost("tables after XTRIM over before", trim.bytesAfter / trim.bytesBefore, TABLE_SHARE_MAX),
    atMost("peak memory", peakBytes / 2 ** 20, sizeBytes(maxmemory) / 2 ** 20, "MiB"),
  ];
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const record = {
    benchmark: "long-stream",
    busyCoresBefore,
    settings: { ...options },
    budgets,
    rows,
    trim,
  };
  console.log(
    `\nsaved ${await saveResults(record, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

const LONG_STREAM_SIZES = {
  full: { entries: 100_000_000, requests: 200_000, reclaimSeconds: 600 },
  quick: { entries: 5_000_000, requests: 100_000, reclaimSeconds: 40 },
  smoke: { entries: 5000, requests: 800, reclaimSeconds: 0 },
};

export const longStreamCommand = benchmarkCommand("long-stream")
  .description("a stream larger than memory beside a short one; space after XTRIM")
  .option("--entries <n>", "length of the long stream", count)
  .action(
    exitAfter((flags: CommonFlags & { entries?: number }) => {
      const size = LONG_STREAM_SIZES[sizeOf(flags)];
      return longStream({
        ...commonOptions(flags),
        ...size,
        entries: flags.entries ?? size.entries,
      });
    }),
  );
