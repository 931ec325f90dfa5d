/**
 * Builds a time series by commands: RESTORE of an empty one, TS.MADD, and last its shape. No public command sets an open bucket, or
 * links a key that has not arrived. So a feed has TS.ALTER … _SHAPE (commands/series/series-shapes.ts).
 */
import type { SeriesShape } from "../../base/record/series-shape.ts";
import { formatShortest } from "../../base/text/double.ts";
import { whyNoLink } from "../../migration/psync/series-obstacles.ts";
import type { Obstacles } from "../../rdb/obstacles.ts";
import type { RdbKey } from "../../rdb/rdb-file.ts";
import { outlinePayload, type SeriesPart } from "../../rdb/series/rdb-series.ts";
import { unheldSeries } from "../../rdb/series/series-rules.ts";
import type { Words } from "../../resp/request-encoder.ts";
import type { TargetFacts } from "./target-facts.ts";

const textOf = (value: number): string => (Number.isNaN(value) ? "nan" : formatShortest(value));

/** Throws UnheldValue. */
export function* seriesCommands(key: Words[number], parts: Iterable<SeriesPart>): Generator<Words> {
  for (const part of parts) {
    if (part.kind === "start") yield ["RESTORE", key, "0", outlinePayload(part.shape)];
    else if (part.kind === "end")
      yield ["TS.ALTER", key, "_SHAPE", outlinePayload(part.shape, part.last)];
    else if (part.times.length > 0) {
      const { times, values } = part;
      yield ["TS.MADD", ...times.flatMap((time, at) => [key, `${time}`, textOf(values[at]!)])];
    }
  }
}

/** Throws UnheldValue. */
export function requireSeries({ commands }: TargetFacts): void {
  if (!commands.has("ts.madd")) throw unheldSeries("for a target without the TS commands");
}

/** Each rule that cannot hold at the target is an obstacle. If that is skipped, the series is imported all the same. */
export function checkLinks(
  { key, database }: Pick<RdbKey, "key" | "database">,
  { rules }: SeriesShape,
  { linkHash }: TargetFacts,
  obstacles: Obstacles,
): void {
  for (const { destination } of rules) {
    const reason = whyNoLink(key, Buffer.from(destination, "latin1"), linkHash);
    if (reason !== undefined) obstacles.meet({ kind: "modules", reason, key, database });
  }
}
