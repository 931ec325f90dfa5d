/** A time series: a period of its samples as a chart or table, and its settings, labels and rules. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { countOf } from "../../ui/figures.ts";
import { Button, Empty, Notice, Table } from "../../ui/parts.tsx";
import { Choice, ViewSwitch } from "../controls.tsx";
import type { ValueProps } from "../element-table.tsx";
import { sampleForm } from "../forms.tsx";
import { StepButton, useKept } from "../paging.tsx";
import { Preview } from "../string-views.tsx";
import { SeriesChart } from "./series-chart.tsx";
import {
  openingSpan,
  periodWithin,
  readPoints,
  readSeriesInfo,
  type SeriesInfo,
  type SeriesPeriod,
  type SeriesPoints,
  SPANS,
} from "./series-points.ts";
import { exactDurationText, isDate, sampleTimeText } from "./series-times.ts";
import "./series.css";

const AGGREGATIONS = ["avg", "min", "max", "sum", "count"];

function captionOf({ period, times, buckets }: SeriesPoints): string {
  const content = buckets
    ? `${buckets.aggregation} of each ${exactDurationText(buckets.ms)}`
    : countOf(times.length, "sample");
  return `${sampleTimeText(period.from)} to ${sampleTimeText(period.to)} · ${content}`;
}

function PointTable({ points: { times, values } }: { readonly points: SeriesPoints }) {
  const rows = times.map((time, at) => (
    <tr key={time}>
      <td class="nowrap">{isDate(time) ? sampleTimeText(time) : "–"}</td>
      <td class="number">{time}</td>
      <td class="number">{values[at]}</td>
    </tr>
  ));
  return (
    <Table label="The points, the newest first">
      <thead>
        <tr>
          <th>Time</th>
          <th class="number">Timestamp</th>
          <th class="number">Value</th>
        </tr>
      </thead>
      <tbody>{rows.reverse()}</tbody>
    </Table>
  );
}

interface ZoomProps {
  readonly info: SeriesInfo;
  readonly period: SeriesPeriod;
  onZoom(period: SeriesPeriod): void;
}

function ZoomButtons({ info, period: { from, to }, onZoom }: ZoomProps) {
  const length = to - from;
  const half = Math.ceil(length / 2);
  const hasEarlier = from > info.firstTimestamp;
  const hasLater = to < info.lastTimestamp;
  const move = (start: number, end: number) => () => onZoom({ from: from + start, to: to + end });
  return (
    <div class="keys-steps">
      <StepButton label="Earlier" sign="‹" isOn={hasEarlier} go={move(-half, -half)} />
      <StepButton label="Zoom out" sign="−" isOn={hasEarlier || hasLater} go={move(-half, half)} />
      <StepButton label="Zoom in" sign="+" isOn={length > 1} go={move(half / 2, -half / 2)} />
      <StepButton label="Later" sign="›" isOn={hasLater} go={move(half, half)} />
    </div>
  );
}

/** REQUIRES: the series has a sample. */
function Samples({ target, version, info }: ValueProps & { readonly info: SeriesInfo }) {
  // A number is an index of SPANS.
  const [chosen, setChosen] = useState<number | SeriesPeriod>(openingSpan(info));
  const [aggregation, setAggregation] = useState(0);
  const [view, setView] = useState<"Chart" | "Table">("Chart");
  const isSpan = typeof chosen === "number";
  const to = info.lastTimestamp;
  const period = periodWithin(info, isSpan ? { from: to - SPANS[chosen]!.ms, to } : chosen);
  const {
    value: points,
    error,
    isLoading,
  } = useKept(
    (signal) => readPoints(target, period, AGGREGATIONS[aggregation]!, signal),
    [version, period, aggregation],
  );
  const show = (shown: SeriesPoints) => {
    if (shown.times.length === 0) return <Empty>This period has no samples.</Empty>;
    if (view === "Table") return <PointTable points={shown} />;
    return <SeriesChart points={shown} onZoom={setChosen} />;
  };
  return (
    <div class="stack keys-tight series-samples">
      <div class="row keys-tools">
        <div class="row">
          <Choice
            label="Span"
            choices={[...SPANS.map(({ title }) => title), ...(isSpan ? [] : ["Zoomed"])]}
            index={isSpan ? chosen : SPANS.length}
            onChange={(index) => index < SPANS.length && setChosen(index)}
          />
          <ZoomButtons info={info} period={period} onZoom={setChosen} />
          {points?.buckets !== undefined && (
            <Choice
              label="Aggregation"
              choices={AGGREGATIONS}
              index={aggregation}
              onChange={setAggregation}
            />
          )}
        </div>
        <ViewSwitch
          label="View of the samples"
          choices={["Chart", "Table"]}
          value={view}
          onChange={setView}
        />
      </div>
      {error === undefined ? points && show(points) : <Notice tone="bad">{error}</Notice>}
      <p class="keys-note muted" role="status">
        {isLoading ? "Loading…" : points && captionOf(points)}
      </p>
    </div>
  );
}

const textOf = (bytes: string) => <Preview string={{ bytes, length: bytes.length }} />;

function Setting(props: { readonly name: string; readonly children: ComponentChildren }) {
  return (
    <>
      <dt class="muted">{props.name}</dt>
      <dd>{props.children}</dd>
    </>
  );
}

function Settings({ info }: { readonly info: SeriesInfo }) {
  const { retentionTime, ignoreMaxTimeDiff, ignoreMaxValDiff, sourceKey } = info;
  const labels = info.labels.map(([name, value], at) => (
    <p key={at}>
      {textOf(name)} = {textOf(value)}
    </p>
  ));
  const rules = info.rules.map(([key, bucketMs, aggregation, alignment]) => (
    <p key={key}>
      {aggregation.toLowerCase()} of each {exactDurationText(bucketMs)}
      {alignment !== 0 && `, aligned at ${alignment},`} to {textOf(key)}
    </p>
  ));
  return (
    <dl class="series-settings">
      <Setting name="Retention">
        {retentionTime === 0 ? "unlimited" : exactDurationText(retentionTime)}
      </Setting>
      <Setting name="Duplicate policy">{info.duplicatePolicy ?? "default"}</Setting>
      {(ignoreMaxTimeDiff > 0 || Number(ignoreMaxValDiff) > 0) && (
        <Setting name="Ignores">
          changes of up to {ignoreMaxValDiff} within {exactDurationText(ignoreMaxTimeDiff)}
        </Setting>
      )}
      <Setting name="Encoding">{info.chunkType}</Setting>
      <Setting name="Labels">{labels.length > 0 ? labels : "none"}</Setting>
      <Setting name="Rules">{rules.length > 0 ? rules : "none"}</Setting>
      {sourceKey !== null && <Setting name="Source">{textOf(sourceKey)}</Setting>}
    </dl>
  );
}

export function SeriesValue(props: ValueProps) {
  const { target, version, ask } = props;
  // The samples get the version with the info, or a refresh would read them twice.
  const { value, error } = useKept(
    async (signal) => ({ info: await readSeriesInfo(target, signal), version }),
    [version],
  );
  if (error !== undefined) return <Notice tone="bad">{error}</Notice>;
  if (value === undefined) return <Empty>Loading…</Empty>;
  return (
    <>
      {value.info.totalSamples === 0 ? (
        <Empty>This series has no samples.</Empty>
      ) : (
        <Samples {...props} {...value} />
      )}
      <div class="row keys-tools series-foot">
        <Settings info={value.info} />
        <Button onClick={() => ask(sampleForm(target))}>Add sample</Button>
      </div>
    </>
  );
}
