import { expect, test } from "bun:test";
import { ByteChunks } from "../../../src/base/memory/byte-chunks.ts";
import { SimRandom } from "../../sim/random.ts";

const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const KEPT_BYTES = 4096;

test("ByteChunks keeps every string until clear(), and little memory after it", () => {
  const random = new SimRandom(SEED);
  const chunks = new ByteChunks(KEPT_BYTES);
  for (let round = 0; round < 200; round++) {
    const strings = Array.from({ length: random.below(40) }, (_, byte) => {
      const room = random.below(random.below(20) === 0 ? 100_000 : 300);
      const start = chunks.take(room);
      const end = start + random.below(room + 1);
      chunks.chunk.fill(byte, start, start + room);
      chunks.trim(end);
      return chunks.list[0]!.subarray(start, end);
    });
    const wrong = strings.findIndex((each, byte) => !each.equals(Buffer.alloc(each.length, byte)));
    expect({ seed: SEED, round, wrong }).toEqual({ seed: SEED, round, wrong: -1 });
    chunks.clear();
    expect(chunks.chunk.length).toBeLessThanOrEqual(KEPT_BYTES);
  }
});
