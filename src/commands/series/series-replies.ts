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

const SHORT_SIZE_MAX = 2e6;
const SHORT_DECIMALS = 3;
const [PLUS, COMMA, MINUS, POINT, ZERO] = [0x2b, 0x2c, 0x2d, 0x2e, 0x30];

/** Writes a usual measurement without making a text, whose garbage delays other clients (`bench series`). Returns false for other values. */
function replyShort(reply: ReplyWriter, value: number): boolean {
  const size = Math.abs(value);
  let digits = Math.round(size * 10 ** SHORT_DECIMALS) | 0;
  if (!(size >= 1 && size < SHORT_SIZE_MAX && digits / 10 ** SHORT_DECIMALS === size)) return false;
  let decimals = SHORT_DECIMALS;
  for (; decimals > 0 && digits % 10 === 0; decimals--) digits = (digits / 10) | 0;
  let length = 1 + Number(value < 0) + Number(decimals > 0);
  for (let rest = digits; rest > 0; rest = (rest / 10) | 0) length++;
  reply.ensure(length);
  const { buffer, length: start } = reply;
  buffer[start] = reply.protocol === 2 ? PLUS : COMMA;
  if (value < 0) buffer[start + 1] = MINUS;
  for (let at = start + length; digits > 0; digits = (digits / 10) | 0) {
    buffer[--at] = ZERO + (digits % 10);
    if (--decimals === 0) buffer[--at] = POINT;
  }
  reply.length += length;
  reply.crlf();
  return true;
}

export function replySample(reply: ReplyWriter, time: number, value: number): void {
  reply.array(2);
  reply.integer(time);
  replyValue(reply, value);
}

/** Writes a time with the results of all its aggregations. */
export function replyResults(reply: ReplyWriter, time: number, values: readonly number[]): void {
  reply.array(1 + values.length);
  reply.integer(time);
  for (const value of values) replyValue(reply, value);
}

function replyValue(reply: ReplyWriter, value: number): void {
  if (replyShort(reply, value)) return;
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
