/** The decoders that work in pieces: CBOR and LZF. Runs: 20 × DKV_FUZZ_RUNS (default 40); a failure prints its seed. */

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { BAD_FORMAT, BeyondLimit, ByteReader } from "../../src/rdb/byte-reader.ts";
import { jsonOfCbor } from "../../src/rdb/cbor.ts";
import { decompress, LzfStream } from "../../src/rdb/lzf.ts";
import { joined, long, type Piece } from "../migration/load/rdb-bytes.ts";

const SEED = process.env["DKV_FUZZ_SEED"];
const RUNS = {
  numRuns: 20 * Number(process.env["DKV_FUZZ_RUNS"] ?? 40),
  ...(SEED === undefined ? {} : { seed: Number(SEED) }),
};
const TIMEOUT_MS = 3_600_000;
const hex = (text: string) => Buffer.from(text.replaceAll(" ", ""), "hex");

function jsonOf(cbor: Buffer, pieceBytes = 3): string {
  const pieces = Array.from({ length: Math.ceil(cbor.length / pieceBytes) }, (_, at) =>
    cbor.subarray(at * pieceBytes, (at + 1) * pieceBytes),
  );
  return Buffer.concat([...jsonOfCbor(pieces)]).toString();
}

function unlessRefused<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error === BAD_FORMAT || error instanceof BeyondLimit) return undefined;
    throw error;
  }
}

const head = (type: number, count: number): Piece =>
  count < 24 ? (type << 5) | count : [(type << 5) | 27, long(count).subarray(1)];

function cborOf(value: unknown): Piece {
  if (typeof value === "string") return [head(3, Buffer.byteLength(value)), Buffer.from(value)];
  if (typeof value === "number")
    return [0xfb, Buffer.from(Float64Array.of(value).buffer).reverse()];
  if (typeof value === "boolean" || value === null)
    return 0xf4 + [false, true, null].indexOf(value);
  if (Array.isArray(value)) return [head(4, value.length), value.map(cborOf)];
  const members = Object.entries(value as object);
  return [head(5, members.length), members.flat().map(cborOf)];
}

const SAMPLES = [
  ["84 17 1818 190100 1a00010000", "[23,24,256,65536]"],
  ["83 20 1bffffffffffffffff 3b7fffffffffffffff", "[-1,18446744073709551615,-9223372036854775808]"],
  ["84 f93c00 f98000 fa3dcccccd f97c00", "[1.0,-0.0,0.10000000149011612,null]"],
  ["a2 6122 63c3a90a 60 a0", '{"\\"":"é\\n","":{}}'],
  ["83 d84041ff d84841ff d84040", "[[255],[-1],[]]"],
  ["84 d84542feff d84d42feff d84644feffffff d84e44feffffff", "[[65534],[-2],[4294967294],[-2]]"],
  ["82 d84748feffffffffffffff d84f48feffffffffffffff", "[[18446744073709551614],[-2]]"],
  ["d854 46 cd34 4842 ff7b", "[0.3,3.14,65504.0]"],
  ["d855 50 cdcccc3d 0080803f 01000000 ffff7f7f", "[0.1,1.0039062,1e-45,3.4028235e38]"],
  ["d856 48 9a9999999999b93f", "[0.1]"],
  ["da00010000 44 cd3d 49c0", "[0.1,-3.14]"],
] as const;

test.each(SAMPLES)(
  "the CBOR %s is %s, and neither a cut nor a longer one is taken",
  (bytes, json) => {
    const cbor = hex(bytes);
    expect(jsonOf(cbor)).toBe(json);
    for (let end = 0; end < cbor.length; end++)
      expect(() => jsonOf(cbor.subarray(0, end))).toThrow(BAD_FORMAT);
    for (const pieceBytes of [1, 99])
      expect(() => jsonOf(joined([cbor, 0]), pieceBytes)).toThrow(BAD_FORMAT);
  },
);

test.each([
  ["81".repeat(513), "512 levels"],
  ["a160".repeat(513), "512 levels"],
  ["a1 7a00010001", "65536 bytes"],
  ...["9bffffffffffffffff", "9f", "a101", "40", "c0", "d85543", "f7"].map((each) => [
    each,
    "Bad data",
  ]),
])("jsonOfCbor refuses an item without reading on (%#)", (bytes, reason) => {
  function* pieces() {
    yield hex(bytes);
    throw new Error("read on");
  }
  expect(() => [...jsonOfCbor(pieces())]).toThrow(reason);
});

test("jsonOfCbor yields short pieces of long strings and arrays", () => {
  const value = ["é\n".repeat(50_000), new Array(30_000).fill(true)];
  const pieces = [...jsonOfCbor([joined(cborOf(value))])];
  expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThan(32 * 1024);
  expect(Buffer.concat(pieces).toString() === JSON.stringify(value)).toBe(true);
});

const changes = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 });

test(
  "jsonOfCbor gives any value back, and makes JSON or an error of a damaged one",
  async () => {
    const values = fc.jsonValue({ stringUnit: "binary" });
    const property = fc.property(
      values,
      fc.constantFrom(...SAMPLES),
      changes,
      (value, [sample], changed) => {
        const cbor = joined(cborOf(value));
        expect(JSON.stringify(JSON.parse(jsonOf(cbor)))).toBe(JSON.stringify(value));
        for (const bytes of [cbor, hex(sample)]) {
          for (const [at, byte] of changed) bytes[at % bytes.length] = byte;
          unlessRefused(() => JSON.parse(jsonOf(bytes)));
        }
      },
    );
    await fc.assert(property, RUNS);
  },
  TIMEOUT_MS,
);

test(
  "LzfStream gives and refuses the same as decompress",
  async () => {
    const run = fc.tuple(fc.uint8Array({ minLength: 1, maxLength: 32 }), fc.nat(262), fc.nat(8191));
    const runs = fc.array(run, { minLength: 1, maxLength: 150, size: "max" });
    const property = fc.property(
      runs,
      fc.integer({ min: 100, max: 9000 }),
      changes,
      (all, pieceBytes, changed) => {
        let length = 0;
        const bytes = joined(
          all.map(([literal, more, far]) => {
            const back = far % (length + literal.length);
            const count = Math.max(1, more);
            length += literal.length + count + 2;
            const repetition = [
              (Math.min(count, 7) << 5) | (back >> 8),
              count < 7 ? [] : count - 7,
              back & 255,
            ];
            return [literal.length - 1, Buffer.from(literal), repetition];
          }),
        );
        for (const [at, byte] of changed) bytes[at % bytes.length] = byte;
        const whole = unlessRefused(() => {
          const text = Buffer.alloc(length);
          decompress(bytes, 0, bytes.length, text, 0, length);
          return text;
        });
        expect(whole !== undefined || changed.length > 0).toBe(true);
        const stream = new LzfStream(
          new ByteReader(joined([bytes, Buffer.alloc(600)])),
          bytes.length,
        );
        expect(unlessRefused(() => Buffer.concat([...stream.pieces(length, pieceBytes)]))).toEqual(
          whole,
        );
      },
    );
    await fc.assert(property, { ...RUNS, numRuns: Math.ceil(RUNS.numRuns / 4) });
  },
  TIMEOUT_MS,
);
