/** Search without vectors: server CPU for writes with an index and for queries, and the latency of GET beside a backfill. */
import { Redis } from "ioredis";
import { command } from "./client.ts";
import { benchmarkCommand, type CommonFlags, commonOptions, exitAfter, sizeOf } from "./command.ts";
import { type ContenderOptions, Progress, targetKind, Workspace } from "./harness.ts";
import { Random } from "./load/random.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const VOCABULARY = 20_000;
const PIPELINE = 16;
const GET_MS_MAX = 20;
export const IS_INDEXING = `local info = redis.call('FT.INFO', ARGV[1])
for at = 1, #info, 2 do if info[at].ok == 'indexing' then return info[at + 1] end end`;

interface Cell {
  readonly name: string;
  readonly count: number;
  readonly microsMax: number;
  words(at: number): string[];
}

const random = new Random(1);
/** By Zipf's law. Every third word has a stem that differs from it. */
const wordOf = (rank: number) => `wo${rank.toString(36)}d${rank % 3 === 0 ? "s" : ""}`;
const randomWord = () => wordOf(Math.floor(VOCABULARY ** random.unit()));
/** About 300 of 20,000 documents have such a word. */
const rareWord = () => wordOf(620 + random.below(100));
const wideQuery = (at: number) => [
  "FT.SEARCH",
  "items",
  `@kind:{k${at % 10}} @price:[250 750]`,
  "SORTBY",
  "price",
];

const CELLS: readonly Cell[] = [
  {
    name: "HSET, two tags and a number; 50,000 documents",
    count: 50_000,
    microsMax: 40,
    words: (at) =>
      `HSET item:${at} owner o${at % 5000} kind k${at % 10} price ${random.below(1000)}`.split(" "),
  },
  {
    name: "a tag with 10 matches, sorted",
    count: 10_000,
    microsMax: 50,
    words: () => `FT.SEARCH items @owner:{o${random.below(5000)}} SORTBY price`.split(" "),
  },
  {
    name: "a tag with 5,000 matches and a range, sorted",
    count: 300,
    microsMax: 1300,
    words: wideQuery,
  },
  {
    name: "HSET, 100 words; 20,000 documents",
    count: 20_000,
    microsMax: 360,
    words: (at) => [
      "HSET",
      `text:${at}`,
      "body",
      Array.from({ length: 100 }, randomWord).join(" "),
    ],
  },
  {
    name: "either of two words, about 600 matches, BM25",
    count: 1000,
    microsMax: 320,
    words: () => ["FT.SEARCH", "texts", `${rareWord()}|${rareWord()}`],
  },
];

/** Sends `count` commands in pipelines. */
async function sendAll(client: Redis, count: number, wordsAt: Cell["words"]): Promise<void> {
  for (let at = 0; at < count; ) {
    const batch = client.pipeline();
    for (const end = Math.min(count, at + PIPELINE); at < end; at++)
      batch.call(...(wordsAt(at) as [string]));
    for (const [error] of (await batch.exec())!) if (error !== null) throw error;
  }
}

/** Returns the 99th percentile in ms. Each GET has a new connection. */
async function getBesideBackfill(client: Redis, port: number): Promise<number> {
  const latencies: number[] = [];
  let isIndexing = true;
  await command(port, ..."FT.CREATE late PREFIX 1 item: SCHEMA owner TAG price NUMERIC".split(" "));
  const query = async (): Promise<void> => {
    while (isIndexing) {
      await sendAll(client, 4, wideQuery);
      isIndexing = (await command(port, "EVAL", IS_INDEXING, "0", "late")) === "1";
    }
  };
  const get = async (): Promise<void> => {
    while (isIndexing) {
      const startMs = performance.now();
      await command(port, "GET", "key");
      latencies.push(performance.now() - startMs);
    }
  };
  await Promise.all([query(), get()]);
  return latencies.sort((one, other) => one - other)[Math.floor(0.99 * latencies.length)]!;
}

/** Runs the `share` of each cell's commands. Returns the number of missed budgets. */
async function search(
  options: Omit<ContenderOptions, "seconds"> & { share: number },
): Promise<number> {
  const workspace = await Workspace.open(options);
  const progress = new Progress();
  const server = await workspace.start(targetKind(options.target), {
    fsync: "everysec",
    maxmemory: options.maxmemory,
  });
  const send = (line: string) => command(server.port, ...line.split(" "));
  await send("FT.CREATE items PREFIX 1 item: SCHEMA owner TAG kind TAG price NUMERIC SORTABLE");
  await send("FT.CREATE texts PREFIX 1 text: SCHEMA body TEXT");
  const client = new Redis(server.port, "127.0.0.1");
  const cells = [];
  for (const { name, count, microsMax, words } of CELLS) {
    progress.show(name);
    const sent = Math.ceil(count * options.share);
    const before = server.cpuSeconds();
    await sendAll(client, sent, words);
    cells.push({ name, microsMax, micros: ((server.cpuSeconds() - before) * 1e6) / sent });
  }
  const getMs = await getBesideBackfill(client, server.port);
  client.disconnect();
  await server.stop();
  progress.done();
  printTable(
    "Server CPU a command",
    ["", "µs"],
    cells.map(({ name, micros }) => [name, micros.toFixed(0)]),
  );
  const budgets = [
    ...cells.map(({ name, micros, microsMax }) => atMost(`${name}: µs`, micros, microsMax)),
    atMost("GET beside queries and a backfill: p99 in ms", getMs, GET_MS_MAX),
  ];
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "search", busyCoresBefore, settings: { ...options }, budgets, cells },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

export const searchCommand = benchmarkCommand("search")
  .description("server CPU for writes with an index, and for queries of tags, numbers and text")
  .action(
    exitAfter((flags: CommonFlags) =>
      search({ ...commonOptions(flags), rounds: 1, share: sizeOf(flags) === "smoke" ? 0.002 : 1 }),
    ),
  );
