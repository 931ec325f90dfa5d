import { expect, test } from "bun:test";
import { Contenders } from "../../../src/search/query/contenders.ts";
import { SimRandom } from "../../sim/random.ts";

test("Contenders keeps each page of a sorted list, and few other documents unless they tie", () => {
  for (let seed = 1; seed <= 400; seed++) {
    const random = new SimRandom(seed);
    const length = random.pick([5, 100, 1500]);
    const different = random.pick([3, 1e9, 1e9]);
    const oddShare = random.pick([0, 0, 0.5]);
    const values = Float64Array.from({ length }, () =>
      random.chance(oddShare)
        ? random.pick([Number.NaN, Infinity, -Infinity])
        : random.below(different),
    );
    const offset = random.pick([0, random.below(length >> 2), random.below(length + 5)]);
    const contenders = new Contenders(offset + 10);
    contenders.addSome(Int32Array.from(values.keys()), values, length, 1);
    while (contenders.narrow(offset));
    const { documents, count, skipped } = contenders;
    const kept = Float64Array.from(documents.subarray(0, count), (document) => values[document]!);
    const pageOf = (all: Float64Array, start: number) => [
      ...all.toSorted().slice(start, start + 10),
    ];
    expect(pageOf(kept, offset - skipped), `seed ${seed}`).toEqual(pageOf(values, offset));
    if (different > 3 && oddShare === 0) expect(count, `seed ${seed}`).toBeLessThanOrEqual(10);
  }
});
