import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { replySample } from "../../../src/commands/series/series-replies.ts";
import { ReplyWriter } from "../../../src/resp/reply-writer.ts";

test.each([
  [2, "+"],
  [3, ","],
])("a measurement has its shortest digits in RESP%d", async (protocol, marker) => {
  const values = fc
    .tuple(fc.oneof(fc.integer(), fc.integer({ min: -2000, max: 2000 })), fc.nat(5))
    .map(([digits, decimals]) => digits / 10 ** decimals)
    .filter((value) => Math.abs(value) >= 1);
  const hasDigits = fc.property(values, (value) => {
    const reply = Object.assign(new ReplyWriter(), { protocol });
    replySample(reply, 7, value);
    expect(reply.buffer.toString("latin1", 0, reply.length)).toBe(
      `*2\r\n:7\r\n${marker}${value}\r\n`,
    );
  });
  await fc.assert(hasDigits, {
    seed: 1,
    numRuns: 2000,
    examples: [[1], [100], [-10.05], [1999999.999]],
  });
});
