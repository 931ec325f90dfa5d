/** The points of a series as a line. The pointer shows the nearest one, and dragging chooses a period. */
import { useMemo, useState } from "preact/hooks";
import type UPlot from "uplot";
import { type PlotOptions, themeColour, themedAxis, usePlot } from "../../ui/plot.ts";
import type { SeriesPeriod, SeriesPoints } from "./series-points.ts";
import { isDate, sampleTimeText } from "./series-times.ts";

/** series.css has the same height. */
const HEIGHT = 260;
const DIGIT_WIDTH = 7;
const AXIS_MARGIN = 12;
const DRAG_PIXELS_MIN = 4;

/** Leaves out the digits that only rounding has made. */
const valueText = (value: number) => `${Number(value.toPrecision(15))}`;

function optionsOf({ period, times }: SeriesPoints): PlotOptions {
  const stroke = themeColour("--series-1");
  const hasDates = isDate(period.to);
  // The first bucket may start before the period.
  const from = Math.min(period.from, times[0]!);
  const margin = from === period.to ? 1 : 0;
  return {
    height: HEIGHT,
    ms: 1,
    padding: [10, hasDates ? 36 : 60, 0, hasDates ? 0 : 20],
    legend: { show: false },
    cursor: { y: false, drag: { x: true, y: false, setScale: false, dist: DRAG_PIXELS_MIN } },
    series: [{}, { stroke, width: 1.5, points: { size: 5, fill: stroke } }],
    scales: { x: { time: hasDates, range: [from - margin, period.to + margin] } },
    axes: [
      {
        ...themedAxis(),
        size: 38,
        space: 90,
        // Near 2^53 uPlot's own steps are lost in rounding, and its loop over them would not end.
        ...(!hasDates && { splits: [from, period.to] }),
        values: (_, all) => all.map((time) => sampleTimeText(time).replace(" ", "\n")),
      },
      {
        ...themedAxis(),
        size: (_, texts) =>
          AXIS_MARGIN + DIGIT_WIDTH * Math.max(4, ...(texts ?? []).map(({ length }) => length)),
        values: (_, all) => all.map(valueText),
      },
    ],
  };
}

interface SeriesChartProps {
  /** Has at least one point. */
  readonly points: SeriesPoints;
  onZoom(period: SeriesPeriod): void;
}

export function SeriesChart({ points, onZoom }: SeriesChartProps) {
  const { times, values } = points;
  const [pointed, setPointed] = useState<{ points: SeriesPoints; index: number }>();
  const data = useMemo<UPlot.AlignedData>(
    () => [times, values.map((value) => (Number.isFinite(value) ? value : null))],
    [points],
  );
  const point = ({ cursor: { idx } }: UPlot) =>
    setPointed(typeof idx === "number" ? { points, index: idx } : undefined);
  const zoom = (plot: UPlot) => {
    const { left, width } = plot.select;
    if (width === 0) return;
    onZoom({ from: plot.posToVal(left, "x"), to: plot.posToVal(left + width, "x") });
    plot.setSelect({ ...plot.select, width: 0 }, false);
  };
  const hooks = { setCursor: [point], setSelect: [zoom] };
  const box = usePlot(() => ({ ...optionsOf(points), hooks }), points, data);
  const index = pointed?.points === points ? pointed.index : times.length - 1;
  const range = `${valueText(Math.min(...values))} to ${valueText(Math.max(...values))}`;
  return (
    <div>
      <p class="series-point">
        <strong>{values[index]}</strong>{" "}
        <span class="muted">at {sampleTimeText(times[index]!)}</span>
      </p>
      <div ref={box} class="series-plot" role="img" aria-label={`Chart of values from ${range}`} />
    </div>
  );
}
