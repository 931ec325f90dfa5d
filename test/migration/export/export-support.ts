/** What the tests of exports share: the command within the test's process, and servers that start beside its files. */
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runExport } from "../../../src/app/directory/export-command.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { SystemProcessMemory } from "../../../src/base/memory/process-memory.ts";
import { MemberFile } from "../../../src/cluster/start/member-file.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { DkvProcess } from "../../support/dkv-process.ts";
import { runCommand } from "../../support/managed-dkv.ts";
import type { ReplyValue } from "../../support/raw-connection.ts";
import { type ServerProcess, startServer } from "../../support/server-process.ts";

export const LATER = "4000000000000";

/** Sends requests whose words have no spaces. */
export const run = (port: number, ...lines: string[]): Promise<ReplyValue[]> =>
  askAll(
    port,
    lines.map((line) => line.split(" ")),
  );

export async function exportHere(
  argv: readonly string[],
  signal = new AbortController().signal,
  clock = new SystemClock(),
) {
  const output: Buffer[] = [];
  let errors = "";
  const status = await runExport(argv, {
    fileSystem: new DiskFileSystem(),
    clock,
    processMemory: new SystemProcessMemory(),
    command: "dkv",
    variables: {},
    zone: "UTC",
    randomBytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
    signal,
    stdout: {
      write(bytes, done) {
        output.push(Buffer.from(bytes));
        done?.();
      },
    },
    stderr: {
      write(text) {
        errors += text;
      },
    },
  });
  return { status, errors, output: Buffer.concat(output) };
}

/** The option with which one node's directory is exported, whatever other nodes have. */
export const ownSetOf = (directory: string): string[] => [
  "--set",
  MemberFile.open(new DiskFileSystem(), directory)!.state.setId,
];

/** The name and a checksum of each file below a directory. */
export function fingerprintOf(directory: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .map((entry) => {
      const path = join(entry.parentPath, entry.name);
      return entry.isFile() ? `${path} ${Bun.hash(readFileSync(path))}` : path;
    })
    .sort();
}

/** A temporary directory, and the servers that a test starts. */
export class ExportScene {
  readonly root = mkdtempSync(join(tmpdir(), "dkv-export-"));
  readonly #stops: (() => Promise<void>)[] = [];

  path(name: string): string {
    return join(this.root, name);
  }

  async dkv(name: string, ...flags: string[]): Promise<DkvProcess> {
    const server = await DkvProcess.start({ directory: this.path(name), arguments: flags });
    this.#stops.push(() => server.kill());
    return server;
  }

  /** Starts Redis or Valkey with a copy of the file `name`, if one is given. Resolves when it has loaded that. */
  async redis(program: string, name?: string, ...flags: string[]): Promise<ServerProcess> {
    const isAof = name?.endsWith(".aof") === true;
    const server = await startServer((port, directory) => {
      const copy = join(directory, isAof ? "appendonly.aof" : "dump.rdb");
      if (name !== undefined) copyFileSync(this.path(name), copy);
      const settings = ["--save", "", "--appendonly", isAof ? "yes" : "no"];
      const strict = ["--sanitize-dump-payload", "yes"];
      return [program, "--port", `${port}`, "--dir", directory, ...settings, ...strict, ...flags];
    });
    this.#stops.push(server.stop);
    await until(`${program} has loaded ${name}`, async () => {
      const [reply] = await run(server.port, "PING");
      return reply !== undefined && !`${reply}`.startsWith("-LOADING");
    });
    return server;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#stops.splice(0).map((stop) => stop()));
    rmSync(this.root, { recursive: true, force: true });
  }
}

const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

/** Requests that make each type in a small and in a large form, in three databases. */
export const SAMPLE_DATA: readonly (readonly string[])[] = [
  ["SET", "string", "\x00\r\n\xff", "PXAT", LATER],
  ["MSET", "number", "-17", "", "", "long", "0123456789".repeat(130_000)],
  ["SETRANGE", "sparse", "300000", "x"],
  ["RPUSH", "list", "a", "1", "x".repeat(70_000)],
  ["RPUSH", "long-list", ...numbers(5000).map((at) => `element ${at}`)],
  ["SADD", "integers", "1", "2", "-3"],
  ["SADD", "long-set", ...numbers(5000).map((at) => `m${at}`)],
  ["HSET", "hash", "f", "v", "g", "x".repeat(5000)],
  ["HSET", "long-hash", ...numbers(5000).flatMap((at) => [`f${at}`, `${at}`])],
  ["PEXPIREAT", "long-hash", LATER],
  ["ZADD", "zset", "-inf", "a", "1.5", "b", "inf", "c"],
  ["ZADD", "long-zset", ...numbers(5000).flatMap((at) => [`${at / 4}`, `m${at}`])],
  ...numbers(350).map((at) => [
    "XADD",
    "stream",
    `${at + 1}-0`,
    `f${at % 3}`,
    "v".repeat(at % 200),
  ]),
  ["XDEL", "stream", "300-0"],
  ...["g1", "g2", "g3"].map((group) => ["XGROUP", "CREATE", "stream", group, "0"]),
  ["XREADGROUP", "GROUP", "g1", "c1", "COUNT", "200", "STREAMS", "stream", ">"],
  ["XREADGROUP", "GROUP", "g1", "c2", "COUNT", "20", "STREAMS", "stream", ">"],
  ["XGROUP", "CREATECONSUMER", "stream", "g2", "idle"],
  ["XGROUP", "CREATE", "empty-stream", "g", "$", "MKSTREAM"],
  ["FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('one', function() return 1 end)"],
  ["SELECT", "2"],
  ["SET", "string", "of database 2"],
  ["SELECT", "7"],
  ["SADD", "set", "of database 7"],
  ["SWAPDB", "7", "9"],
];

/** All that a server shows of SAMPLE_DATA, in an order that does not depend on the server. */
export async function sampleView(port: number): Promise<unknown[]> {
  const sorted = await run(port, "KEYS *", "SMEMBERS integers", "SMEMBERS long-set");
  const hashes = (await run(port, "HGETALL hash", "HGETALL long-hash")) as string[][];
  const pending = (await run(port, "XPENDING stream g1 - + 1000"))[0] as ReplyValue[][];
  return [
    ...sorted.map((names) => (names as string[]).toSorted()),
    ...hashes.map((all) =>
      all.flatMap((name, at) => (at % 2 ? [] : `${name}=${all[at + 1]}`)).sort(),
    ),
    pending.map(([id, consumer, , deliveries]) => [id, consumer, deliveries]),
    ...(await run(
      port,
      ...["MGET string number long sparse ", "PEXPIRETIME string", "PEXPIRETIME long-hash"],
      ...["LRANGE list 0 -1", "LRANGE long-list 0 -1", "XRANGE stream - +", "XINFO GROUPS stream"],
      ...["ZRANGE zset 0 -1 WITHSCORES", "ZRANGE long-zset 0 -1 WITHSCORES"],
      ...[
        "XINFO GROUPS empty-stream",
        "FCALL one 0",
        "SELECT 2",
        "GET string",
        "SELECT 7",
        "DBSIZE",
      ],
      ...["SELECT 9", "SMEMBERS set"],
    )),
  ];
}

/** Runs `<cli> --rdb` to its end. */
export const fetchRdb = (cli: string, port: number, file: string, option = "--rdb") =>
  runCommand([cli, "-p", `${port}`, option, file], { msMax: 300_000 });
