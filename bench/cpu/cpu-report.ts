/** The results of the benchmark cpu: medians, ratios and budgets, as a table on the screen, in Markdown and as charts. */

import { bestOf, medians } from "../compare/rounds.ts";
import { median } from "../harness.ts";
import { BUSY_CORES_MAX, type BudgetCheck, type Measurement, printTable } from "../report.ts";
import type { CpuCell, CpuGroup } from "./cells.ts";
import { barChart } from "./chart.ts";

export interface Sample extends Measurement {
  /** Undefined if redis-server has rewritten its log meanwhile. */
  readonly logBytes: number | undefined;
}

export interface CellRounds {
  readonly group: CpuGroup;
  readonly cell: CpuCell;
  /** By server, then by round. */
  readonly rounds: readonly (readonly Sample[])[];
}

/** Arrays have an element for each server. */
interface CellSummary {
  readonly name: string;
  readonly title: string;
  readonly command: string;
  readonly medians: readonly Measurement[];
  readonly logBytes: readonly number[];
  /** CPU as a multiple of the fastest peer's; NaN without peers. */
  readonly ratios: readonly number[];
  readonly cpuRatioMax: number | undefined;
  readonly logBytesMax: number | undefined;
  readonly isDisturbed: boolean;
  readonly cpuMicrosByRound: readonly (readonly number[])[];
}

export interface CpuSummary {
  /** dkv, then the other checkout if there is one, then the peers. */
  readonly servers: readonly string[];
  readonly firstPeer: number;
  readonly cells: readonly CellSummary[];
  /** Mean CPU a command of each server over all measurements at pipeline 16 on the warm server. */
  readonly meanCpuMicros: readonly number[];
}

export function summarize(
  measured: readonly CellRounds[],
  servers: readonly string[],
  peerCount: number,
): CpuSummary {
  const firstPeer = servers.length - peerCount;
  const cells = measured.map(({ group, cell, rounds }) => {
    const middle = rounds.map(medians);
    const best = bestOf(middle.slice(firstPeer))?.cpuMicros ?? Number.NaN;
    return {
      name: `${group.name}:${cell.command}`,
      title: group.title,
      command: cell.command.toUpperCase(),
      medians: middle,
      logBytes: rounds.map((samples) => median(samples.flatMap(({ logBytes }) => logBytes ?? []))),
      ratios: middle.map(({ cpuMicros }) => cpuMicros / best),
      cpuRatioMax: cell.cpuRatioMax,
      logBytesMax: cell.logBytesMax,
      isDisturbed: middle.some(({ otherCores }) => otherCores > BUSY_CORES_MAX),
      cpuMicrosByRound: rounds.map((samples) => samples.map(({ cpuMicros }) => cpuMicros)),
    };
  });
  const usual = measured.filter(({ group }) => group.requestsFactor === undefined);
  const meanCpuMicros = servers.map((_, server) => {
    const samples = usual.flatMap(({ rounds }) => rounds[server]!);
    return samples.reduce((sum, { cpuMicros }) => sum + cpuMicros, 0) / samples.length;
  });
  return { servers, firstPeer, cells, meanCpuMicros };
}

const hasPeers = ({ servers, firstPeer }: CpuSummary) => firstPeer < servers.length;
const isWrite = (cell: CellSummary) => cell.logBytes[0]! >= 1;
const fixed = (value: number | undefined, digits: number) =>
  value === undefined || !Number.isFinite(value) ? "" : value.toFixed(digits);

/** The peers' logs have the same commands, so the first figure stands for all. */
const peerLogBytes = ({ firstPeer }: CpuSummary, cell: CellSummary) =>
  cell.logBytes.slice(firstPeer).find(Number.isFinite);

export function cpuBudgets(summary: CpuSummary): BudgetCheck[] {
  const checks: BudgetCheck[] = [];
  for (const { name, ratios, cpuRatioMax: budget, isDisturbed } of summary.cells) {
    if (budget === undefined || !hasPeers(summary)) continue;
    checks.push({
      what: `${name}: CPU ratio`,
      measured: ratios[0],
      relation: "<=",
      budget,
      unit: "x",
      isDisturbed,
    });
  }
  for (const { name, logBytes, logBytesMax: budget } of summary.cells) {
    if (budget === undefined) continue;
    checks.push({ what: `${name}: log`, measured: logBytes[0], relation: "<=", budget, unit: "B" });
  }
  return checks;
}

/** The head of the table and a row for each cell, without the first column; the last row has the means. */
function tableOf(summary: CpuSummary, cpuMicros: (micros: number) => string): string[][] {
  const { servers, firstPeer, cells, meanCpuMicros: means } = summary;
  const own = servers.slice(0, firstPeer);
  const peers = hasPeers(summary);
  const comparisons = (micros: readonly number[]) => [
    ...(peers ? own.map((_, i) => micros[i]! / Math.min(...micros.slice(firstPeer))) : []),
    ...(own.length > 1 ? [micros[0]! / micros[1]!] : []),
  ];
  const figures = (micros: readonly number[]) => [
    ...micros.map(cpuMicros),
    ...comparisons(micros).map((ratio) => fixed(ratio, 2)),
  ];
  const head = [
    ...servers.map((name) => `${name} µs`),
    ...(peers ? own.map((name) => `${name} / peer`) : []),
    ...own.slice(1).map((name) => `${own[0]} / ${name}`),
    `${own[0]} k/s`,
    ...[...own, ...(peers ? ["peer"] : [])].map((name) => `${name} log B`),
  ];
  const rows = cells.map((cell) => {
    const logs = [
      ...cell.logBytes.slice(0, firstPeer),
      ...(peers ? [peerLogBytes(summary, cell)] : []),
    ];
    return [
      ...figures(cell.medians.map((middle) => middle.cpuMicros)),
      fixed(cell.medians[0]!.operationsPerSecond / 1000, 0),
      ...logs.map((bytes) => (isWrite(cell) ? fixed(bytes, 0) : "")),
    ];
  });
  const last = figures(means);
  return [head, ...rows, head.map((_, i) => last[i] ?? "")];
}

const MEAN_TITLE = "mean at pipeline 16, with flushes and rewrites";

export function printCpu(summary: CpuSummary): void {
  const { cells } = summary;
  const names = [
    "cell",
    ...cells.map((cell) => cell.name + (cell.isDisturbed ? " *" : "")),
    "mean",
  ];
  const [head, ...rows] = tableOf(summary, (micros) => fixed(micros, 2)).map((row, i) => [
    names[i]!,
    ...row,
  ]);
  printTable("server CPU a command, medians; peer = the fastest of the cell", head!, rows);
  console.log(`the last row is the ${MEAN_TITLE}`);
  const disturbed = cells.filter((cell) => cell.isDisturbed).length;
  if (disturbed > 0)
    console.log(`disturbed by other processes: ${disturbed} of ${cells.length} cells (*)`);
}

function markdownOf(summary: CpuSummary): string {
  const { cells } = summary;
  const labels = [
    ["", ""],
    ...cells.map(({ title, command }, i) => [title === cells[i - 1]?.title ? "" : title, command]),
    [MEAN_TITLE, "all"],
  ];
  const [head, ...rows] = tableOf(summary, (micros) => fixed(micros, 1)).map((row, i) => [
    ...labels[i]!,
    ...row,
  ]);
  const lines = [head!, head!.map(() => "---"), ...rows].map((row) => `| ${row.join(" | ")} |`);
  return `${lines.join("\n").replaceAll("  ", " ")}\n`;
}

function chartsOf(summary: CpuSummary): Record<string, string> {
  const { servers, firstPeer, cells } = summary;
  if (!hasPeers(summary)) return {};
  const peers = servers.slice(firstPeer);
  const peerName = peers.length > 1 ? `the faster of ${peers.join(" and ")}` : peers[0]!;
  const bars = (value: (cell: CellSummary) => number, of = cells) =>
    of.map((cell) => ({ group: cell.title, label: cell.command, value: value(cell) }));
  const charts: Record<string, string> = {
    cpu: barChart({
      title: `Server CPU a command: ${servers[0]} / ${peerName}`,
      bars: bars((cell) => cell.ratios[0]!),
    }),
  };
  const writes = cells.filter(
    (cell) => cell.logBytesMax !== undefined && peerLogBytes(summary, cell)! > 0,
  );
  if (writes.length > 0)
    charts.log = barChart({
      title: `Bytes of log a write: ${servers[0]} / ${peers[0]}`,
      bars: bars((cell) => cell.logBytes[0]! / peerLogBytes(summary, cell)!, writes),
    });
  return charts;
}

/** Writes the table and the charts beside the file of results; returns their paths. */
export async function saveCpuPages(summary: CpuSummary, resultsPath: string): Promise<string[]> {
  const stem = resultsPath.replace(/\.json$/, "");
  const files = [
    [`${stem}.md`, markdownOf(summary)],
    ...Object.entries(chartsOf(summary)).map(([name, svg]) => [`${stem}.${name}.svg`, svg]),
  ];
  for (const [path, text] of files) await Bun.write(path!, text!);
  return files.map(([path]) => path!);
}
