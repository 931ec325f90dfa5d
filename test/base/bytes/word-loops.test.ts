/** Each loop equals a plain one, at any length and alignment, whatever the call before has left in the instance. */
import { expect, test } from "bun:test";
import { assemble } from "../../../scripts/assemble.ts";
import vectorBinary from "../../../src/base/bytes/vector-loops-binary.json" with { type: "json" };
import {
  BitLogic,
  combineBits,
  countSetBits,
  histogramOf,
  murmurHash,
  OPERAND_BYTES_MAX,
  packSextets,
  raiseToSextets,
  skipBytes,
} from "../../../src/base/bytes/word-loops.ts";
import binary from "../../../src/base/bytes/word-loops-binary.json" with { type: "json" };
import { watchProgress } from "../../../src/base/progress.ts";
import { seededRandom } from "../../lsm/table-support.ts";

const LENGTHS = [
  OPERAND_BYTES_MAX,
  OPERAND_BYTES_MAX - 1,
  4099,
  ...Array(100)
    .keys()
    .map((at) => 99 - at),
];

interface Sample {
  readonly length: number;
  readonly seed: string;
  random(bound: number): number;
  /** Returns random bytes at a random alignment. */
  noise(length: number, bound?: number): Buffer;
}

function* samples(lengths = LENGTHS): Generator<Sample> {
  for (const length of lengths) {
    const random = seededRandom(length);
    const noise = (count: number, bound = 256): Buffer => {
      const start = random(16);
      return Buffer.from(Array.from({ length: start + count }, () => random(bound))).subarray(
        start,
      );
    };
    yield { length, seed: `seed ${length}`, random, noise };
  }
}

const sextetAt = (bytes: Buffer, index: number): number =>
  (bytes.readUIntLE((index >> 2) * 3, 3) >> ((index % 4) * 6)) & 63;

function plainHash(bytes: Buffer, seed: number): bigint {
  const times = (word: bigint) => BigInt.asUintN(64, word * 0xc6a4a7935bd1e995n);
  const fold = (word: bigint) => word ^ (word >> 47n);
  const padded = Buffer.concat([bytes], bytes.length + 8);
  let hash = BigInt(seed) ^ times(BigInt(bytes.length));
  for (let at = 0; at < bytes.length; at += 8) {
    const word = padded.readBigUInt64LE(at);
    hash = times(hash ^ (at + 8 > bytes.length ? word : times(fold(times(word)))));
  }
  return fold(times(fold(hash)));
}

test("the binaries are those that `npm run assemble` makes", () => {
  expect(binary).toBe(assemble("word-loops"));
  expect(vectorBinary).toBe(assemble("vector-loops"));
});

test("the loops that have a vector form also pass on a processor without SIMD", () => {
  const options = { env: { ...process.env, BUN_JSC_useWasmSIMD: "0" }, timeout: 60_000 };
  const run = (...words: string[]) => Bun.spawnSync([process.execPath, ...words], options);
  expect(
    `${run("-p", `WebAssembly.validate(Buffer.from("${vectorBinary}", "base64"))`).stdout}`,
  ).toContain("false");
  const { exitCode, stderr } = run("test", import.meta.path, "-t", "combineBits|Sextets");
  expect(exitCode, `${stderr}`).toBe(0);
});

test("countSetBits counts the ones", () => {
  for (const { length, seed, noise } of samples()) {
    const bytes = noise(length);
    const ones = bytes.reduce((sum, byte) => sum + byte.toString(2).replaceAll("0", "").length, 0);
    expect(countSetBits(bytes), seed).toBe(ones);
  }
});

test.each([0, 0xff])("skipBytes stops at the first byte that is not %d", (byte) => {
  for (const { length, seed, random, noise } of samples()) {
    const bytes = noise(length).fill(byte);
    expect(skipBytes(bytes, 0, byte), seed).toBe(length);
    const other = random(length + 1);
    bytes[other] = byte ^ (1 << random(8));
    const start = random(length + 1);
    expect(skipBytes(bytes, start, byte), seed).toBe(start > other ? length : other);
  }
});

test.each<[keyof typeof BitLogic, (target: number, source: number) => number]>([
  ["AND", (target, source) => target & source],
  ["OR", (target, source) => target | source],
  ["XOR", (target, source) => target ^ source],
  ["NOT_SOURCE", (_, source) => ~source],
  ["ONLY_SOURCE", (target, source) => source & ~target],
  ["ONLY_TARGET", (target, source) => target & ~source],
])("combineBits applies %s to its range alone", (name, plain) => {
  for (const { length, seed, random, noise } of samples()) {
    const [source, target, at] = [noise(length), noise(length + 20), random(20)];
    const expected = Buffer.from(target);
    for (let i = 0; i < length; i++) expected[at + i] = plain(target[at + i]!, source[i]!);
    combineBits(BitLogic[name], target, at, source);
    expect(target, seed).toEqual(expected);
  }
});

test("raiseToSextets keeps the greater of each pair", () => {
  for (const { length, seed, noise } of samples()) {
    const [values, packed] = [noise(length, 64), noise(5 + Math.ceil(length / 4) * 3)];
    const expected = values.map((value, at) => Math.max(value, sextetAt(packed.subarray(5), at)));
    raiseToSextets(values, packed, 5);
    expect([...values], seed).toEqual([...expected]);
  }
});

test("packSextets writes its range alone", () => {
  for (const { length, seed, noise } of samples()) {
    const values = noise(length & ~3, 64);
    const packed = Buffer.alloc((values.length / 4) * 3 + 6, 0xff);
    packSextets(values, packed, 3);
    const all = Array.from({ length: values.length + 8 }, (_, at) => sextetAt(packed, at));
    expect(all, seed).toEqual([63, 63, 63, 63, ...values, 63, 63, 63, 63]);
  }
});

test("histogramOf counts each value", () => {
  for (const { length, seed, noise } of samples()) {
    const values = noise(length & ~3, 64);
    const expected = Array<number>(64).fill(0);
    for (const value of values) expected[value]!++;
    expect(histogramOf(values), seed).toEqual(expected);
  }
});

test("murmurHash is MurmurHash64A, also of several operands", () => {
  for (const { length, seed, noise } of samples([2 * OPERAND_BYTES_MAX + 3, ...LENGTHS])) {
    const bytes = noise(length + 9);
    const hashSeed = bytes.readUInt32LE();
    const [hash] = new BigUint64Array(
      murmurHash(bytes, 4, 4 + length, hashSeed).slice(0, 2).buffer,
    );
    expect(hash, seed).toBe(plainHash(bytes.subarray(4, 4 + length), hashSeed));
  }
});

test("a loop gives a sign of life for each full operand", () => {
  let signs = 0;
  const stop = watchProgress(() => signs++);
  murmurHash(Buffer.alloc(5 * OPERAND_BYTES_MAX), 0, 5 * OPERAND_BYTES_MAX, 0);
  stop();
  expect(signs).toBe(5);
});

test("a loop refuses an input beyond its memory", () => {
  expect(() => countSetBits(Buffer.alloc(OPERAND_BYTES_MAX + 1))).toThrow("fits its memory");
});
