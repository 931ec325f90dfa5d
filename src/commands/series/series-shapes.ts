/** TS.CREATE, TS.ALTER, TS.CREATERULE, TS.DELETERULE and TS.INFO. */
import {
  nameOfAggregation,
  nameOfPolicy,
  SAMPLE_TIME_MAX,
  type SeriesRule,
} from "../../base/record/series-shape.ts";
import { formatShortest } from "../../base/text/double.ts";
import { isWord, keysFit } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { ensure } from "../../rdb/byte-reader.ts";
import { readPayload } from "../../rdb/rdb-values.ts";
import type { SeriesOutline } from "../../rdb/series/rdb-series.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { Bucket } from "../../store/types/series/bucket.ts";
import { rulesAt } from "../shared/series-links.ts";
import {
  afterOption,
  aggregationAt,
  existingSeries,
  fitting,
  newShape,
  requireShort,
  selectSeries,
  seriesError,
  seriesForRead,
  settingsAt,
  unparsed,
  wholeAt,
  wrongArity,
} from "./series-arguments.ts";
import { beginEntries, beginEntry, replyLabels, replyOptional } from "./series-replies.ts";

function create(context: CommandContext): void {
  const shape = newShape(context, 2);
  const series = selectSeries(context, 1);
  if (!series.tryOpen() || series.exists) throw seriesError("key already exists");
  series.reshape(shape);
  series.save();
  context.reply.ok();
}

function outlineAt({ request }: CommandContext, index: number): SeriesOutline {
  requireShort(request);
  const payload = Buffer.from(request.latin1(index), "latin1");
  // An outline has no compressed string.
  const value = readPayload(payload, () => ensure(false));
  ensure(value.type === "time series");
  const [, , end] = value.elements;
  ensure(end?.kind === "end");
  return end;
}

/**
 * TS.ALTER key _SHAPE payload, with which an import sets the whole shape. If the payload has the newest sample, its open buckets
 * count. If it has none, they are computed.
 */
function* adoptShape(context: CommandContext): Steps {
  const { shape, last } = outlineAt(context, 3);
  const { lastTime, isCompressed } = existingSeries(context, 1).root;
  ensure(last === undefined || last.time === lastTime);
  const rules = rulesAt(context, 1);
  rules.change({ ...shape, isCompressed });
  const series = rules.open();
  series.retention.noteImport();
  series.save();
  if (last === undefined) yield* rules.computeOpen();
  context.reply.ok();
}

function alter(context: CommandContext): Steps | undefined {
  const { client, request, reply } = context;
  if (client.isFeed && request.count === 4 && isWord(request, 2, "_shape"))
    return adoptShape(context);
  changeSettings(context);
  reply.ok();
  return undefined;
}

function changeSettings(context: CommandContext): void {
  const settings = settingsAt(context.request, 2);
  const series = existingSeries(context, 1);
  const { shape, isCompressed } = series.root;
  series.reshape(fitting({ ...shape, ...settings, isCompressed }));
  series.save();
}

function createRule(context: CommandContext): void {
  const { request, reply } = context;
  if (request.count > 7 || !isWord(request, 3, "aggregation")) throw wrongArity("ts.createrule");
  const { aggregations, duration } = aggregationAt(request, 4);
  if (aggregations.length > 1)
    throw seriesError("CREATERULE requires exactly one aggregation type");
  const alignment = request.count === 7 ? wholeAt(request, 6) : 0;
  if (!(alignment >= 0 && alignment <= SAMPLE_TIME_MAX)) throw unparsed("alignTimestamp");
  if (!keysFit(context, 1, 3, 1)) return;
  const rule = {
    ...new Bucket({ aggregation: aggregations[0]!, duration, alignment }),
    destination: request.latin1(2),
  };
  if (rule.destination === request.latin1(1))
    throw seriesError("the source key and destination key should be different");
  const since = existingSeries(context, 1).root.lastTime + 1;
  const source = rulesAt(context, 1).linkedShape();
  if (source.source !== undefined) throw seriesError("the source key already has a source rule");
  existingSeries(context, 2);
  const destination = rulesAt(context, 2).linkedShape();
  if (destination.rules.length > 0) throw seriesError("the destination key already has a dst rule");
  if (destination.source !== undefined)
    throw seriesError("the destination key already has a src rule");
  const linked = fitting({ ...destination, source: request.latin1(1) });
  rulesAt(context, 1).change(fitting({ ...source, rules: [...source.rules, { ...rule, since }] }));
  rulesAt(context, 2).change(linked);
  reply.ok();
}

function deleteRule(context: CommandContext): void {
  if (!keysFit(context, 1, 3, 1)) return;
  existingSeries(context, 1);
  const { rules } = rulesAt(context, 1).linkedShape();
  const kept = rules.filter(({ destination }) => destination !== context.request.latin1(2));
  if (kept.length < rules.length) {
    rulesAt(context, 1).change({ rules: kept });
    rulesAt(context, 2).change({ source: undefined });
  } else if (!context.client.isFeed) throw seriesError("compaction rule does not exist");
  context.reply.ok();
}

function replyFigures(reply: ReplyWriter, figures: Record<string, number | (() => void)>): void {
  reply.map(Object.keys(figures).length);
  for (const [name, figure] of Object.entries(figures)) {
    reply.simple(name);
    if (typeof figure === "number") reply.integer(figure);
    else figure();
  }
}

function replyRules(reply: ReplyWriter, rules: readonly SeriesRule[]): void {
  beginEntries(reply, rules.length);
  for (const { destination, duration, aggregation, alignment } of rules) {
    beginEntry(reply, destination, 3);
    reply.integer(duration);
    reply.simple(nameOfAggregation(aggregation).toUpperCase());
    reply.integer(alignment);
  }
}

/** The whole series is shown as one chunk. */
function info(context: CommandContext): void {
  const { request, reply } = context;
  if (request.count > 3) throw wrongArity("ts.info");
  const series = seriesForRead(context);
  const { count: samples, byteLength: size } = series;
  const startTimestamp = series.neighbour(-1, 1)?.time ?? 0;
  const endTimestamp = series.last?.time ?? 0;
  const shape = rulesAt(context, 1).linkedShape();
  const replyChunks = (): void => {
    const bytesPerSample = () => reply.double(formatShortest(samples === 0 ? 0 : size / samples));
    reply.array(1);
    replyFigures(reply, { startTimestamp, endTimestamp, samples, size, bytesPerSample });
  };
  replyFigures(reply, {
    totalSamples: samples,
    memoryUsage: size,
    firstTimestamp: startTimestamp,
    lastTimestamp: endTimestamp,
    retentionTime: shape.retention,
    chunkCount: 1,
    chunkSize: shape.chunkBytes,
    chunkType: () => reply.simple(shape.isCompressed ? "compressed" : "uncompressed"),
    duplicatePolicy: () =>
      shape.policy === undefined ? reply.nullBulk() : reply.simple(nameOfPolicy(shape.policy)),
    labels: () => replyLabels(reply, shape.labels),
    sourceKey: () => replyOptional(reply, shape.source),
    rules: () => replyRules(reply, shape.rules),
    ignoreMaxTimeDiff: shape.ignoredTime,
    ignoreMaxValDiff: () => reply.double(formatShortest(shape.ignoredValue)),
    ...(afterOption(request, 2, "debug") > 0 && {
      keySelfName: () => reply.bulkLatin1(request.latin1(1)),
      Chunks: replyChunks,
    }),
  });
}

export const SERIES_SHAPE_HANDLERS: Handlers = {
  "ts.create": create,
  "ts.alter": alter,
  "ts.createrule": createRule,
  "ts.deleterule": deleteRule,
  "ts.info": info,
};
