/** The formats of timefmt() and parsetime(): the common directives of strftime, in UTC and in English. */
import { dateAt } from "../../base/clock.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { unsupported } from "../text/query-text.ts";
import { isBlank } from "../text/words.ts";

const FORMAT_BYTES_MAX = 1024;
const DAY_MS = 86_400_000;
const WEEKDAYS = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");
const MONTHS =
  "January February March April May June July August September October November December".split(
    " ",
  );
const SHORTHANDS: Readonly<Record<string, string>> = {
  "%F": "%Y-%m-%d",
  "%T": "%H:%M:%S",
  "%R": "%H:%M",
};

/** January 1 is day 0. */
export function dayOfYear(date: Date): number {
  return (date.getTime() - dateAt(date.getTime()).setUTCMonth(0, 1)) / DAY_MS;
}

const padded = (number: number, digits = 2): string => `${number}`.padStart(digits, "0");

const WRITTEN: Readonly<Record<string, (date: Date) => string | number>> = {
  "%Y": (date) => date.getUTCFullYear(),
  "%y": (date) => padded(date.getUTCFullYear() % 100),
  "%m": (date) => padded(date.getUTCMonth() + 1),
  "%d": (date) => padded(date.getUTCDate()),
  "%j": (date) => padded(dayOfYear(date) + 1, 3),
  "%H": (date) => padded(date.getUTCHours()),
  "%M": (date) => padded(date.getUTCMinutes()),
  "%S": (date) => padded(date.getUTCSeconds()),
  "%A": (date) => WEEKDAYS[date.getUTCDay()]!,
  "%a": (date) => WEEKDAYS[date.getUTCDay()]!.slice(0, 3),
  "%B": (date) => MONTHS[date.getUTCMonth()]!,
  "%b": (date) => MONTHS[date.getUTCMonth()]!.slice(0, 3),
  "%%": () => "%",
};

/** The least and the greatest number of each directive that can be read. */
const READ: Readonly<Record<string, readonly [number, number]>> = {
  "%Y": [0, 9999],
  "%m": [1, 12],
  "%d": [1, 31],
  "%H": [0, 23],
  "%M": [0, 59],
  "%S": [0, 61],
};

/** Returns the directives and the single characters of a format. */
function tokensOf(format: string, known: object): string[] {
  if (format.length > FORMAT_BYTES_MAX)
    throw new CommandError(`ERR a format of times has at most ${FORMAT_BYTES_MAX} bytes`);
  const tokens = format.replace(/%./gs, (token) => SHORTHANDS[token] ?? token).match(/%?./gs) ?? [];
  const unknown = tokens.find((token) => token.length > 1 && !(token in known));
  if (unknown !== undefined) throw unsupported(`The time directive ${unknown}`);
  return tokens;
}

export function formatTime(date: Date, format: string): string {
  return tokensOf(format, WRITTEN)
    .map((token) => WRITTEN[token]?.(date) ?? token)
    .join("");
}

/** Returns seconds since 1970; undefined if the text does not begin as the format says. */
export function parseTime(text: string, format: string): number | undefined {
  const numbers: Record<string, number> = {};
  let at = 0;
  for (const token of tokensOf(format, READ)) {
    const bounds = READ[token];
    if (bounds === undefined && !isBlank(token)) {
      if (text[at++] !== token) return undefined;
      continue;
    }
    while (isBlank(text[at])) at++;
    if (bounds === undefined) continue;
    const [least, most] = bounds;
    const digits = /^\d+/.exec(text.slice(at, at + `${most}`.length))?.[0];
    if (digits === undefined || Number(digits) < least || Number(digits) > most) return undefined;
    numbers[token] = Number(digits);
    at += digits.length;
  }
  return secondsOf(numbers);
}

function secondsOf(numbers: Readonly<Record<string, number>>): number {
  const date = dateAt(0);
  date.setUTCFullYear(numbers["%Y"] ?? 1900, (numbers["%m"] ?? 1) - 1, numbers["%d"] ?? 1);
  return date.setUTCHours(numbers["%H"] ?? 0, numbers["%M"] ?? 0, numbers["%S"] ?? 0) / 1000;
}
