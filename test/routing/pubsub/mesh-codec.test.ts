import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { ReplyWriter } from "../../../src/resp/reply-writer.ts";
import { readEntries, writeEntry } from "../../../src/routing/pubsub/mesh-codec.ts";

const bytes = fc.uint8Array().map((each) => Buffer.from(each).toString("latin1"));
const entries = fc.array(fc.tuple(fc.nat(), bytes, bytes), { minLength: 1 });

function encode(written: readonly (readonly [number, string, string])[]): Buffer {
  const writer = new ReplyWriter();
  for (const [number, name, text] of written) {
    const body = { bytes: Buffer.from(text, "latin1"), start: 0, end: text.length };
    writeEntry(writer, "message", number, name, body);
  }
  return writer.buffer.subarray(0, writer.length);
}

test("readEntries returns what writeEntry has written, and notices a missing end", async () => {
  await fc.assert(
    fc.property(entries, (written) => {
      const encoded = encode(written);
      const read: unknown[] = [];
      const isWhole = readEntries(encoded, ({ number, name, start, end }) => {
        read.push([number, name, encoded.toString("latin1", start, end)]);
      });
      expect([isWhole, read]).toEqual([true, written]);
      expect(readEntries(encoded.subarray(0, -1), () => undefined)).toBe(false);
    }),
  );
});

test("readEntries stays within damaged bytes", async () => {
  await fc.assert(
    fc.property(entries, fc.nat(), fc.nat(255), (written, at, byte) => {
      const encoded = encode(written);
      encoded[at % encoded.length] = byte;
      readEntries(encoded, ({ end }) => expect(end).toBeLessThanOrEqual(encoded.length));
    }),
    { numRuns: 500 },
  );
});
