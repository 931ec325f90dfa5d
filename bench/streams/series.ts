/** Time series: TS.ADD beside XADD, the size of a gauge with and without a retention, and reads of a long history beside those of a short one. */
import { connect } from "node:net";
import { command, info } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeBytes,
  sizeOf,
} from "../command.ts";
import {
  type ContenderOptions,
  median,
  Progress,
  type ServerProcess,
  targetKind,
  Workspace,
} from "../harness.ts";
import { Prober } from "../load/load-process.ts";
import { Random } from "../load/random.ts";
import { matchingFileBytes, peakResidentBytes } from "../process-stats.ts";
import { atMost, printBudgets, printTable, saveResults } from "../report.ts";

const HISTORY_MEMORY = "256mb";
const GAUGES = 10;
/** The short history has this share of the samples. */
const SHORT_SHARE = 0.01;
const START_MS = 1_700_000_000_000;
const STEP_MS = 1000;
const HOUR_MS = 3_600_000;
const MADD_SAMPLES = 1000;
const SETTLE_MS_MAX = 60_000;

interface SeriesOptions extends Omit<ContenderOptions, "seconds"> {
  /** For TS.ADD. A round adds `roundSamples` to each. */
  seriesCount: number;
  roundSamples: number;
  samples: number;
  /** Samples of each gauge within the retention; a multiple of MADD_SAMPLES. */
  retainedSamples: number;
  retentions: number;
  /** Reads of one round. */
  reads: number;
}

const progress = new Progress();

/** Returns the values of a sensor with two decimal digits, which change by up to 0.5. */
function gauge(seed: number): () => string {
  const random = new Random(seed);
  let hundredths = 2000;
  return () => {
    hundredths += random.below(101) - 50;
    return `${hundredths / 100}`;
  };
}

/** Sends `count` requests, `depth` at a time, and passes over their replies. Rejects at an error, also within an array. */
async function send(
  port: number,
  count: number,
  requestOf: (index: number) => string,
  depth: number,
): Promise<void> {
  const socket = connect(port, "127.0.0.1").setEncoding("latin1");
  const chunks = socket[Symbol.asyncIterator]();
  for (let index = 0; index < count;) {
    const batch = Array.from({ length: Math.min(depth, count - index) }, () => requestOf(index++));
    socket.write(`${batch.join("")}${request("PING")}`);
    for (let text = "\n"; !text.endsWith("+PONG\r\n");) {
      const { value = "\n-the connection has closed" } = await chunks.next();
      text = text.slice(-8) + value;
      if (text.includes("\n-")) throw new Error(/\n-(.*)/.exec(text)![1]);
    }
  }
  socket.destroy();
}

/** Returns the server's CPU for each of the commands, in µs. */
export async function microsOf(
  server: ServerProcess,
  count: number,
  lineOf: (index: number) => string,
  depth: number,
): Promise<number> {
  const before = server.cpuSeconds();
  await send(server.port, count, (index) => request(lineOf(index)), depth);
  return ((server.cpuSeconds() - before) * 1e6) / count;
}

function request(line: string): string {
  const words = line.split(" ");
  return words.reduce(
    (text, word) => `${text}$${word.length}\r\n${word}\r\n`,
    `*${words.length}\r\n`,
  );
}

/** Runs alternating rounds, and returns the median of each measurement. The first round is for the compiler. */
async function alternate(
  title: string,
  rounds: number,
  measurements: ((round: number) => Promise<number>)[],
): Promise<number[]> {
  const results = measurements.map((): number[] => []);
  for (let round = 0; round <= rounds; round++) {
    progress.show(`${title}, round ${round} of ${rounds}`);
    for (const [at, measure] of measurements.entries()) results[at]!.push(await measure(round));
  }
  return results.map((each) => median(each.slice(1)));
}

async function measureAdds(
  start: () => Promise<ServerProcess>,
  { seriesCount, roundSamples, rounds }: SeriesOptions,
) {
  const [series, streams] = [await start(), await start()] as const;
  const next = gauge(1);
  const adds = (server: ServerProcess, name: string, field: string) => (round: number) =>
    microsOf(
      server,
      seriesCount * roundSamples,
      (index) => {
        const time = START_MS + STEP_MS * (round * roundSamples + Math.floor(index / seriesCount));
        return `${name} key:${index % seriesCount} ${time} ${field}${next()}`;
      },
      800,
    );
  await microsOf(
    series,
    seriesCount,
    (at) => `TS.CREATE key:${at} LABELS host h${at % 100} name n${Math.floor(at / 100)}`,
    800,
  );
  const [add, xadd] = await alternate("TS.ADD and XADD", rounds, [
    adds(series, "TS.ADD", ""),
    adds(streams, "XADD", "value "),
  ]);
  const [mget] = await alternate("TS.MGET", rounds, [
    () => microsOf(series, 100, (at) => `TS.MGET FILTER host=h${at}`, 1),
  ]);
  await Promise.all([series.stop(), streams.stop()]);
  return { add: add!, xadd: xadd!, mget: mget! };
}

async function compact(server: ServerProcess): Promise<void> {
  await command(server.port, "COMPACT");
  while ((await info(server.port)).get("compact_in_progress") === "1") await Bun.sleep(100);
}

/** Returns the bytes of the SSTables after each retention. Each gauge has a rule, and each command a late sample. */
async function measureRetention(
  server: ServerProcess,
  { retainedSamples, retentions }: SeriesOptions,
): Promise<number[]> {
  const gauges = Array.from({ length: GAUGES }, (_, seed) => gauge(seed));
  const settings = `RETENTION ${retainedSamples * STEP_MS} DUPLICATE_POLICY LAST`;
  await microsOf(server, GAUGES, (at) => `TS.CREATE g${at} ${settings}`, 1);
  await microsOf(server, GAUGES, (at) => `TS.CREATE mean${at} ${settings}`, 1);
  await microsOf(
    server,
    GAUGES,
    (at) => `TS.CREATERULE g${at} mean${at} AGGREGATION avg ${60 * STEP_MS}`,
    1,
  );
  const sizes: number[] = [];
  const batch = (index: number): string => {
    const first = sizes.length * retainedSamples + Math.floor(index / GAUGES) * MADD_SAMPLES;
    const sample = (at: number) =>
      `g${index % GAUGES} ${START_MS + (first + at) * STEP_MS} ${gauges[index % GAUGES]!()}`;
    return `TS.MADD ${sample(-100)} ${Array.from({ length: MADD_SAMPLES }, (_, at) => sample(at)).join(" ")}`;
  };
  while (sizes.length < retentions) {
    progress.show(`retention ${sizes.length + 1} of ${retentions}`);
    await microsOf(server, (GAUGES * retainedSamples) / MADD_SAMPLES, batch, 8);
    await compact(server);
    sizes.push(matchingFileBytes(server.options.directory, /\.table$/));
  }
  await server.stop();
  return sizes;
}

/** Fills the gauges, and returns their last time. */
async function fill(server: ServerProcess, samples: number): Promise<number> {
  const gauges = Array.from({ length: GAUGES }, (_, seed) => gauge(seed));
  const turns = Math.ceil(samples / GAUGES / MADD_SAMPLES);
  await microsOf(server, GAUGES, (at) => `TS.CREATE g${at} LABELS kind gauge`, 1);
  const batch = (index: number): string => {
    const first = Math.floor(index / GAUGES) * MADD_SAMPLES;
    const next = gauges[index % GAUGES]!;
    const head = `$2\r\ng${index % GAUGES}\r\n$13\r\n`;
    let text = `*${1 + 3 * MADD_SAMPLES}\r\n$7\r\nTS.MADD\r\n`;
    for (let at = first; at < first + MADD_SAMPLES; at++) {
      const value = next();
      text += `${head}${START_MS + at * STEP_MS}\r\n$${value.length}\r\n${value}\r\n`;
    }
    progress.show(`${index * MADD_SAMPLES} of ${samples} samples`);
    return text;
  };
  // Two connections with half of the gauges each keep both the server and this process busy.
  await Promise.all(
    [0, 1].map((half) =>
      send(server.port, (turns * GAUGES) / 2, (index) => batch(2 * index + half), 8),
    ),
  );
  await compact(server);
  await server.settle(SETTLE_MS_MAX);
  return START_MS + (turns * MADD_SAMPLES - 1) * STEP_MS;
}

async function measureHistory(
  start: () => Promise<ServerProcess>,
  { samples, rounds, reads }: SeriesOptions,
) {
  const [short, long] = [await start(), await start()] as const;
  const hours = (server: ServerProcess, endMs: number) => () =>
    microsOf(server, reads, (at) => `TS.RANGE g${at % GAUGES} ${endMs - HOUR_MS} +`, 1);
  const lastHours = [
    hours(short, await fill(short, samples * SHORT_SHARE)),
    hours(long, await fill(long, samples)),
  ];
  const bytes = matchingFileBytes(long.options.directory, /\.table$/) / samples;
  const [shortHour, longHour] = await alternate("the last hour", rounds, lastHours);
  await short.stop();
  progress.show("long ranges", true);
  const prober = await Prober.start({ port: long.port, keyPrefix: "key:", keys: 1, intervalMs: 5 });
  const daily = `- + AGGREGATION avg ${24 * HOUR_MS}`;
  const whole = await microsOf(long, GAUGES, (at) => `TS.RANGE g${at} ${daily}`, 1);
  await microsOf(long, GAUGES, (at) => `TS.RANGE g${at} - + COUNT 500000`, 1);
  await microsOf(long, 1, () => `TS.MRANGE ${daily} FILTER kind=gauge GROUPBY kind REDUCE max`, 1);
  const { p99Ms } = await prober.stop();
  const sampleNanos = (1000 * whole * GAUGES) / samples;
  return {
    bytes,
    shortHour: shortHour!,
    longHour: longHour!,
    sampleNanos,
    p99Ms,
    peakBytes: peakResidentBytes(long.pid),
  };
}

/** Returns the number of missed budgets. */
async function run(options: SeriesOptions): Promise<number> {
  const workspace = await Workspace.open(options);
  const start = (maxmemory: string) => () =>
    workspace.start(targetKind(options.target), { fsync: "everysec", maxmemory });
  const adds = await measureAdds(start(options.maxmemory), options);
  const retained = await measureRetention(await start(HISTORY_MEMORY)(), options);
  const history = await measureHistory(start(HISTORY_MEMORY), options);
  workspace.close();
  progress.done();
  const rows = Object.entries({
    "TS.ADD, µs": adds.add,
    "XADD, µs": adds.xadd,
    "TS.MGET of a hundredth of the series, µs": adds.mget,
    "the last hour of the short history, µs": history.shortHour,
    "the last hour of the long history, µs": history.longHour,
    "a sample of an aggregation, ns": history.sampleNanos,
  });
  printTable(
    "Server CPU",
    ["", ""],
    rows.map(([name, figure]) => [name, figure.toFixed(1)]),
  );
  const budgets = [
    atMost("TS.ADD / XADD", adds.add / adds.xadd, 1.2),
    atMost("bytes of SSTables a sample", history.bytes, 3),
    atMost(
      `SSTables: the most of ${retained.length} retentions / the second`,
      Math.max(...retained) / retained[1]!,
      1.2,
    ),
    atMost("the last hour: long / short history", history.longHour / history.shortHour, 2),
    atMost("GET beside long ranges: p99, ms", history.p99Ms, 10),
    atMost("peak / maxmemory", history.peakBytes / sizeBytes(HISTORY_MEMORY), 1),
  ];
  const { busyCoresBefore } = workspace;
  await saveResults(
    {
      benchmark: "series",
      busyCoresBefore,
      settings: { ...options },
      budgets,
      adds,
      history,
      retained,
    },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const SIZES = {
  full: {
    rounds: 5,
    seriesCount: 10_000,
    roundSamples: 64,
    samples: 100_000_000,
    retainedSamples: 20_000,
    retentions: 20,
    reads: 300,
  },
  quick: {
    rounds: 2,
    seriesCount: 10_000,
    roundSamples: 64,
    samples: 10_000_000,
    retainedSamples: 20_000,
    retentions: 20,
    reads: 100,
  },
  smoke: {
    rounds: 1,
    seriesCount: 100,
    roundSamples: 2,
    samples: 10_000,
    retainedSamples: 1000,
    retentions: 2,
    reads: 2,
  },
};

export const seriesCommand = benchmarkCommand("series")
  .description("time series: TS.ADD beside XADD, bytes a sample, and ranges of 100 million samples")
  .action(
    exitAfter((flags: CommonFlags) => run({ ...commonOptions(flags), ...SIZES[sizeOf(flags)] })),
  );
