/** A time series of a running server, read with its own commands. */
import {
  Aggregation,
  DEFAULT_SHAPE,
  DuplicatePolicy,
  SAMPLE_TIME_MAX,
  type SeriesLabel,
  type SeriesRule,
  type SeriesShape,
} from "../../base/record/series-shape.ts";
import { checkShape } from "../../rdb/series/rdb-series.ts";
import type { SampleList } from "../../rdb/series/series-chunks.ts";
import { LATE_SAMPLE, NO_BUCKET, UNKNOWN_AGGREGATION } from "../../rdb/series/series-rules.ts";
import { itemsOf, mapOf } from "../client/reply-value.ts";
import { type RemoteValue, scoreOf } from "./remote-value.ts";

const PAGE_SAMPLES = 2048;

type RuleReply = readonly [destination: string, duration: number, name: string, alignment?: number];

function ruleOf([destination, length, name, alignment = 0]: RuleReply): SeriesRule {
  const aggregation = Aggregation[name.toLowerCase() as keyof typeof Aggregation];
  if (aggregation === undefined) throw UNKNOWN_AGGREGATION;
  if (alignment > SAMPLE_TIME_MAX) throw LATE_SAMPLE;
  const duration = Math.min(length, SAMPLE_TIME_MAX);
  return { ...NO_BUCKET, destination, duration, aggregation, alignment };
}

/** TS.INFO does not show the open buckets of rules. Throws UnheldValue. */
export async function describeSeries(
  value: RemoteValue,
): Promise<{ readonly shape: SeriesShape; readonly lastTime: number }> {
  const info = mapOf(await value.read("TS.INFO"));
  const spanOf = (name: string) => Math.min(Number(info.get(name) ?? 0), SAMPLE_TIME_MAX);
  const lastTime = Number(info.get("lastTimestamp"));
  if (lastTime > SAMPLE_TIME_MAX) throw LATE_SAMPLE;
  const shape: SeriesShape = {
    retention: spanOf("retentionTime"),
    chunkBytes: Number(info.get("chunkSize") ?? DEFAULT_SHAPE.chunkBytes),
    isCompressed: info.get("chunkType") !== "uncompressed",
    policy: DuplicatePolicy[info.get("duplicatePolicy") as keyof typeof DuplicatePolicy],
    ignoredTime: spanOf("ignoreMaxTimeDiff"),
    ignoredValue: scoreOf(`${info.get("ignoreMaxValDiff") ?? 0}`),
    labels: itemsOf<SeriesLabel>(info.get("labels")),
    source: (info.get("sourceKey") ?? undefined) as string | undefined,
    rules: itemsOf<RuleReply>(info.get("rules")).map(ruleOf),
  };
  checkShape(shape);
  return { shape, lastTime };
}

/** Yields the samples up to `lastTime`. The last page is shorter than the others. */
export async function* samplePages(
  value: RemoteValue,
  lastTime: number,
): AsyncGenerator<SampleList> {
  for (let from = 0; ;) {
    const reply = await value.read(
      "TS.RANGE",
      `${from}`,
      `${lastTime}`,
      "COUNT",
      `${PAGE_SAMPLES}`,
    );
    const page = itemsOf<readonly [number, string]>(reply);
    yield { times: page.map(([time]) => time), values: page.map(([, text]) => scoreOf(text)) };
    if (page.length < PAGE_SAMPLES) return;
    from = page.at(-1)![0] + 1;
  }
}
