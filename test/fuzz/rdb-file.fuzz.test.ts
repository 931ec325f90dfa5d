/**
 * The reader of RDB files on cut and changed ones. With its checksum such a file is an error. Without one it gives items or an
 * error, asks for no more memory than its length justifies, and passing a value ends where reading it does. Runs: 50 ×
 * DKV_FUZZ_RUNS (default 40); a failure prints its seed.
 */

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { OBSTACLE_KINDS } from "../../src/base/obstacle-kinds.ts";
import { BeyondLimit } from "../../src/rdb/byte-reader.ts";
import { ImportReport } from "../../src/rdb/import-report.ts";
import { Obstacles } from "../../src/rdb/obstacles.ts";
import { RdbError, RdbFile, StringBatch } from "../../src/rdb/rdb-file.ts";
import { length, string, ziplist } from "../commands/dump/old-encodings.ts";
import {
  ARRAY,
  EXPIRING_HASHES,
  expiring,
  fileOf,
  KEY_DATA,
  keyOf,
  listpack,
  MODULE,
  type Piece,
  rdbOf,
  streamOf,
} from "../migration/load/rdb-bytes.ts";

const RUNS = 50 * Number(process.env["DKV_FUZZ_RUNS"] ?? 40);
const SEED = process.env["DKV_FUZZ_SEED"];
const OPTIONS = { numRuns: RUNS, ...(SEED === undefined ? {} : { seed: Number(SEED) }) };
const TIMEOUT_MS = 3_600_000;
/** Three bytes of LZF stand for 264. */
const EXPANSION_MAX = 88;
const MAGIC_BYTES = 9;
const CHECKSUM_BYTES = 8;
const WINDOW_BYTES = 256 * 1024;

const COMPRESSED = Buffer.from("\xc3\x05\x13\0a\xe0\x09\0", "latin1");
const ITEMS: readonly Piece[] = [
  [
    250,
    string("redis-ver"),
    string("8.8.0"),
    245,
    string("code"),
    254,
    1,
    251,
    2,
    1,
    244,
    1,
    1,
    0,
    keyOf(0, "", 0),
  ],
  [expiring(5000, [248, 7, keyOf(0, "a", COMPRESSED)]), 249, 1, keyOf(0, "b", 0xc1, 5, 5)],
  [253, 1, 0, 0, 0, 107, 1, keyOf(1, "k", 2, COMPRESSED, string("e"))],
  keyOf(3, "k", 2, string("a"), 1, 0x35, string("b"), 0xfe),
  keyOf(14, "k", 1, string(ziplist(["a", 5]))),
  keyOf(18, "k", 2, 2, listpack("a", 70_000), 1, string("plain")),
  keyOf(20, "k", listpack("a", -3)),
  ...[21, 26, 27].map((type) => keyOf(type, "k", streamOf(type))),
  [247, MODULE, keyOf(7, "k", MODULE), keyOf(28, "k", ARRAY), KEY_DATA, keyOf(0, "k", 0)],
];
const SAMPLES = [
  ...ITEMS.map((item) => rdbOf("REDIS0014", item)),
  ...EXPIRING_HASHES.map(([magic, type, of]) =>
    rdbOf(
      magic,
      keyOf(
        type,
        "k",
        of([
          ["a", "1", 0],
          ["b", "2", 5000],
        ]),
      ),
    ),
  ),
];

const batch = new StringBatch(2, 64);

/** Returns all that the reader gives, as texts. */
function readAll(bytes: Buffer, takesBatches: boolean): string[] {
  const rdb = new RdbFile(fileOf(bytes), new ImportReport(new Obstacles(OBSTACLE_KINDS)));
  rdb.onLongText = (count) => {
    if (count > EXPANSION_MAX * bytes.length) throw new Error(`${count} bytes are asked for`);
  };
  const all: string[] = [];
  for (;;) {
    batch.count = 0;
    if (takesBatches) rdb.nextStrings(batch);
    for (let index = 0; index < batch.count; index++) {
      const [key, end] = [batch.ends[index], batch.starts[index + 1]];
      const texts = [
        batch.bytes.subarray(batch.starts[index], key),
        batch.bytes.subarray(key, end),
      ];
      all.push(show([batch.database, texts[0], batch.expiries[index], texts[1]]));
    }
    const item = rdb.next();
    if (item === undefined) return all;
    if (item.kind !== "key") continue;
    const passedTo = takesBatches ? rdb.valueRange().end : undefined;
    const value = rdb.value();
    const shown =
      value.type === "string" ? value.text : Array.from<unknown, string>(value.elements, show);
    if (passedTo !== undefined && passedTo !== rdb.offset) throw new Error("the ends differ");
    all.push(show([item.database, item.key, item.expiresAtMs, shown]));
    rdb.recycle();
  }
}

const show = (value: unknown): string =>
  JSON.stringify(value, (_, each) => (typeof each === "bigint" ? `${each}` : each));

/** Returns undefined for a file that is refused. */
function tryRead(bytes: Buffer, takesBatches: boolean): string[] | undefined {
  try {
    return readAll(bytes, takesBatches);
  } catch (error) {
    if (error instanceof RdbError || error instanceof BeyondLimit) return undefined;
    throw error;
  }
}

test("RdbFile reads each sample alike, wherever a window ends in it", () => {
  for (const sample of SAMPLES) {
    const expected = readAll(sample, false);
    expect(expected.length).toBeGreaterThan(0);
    const magic = sample.toString("latin1", 0, MAGIC_BYTES);
    const body = sample.subarray(MAGIC_BYTES, -1 - CHECKSUM_BYTES);
    for (let before = 0; before <= body.length; before += 1 + (before >> 1)) {
      const padding = Buffer.alloc(WINDOW_BYTES - before - MAGIC_BYTES - 7);
      const padded = rdbOf(magic, [250, 0, length(padding.length), padding], body);
      expect(readAll(padded, before % 2 === 0)).toEqual(expected);
    }
  }
});

test("RdbFile refuses a file that is cut anywhere", () => {
  for (const sample of SAMPLES)
    for (let end = 0; end < sample.length; end++)
      expect(() => readAll(sample.subarray(0, end), end % 2 === 0)).toThrow(RdbError);
});

const INTERESTING = [0, 1, 7, 22, 27, 0x3f, 0x40, 0x7f, 0x80, 0x81, 0xc3, 0xf0, 0xf3, 0xfc, 0xff];
const byte = fc.oneof(fc.nat(255), fc.constantFrom(...INTERESTING));
const changes = fc.array(fc.record({ at: fc.nat(400), value: byte }), {
  minLength: 1,
  maxLength: 4,
});

test(
  "RdbFile refuses a changed file, and without a checksum it reads or refuses it",
  async () => {
    const property = fc.property(fc.constantFrom(...SAMPLES), changes, (sample, some) => {
      const bytes = Buffer.from(sample);
      for (const { at, value } of some)
        bytes[MAGIC_BYTES + (at % (bytes.length - MAGIC_BYTES))] = value;
      // Such a file may be a whole one without a checksum.
      const isUnchecked = bytes.includes(Buffer.from("ff0000000000000000", "hex"));
      if (!bytes.equals(sample) && !isUnchecked) expect(tryRead(bytes, true)).toBeUndefined();
      bytes.fill(0, bytes.length - CHECKSUM_BYTES);
      expect(tryRead(bytes, true)).toEqual(tryRead(bytes, false)!);
    });
    await fc.assert(property, OPTIONS);
  },
  TIMEOUT_MS,
);
