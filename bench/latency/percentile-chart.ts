/** The steady parts as SVG: a panel for the reads and one for the writes of each, a curve for each server. Both axes are logarithmic. */

import { chartDocument, MARGIN, text, WIDTH } from "../cpu/chart.ts";
import type { LatencyRow } from "./latency-report.ts";
import { PERCENTILES, type Percentile, percentileName } from "./waits.ts";

const TITLES: Record<string, string> = {
  everysec: "appendfsync everysec",
  always: "appendfsync always",
  set: "three nodes (only dkv waits for a replica)",
};
const SIDES = ["reads", "writes"] as const;
const TICKS = [50, 90, 99, 99.9, 99.99, 100] as const;
/** Readable on a light and on a dark ground. */
const COLORS = ["#2f81f7", "#d4760a", "#2da44e", "#a371f7", "#8b949e"];
const DASHES = ["none", "7 3", "2 3", "9 3 2 3", "4 4"];
const PANELS_TOP = 96;
const PANEL_STEP = 204;
const PLOT_LEFT = 52;
const PLOT_WIDTH = 296;
const PLOT_HEIGHT = 144;

/** Returns the place on the horizontal axis, from 0 to 1. Each further nine is one step, and the longest wait one more. */
function placeOf(percentile: Percentile): number {
  return percentile === 100 ? 1 : Math.log10(50 / (100 - percentile)) / Math.log10(50_000);
}

function curve(server: number, points: readonly string[]): string {
  const style = server % COLORS.length;
  return `<polyline points="${points.join(" ")}" fill="none" stroke="${COLORS[style]}" stroke-width="2" stroke-dasharray="${DASHES[style]}"/>`;
}

/** Returns undefined if no steady part was measured. */
export function percentileChart(all: readonly LatencyRow[], rate: number): string | undefined {
  const rows = all.filter(({ part }) => part in TITLES);
  if (rows.length === 0) return undefined;
  const parts = [...new Set(rows.map(({ part }) => part))];
  const servers = [...new Set(rows.map(({ server }) => server))];
  const values = rows.flatMap((row) => SIDES.flatMap((side) => Object.values(row[side])));
  const low = Math.floor(Math.log10(Math.min(...values)));
  const high = Math.floor(Math.log10(Math.max(...values))) + 1;

  const panel = (part: string, side: "reads" | "writes", left: number, top: number): string[] => {
    const bottom = top + PLOT_HEIGHT;
    const xOf = (each: Percentile) => left + Math.round(placeOf(each) * PLOT_WIDTH);
    const yOf = (ms: number) =>
      bottom - Math.round(((Math.log10(ms) - low) / (high - low)) * PLOT_HEIGHT);
    const decades = Array.from({ length: high - low + 1 }, (_, at) => Number(`1e${low + at}`));
    const pointsOf = (row: LatencyRow) =>
      PERCENTILES.map((each) => `${xOf(each)},${yOf(row[side][each])}`);
    return [
      text(left, top - 12, `${side}, ${TITLES[part]}`),
      ...decades.flatMap((ms) => [
        `<line x1="${left}" x2="${left + PLOT_WIDTH}" y1="${yOf(ms)}" y2="${yOf(ms)}"/>`,
        text(left - 6, yOf(ms) + 4, `${ms}`, ' text-anchor="end"'),
      ]),
      ...TICKS.flatMap((each) => [
        `<line x1="${xOf(each)}" x2="${xOf(each)}" y1="${top}" y2="${bottom}"/>`,
        text(xOf(each), bottom + 18, percentileName(each), ' text-anchor="middle"'),
      ]),
      ...rows
        .filter((row) => row.part === part)
        .map((row) => curve(servers.indexOf(row.server), pointsOf(row))),
    ];
  };

  const legend = servers.flatMap((server, at) => {
    const x = MARGIN + at * 130;
    return [curve(at, [`${x},48`, `${x + 28},48`]), text(x + 34, 52, server)];
  });
  const panels = parts.flatMap((part, row) =>
    SIDES.flatMap((side, column) =>
      panel(part, side, PLOT_LEFT + (column * (WIDTH - MARGIN)) / 2, PANELS_TOP + row * PANEL_STEP),
    ),
  );
  return chartDocument(
    `Latency in ms at ${rate.toLocaleString("en-US")} mixed commands a second. Lower is better.`,
    PANELS_TOP + parts.length * PANEL_STEP - 24,
    [...legend, ...panels],
  );
}
