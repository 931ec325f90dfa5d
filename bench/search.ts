/** Search without vectors: server CPU for writes with an index and for queries, and the latency of GET beside a backfill. */
import { Redis } from "ioredis";
import { command } from "./client.ts";
import { benchmarkCommand, type CommonFlags, commonOptions, exitAfter, sizeOf } from "./command.ts";
import { type ContenderOptions, Progress, targetKind, Workspace } from "./harness.ts";
import { Random } from "./load/random.ts";
import { atMost, printBudgets, printTable, saveResults } from "./report.ts";

const VOCABULARY = 20_000;
const PIPELINE = 16;
/** A cell of the mapped indexes takes so long at its budget. */
const CELL_MICROS = 1e6;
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

const LONG_TEXT = Array.from({ length: 1000 }, randomWord).join(" ");
/** The sizes of two indexes as an object mapper makes them. Each owner and each word `u…` has 10 documents in both. */
const MAPPED_COUNTS = [20_000, 200_000] as const;
/** These queries cost at most twice as much in the larger one. */
const STEADY = [
  "a frequent and a rare tag",
  "a word with 10 matches",
  "SORTBY a number",
  "SORTBY a tag",
];
const mappedName = (name: string, count: number) =>
  `${name}; ${count.toLocaleString("en")} documents`;

function mappedCells(count: number): Cell[] {
  const index = `mapped${count}`;
  const rare = () => random.below(count / 10);
  const find = (query: string, options = "LIMIT 0 10") => [
    "FT.SEARCH",
    index,
    query,
    ...options.split(" "),
  ];
  const cell = (
    name: string,
    microsMax: number,
    words: Cell["words"],
    sent = Math.ceil(CELL_MICROS / microsMax),
  ): Cell => ({ name: mappedName(name, count), count: sent, microsMax, words });
  const write = (at: number) => [
    ...`HSET ${index}:${at} owner o${at % (count / 10)} state s${Math.max(4, random.below(10))} price ${random.below(1e6)} title`.split(
      " ",
    ),
    `${Array.from({ length: 1 + random.below(5) }, randomWord).join(" ")} u${at % (count / 10)}`,
  ];
  return [
    cell("HSET, two tags, a number and a title", 200, write, count),
    cell("*", 56, () => find("*")),
    cell("SORTBY a number", 89, () => find("*", "SORTBY price DESC")),
    cell("SORTBY a tag", 5200, () => find("*", "SORTBY owner")),
    cell("the count of half", 137, () => find("@state:{s4}", "LIMIT 0 0")),
    cell("a frequent and a rare tag", 125, () => find(`@state:{s4} @owner:{o${rare()}}`)),
    cell("a range of a quarter", 1550, (at) => find(`@price:[${at} ${at + 250_000}]`)),
    cell("a word with 10 matches", 570, () => find(`u${rare()}`)),
    cell("a word in a fifth of the titles", 2550, () => find(wordOf(1))),
    cell("a sorted page at 10,000", 13_200, () => find("*", "SORTBY price LIMIT 10000 10")),
    cell("GROUPBY", 46_500, () =>
      `FT.AGGREGATE ${index} * GROUPBY 1 @state REDUCE COUNT 0 REDUCE AVG 1 @price`.split(" "),
    ),
  ];
}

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
    count: 3000,
    microsMax: 390,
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
    count: 3000,
    microsMax: 320,
    words: () => ["FT.SEARCH", "texts", `${rareWord()}|${rareWord()}`],
  },
  {
    name: "HSET of a number beside 1,000 words",
    count: 10_000,
    microsMax: 360,
    words: (at) => [
      "HSET",
      `long:${at % 20}`,
      "views",
      `${at}`,
      ...(at < 20 ? ["body", LONG_TEXT] : []),
    ],
  },
  ...MAPPED_COUNTS.flatMap(mappedCells),
];

/** Sends `count` commands in pipelines. */
async function sendAll(client: Redis, count: number, wordsAt: Cell["words"]): Promise<void> {
  for (let at = 0; at < count;) {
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
  await send("FT.CREATE long PREFIX 1 long: SCHEMA body TEXT views NUMERIC");
  for (const count of MAPPED_COUNTS)
    await send(
      `FT.CREATE mapped${count} PREFIX 1 mapped${count}: SCHEMA owner TAG state TAG SORTABLE price NUMERIC SORTABLE title TEXT`,
    );
  const client = new Redis(server.port, "127.0.0.1");
  const cells: { name: string; microsMax: number; micros: number }[] = [];
  for (const { name, count, microsMax, words } of CELLS) {
    progress.show(name);
    const sent = Math.ceil(count * options.share);
    // Queries first fill their caches, and have their code compiled.
    if (words(0)[0] !== "HSET") await sendAll(client, 2 * sent, words);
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
    ...STEADY.map((name) => {
      const [few, many] = MAPPED_COUNTS.map(
        (count) => cells.find((cell) => cell.name === mappedName(name, count))!.micros,
      );
      return atMost(`${name}: cost at ten times the documents`, many! / Math.max(1, few!), 2);
    }),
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
