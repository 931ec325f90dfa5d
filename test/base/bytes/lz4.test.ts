import { expect, test } from "bun:test";
import { assemble } from "../../../scripts/assemble.ts";
import { compressLz4, decompressLz4 } from "../../../src/base/bytes/lz4.ts";
import binary from "../../../src/base/bytes/lz4-binary.json" with { type: "json" };
import { seededRandom } from "../../lsm/table-support.ts";

/** Returns noise and repetitions of many lengths and distances. */
function sample(random: (bound: number) => number, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length;) {
    const distance = random(2) * random(Math.min(at + 1, 2 << random(17)));
    const end = Math.min(length, at + random(2 << random(10)));
    for (; at < end; at++) bytes[at] = distance === 0 ? random(256) : bytes[at - distance]!;
  }
  return bytes;
}

/** Decodes a block byte by byte. Returns undefined if it is malformed. */
function decodePlainly(packed: Uint8Array): Uint8Array | undefined {
  const plain: number[] = [];
  let at = 0;
  const countFrom = (half: number, more = 15): number =>
    half === more ? half + countFrom(packed[at++] ?? 0, 255) : half;
  while (at < packed.length) {
    const token = packed[at++]!;
    for (let left = countFrom(token >> 4); left > 0; left--) plain.push(packed[at++]!);
    if (at === packed.length) return Uint8Array.from(plain);
    const distance = packed[at++]! | (packed[at++]! << 8);
    if (distance === 0 || distance > plain.length) return undefined;
    for (let left = 4 + countFrom(token & 15); left > 0; left--) plain.push(plain.at(-distance)!);
  }
  return undefined;
}

test("the binary is that of lz4.wat, as `npm run assemble` makes it", () => {
  expect(binary).toBe(assemble("lz4"));
});

test("decompressLz4 restores the input of compressLz4", () => {
  for (let seed = 0; seed < 600; seed++) {
    const plain = sample(
      seededRandom(seed),
      seed % 50 === 49 ? 200_000 : Math.ceil(seed ** 2 / 60),
    );
    const packed = compressLz4(plain).slice();
    expect(decodePlainly(packed), `seed ${seed}`).toEqual(plain);
    expect(decompressLz4(packed, plain.length), `seed ${seed}`).toEqual(plain);
    expect(decompressLz4(packed, plain.length + 1)).toBeUndefined();
  }
});

test("decompressLz4 refuses the damaged blocks that a plain decoder refuses", () => {
  for (let seed = 0; seed < 5000; seed++) {
    const random = seededRandom(seed);
    const packed = compressLz4(sample(random, 400)).slice(
      0,
      seed % 9 === 0 ? -random(9) : undefined,
    );
    const at = random(packed.length);
    packed.fill([0, 255, random(256)][random(3)]!, at, at + 1 + random(2));
    const plain = decodePlainly(packed);
    expect(decompressLz4(packed, 400), `seed ${seed}`).toEqual(
      plain?.length === 400 ? plain : undefined,
    );
  }
});

test("decompressLz4 refuses blocks that exceed its memory", () => {
  const longMatch = Uint8Array.of(0x1f, 0, 1, 0, ...new Uint8Array(4000).fill(255), 0, 0);
  expect(decompressLz4(longMatch, 20 + 4000 * 255)).toBeUndefined();
  expect(decompressLz4(new Uint8Array(1 << 20), 100)).toBeUndefined();
});
