/**
 * The gains and costs of compression and name blocks. A cold GET finds its block in the page cache, but not in dkv's own.
 * Commands are compared by the server's CPU time, in the best of several rounds.
 */

import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { Redis } from "ioredis";
import { command, encodeCommand, info, pipeline } from "../client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  exitAfter,
  sizeOf,
  words,
} from "../command.ts";
import {
  checkoutKind,
  peerKind,
  type ServerKind,
  type ServerProcess,
  SetupError,
  targetKind,
  Workspace,
} from "../harness.ts";
import { matchingFileBytes } from "../process-stats.ts";
import { atMost, type BudgetCheck, printBudgets, printTable, saveResults } from "../report.ts";

const SCALES = { smoke: 0.1, quick: 1, full: 4 };
const ROUNDS = 5;
/** Longer than a server waits before it tidies up. */
const REST_MS = 4000;
const WORDS = "red blue shirt shoe cable lamp paid open sent north south".split(" ");

type Role = "dkv" | "before" | "peer";
type Figures = Partial<Record<Role, number>>;
type Flags = CommonFlags & { before?: string; parts?: string[] };

const word = () => WORDS[randomInt(WORDS.length)];

/** Returns about 2 KB of JSON. */
function order(): string {
  const lines = Array.from({ length: randomInt(14, 22) }, () => ({
    article: randomInt(99_999),
    description: `${word()} ${word()} ${word()}`,
    quantity: randomInt(9),
    currency: "EUR",
    unit_price: randomInt(9999),
    status: word(),
  }));
  return JSON.stringify(lines);
}

async function cpuOf(server: ServerProcess, work: () => Promise<unknown>): Promise<number> {
  const start = server.cpuSeconds();
  await work();
  return server.cpuSeconds() - start;
}

const diskBytes = ({ options }: ServerProcess) =>
  matchingFileBytes(options.directory, /\.(table|rdb)$/);
const readChars = ({ pid }: ServerProcess) =>
  Number(/rchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, "utf8"))![1]);

class TablesRun {
  readonly results: Record<string, Figures> = {};
  readonly budgets: BudgetCheck[] = [];
  readonly #workspace: Workspace;
  readonly #flags: Flags;
  readonly #scale: number;
  readonly #kinds: Record<Role, ServerKind | undefined>;
  readonly #servers = new Map<Role, ServerProcess>();

  constructor(workspace: Workspace, flags: Flags) {
    this.#workspace = workspace;
    this.#flags = flags;
    this.#scale = SCALES[sizeOf(flags)];
    const before = flags.before === undefined ? undefined : checkoutKind("before", flags.before);
    this.#kinds = { dkv: targetKind(flags.target), before, peer: peerKind(flags.peer) };
  }

  async json(): Promise<void> {
    const keyCount = 150_000 * this.#scale;
    const orders = Array.from({ length: 5000 }, order);
    await this.#start(["dkv", "before", "peer"]);
    await this.#load("JSON", keyCount, (index) => orders[index % orders.length]!);
    const peer = this.#servers.get("peer");
    if (peer !== undefined) await command(peer.port, "SAVE");
    await this.#measure("JSON: MiB on disk", 1, async (server) => diskBytes(server) / 2 ** 20);
    this.#compare("JSON: MiB on disk", "peer", 1.2);
    await this.#coldGets("JSON", keyCount, 1 / 0.8);
  }

  async random(): Promise<void> {
    const keyCount = 300_000 * this.#scale;
    const values = Array.from({ length: 10_000 }, () => randomBytes(1000));
    await this.#start(["dkv", "before"]);
    await this.#load("random", keyCount, (index) => values[index % values.length]!);
    this.#compare("random: SET and merges, µs", "before", 1 / 0.95);
    await this.#coldGets("random", keyCount, 1 / 0.95);
    const what = "random: share that SCAN MATCH reads";
    await this.#measure(what, 1, async (server) => {
      await server.stop();
      await server.launch();
      const client = new Redis(server.port);
      const start = readChars(server);
      await client.scanStream({ match: "*:flag:*", count: 1000 }).toArray();
      client.disconnect();
      return (readChars(server) - start) / diskBytes(server);
    });
    this.budgets.push(atMost(what, this.results[what]!.dkv!, 0.1));
  }

  async keys(): Promise<void> {
    await this.#start(["dkv", "peer"]);
    await this.#load("short", 1_000_000 * Math.min(1, this.#scale), String);
    for (const pattern of ["key:1234*", "*:flag:*", "*"]) {
      const what = `short: KEYS ${pattern}, ms`;
      await this.#measure(
        what,
        ROUNDS,
        async (server) => 1000 * (await cpuOf(server, () => listKeys(server, pattern))),
      );
      this.#compare(what, "peer", 2);
    }
  }

  async #start(roles: readonly Role[]): Promise<void> {
    for (const server of this.#servers.values()) await server.kill();
    this.#servers.clear();
    for (const role of roles) {
      const kind = this.#kinds[role];
      if (kind === undefined) continue;
      const server = await this.#workspace.start(kind, {
        fsync: "everysec",
        maxmemory: this.#flags.maxmemory,
      });
      if (role === "peer") await command(server.port, "CONFIG", "SET", "appendonly", "no");
      this.#servers.set(role, server);
    }
  }

  #load(
    data: string,
    keyCount: number,
    valueAt: (index: number) => string | Buffer,
  ): Promise<void> {
    return this.#measure(`${data}: SET and merges, µs`, 1, async (server) => {
      const seconds = await cpuOf(server, async () => {
        await pipeline(server.port, keyCount, (index) =>
          encodeCommand(["SET", `key:${index}`, valueAt(index)]),
        );
        if (server !== this.#servers.get("peer")) await rest(server);
      });
      return (1e6 * seconds) / keyCount;
    });
  }

  async #coldGets(data: string, keyCount: number, ratioMax: number): Promise<void> {
    const what = `${data}: cold GET, µs`;
    const gets = Array.from({ length: keyCount }, () =>
      encodeCommand(["GET", `key:${randomInt(keyCount)}`]),
    );
    await this.#measure(
      what,
      ROUNDS,
      async (server) =>
        (1e6 *
          (await cpuOf(server, () => pipeline(server.port, keyCount, (index) => gets[index]!)))) /
        keyCount,
    );
    this.#compare(what, "before", ratioMax);
  }

  /** The servers take turns. The lowest figure of each counts. */
  async #measure(
    what: string,
    rounds: number,
    figureOf: (server: ServerProcess) => Promise<number>,
  ): Promise<void> {
    const figures: Figures = {};
    for (let round = 0; round < rounds; round++)
      for (const [role, server] of this.#servers)
        figures[role] = Math.min(await figureOf(server), figures[role] ?? Number.POSITIVE_INFINITY);
    this.results[what] = figures;
  }

  #compare(what: string, other: Role, ratioMax: number): void {
    const figures = this.results[what]!;
    this.budgets.push(
      atMost(`${what}: dkv / ${other}`, figures.dkv! / (figures[other] ?? Number.NaN), ratioMax),
    );
  }
}

/** Sends KEYS, and drops its reply unparsed. */
async function listKeys({ port }: ServerProcess, pattern: string): Promise<void> {
  const socket = connect(port, "127.0.0.1");
  const closed = once(socket, "close");
  socket.write(`KEYS ${pattern}\r\nQUIT\r\n`);
  const [first] = await once(socket, "data");
  if (!`${first}`.startsWith("*")) throw new SetupError(`KEYS has failed: ${first}`);
  await closed;
}

/** Waits until the tables of dkv stay as they are. */
async function rest(server: ServerProcess): Promise<void> {
  let last = "";
  for (let looks = 0; looks < 100; looks++) {
    const now = `${diskBytes(server)} ${(await info(server.port, "engine")).get("table_bytes")}`;
    if (now === last) return;
    last = now;
    await Bun.sleep(REST_MS);
  }
  throw new SetupError(`${server.name} does not come to rest; see its log with --keep`);
}

const PARTS = ["json", "random", "keys"] as const;

async function tables(flags: Flags): Promise<number> {
  const options = commonOptions(flags);
  const workspace = await Workspace.open(options);
  const run = new TablesRun(workspace, flags);
  for (const part of PARTS) if (flags.parts?.includes(part) ?? true) await run[part]();
  const { results, budgets } = run;
  const roles = ["dkv", "before", "peer"] as const;
  const rows = Object.entries(results).map(([what, figures]) => [
    what,
    ...roles.map((role) => figures[role]?.toFixed(2) ?? "-"),
  ]);
  printTable("Tables; times are the server's CPU", ["", ...roles], rows);
  const missed = printBudgets(budgets);
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "tables", busyCoresBefore, settings: { ...options }, budgets, results },
    { path: options.out, isLocal: options.isLocal },
  );
  return missed;
}

export const tablesCommand = benchmarkCommand("tables", { maxmemory: "192mb" })
  .description("compression and searches for names: size on disk, cold GET, SCAN MATCH, KEYS")
  .option("--before <checkout>", "measure dkv of this checkout too")
  .option("--parts <names>", PARTS.join(","), words(PARTS))
  .action(exitAfter(tables));
