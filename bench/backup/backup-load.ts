/**
 * SET at pipeline 16 on three servers in turn: without a backup, with one at its defaults, and with one base after the other.
 * The values are random, so they cost the most to send. Each server finishes its work before the next one is measured.
 */
import { rmSync } from "node:fs";
import { command } from "../client.ts";
import { sizeBytes } from "../command.ts";
import { median, Progress, type ServerProcess, targetKind, type Workspace } from "../harness.ts";
import { runLoad } from "../load/load-process.ts";
import type { LoadReport } from "../load/protocol.ts";
import { peakResidentBytes } from "../process-stats.ts";
import { atMost, type BudgetCheck, mebibytes, printTable } from "../report.ts";
import {
  archivingKind,
  type BackupOptions,
  backupField,
  repositoryIn,
  takeBase,
} from "./archiving-server.ts";

const WAYS = ["none", "log", "base"] as const;
type Way = (typeof WAYS)[number];

const THROUGHPUT_RATIO_MIN = 0.85;
const P99_RATIO_MAX = 2;
const SETTLE_MS_MAX = 60_000;

interface Round extends LoadReport {
  readonly cpuSeconds: number;
  /** Log that the repository did not have when the load ended. */
  readonly pendingBytes: number;
}

class Contender {
  readonly way: Way;
  readonly #server: ServerProcess;
  readonly #repository: string;
  readonly #options: BackupOptions;
  readonly #rounds: Round[] = [];

  static async start(workspace: Workspace, way: Way, options: BackupOptions): Promise<Contender> {
    const repository = repositoryIn(workspace, `repository-${way}`, options.isEncrypted);
    const plain = targetKind(options.target);
    const kind = way === "none" ? plain : archivingKind(plain, repository);
    const server = await workspace.start(kind, { fsync: "everysec", maxmemory: options.maxmemory });
    const contender = new Contender(way, server, repository.path, options);
    await contender.#load("fill", undefined);
    await contender.#rest();
    return contender;
  }

  private constructor(way: Way, server: ServerProcess, repository: string, options: BackupOptions) {
    this.way = way;
    this.#server = server;
    this.#repository = repository;
    this.#options = options;
  }

  async runRound(): Promise<void> {
    const server = this.#server;
    const before = server.cpuSeconds();
    let isLoaded = true;
    const takeBases = async (): Promise<void> => {
      while (isLoaded && this.way === "base") await takeBase(server);
    };
    const measure = async (): Promise<void> => {
      const report = await this.#load("write", this.#options.seconds);
      isLoaded = false;
      const cpuSeconds = server.cpuSeconds() - before;
      const pendingBytes = (await backupField(server, "pending_bytes")) || 0;
      this.#rounds.push({ ...report, cpuSeconds, pendingBytes });
    };
    await Promise.all([takeBases(), measure()]);
    await this.#rest();
  }

  /** Stops the server, and returns the medians. */
  async finish() {
    const of = (read: (round: Round) => number) => median(this.#rounds.map(read));
    const result = {
      way: this.way,
      rate: of(({ operations, seconds }) => operations / seconds),
      p99Ms: of(({ p99Ms }) => p99Ms),
      cpuMicros: of(({ cpuSeconds, operations }) => (cpuSeconds * 1e6) / operations),
      pendingBytes: of(({ pendingBytes }) => pendingBytes),
      peakBytes: peakResidentBytes(this.#server.pid),
      gaps: (await backupField(this.#server, "gaps")) || 0,
      rounds: this.#rounds,
    };
    await this.#server.kill();
    for (const path of this.#options.keep ? [] : [this.#server.options.directory, this.#repository])
      rmSync(path, { recursive: true, force: true });
    return result;
  }

  #load(kind: "fill" | "write", seconds: number | undefined): Promise<LoadReport> {
    const { connections, keyspace } = this.#options;
    return runLoad({
      port: this.#server.port,
      connections,
      pipeline: 16,
      keyPrefix: "key:",
      valueBytes: 100,
      workload: { kind, keys: keyspace, seed: 1 + this.#rounds.length },
      checksStamps: true,
      waitReplicas: 0,
      seconds,
    });
  }

  async #rest(): Promise<void> {
    await command(this.#server.port, "SAVE");
    await this.#server.settle(SETTLE_MS_MAX);
  }
}

/** Prints its table, and adds to `budgets`. */
export async function measureLoad(
  workspace: Workspace,
  options: BackupOptions,
  budgets: BudgetCheck[],
) {
  const progress = new Progress();
  const contenders: Contender[] = [];
  for (const way of WAYS) contenders.push(await Contender.start(workspace, way, options));
  for (let round = 1; round <= options.rounds; round++) {
    for (const contender of round % 2 === 1 ? contenders : contenders.toReversed()) {
      progress.show(`round ${round} of ${options.rounds}: ${contender.way}`, true);
      await contender.runRound();
    }
  }
  progress.done();
  const results = await Promise.all(contenders.map((contender) => contender.finish()));
  printTable(
    `SET of 100 bytes at pipeline 16, ${options.rounds} rounds of ${options.seconds} s`,
    ["backup", "SET/s", "p99 ms", "CPU µs", "peak memory", "pending at the end", "gaps"],
    results.map((each) => [
      ...[each.way, each.rate.toFixed(0), each.p99Ms.toFixed(2), each.cpuMicros.toFixed(2)],
      ...[mebibytes(each.peakBytes), mebibytes(each.pendingBytes), `${each.gaps}`],
    ]),
  );
  const none = results[0]!;
  for (const { way, rate, p99Ms, peakBytes, gaps } of results.slice(1)) {
    const what = `${way}: throughput over none`;
    budgets.push(
      { what, measured: rate / none.rate, relation: ">=", budget: THROUGHPUT_RATIO_MIN, unit: "" },
      atMost(`${way}: p99 over none`, p99Ms / none.p99Ms, P99_RATIO_MAX),
      atMost(`${way}: memory over maxmemory`, peakBytes / sizeBytes(options.maxmemory), 1),
      atMost(`${way}: gaps`, gaps, 0),
    );
  }
  return results;
}
