/** Time series in Redis's format, put together from their items. */
import { crc64 } from "../../../src/rdb/crc64.ts";
import { moduleIdOf } from "../../../src/rdb/foreign-values.ts";
import { footerOf } from "../../../src/rdb/rdb-writer.ts";
import { string } from "../../commands/dump/old-encodings.ts";
import { joined, long, moduleItem, type Piece } from "./rdb-bytes.ts";

/** `head` has the items before the chunks, as for moduleItem(). */
export function seriesValue(version: number, head: string, ...chunks: Piece[]): Piece {
  const items = `${head} ${chunks.length}`.split(/\s+/).map(moduleItem);
  return [long(moduleIdOf("TSDB-TYPE", version)), items, chunks, 0];
}

export function plainChunk(times: readonly number[], valueAt = (time: number) => time): Piece {
  const bytes = Buffer.alloc(16 * times.length);
  for (const [at, time] of times.entries())
    bytes.writeDoubleLE(valueAt(time), bytes.writeBigUInt64LE(BigInt(time), 16 * at));
  const numbers = [times[0] ?? 0, times.length, bytes.length];
  return [numbers.map((number) => [2, long(number)]), 5, string(bytes)];
}

/** The head of an uncompressed series of version 8 or 9, without labels. */
export const plainHead = (...rules: string[]): string =>
  ["k 0 4096 1 0 0.0 0 0 0 0 0.0 0", rules.length, ...rules].join(" ");

export function modulePayload(value: Piece): string {
  const body = joined([7, value]);
  return joined([body, footerOf(crc64(body))]).toString("latin1");
}
