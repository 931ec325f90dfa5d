/**
 * Collections of any size, each part on a server of its own:
 *
 *   commands    commands on all members of large collections, beside the peer
 *   members     one set larger than the memory for it: built, added to, read from a cold disk, copied, deleted
 *   gigabytes   one list larger than a table may be: loaded, read from a cold disk, half of it popped, overwritten
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { encodeCommand } from "../client.ts";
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
  type ContenderOptions,
  Progress,
  peerKind,
  type ServerKind,
  type ServerProcess,
  targetKind,
  Violation,
  Workspace,
} from "../harness.ts";
import { diskUsage } from "../process-stats.ts";
import { type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";
import { BulkConnection, repliesOf, type Watched, watch } from "./watched-server.ts";

const ANY_SIZE_PARTS = ["commands", "members", "gigabytes"] as const;

interface AnySizeOptions extends Omit<ContenderOptions, "rounds" | "seconds"> {
  parts: readonly string[];
  /** Members of each collection in the part `commands`. The set of `members` has ten times as many. */
  members: number;
  listBytes: number;
}

const MIB = 1 << 20;
const WAIT_MS_MAX = 50;
const BATCH = 1000;
/** The largest set is the union of sets of this size: that is faster than adding all its members. */
const PART_MEMBERS = 10_000;
/** A job that trims by age removes so much of a sorted set. */
const TRIMMED_SHARE = 0.07;
const ITEM_BYTES = 1000;
const PIPELINE = 64;
const COLD_READS = 20_480;
/** Tables may keep so much when everything is deleted: less is not worth a flush. */
const LEFT_BYTES = 16 * MIB;
const SPACE_DEADLINE_MS = 300_000;

const member = (index: number): string => `member:${index}`;
const scattered = (index: number, count: number): number =>
  ((index * 2_654_435) % (count + 1)) % count;

/** Faster than encodeCommand() for thousands of words. */
const encodeWords = (words: readonly string[]): Buffer =>
  Buffer.from(
    `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`,
    "latin1",
  );

interface Row extends Watched {
  readonly tableBytes: number;
  /** Whether the row is one command, for which the budget of the wait holds. */
  readonly isCommand: boolean;
}

class Run {
  readonly rows: Row[] = [];
  readonly #server: ServerProcess;
  readonly #progress = new Progress();
  #client: BulkConnection;

  constructor(server: ServerProcess, client: BulkConnection) {
    this.#server = server;
    this.#client = client;
  }

  get tableBytes(): number {
    return diskUsage(this.#server.options.directory).get("tables") ?? 0;
  }

  async #measure(what: string, isCommand: boolean, work: () => Promise<unknown>): Promise<void> {
    this.#progress.show(`${this.#server.name}: ${what}`);
    // A load slows all writers down to the pace of merges, so the other client only reads then.
    const watched = await watch(this.#server, what, isCommand ? "INCR other" : "GET other", work);
    this.rows.push({ ...watched, isCommand, tableBytes: this.tableBytes });
    const figures = `${watched.seconds.toFixed(1)} s, wait ${watched.waitMs.toFixed(0)} ms`;
    this.#progress.show(`${this.#server.name}: ${what}: ${figures}`, true);
    this.#progress.done();
  }

  /** Sends `count` requests, one after the other. */
  async repeat(
    what: string,
    count: number,
    wordsOf: (index: number) => string[],
    expected: string,
  ) {
    await this.#measure(what, false, async () => {
      for (let index = 0; index < count; index++)
        await this.#client.ask(encodeWords(wordsOf(index)), expected);
    });
    await this.#server.settle(3000);
  }

  load(command: string, count: number, element: (index: number) => string[]): Promise<void> {
    const wordsOf = (batch: number) => [
      ...command.split(" "),
      ...Array.from({ length: BATCH }, (_, at) => element(batch * BATCH + at)).flat(),
    ];
    return this.repeat(`${command}: ${count} elements`, count / BATCH, wordsOf, ":");
  }

  /** Sends `count` requests in pipelines. Each has to answer 1. */
  pipelined(what: string, count: number, wordsOf: (index: number) => string[]): Promise<void> {
    return this.#measure(`${what} × ${count}`, false, async () => {
      for (let first = 0; first < count; first += BATCH) {
        const length = Math.min(BATCH, count - first);
        const requests = Array.from({ length }, (_, at) => encodeWords(wordsOf(first + at)));
        await this.#client.ask(Buffer.concat(requests), ":1");
      }
    });
  }

  async command(line: string, expected: string, ...more: Buffer[]): Promise<Buffer[]> {
    const request = encodeCommand([...line.split(" "), ...more]);
    let chunks: Buffer[] = [];
    await this.#measure(line, true, async () => {
      chunks = await this.#client.ask(request, expected);
    });
    return chunks;
  }

  /** Restarts the server without its tables in the page cache, and checks random reads. */
  async readCold(count: number, read: (index: number) => { words: string[]; reply: string }) {
    this.#client.close();
    await this.#server.stop();
    const tables = join(this.#server.options.directory, "tables");
    for (const name of readdirSync(tables))
      await Bun.$`dd if=${join(tables, name)} iflag=nocache count=0 status=none`;
    await this.#server.launch();
    this.#client = await BulkConnection.open(this.#server.port);
    await this.#measure(`${read(0).words[0]} × ${COLD_READS}, cold disk`, false, async () => {
      for (let first = 0; first < COLD_READS; first += PIPELINE) {
        const reads = Array.from({ length: PIPELINE }, (_, at) =>
          read(scattered(first + at, count)),
        );
        const chunks = await this.#client.ask(
          Buffer.concat(reads.map(({ words }) => encodeWords(words))),
          "",
        );
        if (repliesOf(chunks).toString() !== reads.map(({ reply }) => reply).join(""))
          throw new Violation("an element is missing after a restart");
      }
    });
  }

  awaitSpace(keptBytes: number): Promise<void> {
    return this.#measure("until the space is back", false, async () => {
      const deadline = performance.now() + SPACE_DEADLINE_MS;
      while (this.tableBytes > keptBytes + LEFT_BYTES) {
        if (performance.now() > deadline)
          throw new Violation(`tables keep ${this.tableBytes} bytes`);
        await Bun.sleep(100);
      }
    });
  }
}

async function commands(run: Run, { members: all }: AnySizeOptions): Promise<void> {
  const half = all / 2;
  await run.load("SADD a", all, (index) => [member(index)]);
  await run.load("SADD b", half, (index) => [member(2 * index)]);
  await run.load("HSET h", all, (index) => [member(index), `${index}`]);
  await run.load("RPUSH l", all, (index) => [`${scattered(index, all)}`]);
  await run.load("ZADD z", all, (index) => [`${index}`, member(index)]);
  const expected = {
    "HGETALL h": `*${2 * all}`,
    "SMEMBERS a": `*${all}`,
    "LRANGE l 0 -1": `*${all}`,
    "ZRANGE z 0 -1 WITHSCORES": `*${2 * all}`,
    "SUNION a b": `*${all}`,
    "SUNIONSTORE union a b": `:${all}`,
    "SINTERSTORE inter a b": `:${half}`,
    "SDIFFSTORE diff a b": `:${half}`,
    "ZUNIONSTORE sum 2 z b": `:${all}`,
    "ZRANGESTORE range z 0 -1": `:${all}`,
    "SORT l": `*${all}`,
    "SORT a ALPHA STORE sorted": `:${all}`,
    "COPY z copy": ":1",
    "RENAME copy renamed": "+OK",
    "MOVE renamed 1": ":1",
    [`LTRIM l ${half} -1`]: "+OK",
    [`ZREMRANGEBYRANK z ${half} -1`]: `:${half}`,
  };
  for (const [line, reply] of Object.entries(expected)) await run.command(line, `${reply}\r\n`);
  const old = Math.floor(all * TRIMMED_SHARE);
  const trim = ["ZREMRANGEBYSCORE", "range", "-inf", `(${old}`];
  await run.repeat(trim.join(" "), 1, () => trim, `:${old}`);
  await run.pipelined("ZREM range", old, (index) => ["ZREM", "range", member(old + index)]);
  const dumped = repliesOf(await run.command("DUMP h", "$"));
  await run.command("RESTORE restored 0", "+OK", dumped.subarray(dumped.indexOf("\n") + 1, -2));
  await run.command("DEL h", ":1");
}

async function members(run: Run, options: AnySizeOptions): Promise<void> {
  const count = 10 * options.members;
  const keys = Array.from({ length: Math.ceil(count / PART_MEMBERS) }, (_, part) => `part:${part}`);
  const wordsOf = (batch: number) => [
    "SADD",
    keys[Math.floor((batch * BATCH) / PART_MEMBERS)]!,
    ...Array.from({ length: BATCH }, (_, at) => member(batch * BATCH + at)),
  ];
  await run.repeat(`SADD to ${keys.length} sets`, count / BATCH, wordsOf, `:${BATCH}`);
  const names = keys.map((key) => Buffer.from(key));
  await run.command("SUNIONSTORE set", `:${count}\r\n`, ...names);
  await run.command("UNLINK", `:${keys.length}`, ...names);
  await run.load("SADD set", count / 50, (index) => [member(count + index)]);
  await run.readCold(count, (index) => ({
    words: ["SISMEMBER", "set", member(index)],
    reply: ":1\r\n",
  }));
  await run.command("SPOP set 100", "*100\r\n");
  await run.command("COPY set copy", ":1");
  await run.command("DEL set", ":1");
  await run.command("PEXPIRE copy 100", ":1");
  await run.awaitSpace(0);
}

async function gigabytes(run: Run, { listBytes }: AnySizeOptions): Promise<void> {
  const batches = Math.ceil(listBytes / ITEM_BYTES / BATCH);
  const item = (index: number): string => `${index}`.padEnd(ITEM_BYTES, ".");
  await run.load("RPUSH list", batches * BATCH, (index) => [item(index)]);
  await run.readCold(batches * BATCH, (index) => ({
    words: ["LINDEX", "list", `${index}`],
    reply: `$${ITEM_BYTES}\r\n${item(index)}\r\n`,
  }));
  const { tableBytes } = run;
  await run.repeat(
    "LTRIM: half of it, 1000 at a time",
    batches >> 1,
    () => ["LTRIM", "list", `${BATCH}`, "-1"],
    "+OK",
  );
  await run.awaitSpace(0.65 * tableBytes);
  await run.command("SET list short", "+OK");
  await run.awaitSpace(0);
}

const PARTS = { commands, members, gigabytes };

function printRows(part: string, rows: readonly Row[], peer: readonly Row[] | undefined): void {
  const head = ["", "s", "CPU s", "other's wait ms", "RSS MiB", "tables MiB"];
  const cells = rows.map((row, index) => [
    row.what,
    ...[row.seconds, row.cpuSeconds].map((value) => value.toFixed(2)),
    ...[row.waitMs, row.rssBytes / MIB, row.tableBytes / MIB].map((value) => value.toFixed(0)),
    ...(peer === undefined
      ? []
      : [peer[index]!.seconds.toFixed(2), peer[index]!.waitMs.toFixed(0)]),
  ]);
  printTable(part, peer === undefined ? head : [...head, "peer s", "peer's wait ms"], cells);
}

function budgetsOf(rows: readonly Row[], maxmemory: string): BudgetCheck[] {
  const waitMs = Math.max(...rows.filter((row) => row.isCommand).map((row) => row.waitMs));
  const rssBytes = Math.max(...rows.map((row) => row.rssBytes));
  return [
    {
      what: "longest wait beside a command",
      measured: waitMs,
      relation: "<=",
      budget: WAIT_MS_MAX,
      unit: "ms",
    },
    {
      what: "peak RSS",
      measured: rssBytes / MIB,
      relation: "<=",
      budget: sizeBytes(maxmemory) / MIB,
      unit: "MiB",
    },
  ];
}

/** Runs the parts, prints and saves their figures. Returns how many budgets were missed. */
async function anySize(options: AnySizeOptions): Promise<number> {
  const workspace = await Workspace.open(options);
  const measure = async (part: keyof typeof PARTS, kind: ServerKind): Promise<Row[]> => {
    const server = await workspace.start(kind, { fsync: "everysec", maxmemory: options.maxmemory });
    const run = new Run(server, await BulkConnection.open(server.port));
    await PARTS[part](run, {
      ...options,
      members: Math.ceil(options.members / (2 * BATCH)) * 2 * BATCH,
    });
    await server.kill();
    return run.rows;
  };
  const results = [];
  for (const part of ANY_SIZE_PARTS.filter((each) => options.parts.includes(each))) {
    const kind = part === "commands" ? peerKind(options.peer) : undefined;
    const rows = await measure(part, targetKind(options.target));
    const peer = kind && (await measure(part, kind));
    printRows(part, rows, peer);
    results.push({ part, rows, peer });
  }
  workspace.close();
  const budgets = budgetsOf(
    results.flatMap(({ rows }) => rows),
    options.maxmemory,
  );
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  const record = {
    benchmark: "any-size",
    busyCoresBefore,
    settings: { ...options },
    budgets,
    results,
  };
  console.log(
    `\nsaved ${await saveResults(record, { path: options.out, isLocal: options.isLocal })}`,
  );
  return missed;
}

const ANY_SIZES = {
  full: { members: 1_000_000, listBytes: "5gb" },
  quick: { members: 200_000, listBytes: "500mb" },
  smoke: { members: 2000, listBytes: "2mb" },
};

interface AnySizeFlags extends CommonFlags {
  only: string[];
  members?: number;
  listBytes?: string;
}

export const anySizeCommand = benchmarkCommand("any-size")
  .description("very large collections: how long they hold up another client, memory, disk space")
  .option("--only <parts>", `of ${ANY_SIZE_PARTS.join(",")}`, words(ANY_SIZE_PARTS), [
    ...ANY_SIZE_PARTS,
  ])
  .option("--members <n>", "members for the commands; the largest set has ten times as many", count)
  .option("--list-bytes <size>", "size of the largest list")
  .action(
    exitAfter((flags: AnySizeFlags) => {
      const size = ANY_SIZES[sizeOf(flags)];
      return anySize({
        ...commonOptions(flags),
        parts: flags.only,
        members: flags.members ?? size.members,
        listBytes: sizeBytes(flags.listBytes ?? size.listBytes),
      });
    }),
  );
