/**
 * A base and a restore of random values, each beside a plain copy of the data directory that is synced; then an hour's writes of
 * JSON. `backup-rate` is off, or it would be what is measured. The page cache is not emptied.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { command, encodeCommand, pipeline } from "../client.ts";
import { sizeBytes } from "../command.ts";
import {
  Progress,
  ServerProcess,
  SetupError,
  targetKind,
  Violation,
  type Workspace,
} from "../harness.ts";
import { runLoad } from "../load/load-process.ts";
import { matchingFileBytes, peakResidentBytes } from "../process-stats.ts";
import { atMost, type BudgetCheck, mebibytes, printTable } from "../report.ts";
import {
  archivingKind,
  type BackupOptions,
  keyFlags,
  type RepositoryPlace,
  repositoryIn,
} from "./archiving-server.ts";

/** Long values fill the store quickly. */
const VALUE_BYTES = 4096;
const COPY_BYTES = 8 << 20;
const WAIT_MS_MAX = 1_800_000;
const QUIET_WINDOW_MS = 1000;
const LOG_POLL_MS = 20;
const HOUR_SECONDS = 3600;
/** A base reads a table twice: for its name, and to compress, encrypt and send it. */
const TIME_RATIO_MAX = 5;
const INCREMENT_RATIO_MAX = 1.25;
const ALL_FILES = /./;
const MAIN = join(import.meta.dir, "../../src/main.ts");

async function secondsOf(work: () => unknown): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}

/** Copies by read and write, since some file systems only link the blocks for cp. */
function copySynced(from: string, to: string): void {
  const piece = Buffer.allocUnsafe(COPY_BYTES);
  fs.mkdirSync(to);
  const entries = fs.readdirSync(from, { recursive: true, withFileTypes: true });
  for (const [at, entry] of entries.filter((each) => each.isFile()).entries()) {
    const source = fs.openSync(join(entry.parentPath, entry.name), "r");
    const target = fs.openSync(join(to, `${at}`), "w");
    for (let count = fs.readSync(source, piece); count > 0; count = fs.readSync(source, piece))
      fs.writeFileSync(target, piece.subarray(0, count));
    fs.fsyncSync(target);
    for (const descriptor of [source, target]) fs.closeSync(descriptor);
  }
}

/** Returns a stopped server that has the data. */
async function fill(workspace: Workspace, keys: number, options: BackupOptions) {
  const { maxmemory } = options;
  const progress = new Progress();
  const kind = targetKind(options.target);
  const server = await workspace.start(kind, { fsync: "everysec", maxmemory });
  await runLoad(
    {
      ...{ port: server.port, connections: 4, pipeline: 16, keyPrefix: "key:" },
      ...{ valueBytes: VALUE_BYTES, checksStamps: true, waitReplicas: 0, seconds: undefined },
      workload: { kind: "fill", keys, seed: 1 },
    },
    ({ operations }) => progress.show(`filling: ${operations} of ${keys} keys`),
  );
  progress.show("waiting for merges", true);
  await server.settle(WAIT_MS_MAX, QUIET_WINDOW_MS);
  await server.stop();
  progress.done();
  Bun.spawnSync(["sync"]);
  return server;
}

/** Restores into a new server, until that answers. */
async function restore(
  workspace: Workspace,
  repository: RepositoryPlace,
  keys: number,
  options: BackupOptions,
) {
  const directory = join(workspace.root, "restored");
  const words = [
    "restore",
    repository.path,
    "--dir",
    directory,
    ...keyFlags("--key-file", repository),
  ];
  const startMs = performance.now();
  const tool = Bun.spawn([process.execPath, MAIN, ...words], { stdout: "ignore", stderr: "pipe" });
  const errors = await new Response(tool.stderr).text();
  if ((await tool.exited) !== 0) throw new SetupError(`the restore has failed: ${errors}`);
  const plain = targetKind(options.target);
  const server = await workspace.start(
    { ...plain, commandLine: (launch) => plain.commandLine({ ...launch, directory }) },
    { fsync: "everysec", maxmemory: options.maxmemory },
    WAIT_MS_MAX,
  );
  const seconds = (performance.now() - startMs) / 1000;
  const { cpuTime, maxRSS } = tool.resourceUsage()!;
  const cpuSeconds = Number(cpuTime.total) / 1e6 + server.cpuSeconds();
  const count = Number(await command(server.port, "DBSIZE"));
  if (count !== keys) throw new Violation(`the restored server has ${count} of ${keys} keys`);
  await server.kill();
  fs.rmSync(directory, { recursive: true });
  return { seconds, cpuSeconds, peakBytes: maxRSS };
}

function encodeOrder(index: number): Buffer {
  const mixed = Math.imul(index, 0x9e3779b1) >>> 0;
  const order = {
    id: index,
    customer: `customer-${mixed % 100_000}`,
    state: ["open", "paid", "shipped"][mixed % 3],
    cents: mixed % 50_000,
    token: mixed.toString(36),
  };
  return encodeCommand(["SET", `order:${mixed % 1_000_000}`, JSON.stringify(order)]);
}

/** Holds each file of the log open from its first sight on, so that it can be read after the server has removed it. */
class SeenLog {
  readonly #folder: string;
  readonly #descriptors = new Map<string, number>();
  readonly #timer = setInterval(() => this.#look(), LOG_POLL_MS);

  constructor(directory: string) {
    this.#folder = join(directory, "wal");
  }

  /** Returns the size of all files seen, each compressed by zstd at level 1. */
  compressedBytes(): number {
    this.#look();
    const numbers = [...this.#descriptors.keys()].map((name) => Number.parseInt(name, 10));
    if (Math.max(...numbers) - Math.min(...numbers) >= numbers.length)
      throw new SetupError("a file of the log was removed before it was seen: run it again");
    let sum = 0;
    for (const descriptor of this.#descriptors.values()) {
      const bytes = Buffer.allocUnsafe(fs.fstatSync(descriptor).size);
      fs.readSync(descriptor, bytes, 0, bytes.length, 0);
      sum += Bun.zstdCompressSync(bytes, { level: 1 }).length;
    }
    return sum;
  }

  close(): void {
    clearInterval(this.#timer);
    for (const descriptor of this.#descriptors.values()) fs.closeSync(descriptor);
  }

  #look(): void {
    for (const name of fs.readdirSync(this.#folder)) {
      if (!name.endsWith(".log") || this.#descriptors.has(name)) continue;
      try {
        this.#descriptors.set(name, fs.openSync(join(this.#folder, name), "r"));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      }
    }
  }
}

/** The writes of an hour are sent as fast as the server takes them. */
async function measureIncrement(server: ServerProcess, repository: string, writes: number) {
  const log = new SeenLog(server.options.directory);
  const read = async () => ({
    repositoryBytes: matchingFileBytes(repository, ALL_FILES),
    logBytes: await server.logBytes(),
    compressedBytes: log.compressedBytes(),
  });
  try {
    const before = await read();
    await pipeline(server.port, writes, encodeOrder);
    await command(server.port, "SAVE");
    const after = await read();
    const growth = (name: keyof typeof before) => after[name] - before[name];
    const names = ["logBytes", "compressedBytes", "repositoryBytes"] as const;
    printTable(
      `An hour's writes: ${writes} SETs of JSON`,
      ["log", "log with zstd -1", "growth of the repository"],
      [names.map((name) => mebibytes(growth(name)))],
    );
    const ratio = growth("repositoryBytes") / growth("compressedBytes");
    return { writes, ratio, ...Object.fromEntries(names.map((name) => [name, growth(name)])) };
  } finally {
    log.close();
  }
}

/** Prints its tables, and adds to `budgets`. */
export async function measureSize(
  workspace: Workspace,
  options: BackupOptions,
  budgets: BudgetCheck[],
) {
  const keys = Math.ceil(options.dataBytes / VALUE_BYTES);
  const filled = await fill(workspace, keys, options);
  const { directory } = filled.options;
  const dataBytes = matchingFileBytes(directory, ALL_FILES);
  const copy = join(workspace.root, "copy");
  const copySeconds = await secondsOf(() => copySynced(directory, copy));
  fs.rmSync(copy, { recursive: true });

  const repository = repositoryIn(workspace, "repository", options.isEncrypted);
  const kind = archivingKind(filled.kind, repository, "--backup-rate", "0");
  const server = new ServerProcess(kind, filled.options);
  process.on("exit", () => void server.kill());
  // The base begins with the start, so the start counts.
  const baseSeconds = await secondsOf(async () => {
    await server.launch(WAIT_MS_MAX);
    await command(server.port, "SAVE");
  });
  const peakBytes = peakResidentBytes(server.pid);
  const base = { seconds: baseSeconds, cpuSeconds: server.cpuSeconds(), peakBytes };
  let size: object | undefined;
  if (options.only.includes("size")) {
    const repositoryBytes = matchingFileBytes(repository.path, ALL_FILES);
    const steps = { base, restore: await restore(workspace, repository, keys, options) };
    size = { dataBytes, repositoryBytes, copySeconds, ...steps };
    const rows = Object.entries(steps).map(([name, { seconds, cpuSeconds, peakBytes }]) => {
      budgets.push(atMost(`${name}: time over a copy's`, seconds / copySeconds, TIME_RATIO_MAX));
      return [name, seconds.toFixed(1), cpuSeconds.toFixed(1), mebibytes(peakBytes)];
    });
    printTable(
      `${mebibytes(dataBytes)} of data, ${mebibytes(repositoryBytes)} in the repository; both with the server's start`,
      ["step", "seconds", "CPU seconds", "peak memory"],
      [["plain copy", copySeconds.toFixed(1), "-", "-"], ...rows],
    );
    budgets.push(
      atMost("first base: memory over maxmemory", peakBytes / sizeBytes(options.maxmemory), 1),
    );
  }
  const writes = options.writesPerSecond * HOUR_SECONDS;
  const increment = options.only.includes("increment")
    ? await measureIncrement(server, repository.path, writes)
    : undefined;
  if (increment !== undefined)
    budgets.push(atMost("increment over the compressed log", increment.ratio, INCREMENT_RATIO_MAX));
  await server.kill();
  return { size, increment };
}
