/** Samples and labels in replies. */

import { formatShortest } from "../../base/text/double.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";

export type ShownLabel = readonly [name: string, value: string | undefined];

/** Redis's module has a form of its own for RESP2: 0.1 is `1E-1`. */
function statusOf(value: number): string {
  const size = Math.abs(value);
  if (size >= 1 && (size < 2 ** 53 || (size < 2 ** 56 && !`${size}`.endsWith("0"))))
    return `${value}`;
  if (size === 0) return formatShortest(value);
  return value.toExponential().replace(/e\+?/, "E");
}

export function replySample(reply: ReplyWriter, time: number, value: number): void {
  reply.array(2);
  reply.integer(time);
  if (reply.protocol === 2) reply.simple(statusOf(value));
  else reply.double(Number.isNaN(value) ? "nan" : formatShortest(value));
}

/** Begins a map in RESP3. In RESP2 each entry is an array that begins with its name. */
export function beginEntries(reply: ReplyWriter, count: number): void {
  if (reply.protocol === 3) reply.map(count);
  else reply.array(count);
}

/** Begins an entry with so many values. */
export function beginEntry(reply: ReplyWriter, name: string, count: number): void {
  if (reply.protocol === 2) reply.array(1 + count);
  reply.bulkLatin1(name);
  if (reply.protocol === 3 && count > 1) reply.array(count);
}

export function replyOptional(reply: ReplyWriter, text: string | undefined): void {
  if (text === undefined) reply.nullBulk();
  else reply.bulkLatin1(text);
}

export function replyLabels(reply: ReplyWriter, labels: readonly ShownLabel[]): void {
  beginEntries(reply, labels.length);
  for (const [name, value] of labels) {
    beginEntry(reply, name, 1);
    replyOptional(reply, value);
  }
}
