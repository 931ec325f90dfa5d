/**
 * Times as people type them. A restore to the wrong moment looks like a good one, so nothing is guessed: a text with two readings is
 * refused, and the caller learns which zone was assumed.
 *
 *     a date and a time     2026-12-27T14:03:05.250Z   2026-12-27 14:03   27 Dec 2026 14:03:05   Sun Dec 27 14:03:05 UTC 2026
 *     a time of a day       14:03   2:03pm   yesterday 14:00
 *     zones                 Z   UTC   +01:00   -0500   Europe/Berlin
 *     before now            10 minutes ago   an hour ago   -2h   -1h30m   now
 *     Unix time             1798380185   @1798380185.25   1798380185250
 */
import { parseDuration } from "../../base/text/duration.ts";

export interface TypedMoment {
  readonly ms: number;
  /** The zone that the text was read in; undefined if it has one, or needs none. */
  readonly assumedZone: string | undefined;
}

export interface LocalNow {
  readonly nowMs: number;
  /** An IANA name. */
  readonly zone: string;
}

export class MomentError extends Error {
  override readonly name = "MomentError";
}

const EXAMPLES = "'2026-12-27 14:03', 2026-12-27T14:03:05Z, 'yesterday 14:00' or '10 minutes ago'";
const MONTHS =
  "january february march april may june july august september october november december".split(
    " ",
  );
const WEEKDAYS = "monday tuesday wednesday thursday friday saturday sunday".split(" ");

const TIME = String.raw`(?<hour>\d\d?)(?::(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d{1,9}))?)?)?(?: ?(?<half>[ap]m)(?![a-z]))?`;
const ZONE = String.raw`(?: ?(?<zone>[+-]\d\d?(?::?\d\d)?|[a-z][\w/+:-]*))?`;
const WEEKDAY = "(?:(?<weekday>[a-z]+),? )?";
const THEN = ",? (?:at )?";
const FORMS = [
  `${TIME}${ZONE} (?<relative>today|yesterday)`,
  `(?:(?<relative>today|yesterday)${THEN})?${TIME}${ZONE}`,
  String.raw`(?<year>\d{4})[-/](?<month>\d\d?)[-/](?<day>\d\d?)(?:t|_|${THEN})${TIME}${ZONE}`,
  String.raw`(?<year>\d{4})(?<month>\d\d)(?<day>\d\d)t(?<hour>\d\d)(?<minute>\d\d)(?<second>\d\d)?${ZONE}`,
  String.raw`${WEEKDAY}(?<day>\d\d?) (?<month>[a-z]+) (?<year>\d{4})${THEN}${TIME}${ZONE}`,
  String.raw`${WEEKDAY}(?<month>[a-z]+) (?<day>\d\d?),? (?<year>\d{4})${THEN}${TIME}${ZONE}`,
  String.raw`${WEEKDAY}(?<month>[a-z]+) (?<day>\d\d?) ${TIME}${ZONE} (?<year>\d{4})`,
].map((form) => new RegExp(`^${form}$`));

type Fields = Readonly<Record<string, string | undefined>>;

/** Returns one word that parseMoment() reads back to the millisecond: in UTC, or with the offset of `zone`. */
export function momentText(ms: number, zone?: string): string {
  const instant = Temporal.Instant.fromEpochMilliseconds(Math.floor(ms));
  return instant.toString({ fractionalSecondDigits: 3, ...(zone && { timeZone: zone }) });
}

/** Throws MomentError. */
export function parseMoment(typed: string, now: LocalNow): TypedMoment {
  const text = typed.trim().toLowerCase().replace(/\s+/g, " ");
  const ms = unixMs(text) ?? msBefore(text, now.nowMs);
  if (ms !== undefined) return { ms, assumedZone: undefined };
  const fields = FORMS.map((form) => form.exec(text)?.groups).find(
    (found) => (found?.["minute"] ?? found?.["half"]) !== undefined,
  );
  try {
    if (fields === undefined) throw new MomentError(adviceFor(text));
    const zone = zoneOf(fields["zone"]);
    return {
      ms: instantOf(fields, { nowMs: now.nowMs, zone: zone ?? now.zone }),
      assumedZone: zone === undefined ? now.zone : undefined,
    };
  } catch (error) {
    if (!(error instanceof MomentError) && !(error instanceof RangeError)) throw error;
    const problem = error instanceof MomentError ? error.message : "is not in the calendar";
    throw new MomentError(`'${typed}' ${problem}`, { cause: error });
  }
}

function unixMs(text: string): number | undefined {
  if (/^@?\d{13}$/.test(text)) return Number(text.replace("@", ""));
  const found = /^@?(\d{10})(?:\.(\d{1,9}))?$/.exec(text);
  return found === null ? undefined : Number(found[1]) * 1000 + fractionMs(found[2]);
}

function fractionMs(digits = ""): number {
  return Number(digits.padEnd(3, "0").slice(0, 3));
}

function msBefore(text: string, nowMs: number): number | undefined {
  if (text === "now") return nowMs;
  const found = /^(?:(?:now ?)?- ?(.+)|(.+) ago)$/.exec(text);
  const ms = found === null ? undefined : durationMs(found[1] ?? found[2]!);
  return ms === undefined || ms > nowMs ? undefined : nowMs - ms;
}

/** Months and years are refused, since their lengths vary. */
function durationMs(text: string): number | undefined {
  if (/[\d ](?:mo|y)/.test(text)) return undefined;
  return parseDuration(text.replace(/\ban? /g, "1 ").replace(/,? and |, /g, " "));
}

/** Says why a text of no known form is refused. */
function adviceFor(text: string): string {
  if (/^(\d{4}-\d\d-\d\d|today|yesterday)$/.test(text))
    return `is a whole day: add a time, as in '${text} 00:00' or '${text} 23:59:59'`;
  if (/^\d\d?[./-]\d\d?([./-]\d|\.? |$)/.test(text))
    return "does not show which is the day and which the month: write the year first, as in '2026-12-27 14:03'";
  if (durationMs(text) !== undefined) return `is a duration: write '${text} ago'`;
  return `is not a time: write one like ${EXAMPLES}`;
}

/** Returns the zone as Temporal takes it; undefined if the text has none. */
function zoneOf(text: string | undefined): string | undefined {
  if (text === undefined) return undefined;
  if (/^(z|utc|gmt)$/.test(text)) return "UTC";
  const offset = /^(?:utc|gmt)?([+-])(\d\d?):?(\d\d)?$/.exec(text);
  const zone =
    offset === null ? text : `${offset[1]}${offset[2]!.padStart(2, "0")}:${offset[3] ?? "00"}`;
  // An abbreviation such as CST or IST stands for several zones.
  if ((offset !== null || text.includes("/")) && isZone(zone)) return zone;
  throw new MomentError(
    "has a zone that is unknown or has several meanings: write UTC, an offset such as +01:00, or a name such as Europe/Berlin",
  );
}

function isZone(zone: string): boolean {
  try {
    Temporal.Instant.fromEpochMilliseconds(0).toZonedDateTimeISO(zone);
    return true;
  } catch {
    return false;
  }
}

/** Throws MomentError, or RangeError for a field that is out of range. */
function instantOf(fields: Fields, now: LocalNow): number {
  const wall = dateOf(fields, now).toPlainDateTime(timeOf(fields));
  const earlier = wall.toZonedDateTime(now.zone, { disambiguation: "earlier" });
  const later = wall.toZonedDateTime(now.zone, { disambiguation: "later" });
  if (earlier.equals(later)) return earlier.epochMilliseconds;
  const problem = earlier.toPlainDateTime().equals(wall) ? "comes twice" : "does not exist";
  throw new MomentError(
    `${problem} in ${earlier.timeZoneId}, since the clocks change then: write ${wall}${earlier.offset} or ${wall}${later.offset}`,
  );
}

function dateOf({ year, month = "", day, weekday, relative }: Fields, { nowMs, zone }: LocalNow) {
  if (year === undefined) {
    const now = Temporal.Instant.fromEpochMilliseconds(nowMs).toZonedDateTimeISO(zone);
    return now.toPlainDate().subtract({ days: relative === "yesterday" ? 1 : 0 });
  }
  const number = Number(month) || numberIn(MONTHS, month);
  const date = new Temporal.PlainDate(Number(year), number, Number(day));
  if (weekday !== undefined && numberIn(WEEKDAYS, weekday) !== date.dayOfWeek)
    throw new MomentError(`has the wrong day of the week for ${date}: correct one of them`);
  return date;
}

/** Returns the number of the name that begins with `word`, from 1; 0 if there is none. */
function numberIn(names: readonly string[], word: string): number {
  return word.length < 3 ? 0 : names.findIndex((name) => name.startsWith(word)) + 1;
}

function timeOf({ hour, minute = "0", second = "0", fraction, half }: Fields): Temporal.PlainTime {
  let hours = Number(hour);
  if (half !== undefined) {
    if (hours < 1 || hours > 12) throw new RangeError("an hour of half a day is 1 to 12");
    hours = (hours % 12) + (half === "pm" ? 12 : 0);
  }
  return new Temporal.PlainTime(hours, Number(minute), Number(second), fractionMs(fraction));
}
