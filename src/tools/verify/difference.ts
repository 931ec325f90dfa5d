/** The first thing in which a key differs between the two sides, in words for the report. */

import { quoteBytes } from "../../resp/reply-text.ts";
import type { TimeSpan } from "../remote/remote-value.ts";

const SHOWN_BYTES = 40;

export type DifferenceKind =
  | "missing"
  | "extra"
  | "type"
  | "expiry"
  | "contents"
  | "field expiry"
  | "stream counter"
  | "group"
  | "consumer"
  | "pending entry"
  | "producer"
  | "library"
  | "index"
  | "alias"
  /** The key could not be compared. */
  | "changing"
  | "opaque";

export interface Difference {
  readonly kind: DifferenceKind;
  /** Such as `field "a"`. */
  readonly subject: string;
  readonly source: string;
  readonly target: string;
  /** A replica of Redis may differ from its master in this way. */
  readonly isTolerable?: boolean;
}

export const NOTHING = "none";

export function differs(
  kind: DifferenceKind,
  subject: string,
  source: string | number,
  target: string | number,
): Difference {
  return { kind, subject, source: `${source}`, target: `${target}` };
}

export function tolerable(difference: Difference): Difference {
  return { ...difference, isTolerable: true };
}

/** Quotes latin1 text. Long text is cut and gets its hash, so that different texts look different. */
export function shown(text: string | null | undefined, bytesMax = SHOWN_BYTES): string {
  if (text === null || text === undefined) return NOTHING;
  const quoted = quoteBytes(Buffer.from(text.slice(0, bytesMax), "latin1"));
  if (text.length <= bytesMax) return quoted;
  return `${quoted}… (${text.length} bytes, CRC ${Bun.hash.crc32(text).toString(16)})`;
}

/** Undefined stands for no time at all. */
export function isSameTime(a: TimeSpan | undefined, b: TimeSpan | undefined, slackMs = 0): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.earliestMs <= b.latestMs + slackMs && b.earliestMs <= a.latestMs + slackMs;
}

/** A time that is not known exactly is shown in seconds, so that two readings look the same. */
export function timeText(time: TimeSpan | undefined, isExact = true): string {
  if (time === undefined) return NOTHING;
  return isExact ? `${time.earliestMs}` : `about ${Math.round(time.earliestMs / 1000)}000`;
}
