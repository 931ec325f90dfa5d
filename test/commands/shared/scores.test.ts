import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { doubleAt, formatShortest, parseDouble } from "../../../src/base/text/double.ts";
import { replyScore } from "../../../src/commands/shared/scores.ts";
import type { CommandContext } from "../../../src/execution/handler.ts";
import { ReplyWriter } from "../../../src/resp/reply-writer.ts";

function shown(score: number, isRedis74 = false): string {
  const reply = new ReplyWriter();
  replyScore({ server: { config: { isRedis74 } } } as CommandContext, score, reply);
  const text = reply.buffer.toString("latin1", 0, reply.length).split("\r\n")[1]!;
  reply.truncate(0);
  return text;
}

test("doubleAt reads what parseDouble reads", async () => {
  const texts = fc.string({
    unit: fc.constantFrom(..."000112345678999..-e"),
    maxLength: 26,
    size: "max",
  });
  const property = fc.property(texts, (text) => {
    expect(doubleAt(Buffer.from(`-${text}-`), 1, 1 + text.length)).toBe(
      parseDouble(text) ?? Number.NaN,
    );
  });
  await fc.assert(property, { numRuns: 3000 });
});

test("replyScore writes a text that means the score", async () => {
  const property = fc.property(
    fc.maxSafeInteger(),
    fc.nat(20),
    fc.constantFrom(8, 10),
    (digits, power, base) => {
      expect(Number(shown(digits / base ** power))).toBe(digits / base ** power);
    },
  );
  await fc.assert(property, { numRuns: 3000 });
});

test("replyScore rounds the 17th digit to even, as printf does", () => {
  const scores = [1_700_000_000 + 1 / 256, 1_700_000_000 + 3 / 256, -100.1, 0.1, 2 ** -10];
  expect(scores.map((score) => shown(score))).toEqual([
    "1700000000.0039062",
    "1700000000.0117188",
    "-100.09999999999999",
    "0.10000000000000001",
    "0.0009765625",
  ]);
});

test("with 7.4, replyScore writes the shortest text, which means the score", async () => {
  const fractions = fc
    .tuple(fc.integer(), fc.nat(12), fc.nat(10))
    .map(([digits, shift, power]) => (digits * 3 ** shift) / 2 ** power);
  const property = fc.property(fc.oneof(fractions, fc.double({ noNaN: true })), (score) => {
    expect(shown(score, true)).toBe(formatShortest(score));
    expect(parseDouble(formatShortest(score))).toBe(score);
  });
  await fc.assert(property, { numRuns: 3000 });
});
