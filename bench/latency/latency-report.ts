/** The medians of the rounds, their tables, and their budgets. */

import { median } from "../harness.ts";
import { atMost, BUSY_CORES_MAX, type BudgetCheck, printTable } from "../report.ts";
import type { PacedReport } from "./paced-load.ts";
import { medianWaits, percentileName } from "./waits.ts";

export interface LatencySample extends PacedReport {
  readonly seconds: number;
  /** CPU time of the server, or of a set's primary, for each paced request. */
  readonly cpuMicros: number;
  readonly otherCores: number;
  /** After a failover: the same load on the same primary, once it is warm. */
  readonly later?: LatencySample;
}

export interface LatencyRow extends LatencySample {
  readonly part: string;
  readonly server: string;
  readonly readP99ByRound: readonly number[];
}

const LATER = ", later";
const SHOWN = [50, 99, 99.9, 100] as const;

export function rowOf(part: string, server: string, rounds: readonly LatencySample[]): LatencyRow {
  return {
    part,
    server,
    requests: median(rounds.map(({ requests }) => requests)),
    seconds: median(rounds.map(({ seconds }) => seconds)),
    cpuMicros: median(rounds.map(({ cpuMicros }) => cpuMicros)),
    otherCores: median(rounds.map(({ otherCores }) => otherCores)),
    reads: medianWaits(rounds.map(({ reads }) => reads)),
    writes: medianWaits(rounds.map(({ writes }) => writes)),
    lateness: medianWaits(rounds.map(({ lateness }) => lateness)),
    readP99ByRound: rounds.map(({ reads }) => reads[99]),
  };
}

const isDisturbed = ({ otherCores }: LatencyRow) => otherCores > BUSY_CORES_MAX;

export function printRows(part: string, rows: readonly LatencyRow[]): void {
  const isMixed = rows.some(({ writes }) => !Number.isNaN(writes[50]));
  const sides = isMixed ? (["reads", "writes"] as const) : (["reads"] as const);
  const head = sides.flatMap((side) =>
    SHOWN.map((each, at) => (at === 0 ? `${side}: ` : "") + percentileName(each)),
  );
  const figuresOf = (row: LatencyRow) => [
    ...sides.flatMap((side) => SHOWN.map((each) => row[side][each])),
    isMixed ? row.cpuMicros : row.seconds,
    row.lateness[99],
  ];
  printTable(
    `${part}: waits in ms, medians${rows.some(isDisturbed) ? "; * disturbed by other processes" : ""}`,
    ["", ...head, isMixed ? "µs CPU" : "seconds", "sent late: p99"],
    rows.map((row) => [
      row.server + (isDisturbed(row) ? " *" : ""),
      ...figuresOf(row).map((value) => value.toFixed(value < 10 ? 2 : 1)),
    ]),
  );
}

const FIGURES = {
  "p99 of reads": (row: LatencyRow) => row.reads[99],
  "p99.9 of reads": (row: LatencyRow) => row.reads[99.9],
  "longest read": (row: LatencyRow) => row.reads[100],
  "p50 of writes": (row: LatencyRow) => row.writes[50],
  "p99 of writes": (row: LatencyRow) => row.writes[99],
  CPU: (row: LatencyRow) => row.cpuMicros,
};

/** The unit x is a ratio to each peer. */
const BUDGETS: [parts: string[], figure: keyof typeof FIGURES, limit: number, unit: "x" | "ms"][] =
  [
    [["everysec"], "p99 of reads", 1.5, "x"],
    [["everysec"], "p99.9 of reads", 1.5, "x"],
    [["everysec"], "CPU", 1.1, "x"],
    [["always"], "p99.9 of reads", 1, "x"],
    [["always"], "p50 of writes", 1.25, "x"],
    [["always"], "CPU", 1.3, "x"],
    [["load"], "longest read", 50, "ms"],
    [["restart", "failover"], "p99 of reads", 50, "ms"],
    [["restart", "failover"], "p99 of writes", 50, "ms"],
    [["keys", "backfill", "backup", "expiry", "maxmemory"], "p99 of reads", 10, "ms"],
  ];

export function latencyBudgets(
  rows: readonly LatencyRow[],
  target: string,
  peers: readonly string[],
): BudgetCheck[] {
  const checksOf = (row: LatencyRow) =>
    BUDGETS.filter(([parts]) => parts.includes(row.part)).flatMap(([, name, limit, unit]) => {
      const figure = FIGURES[name];
      const check = { ...atMost(`${row.part}: ${name}`, figure(row), limit), unit };
      if (unit === "ms") return [{ ...check, isDisturbed: isDisturbed(row) }];
      return rows
        .filter(({ part, server }) => part === row.part && peers.includes(server))
        .map((peer) => ({
          ...check,
          what: `${check.what} against ${peer.server}`,
          measured: figure(row) / figure(peer),
          isDisturbed: isDisturbed(row) || isDisturbed(peer),
        }));
    });
  const checks = rows.filter(({ server }) => server === target).flatMap(checksOf);
  return [...checks, ...failoverBudgets(rows, target), ...scrubBudgets(rows)];
}

/** Returns the row of the rounds, and that of their later samples if they have any. */
export function rowsOf(
  part: string,
  server: string,
  rounds: readonly LatencySample[],
): LatencyRow[] {
  const row = rowOf(part, server, rounds);
  const later = rounds.flatMap((round) => round.later ?? []);
  return later.length === 0 ? [row] : [row, rowOf(part, server + LATER, later)];
}

function failoverBudgets(rows: readonly LatencyRow[], target: string): BudgetCheck[] {
  const [first, later] = [target, target + LATER].map((name) =>
    rows.find(({ part, server }) => part === "failover" && server === name),
  );
  if (first === undefined || later === undefined) return [];
  const ratio = median(first.readP99ByRound.map((ms, round) => ms / later.readP99ByRound[round]!));
  const check = atMost("failover: p99 of reads against later", ratio, 1.5);
  return [{ ...check, unit: "x", isDisturbed: isDisturbed(first) || isDisturbed(later) }];
}

function scrubBudgets(rows: readonly LatencyRow[]): BudgetCheck[] {
  const [off, on] = rows.filter(({ part }) => part === "scrub");
  if (off === undefined || on === undefined) return [];
  return (["p99 of reads", "p99 of writes"] as const).map((name) => ({
    ...atMost(`scrub: ${name} against none`, FIGURES[name](on) / FIGURES[name](off), 1.1),
    unit: "x",
    isDisturbed: isDisturbed(on) || isDisturbed(off),
  }));
}
