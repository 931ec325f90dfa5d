/**
 * The time from a start beside `dump.rdb` until the first answer, and the memory on the way, against redis-server's own start.
 * The benchmark writes the file itself, as Redis 7.0 does.
 */

import { closeSync, linkSync, openSync, rmSync, statSync, writeSync } from "node:fs";
import { join } from "node:path";
import { type Crc64, checksumBytes, crc64 } from "../src/rdb/crc64.ts";
import { ListpackWriter } from "../src/rdb/listpack.ts";
import { RdbOpcode, RdbType } from "../src/rdb/rdb-reader.ts";
import { RdbWriter } from "../src/rdb/rdb-writer.ts";
import { command } from "./client.ts";
import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeBytes,
  sizeOf,
  words,
} from "./command.ts";
import {
  type ContenderOptions,
  peerKinds,
  type ServerKind,
  SetupError,
  targetKind,
  Violation,
  Workspace,
} from "./harness.ts";
import { peakResidentBytes } from "./process-stats.ts";
import {
  atMost,
  type BudgetCheck,
  mebibytes,
  printBudgets,
  printTable,
  saveResults,
} from "./report.ts";

const IMPORT_PARTS = ["strings", "compressed", "small-hashes", "one-hash"] as const;
type ImportPart = (typeof IMPORT_PARTS)[number];

const VALUE_BYTES = 100;
const SMALL_HASH_FIELDS = 10;
const WRITTEN_BYTES = 1 << 20;
const TIME_RATIO_MAX = 2;
const START_MS_MAX = 3_600_000;
const POLL_MS = 10;

interface ImportOptions extends Omit<ContenderOptions, "rounds" | "seconds"> {
  keys: number;
  /** The size of `one-hash`, in multiples of maxmemory. */
  hashFactor: number;
  parts: readonly ImportPart[];
}

/** A file's items. */
interface Data {
  readonly keys: number;
  /** The number of calls of write(), and the command that has to answer with it. */
  readonly count: number;
  readonly counter: readonly string[];
  write(writer: RdbWriter, index: number): void;
}

const NOISE = crypto.getRandomValues(Buffer.alloc(65_536));
const textOf = (text: string): Buffer => Buffer.from(text, "latin1");

function writeNoise(writer: RdbWriter, index: number): void {
  const from = (index * 61) % (NOISE.length - VALUE_BYTES);
  writer.text(NOISE, from, from + VALUE_BYTES);
}

/** Writes what DEBUG POPULATE makes: a short text and zeros, compressed. */
function writePadded(writer: RdbWriter, index: number): void {
  const start = textOf(`value:${index}\0`);
  const repeated = VALUE_BYTES - start.length - 9;
  writer.raw(Buffer.of(0xc3, start.length + 4, 0x40, VALUE_BYTES, start.length - 1));
  writer.raw(start);
  writer.raw(Buffer.of(0xe0, repeated, 0));
}

function writeSmallHash(writer: RdbWriter, index: number): void {
  const listpack = new ListpackWriter();
  for (let field = 0; field < SMALL_HASH_FIELDS; field++) {
    listpack.add(textOf(`field${field}`));
    listpack.add(textOf(`v${index}`));
  }
  writer.text(listpack.finish());
}

function dataOf(part: ImportPart, { keys, hashFactor, maxmemory }: ImportOptions): Data {
  const each = (type: number, count: number, writeValue: Data["write"]): Data => ({
    keys: count,
    count,
    counter: ["DBSIZE"],
    write: (writer, index) => {
      writer.byte(type);
      writer.text(textOf(`key:${index}`));
      writeValue(writer, index);
    },
  });
  if (part === "strings") return each(RdbType.STRING, keys, writeNoise);
  if (part === "compressed") return each(RdbType.STRING, keys, writePadded);
  if (part === "small-hashes")
    return each(RdbType.HASH_LISTPACK, Math.ceil(keys / SMALL_HASH_FIELDS), writeSmallHash);
  const count = Math.ceil((hashFactor * sizeBytes(maxmemory)) / VALUE_BYTES);
  const write = (writer: RdbWriter, index: number): void => {
    if (index === 0) {
      writer.byte(RdbType.HASH);
      writer.text(textOf("hash"));
      writer.length(count);
    }
    writer.text(textOf(`field:${index}`));
    writeNoise(writer, index);
  };
  return { keys: 1, count, counter: ["HLEN", "hash"], write };
}

function writeFile(path: string, { keys, count, write }: Data): void {
  const descriptor = openSync(path, "w");
  const writer = new RdbWriter(RdbOpcode.DATABASE, Infinity);
  let crc: Crc64 | undefined;
  const put = (bytes: Buffer): void => {
    crc = crc64(bytes, crc);
    writeSync(descriptor, bytes);
  };
  put(textOf("REDIS0010"));
  writer.length(0);
  // With the sizes Redis need not grow its table.
  writer.byte(RdbOpcode.SIZES);
  writer.length(keys);
  writer.length(0);
  for (let index = 0; index < count; index++) {
    write(writer, index);
    if (writer.byteLength >= WRITTEN_BYTES) put(writer.take());
  }
  writer.byte(RdbOpcode.END);
  put(writer.take());
  put(checksumBytes(crc!));
  closeSync(descriptor);
}

async function measure(
  workspace: Workspace,
  kind: ServerKind,
  path: string,
  data: Data,
  maxmemory: string,
) {
  let startedAt = 0;
  const beside: ServerKind = {
    ...kind,
    commandLine: (launch) => {
      linkSync(path, join(launch.directory, "dump.rdb"));
      startedAt = performance.now();
      // With `appendonly yes` Redis would not read the file.
      return [...kind.commandLine(launch), "--appendonly", "no"];
    },
  };
  const server = await workspace.start(beside, { fsync: "everysec", maxmemory }, START_MS_MAX);
  const isLoading = () =>
    command(server.port, "EXISTS", "key:0").then(
      () => false,
      () => true,
    );
  while (await isLoading()) {
    if (!server.isRunning)
      throw new SetupError(`${kind.name} has ended: run with --keep, and read its log`);
    await Bun.sleep(POLL_MS);
  }
  const seconds = (performance.now() - startedAt) / 1000;
  const [cpuSeconds, peakBytes] = [server.cpuSeconds(), peakResidentBytes(server.pid)];
  const count = Number(await command(server.port, ...data.counter));
  if (count !== data.count) throw new Violation(`${kind.name} has ${count} of ${data.count}`);
  await server.kill();
  rmSync(server.options.directory, { recursive: true });
  return { server: kind.name, seconds, cpuSeconds, peakBytes };
}

/** Returns the number of missed budgets. */
async function importing(options: ImportOptions): Promise<number> {
  const { maxmemory } = options;
  const workspace = await Workspace.open(options);
  const path = join(workspace.root, "dump.rdb");
  const results = [];
  const budgets: BudgetCheck[] = [];
  for (const part of options.parts) {
    const data = dataOf(part, options);
    writeFile(path, data);
    const fileBytes = statSync(path).size;
    const own = await measure(workspace, targetKind(options.target), path, data, maxmemory);
    results.push({ part, fileBytes, ...own });
    budgets.push(atMost(`${part}: memory over maxmemory`, own.peakBytes / sizeBytes(maxmemory), 1));
    // Redis would need the memory for the whole hash.
    for (const peer of part === "one-hash" ? [] : peerKinds(options.peer)) {
      const other = await measure(workspace, peer, path, data, maxmemory);
      results.push({ part, fileBytes, ...other });
      const ratio = own.seconds / other.seconds;
      if (part !== "small-hashes")
        budgets.push(atMost(`${part}: time over ${peer.name}'s`, ratio, TIME_RATIO_MAX));
    }
    rmSync(path);
  }
  printTable(
    "A start beside dump.rdb",
    ["data", "file", "server", "seconds", "CPU seconds", "peak memory"],
    results.map((row) => [
      ...[row.part, mebibytes(row.fileBytes), row.server],
      ...[row.seconds.toFixed(1), row.cpuSeconds.toFixed(1), mebibytes(row.peakBytes)],
    ]),
  );
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "import", busyCoresBefore, settings: { ...options }, budgets, results },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const IMPORT_SIZES = {
  full: { keys: 10_000_000, hashFactor: 4 },
  quick: { keys: 1_000_000, hashFactor: 0.25 },
  smoke: { keys: 5000, hashFactor: 0.002 },
};

interface ImportFlags extends CommonFlags {
  keys?: number;
  hashFactor?: number;
  only: ImportOptions["parts"];
}

export const importCommand = benchmarkCommand("import")
  .description("time and memory of a start beside dump.rdb, against redis-server's own start")
  .option("--only <parts>", `of ${IMPORT_PARTS.join(",")}`, words(IMPORT_PARTS), [...IMPORT_PARTS])
  .option("--keys <n>", "number of strings of 100 bytes; a tenth as many small hashes", count)
  .option("--hash-factor <n>", "size of one-hash, in multiples of maxmemory", count)
  .action(
    exitAfter((flags: ImportFlags) => {
      const size = IMPORT_SIZES[sizeOf(flags)];
      return importing({
        ...commonOptions(flags),
        keys: flags.keys ?? size.keys,
        hashFactor: flags.hashFactor ?? size.hashFactor,
        parts: flags.only,
      });
    }),
  );
