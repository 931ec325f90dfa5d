import { expect, test } from "bun:test";
import { MomentError, parseMoment } from "../../src/backup/restore/moment-text.ts";

/** Half past midnight on the 28th in Berlin. */
const NOW = { nowMs: Date.parse("2026-12-27T23:30:00Z"), zone: "Europe/Berlin" };

function read(text: string): string {
  const { ms, assumedZone } = parseMoment(text, NOW);
  return `${new Date(ms).toISOString()} ${assumedZone ?? ""}`.trim();
}

test.each([
  ["2026-12-27T14:03:05.250Z", "2026-12-27T14:03:05.250Z"],
  ["2026-12-27T14:03:05,999999+01:00", "2026-12-27T13:03:05.999Z"],
  ["2026-12-27 14:03:05.2 UTC", "2026-12-27T14:03:05.200Z"],
  ["2026-12-27 14:03 -0530", "2026-12-27T19:33:00.000Z"],
  ["2026-12-27 14:03 UTC+2", "2026-12-27T12:03:00.000Z"],
  ["2026-12-27 14:03 America/New_York", "2026-12-27T19:03:00.000Z"],
  ["20261227T140305Z", "2026-12-27T14:03:05.000Z"],
  ["Sun Dec 27 14:03:05 UTC 2026", "2026-12-27T14:03:05.000Z"],
  ["Sun, 27 Dec 2026 14:03:05 +0100", "2026-12-27T13:03:05.000Z"],
  ["14:03Z", "2026-12-27T14:03:00.000Z"],
  ["now", "2026-12-27T23:30:00.000Z"],
  ["10 minutes ago", "2026-12-27T23:20:00.000Z"],
  ["an hour ago", "2026-12-27T22:30:00.000Z"],
  ["1 day and 1.5 hours ago", "2026-12-26T22:00:00.000Z"],
  ["-2h", "2026-12-27T21:30:00.000Z"],
  ["now-1h30m", "2026-12-27T22:00:00.000Z"],
  ["1798380185", "2026-12-27T14:03:05.000Z"],
  ["@1798380185.250999", "2026-12-27T14:03:05.250Z"],
  ["1798380185250", "2026-12-27T14:03:05.250Z"],
  ["2026-12-27T14:03:05", "2026-12-27T13:03:05.000Z Europe/Berlin"],
  [" 2026-07-01  14:03 ", "2026-07-01T12:03:00.000Z Europe/Berlin"],
  ["27 Dec 2026 14:03:05.123", "2026-12-27T13:03:05.123Z Europe/Berlin"],
  ["December 27, 2026 at 2:03 PM", "2026-12-27T13:03:00.000Z Europe/Berlin"],
  ["0:10", "2026-12-27T23:10:00.000Z Europe/Berlin"],
  ["today 12am", "2026-12-27T23:00:00.000Z Europe/Berlin"],
  ["Yesterday 14:00", "2026-12-27T13:00:00.000Z Europe/Berlin"],
  ["14:00 yesterday", "2026-12-27T13:00:00.000Z Europe/Berlin"],
])("parseMoment reads '%s'", (text, expected) => {
  expect(read(text)).toBe(expected);
});

test.each([
  ["", "is not a time"],
  ["soon", "is not a time"],
  ["14", "is not a time"],
  ["20261227", "is not a time"],
  ["202612271403", "is not a time"],
  ["2 months ago", "is not a time"],
  ["a year ago", "is not a time"],
  ["-1y", "is not a time"],
  ["99999 weeks ago", "is not a time"],
  ["-2h ago", "is not a time"],
  ["2h", "write '2h ago'"],
  ["2026-12-27", "is a whole day"],
  ["yesterday", "is a whole day"],
  ["01/02/2026 14:03", "which is the day"],
  ["1.2.2026", "which is the day"],
  ["2026-02-30 14:03", "is not in the calendar"],
  ["27 Foo 2026 14:03", "is not in the calendar"],
  ["24:00", "is not in the calendar"],
  ["14:03pm", "is not in the calendar"],
  ["14:03 CST", "several meanings"],
  ["14:03 Mars/Olympus", "zone that is unknown"],
  ["Mon Dec 27 14:03:05 UTC 2026", "wrong day of the week"],
  ["2026-10-25 02:30", "2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"],
  ["2026-03-29 02:30", "does not exist in Europe/Berlin"],
])("parseMoment refuses '%s'", (text, expected) => {
  expect(() => read(text)).toThrow(MomentError);
  expect(() => read(text)).toThrow(expected);
});
