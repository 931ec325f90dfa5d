/**
 * The reader of RDB payloads on damaged ones with a right checksum: it returns elements or throws BAD_FORMAT, and asks for no more
 * memory and gives no more elements than the payload's length justifies. Runs: 100 × DKV_FUZZ_RUNS (default 40); a failure prints
 * its seed.
 */

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { BAD_FORMAT } from "../../src/rdb/byte-reader.ts";
import { readPayload } from "../../src/rdb/rdb-values.ts";
import { length, string, ziplist, zipmap } from "../commands/dump/old-encodings.ts";

const RUNS = 100 * Number(process.env["DKV_FUZZ_RUNS"] ?? 40);
const SEED = process.env["DKV_FUZZ_SEED"];
const TIMEOUT_MS = 3_600_000;
/** Three bytes of LZF stand for 264. */
const EXPANSION_MAX = 88;

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const FOOTER = bytes("\x0a\0checksum");
const ZIPLIST = string(ziplist(["a", 5, "1.5", 70_000, "b".repeat(70), -3]));
const LISTPACK = string(bytes("\x13\0\0\0\x04\0\x81a\x02\x05\x01\x831.5\x04\x07\x01\xff"));
const COMPRESSED = bytes("\xc3\x05\x13\0a\xe0\x09\0");
const INTSET = string(bytes("\x02\0\0\0\x02\0\0\0\x01\0\x02\0"));

const SAMPLES: readonly Buffer[][] = [
  [bytes("\0"), COMPRESSED],
  [bytes("\x01"), length(3), COMPRESSED, string("a"), bytes("\xc1\x05\x05")],
  [bytes("\x02"), length(2), COMPRESSED, string("a")],
  [bytes("\x03"), length(2), string("a"), bytes("\x031.5"), string("b"), bytes("\xff")],
  [bytes("\x04"), length(1), string("a"), COMPRESSED],
  [bytes("\x05"), length(1), string("a"), bytes("\0\0\0\0\0\0\xf0\x3f")],
  [bytes("\x09"), string(zipmap([["a", "b".repeat(260)]], 2))],
  [bytes("\x0a"), ZIPLIST],
  [bytes("\x0b"), INTSET],
  [bytes("\x0c"), ZIPLIST],
  [bytes("\x0d"), ZIPLIST],
  [bytes("\x0e"), length(2), ZIPLIST, ZIPLIST],
  [bytes("\x10"), LISTPACK],
  [bytes("\x11"), LISTPACK],
  [bytes("\x12"), length(2), bytes("\x02"), LISTPACK, bytes("\x01"), string("a")],
];

/** Reads everything; how many elements there were, −1: it was damaged. */
const readAll = (payload: Buffer): number => {
  const admit = (count: number) => {
    if (count > EXPANSION_MAX * payload.length) throw new Error(`${count} bytes are asked for`);
  };
  try {
    const value = readPayload(Buffer.concat([payload, FOOTER]), admit);
    if (value.type === "string") return 1;
    let count = 0;
    for (const _ of value.elements) count++;
    return count;
  } catch (error) {
    if (error !== BAD_FORMAT) throw error;
    return -1;
  }
};

test("the reader of RDB payloads reads each sample", () => {
  for (const sample of SAMPLES) expect(readAll(Buffer.concat(sample))).toBeGreaterThan(0);
});

const INTERESTING = [0, 1, 0x3f, 0x40, 0x7f, 0x80, 0x81, 0xc3, 0xf0, 0xf1, 0xfd, 0xfe, 0xff];
const byte = fc.oneof(fc.nat(255), fc.constantFrom(...INTERESTING));
const change = fc.record({ at: fc.nat(400), value: byte });

test(
  "the reader of RDB payloads refuses damaged ones",
  async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(...SAMPLES),
        fc.array(change, { minLength: 1, maxLength: 6 }),
        fc.nat(20),
        (sample, changes, cut) => {
          const payload = Buffer.concat(sample);
          for (const { at, value } of changes) payload[at % payload.length] = value;
          const length = cut < 15 ? payload.length : payload.length - (cut - 15);
          expect(readAll(payload.subarray(0, length))).toBeLessThanOrEqual(EXPANSION_MAX * length);
        },
      ),
      { numRuns: RUNS, ...(SEED === undefined ? {} : { seed: Number(SEED) }) },
    );
  },
  TIMEOUT_MS,
);
