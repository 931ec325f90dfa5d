/** The row of charts. Each shows its figure of now in words, or the one under the pointer. */
import { useMemo, useState } from "preact/hooks";
import type UPlot from "uplot";
import type { Overview } from "../../api/overview-answer.ts";
import { shortId } from "../actions/names.ts";
import { bytesText, countOf, countText, durationText, microsText } from "../ui/figures.ts";
import { type PlotOptions, themeColour, themedAxis, usePlot } from "../ui/plot.ts";
import { COLOUR_COUNT, type SetColours } from "./names.ts";
import {
  type ChartSample,
  highestOf,
  linesOf,
  type Measure,
  type Measures,
  meanLatency,
  sumOf,
} from "./samples.ts";

/** overview.css has the same two sizes. */
const HEIGHT = 84;
const AXIS_WIDTH = 52;
const SPAN_SECONDS_MIN = 60;
const STEPS = [1, 2, 5];
const POWERS_OF_TEN = Array.from({ length: 10 }, (_, at) =>
  STEPS.map((it) => it * 10 ** at),
).flat();
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, at) => 2 ** at);
const SECONDS = [1, 2, 5, 15, 30, 60, 120, 300, 600, 1800, 3600, 10_800, 43_200, 86_400, 604_800];

interface ChartKind {
  readonly measure: Measure;
  readonly title: string;
  /** The axis has one of these between its lines. */
  readonly steps: readonly number[];
  text(value: number): string;
  axisText(value: number): string;
  /** Returns the figure of the whole cluster. */
  whole(lines: readonly Measures[]): number | undefined;
  /** Returns the words below the figure. */
  note(overview: Overview, value: number | undefined): string;
}

const compact = new Intl.NumberFormat("en-US", { notation: "compact" });
const roundBytes = (bytes: number) => bytesText(bytes).replace(".0 ", " ");
const allFigures = ({ nodes }: Overview) => nodes.flatMap(({ figures }) => figures ?? []);
const hasBackup = (overview: Overview) => allFigures(overview).some(({ backup }) => backup);

export const latencyText = (micros: number): string =>
  micros < 10 ? `${Number(micros.toFixed(1))} µs` : microsText(micros);

const KINDS: readonly ChartKind[] = [
  {
    measure: "commands",
    title: "Commands",
    steps: POWERS_OF_TEN,
    text: (value) => `${countText(value)}/s`,
    axisText: compact.format,
    whole: (lines) => sumOf(lines.map(({ commands }) => commands)),
    note(overview) {
      const clients = sumOf(allFigures(overview).map((it) => it.clients)) ?? 0;
      return `${countOf(clients, "client")} connected`;
    },
  },
  {
    measure: "latency",
    title: "Latency",
    steps: POWERS_OF_TEN,
    text: latencyText,
    axisText: latencyText,
    whole: meanLatency,
    note: (_, value) => (value === undefined ? "nothing timed just now" : "mean work, no waits"),
  },
  {
    measure: "delay",
    title: "Loop delay",
    steps: POWERS_OF_TEN,
    text: latencyText,
    axisText: latencyText,
    whole: (lines) => highestOf(lines.map(({ delay }) => delay)),
    note({ nodes }, value) {
      if (value === undefined) return "not known";
      const slowest = nodes.find(({ figures }) => figures?.delayMicros === value);
      return nodes.length > 1 ? `at ${slowest?.address}` : "longest in 5 s";
    },
  },
  {
    measure: "memory",
    title: "Memory",
    steps: POWERS_OF_TWO,
    text: bytesText,
    axisText: roundBytes,
    whole: (lines) => highestOf(lines.map(({ memory }) => memory)),
    note(overview, value) {
      const fullest = allFigures(overview).find(({ memoryBytes }) => memoryBytes === value);
      const budget = fullest ? `of ${roundBytes(fullest.memoryBudgetBytes)}` : "";
      return overview.nodes.length > 1 ? `${budget}, fullest node` : budget;
    },
  },
  {
    measure: "disk",
    title: "Data on disk",
    steps: POWERS_OF_TWO,
    text: bytesText,
    axisText: roundBytes,
    whole: (lines) => sumOf(lines.map(({ disk }) => disk)),
    note(overview) {
      const free = allFigures(overview).flatMap(({ diskFreeBytes }) => diskFreeBytes ?? []);
      if (free.length === 0) return "";
      return `${free.length > 1 ? "at least " : ""}${bytesText(Math.min(...free))} free`;
    },
  },
  {
    measure: "backup",
    title: "Age of the backup",
    steps: SECONDS,
    text: durationText,
    axisText: (seconds) => durationText(seconds).replace(/ 0\w$/, ""),
    whole: (lines) => highestOf(lines.map(({ backup }) => backup)),
    note(overview, value) {
      if (!hasBackup(overview)) return "no backup is set up";
      if (value === undefined) return "nothing to restore yet";
      return overview.sets.length > 1 ? "the oldest of all sets" : "newest restorable moment";
    },
  },
];

export const clockText = (ms: number): string =>
  new Date(ms).toLocaleTimeString("en-GB", { hourCycle: "h23" });

/** The sample and the line that the pointer is nearest to. */
interface Pointed {
  readonly atSeconds: number;
  readonly setId: string;
  readonly value: number;
}

const spanOf = (from: number, to: number): [number, number] => [
  Math.min(from, to - SPAN_SECONDS_MIN),
  to,
];

/** Returns the distance between the lines of the axis, of which there are three. */
function stepFor(steps: readonly number[], highest: number): number {
  return steps.find((step) => 2 * step >= 1.05 * highest) ?? highest;
}

function pointedIn(plot: UPlot, ids: readonly string[]): Pointed | undefined {
  const { idx, top = 0 } = plot.cursor;
  if (idx === null || idx === undefined) return undefined;
  const wanted = plot.posToVal(top, "y");
  const found = ids.flatMap((setId, at) => {
    const value = plot.data[at + 1]![idx];
    return typeof value === "number" ? { atSeconds: plot.data[0][idx]!, setId, value } : [];
  });
  return found.toSorted((a, b) => Math.abs(a.value - wanted) - Math.abs(b.value - wanted))[0];
}

function optionsOf(kind: ChartKind, ids: readonly string[], colours: SetColours): PlotOptions {
  const lines = ids.map((id): UPlot.Series => {
    const stroke = themeColour(colours.variableOf(id));
    const fill = `color-mix(in srgb, ${stroke} 9%, transparent)`;
    const points = { show: false, size: 4, fill: stroke, filter: lonePoints };
    return {
      stroke,
      width: ids.length > COLOUR_COUNT ? 1 : 1.5,
      points,
      ...(ids.length === 1 && { fill }),
    };
  });
  return {
    height: HEIGHT,
    padding: [8, 2, 6, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { size: 6 } },
    series: [{}, ...lines],
    scales: {
      x: { time: false, range: (_, from, to) => spanOf(from, to) },
      y: { range: (_, __, highest) => [0, 2 * stepFor(kind.steps, highest ?? 0)] },
    },
    axes: [
      { show: false },
      {
        ...themedAxis(),
        size: AXIS_WIDTH,
        splits: (_, __, ___, top) => [0, top / 2, top],
        values: (_, all) => all.map((it) => (it === 0 ? "0" : kind.axisText(it))),
      },
    ],
  };
}

/** Returns the samples without a neighbour, which no line would show. */
function lonePoints({ data }: UPlot, line: number): number[] {
  const has = (at: number) => typeof data[line]![at] === "number";
  return [...data[0].keys()].filter((at) => has(at) && !has(at - 1) && !has(at + 1));
}

interface ChartsProps {
  readonly overview: Overview;
  readonly samples: readonly ChartSample[];
  readonly colours: SetColours;
}

interface PlotProps extends Omit<ChartsProps, "overview"> {
  readonly kind: ChartKind;
  onPoint(pointed: Pointed | undefined): void;
}

function Plot({ kind, samples, colours, onPoint }: PlotProps) {
  const ids = useMemo(
    () => [...new Set(samples.flatMap(({ lines }) => [...lines.keys()]))],
    [samples],
  );
  const data = useMemo((): UPlot.AlignedData => {
    const lineOf = (id: string) =>
      samples.map(({ lines }) => lines.get(id)?.[kind.measure] ?? null);
    return [samples.map(({ atSeconds }) => atSeconds), ...ids.map(lineOf)];
  }, [samples]);
  const hooks = { setCursor: [(it: UPlot) => onPoint(pointedIn(it, ids))] };
  const box = usePlot(
    () => ({ ...optionsOf(kind, ids, colours), hooks }),
    JSON.stringify(ids),
    data,
  );
  const [from, to] = spanOf(samples[0]?.atSeconds ?? 0, samples.at(-1)?.atSeconds ?? 0);
  return (
    <>
      <div ref={box} class="chart-plot" role="img" aria-label={`Chart: ${kind.title}, lately`} />
      <p class="chart-times">
        <span>{clockText(from * 1000)}</span> <span>{clockText(to * 1000)}</span>
      </p>
    </>
  );
}

function Chart({ kind, overview, ...plotted }: ChartsProps & { readonly kind: ChartKind }) {
  const [pointed, setPointed] = useState<Pointed | undefined>(undefined);
  const isKnown = allFigures(overview).length > 0;
  const lines = [...linesOf(overview).values()];
  const now = kind.whole(lines);
  // A set without commands has no latency, and yet is not missing.
  const counted = lines.filter(
    (it) => it[kind.measure === "latency" ? "commands" : kind.measure] !== undefined,
  ).length;
  const part =
    counted > 0 && counted < lines.length ? `only ${counted} of ${lines.length} sets` : undefined;
  const value = pointed?.value ?? now;
  const place = pointed?.setId ? `set ${shortId(pointed.setId)} ` : "";
  const note = isKnown ? (part ?? kind.note(overview, now)) : "not known";
  const isUnused = kind.measure === "backup" && isKnown && !hasBackup(overview);
  return (
    <section class="card chart" aria-label={kind.title}>
      <div class="chart-head">
        <h2>{kind.title}</h2>
        {lines.length > 1 && !isUnused && <span>lines: sets</span>}
      </div>
      <p class="chart-value">{value === undefined ? "–" : kind.text(value)}</p>
      <p class="chart-note">
        {pointed ? `${place}at ${clockText(pointed.atSeconds * 1000)}` : note}
      </p>
      {isUnused ? (
        <p class="chart-unused">
          <span>
            The directive <code>backup-to</code> turns it on.
          </span>
        </p>
      ) : (
        <Plot kind={kind} onPoint={setPointed} {...plotted} />
      )}
    </section>
  );
}

export function Charts(props: ChartsProps) {
  return (
    <div class="charts">
      {KINDS.map((kind) => (
        <Chart key={kind.measure} kind={kind} {...props} />
      ))}
    </div>
  );
}
