/** What the parts of the benchmark share: their options, one measurement, and alternating rounds of it. */

import { rmSync } from "node:fs";
import { inTurn } from "../compare/rounds.ts";
import type {
  ContenderOptions,
  Progress,
  ServerKind,
  ServerProcess,
  Workspace,
} from "../harness.ts";
import { othersCpuSeconds } from "../process-stats.ts";
import type { PacedGenerator } from "./generator.ts";
import { type LatencyRow, type LatencySample, printRows, rowsOf } from "./latency-report.ts";

export interface LatencyOptions extends ContenderOptions {
  readonly rate: number;
  readonly users: number;
  readonly warmSeconds: number;
  readonly coldSeconds: number;
  readonly loadKeys: number;
  readonly loadRounds: number;
  readonly minutes: number;
  readonly growthRate: number;
  readonly growthMaxmemory: string;
}

export interface LatencyRun {
  readonly options: LatencyOptions;
  /** This dkv, and the one of `--before`. */
  readonly checkouts: readonly ServerKind[];
  readonly peers: readonly ServerKind[];
  readonly workspace: Workspace;
  readonly progress: Progress;
  readonly generator: PacedGenerator;
  readonly rows: LatencyRow[];
  /** Each makes the exit status 1. */
  readonly failures: string[];
}

/** Runs the prepared load on `server`; see PacedGenerator.run. */
export async function sample(
  { generator }: LatencyRun,
  server: ServerProcess,
  work?: () => Promise<unknown>,
): Promise<LatencySample> {
  const before = { ms: performance.now(), cpu: server.cpuSeconds(), others: othersCpuSeconds() };
  const report = await generator.run(server.port, work);
  const seconds = (performance.now() - before.ms) / 1000;
  return {
    ...report,
    seconds,
    cpuMicros: ((server.cpuSeconds() - before.cpu) * 1e6) / report.requests,
    otherCores: (othersCpuSeconds() - before.others) / seconds,
  };
}

/** Measures, records and prints one part. A contender that fails gets no row, and the others continue. */
export async function alternate<Contender extends { readonly name: string }>(
  run: LatencyRun,
  part: string,
  contenders: readonly Contender[],
  measure: (contender: Contender, round: number) => Promise<LatencySample>,
  rounds = run.options.rounds,
): Promise<void> {
  const samples = new Map(contenders.map((each): [Contender, LatencySample[]] => [each, []]));
  for (let round = 0; round < rounds; round++) {
    for (const [contender, own] of inTurn([...samples], round)) {
      const label = `${part}, ${contender.name}, round ${round + 1} of ${rounds}`;
      try {
        const measured = await measure(contender, round);
        own.push(measured);
        run.progress.show(`${label}: p99 of reads ${measured.reads[99].toFixed(2)} ms`, true);
      } catch (error) {
        samples.delete(contender);
        run.failures.push(`${label}: ${(error as Error).message}`);
        run.progress.show(run.failures.at(-1)!, true);
      }
    }
  }
  const rows = [...samples].flatMap(([{ name }, own]) => rowsOf(part, name, own));
  run.rows.push(...rows);
  run.progress.done();
  printRows(part, rows);
}

/** Kills the servers and removes their files, which the kernel would otherwise write during the next part. */
export async function discard(run: LatencyRun, servers: readonly ServerProcess[]): Promise<void> {
  await Promise.all(servers.map((server) => server.kill()));
  if (run.options.keep) return;
  for (const { options } of servers) rmSync(options.directory, { recursive: true, force: true });
}
