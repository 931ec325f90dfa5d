/** The table, budgets and chart of the benchmark commands. */
import { barChart } from "../cpu/chart.ts";
import { median } from "../harness.ts";
import { atMost, type BudgetCheck, printTable } from "../report.ts";
import { labelOf, type SizedData } from "./catalog.ts";
import type { MeasuredServer } from "./measured-server.ts";

const MEAN_RATIO_MAX = 1.3;
const WORST_RATIO_MAX = 5;
const EVERYDAY_MEAN_RATIO_MAX = 1.5;
const EVERYDAY_WORST_RATIO_MAX = 4;
const CHARTED_ROWS = 12;
const REASON_LENGTH_MAX = 100;

export interface MeasuredServers {
  readonly target: MeasuredServer;
  /** The fastest of these is the base of a row's ratio. */
  readonly peers: readonly MeasuredServer[];
  /** Another dkv, and Kvrocks. Each has a ratio of its own. */
  readonly others: readonly MeasuredServer[];
}

export interface RowResult {
  readonly name: string;
  readonly data: string;
  /** Medians of the target, the peers and the others. NaN for a server that has not run the row. */
  readonly micros: readonly number[];
  /** NaN if no peer has run the row. */
  readonly ratio: number;
  readonly otherRatios: readonly number[];
  readonly isCopy: true | undefined;
  readonly microsMax: number | undefined;
  readonly ratioMax: number | undefined;
}

export const listServers = ({ target, peers, others }: MeasuredServers) => [
  target,
  ...peers,
  ...others,
];

const figure = (value: number) => (Number.isNaN(value) ? "-" : value.toFixed(value < 100 ? 2 : 0));
const withRatio = (results: readonly RowResult[]) =>
  results.filter(({ ratio }) => !Number.isNaN(ratio));
const meanRatio = (results: readonly RowResult[]) =>
  geometricMean(results.map(({ ratio }) => ratio));

/** Leaves out NaN. */
function geometricMean(values: readonly number[]): number {
  const known = values.filter(Number.isFinite);
  return Math.exp(known.reduce((sum, value) => sum + Math.log(value), 0) / known.length);
}

/** Returns the worst ratio first. Rows without a ratio follow, the most expensive first. */
export function rankRows(chosen: readonly SizedData[], servers: MeasuredServers): RowResult[] {
  const results = chosen.flatMap((data) =>
    data.rows.map((row) => {
      const microsOf = (server: MeasuredServer) => median(server.samples.get(row) ?? []);
      const own = microsOf(servers.target);
      const peers = servers.peers.map(microsOf).filter(Number.isFinite);
      return {
        name: `${labelOf(row)}, ${data.title}`,
        data: data.name,
        micros: listServers(servers).map(microsOf),
        ratio: peers.length === 0 ? Number.NaN : own / Math.min(...peers),
        otherRatios: servers.others.map((other) => own / microsOf(other)),
        isCopy: row.isCopy,
        microsMax: row.microsMax,
        ratioMax: row.ratioMax,
      };
    }),
  );
  return results.sort(
    (a, b) => (b.ratio || 0) - (a.ratio || 0) || (b.micros[0] || 0) - (a.micros[0] || 0),
  );
}

export function printRows(results: readonly RowResult[], servers: MeasuredServers): void {
  const names = listServers(servers).map(({ process }) => process.name);
  const others = servers.others.map(({ process }) => process.name);
  printTable(
    `Server CPU a request in µs, medians; ratio = ${names[0]} / the fastest peer`,
    ["", ...names, "ratio", ...others.map((name) => `/ ${name}`)],
    results.map(({ name, micros, ratio, otherRatios }) => [
      name,
      ...[...micros, ratio, ...otherRatios].map(figure),
    ]),
  );
  const above = (bound: number) =>
    `${results.filter(({ ratio }) => ratio > bound).length} above ${bound}`;
  console.log(
    `\n${results.length} rows, ${withRatio(results).length} with a ratio: geometric mean ${figure(meanRatio(results))}; ${above(2)}; ${above(WORST_RATIO_MAX)}`,
  );
  for (const [at, name] of others.entries())
    console.log(
      `against ${name}: geometric mean ${figure(geometricMean(results.map(({ otherRatios }) => otherRatios[at]!)))}`,
    );
  for (const server of listServers(servers))
    for (const [row, reason] of server.failures)
      if (server === servers.target || !/unknown (sub)?command/i.test(reason))
        console.log(
          `${server.process.name} has failed ${labelOf(row)}: ${reason.slice(0, REASON_LENGTH_MAX)}`,
        );
}

export function rowBudgets(results: readonly RowResult[], isEveryday: boolean): BudgetCheck[] {
  const own = results.flatMap(({ name, micros, microsMax, ratio, ratioMax }) => [
    ...(microsMax === undefined ? [] : [atMost(`${name}: µs`, micros[0]!, microsMax)]),
    ...(ratioMax === undefined ? [] : [atMost(`${name}: ratio`, ratio, ratioMax)]),
  ]);
  const meanMax = isEveryday ? EVERYDAY_MEAN_RATIO_MAX : MEAN_RATIO_MAX;
  const worstMax = isEveryday ? EVERYDAY_WORST_RATIO_MAX : WORST_RATIO_MAX;
  const worst = results.find(({ isCopy }) => !isCopy);
  return [
    atMost("geometric mean of the ratios", meanRatio(results), meanMax),
    atMost("worst ratio, without RENAME and MOVE", worst?.ratio ?? Number.NaN, worstMax),
    ...own,
  ];
}

/** Returns an SVG; undefined if no row has a ratio. */
export function rowChart(
  results: readonly RowResult[],
  { peers }: MeasuredServers,
): string | undefined {
  const compared = withRatio(results);
  if (compared.length === 0) return undefined;
  const group = "geometric mean";
  const means = [...Map.groupBy(compared, ({ data }) => data)].map(([label, rows]) => ({
    group,
    label,
    value: meanRatio(rows),
  }));
  return barChart({
    title: `Server CPU of each command against ${peers.map(({ process }) => process.name).join(" or ")}`,
    bars: [
      { group, label: `all ${compared.length} rows`, value: meanRatio(compared) },
      ...means.sort((a, b) => b.value - a.value),
      ...compared
        .slice(0, CHARTED_ROWS)
        .map(({ name, ratio }) => ({ group: "worst", label: name, value: ratio })),
    ],
  });
}
