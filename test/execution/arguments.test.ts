/** Arguments: integers at the borders of exactness and of int64, words in any case, times and their overflow. */
import { expect, test } from "bun:test";
import { EXPIRY_MAX } from "../../src/base/record/record.ts";
import { exactlyIntegerAt, integerAt } from "../../src/base/text/integer.ts";
import { EX, EXAT, isWord, PX, PXAT, timeArgument } from "../../src/execution/arguments.ts";
import type { CommandContext } from "../../src/execution/handler.ts";
import { LogTime } from "../../src/wal/log-time.ts";
import { requestOf } from "../support/request-support.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const NOW = 1_700_000_000_000;
const INT64_MAX = "9223372036854775807";

function integer(text: string): number {
  const bytes = Buffer.from(`x${text}x`, "latin1");
  return integerAt(bytes, 1, bytes.length - 1);
}

function exact(text: string): bigint | undefined {
  const bytes = Buffer.from(text, "latin1");
  return exactlyIntegerAt(bytes, 0, bytes.length);
}

test("integerAt reads what string2ll reads", () => {
  for (const value of [
    0,
    1,
    -1,
    9,
    10,
    -10,
    42,
    2 ** 31,
    -(2 ** 31),
    2 ** 53 - 1,
    -(2 ** 53) + 1,
  ]) {
    expect(integer(String(value))).toBe(value);
  }
});

test("integerAt takes nothing else for an integer", () => {
  const texts = ["", "-", "+1", "01", "-0", "-01", " 1", "1 ", "1.0", "1e3", "0x1", "1\0", "abc"];
  const beyond = [
    "9223372036854775808",
    "-9223372036854775809",
    "99999999999999999999",
    "1".repeat(40),
  ];
  for (const text of [...texts, ...beyond]) expect(integer(text)).toBeNaN();
});

test("integerAt gives infinity beyond 2^53, exactlyIntegerAt the value", () => {
  for (const text of ["9007199254740992", "9007199254740993", "10000000000000000", INT64_MAX]) {
    expect(integer(text)).toBe(Number.POSITIVE_INFINITY);
    expect(exact(text)).toBe(BigInt(text));
    expect(integer(`-${text}`)).toBe(Number.NEGATIVE_INFINITY);
    expect(exact(`-${text}`)).toBe(-BigInt(text));
  }
  expect(integer("-9223372036854775808")).toBe(Number.NEGATIVE_INFINITY);
  expect(exact("9223372036854775808")).toBeUndefined();
});

test("isWord ignores the case of letters and of nothing else", () => {
  const request = requestOf("KeepTtl", "no-touch", "no\rtouch", "NO-TOUCH", "keepttlx", "");
  expect(isWord(request, 0, "keepttl")).toBe(true);
  expect(isWord(request, 1, "no-touch")).toBe(true);
  expect(isWord(request, 2, "no-touch")).toBe(false);
  expect(isWord(request, 3, "no-touch")).toBe(true);
  expect(isWord(request, 4, "keepttl")).toBe(false);
  expect(isWord(request, 5, "keepttl")).toBe(false);
});

test("timeArgument adds and scales within int64", () => {
  const at = (nowMs: number, wallMs: number) => (text: string, form: typeof EX) => {
    const time = new LogTime(new SimulatedClock(wallMs), { clockMs: nowMs });
    time.nowMs();
    const store = { nowMs, pipeline: { time } };
    const context = { request: requestOf(text), store } as unknown as CommandContext;
    return timeArgument(context, 0, form);
  };
  const time = at(NOW, NOW + 5);
  expect(time("10", EX)).toBe(NOW + 10_000);
  expect(time("-10", PX)).toBe(NOW - 10);
  expect(time("10", EXAT)).toBe(10_000);
  expect(time("10", PXAT)).toBe(10);
  expect(time("1.5", EX)).toBeNaN();
  expect(time("9223372036854775808", PXAT)).toBeNaN();
  expect(time("9223372036854775", EX)).toBe(Number.POSITIVE_INFINITY);
  expect(time("9223372036854776", EXAT)).toBe(Number.POSITIVE_INFINITY);
  expect(time("-9223372036854776", EXAT)).toBe(Number.POSITIVE_INFINITY);
  expect(time(INT64_MAX, PX)).toBe(Number.POSITIVE_INFINITY);
  // Valid for Redis, later than tables can say.
  expect(time("9223372036854775", EXAT)).toBe(EXPIRY_MAX);
  expect(time(INT64_MAX, PXAT)).toBe(EXPIRY_MAX);
  expect(time(`${EXPIRY_MAX + 1}`, PXAT)).toBe(EXPIRY_MAX);
  expect(time("281474976711", EXAT)).toBe(EXPIRY_MAX);
  expect(time("281474976710", EX)).toBe(EXPIRY_MAX);
  expect(time(`${EXPIRY_MAX - 1}`, PXAT)).toBe(EXPIRY_MAX - 1);
  expect(time("2000000000000", PXAT)).toBe(2e12);
  // The log's time is ahead by an hour, and goes at half speed: in two hours both are the same.
  const ahead = at(NOW + 3_600_000, NOW);
  expect(ahead(`${NOW + 60_000}`, PXAT)).toBe(NOW + 3_630_000);
  expect(ahead(`${NOW + 86_400_000}`, PXAT)).toBe(NOW + 86_400_000);
  expect(ahead("7", PX)).toBe(NOW + 3_600_004);
  expect(ahead("281474976710", EX)).toBe(EXPIRY_MAX);
  expect(at(NOW + 60_000, NOW)("7", PX)).toBe(NOW + 60_004);
  expect(at(NOW + 999, NOW)("7", PX)).toBe(NOW + 1006);
});
