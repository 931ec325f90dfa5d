/**
 * What every benchmark shares: fresh directories, server processes under measurement, medians, progress.
 *
 * A server is started from a command line, is ready when it answers PING, and is killed with its directory removed
 * when the benchmark ends, however it ends. Servers' own output goes to `<directory>.log`, shown when one fails to start.
 */

import { existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { LocalProcess } from "../scripts/start/local-process.ts";
import { command, info } from "./client.ts";
import { cpuSeconds, othersCpuSeconds } from "./process-stats.ts";

const START_DEADLINE_MS = 120_000;
const QUIET_WINDOW_MS = 200;
const MACHINE_WINDOW_MS = 500;

/** Options of every benchmark that measures dkv beside a peer. */
export interface ContenderOptions {
  rounds: number;
  seconds: number;
  connections: number;
  maxmemory: string;
  peer: string;
  target: string | undefined;
  portBase: number;
  parent: string | undefined;
  keep: boolean;
  out: string | undefined;
  isLocal: boolean;
}

export type FsyncPolicy = "everysec" | "always";

export interface LaunchOptions {
  port: number;
  directory: string;
  fsync: FsyncPolicy;
  maxmemory: string;
}

/** A kind of server: its name in tables and its command line. */
export interface ServerKind {
  name: string;
  version: string;
  commandLine(options: LaunchOptions): string[];
}

/** The benchmark cannot run as asked; the message says what to do. Printed without a stack. */
export class SetupError extends Error {
  override readonly name = "SetupError";
}

/** What was measured did what it never may. Thrown when all is printed and saved; printed without a stack. */
export class Violation extends Error {
  override readonly name = "Violation";
}

const repositoryRoot = join(import.meta.dir, "..");

/** dkv from this working tree, or the command line given by `--target`, with {port} {dir} {fsync} {maxmemory} filled in. */
export function targetKind(template: string | undefined): ServerKind {
  if (template !== undefined)
    return { name: "target", version: template, commandLine: (o) => fillIn(template, o) };
  // The tests of the benchmarks judge no speed, so they take the program that starts fastest.
  const program = process.env["DKV_TEST_COMPILED"] || process.env["DKV_TEST_PROGRAM"];
  return { ...checkoutKind("dkv", repositoryRoot, program), version: "this working tree" };
}

/** dkv from the checkout in `root`, which has its packages installed; or a `program` that was built there. */
export function checkoutKind(name: string, root: string, program?: string): ServerKind {
  const entry = join(root, "src/main.ts");
  if (!existsSync(entry)) throw new SetupError(`${entry} does not exist; name a checkout of dkv`);
  const git = Bun.which("git")
    ? Bun.spawnSync(["git", "-C", root, "rev-parse", "HEAD"])
    : undefined;
  return {
    name,
    version: git?.success ? git.stdout.toString().trim() : "another checkout",
    commandLine: (o) => [
      ...(program ? [program] : [process.execPath, entry]),
      ...["--port", String(o.port), "--dir", o.directory],
      ...["--bind", "127.0.0.1", "--appendfsync", o.fsync, "--maxmemory", o.maxmemory],
    ],
  };
}

/** dkv from this working tree with `multiplexing-api` set to `api`, which is also its name. */
export function multiplexedKind(api: string): ServerKind {
  const { version, commandLine } = targetKind(undefined);
  return { name: api, version, commandLine: (o) => [...commandLine(o), "--multiplexing-api", api] };
}

export const PEERS_HELP = `Debian's redis-server is enough to run it. The current Redis and Valkey are faster, and conda-forge has both:
  micromamba create -y -p /tmp/redis -c conda-forge redis-server
  micromamba create -y -p /tmp/valkey -c conda-forge valkey-server
  --peer /tmp/redis/bin/redis-server,/tmp/valkey/bin/valkey-server`;

/** The peers of `--peer`: names or paths with commas between them, or "none". */
export function peerKinds(programs: string): ServerKind[] {
  return programs === "none" ? [] : [...new Set(programs.split(","))].map(redisKind);
}

/** The peer of a benchmark that takes only one; undefined for "none". */
export function peerKind(programs: string): ServerKind | undefined {
  const [peer, second] = peerKinds(programs);
  if (second !== undefined) throw new SetupError("this benchmark takes one peer; name only one");
  return peer;
}

/** redis-server, or a descendant with its flags. Its log is on and snapshots are off; all else is at its defaults, log rewriting included. */
function redisKind(program: string): ServerKind {
  if (program === "epoll")
    throw new SetupError("only the benchmark compare takes --peer epoll; name a Redis, or none");
  const executable = Bun.which(program);
  if (executable === null)
    throw new SetupError(`${program} not found; install it or give its path.\n${PEERS_HELP}`);
  const version = Bun.spawnSync([executable, "--version"]).stdout.toString().trim();
  const release = /v=(\d+\.\d+)/.exec(version)?.[1];
  return {
    name: basename(executable).replace(/-server$/, release === undefined ? "" : `-${release}`),
    version,
    commandLine: (o) => [
      ...[executable, "--port", String(o.port), "--dir", o.directory, "--save", ""],
      ...["--bind", "127.0.0.1", "--appendonly", "yes", "--appendfsync", o.fsync],
    ],
  };
}

/** Kvrocks at its defaults, with which it does not sync its log. */
export function kvrocksKind(program: string): ServerKind {
  const executable = Bun.which(program);
  if (executable === null)
    throw new SetupError(
      `${program} not found; install kvrocks from conda-forge, and give its path`,
    );
  return {
    name: "kvrocks",
    version: Bun.spawnSync([executable, "--version"]).stdout.toString().trim(),
    commandLine: (o) => [
      executable,
      "--bind",
      "127.0.0.1",
      "--port",
      `${o.port}`,
      "--dir",
      o.directory,
    ],
  };
}

/** Finds a program on PATH. Throws a SetupError that names the package to install. */
export function requireProgram(name: string, debianPackage: string): string {
  const path = Bun.which(name);
  if (path !== null) return path;
  throw new SetupError(
    `${name} not found on PATH; install it (Debian: apt install ${debianPackage})`,
  );
}

function fillIn(template: string, options: LaunchOptions): string[] {
  const words = template
    .replaceAll("{port}", String(options.port))
    .replaceAll("{dir}", options.directory);
  return words
    .replaceAll("{fsync}", options.fsync)
    .replaceAll("{maxmemory}", options.maxmemory)
    .split(/\s+/)
    .map((word) => (word === '""' ? "" : word));
}

export interface WorkspaceOptions {
  parent: string | undefined;
  portBase: number;
  keep: boolean;
}

/** The temporary root of one run and all servers in it. Owns both: `close` ends the servers and removes the files. */
export class Workspace {
  readonly root: string;
  /** Used by others on this machine when this run began. */
  readonly busyCoresBefore: number;
  readonly #servers: ServerProcess[] = [];
  readonly #keep: boolean;
  #nextPort: number;

  static async open(options: WorkspaceOptions): Promise<Workspace> {
    const before = othersCpuSeconds();
    await Bun.sleep(MACHINE_WINDOW_MS);
    const used = othersCpuSeconds() - before;
    return new Workspace(options, used / (MACHINE_WINDOW_MS / 1000));
  }

  private constructor(options: WorkspaceOptions, busyCoresBefore: number) {
    this.busyCoresBefore = busyCoresBefore;
    const parent = options.parent ?? tmpdir();
    mkdirSync(parent, { recursive: true });
    this.root = mkdtempSync(join(parent, "dkv-bench-"));
    this.#nextPort = options.portBase;
    this.#keep = options.keep;
    process.on("exit", () => this.close());
    for (const signal of ["SIGINT", "SIGTERM"] as const)
      process.on(signal, () => process.exit(130));
  }

  /** Starts a server in a fresh directory and waits until it answers. */
  async start(
    kind: ServerKind,
    settings: Pick<LaunchOptions, "fsync" | "maxmemory">,
    deadlineMs = START_DEADLINE_MS,
  ): Promise<ServerProcess> {
    const port = this.#freePort();
    const directory = join(this.root, `${kind.name}-${settings.fsync}-${port}`);
    mkdirSync(directory);
    const server = new ServerProcess(kind, { ...settings, port, directory });
    this.#servers.push(server);
    await server.launch(deadlineMs);
    return server;
  }

  close(): void {
    for (const server of this.#servers) void server.kill();
    if (!this.#keep) rmSync(this.root, { recursive: true, force: true });
  }

  #freePort(): number {
    for (let attempts = 0; attempts < 100; attempts++) {
      const port = this.#nextPort++;
      try {
        Bun.listen({ hostname: "127.0.0.1", port, socket: { data() {} } }).stop(true);
        return port;
      } catch {
        // Taken by someone else: try the next.
      }
    }
    throw new SetupError("no free port found; choose another range with --port-base");
  }
}

export class ServerProcess extends LocalProcess {
  readonly kind: ServerKind;
  readonly options: LaunchOptions;
  /** From process creation to the first PONG. */
  readyMs = 0;

  constructor(kind: ServerKind, options: LaunchOptions) {
    super(`${options.directory}.log`);
    this.kind = kind;
    this.options = options;
  }

  get port(): number {
    return this.options.port;
  }

  get name(): string {
    return this.kind.name;
  }

  /** Starts the process on its directory, fresh or not, and waits for PONG. */
  async launch(deadlineMs = START_DEADLINE_MS): Promise<void> {
    const commandLine = this.kind.commandLine(this.options);
    const startedAt = performance.now();
    this.spawn(commandLine);
    await this.untilAnswering(deadlineMs, () => this.#answersPing(), 5).catch((error: Error) => {
      throw new SetupError(`${this.name}: ${error.message}`);
    });
    this.readyMs = performance.now() - startedAt;
  }

  cpuSeconds(): number {
    return cpuSeconds(this.pid);
  }

  /** Bytes of log that dkv has written since its start. redis-server tells the size of its log, which a rewrite lowers. */
  async logBytes(): Promise<number> {
    const fields = await info(this.port);
    const bytes = Number(fields.get("log_bytes_written") ?? fields.get("aof_current_size"));
    if (Number.isNaN(bytes)) throw new SetupError(`${this.name}: INFO tells no size of the log`);
    return bytes;
  }

  /** Waits until the server has done its deferred work: a window with at most 10 % of a core used. */
  async settle(deadlineMs: number, windowMs = QUIET_WINDOW_MS): Promise<void> {
    const end = performance.now() + deadlineMs;
    let before = this.cpuSeconds();
    while (performance.now() < end) {
      await Bun.sleep(windowMs);
      const now = this.cpuSeconds();
      if (now - before <= (windowMs / 1000) * 0.1 + 0.0001) return;
      before = now;
    }
  }

  async #answersPing(): Promise<boolean> {
    try {
      return (await command(this.port, "PING")) === "PONG";
    } catch {
      return false;
    }
  }
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  if (sorted.length === 0) return Number.NaN;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/** One line on stderr that rewrites itself on a terminal, and is a plain line elsewhere. */
export class Progress {
  readonly #startedAt = performance.now();
  #lastPlainAt = 0;

  /** `always` lines are printed off a terminal too; others at most once in five seconds there. */
  show(line: string, always = false): void {
    const elapsed = ((performance.now() - this.#startedAt) / 1000).toFixed(0).padStart(4);
    if (process.stderr.isTTY) {
      process.stderr.write(`\r\x1b[K${elapsed} s  ${line}`);
      return;
    }
    if (!always && performance.now() - this.#lastPlainAt < 5000) return;
    this.#lastPlainAt = performance.now();
    process.stderr.write(`${elapsed} s  ${line}\n`);
  }

  done(): void {
    if (process.stderr.isTTY) process.stderr.write("\r\x1b[K");
  }
}
