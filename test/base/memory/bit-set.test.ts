import { expect, test } from "bun:test";
import { BitSet } from "../../../src/base/memory/bit-set.ts";
import { seededRandom } from "../../lsm/table-support.ts";

const END = 4096;

test.each([1, 2, 3])("BitSet.firstIn agrees with a Set (seed %d)", (seed) => {
  const random = seededRandom(seed);
  const [bits, model] = [new BitSet(END), new Set<number>()];
  const edges = [0, 31, 32, 991, 992, 1023, 1024, END - 1];
  const any = () => (random(3) === 0 ? edges[random(edges.length)]! : random(END));
  for (let step = 0; step < 3000; step++) {
    const isRemoval = model.size > random(4 ** seed);
    const member = isRemoval ? [...model][random(model.size)]! : any();
    for (const set of [bits, model]) set[isRemoval ? "delete" : "add"](member);
    const [start, end] = [any(), any() + 1];
    expect(bits.has(start)).toBe(model.has(start));
    expect(bits.firstIn(start, end)).toBe(
      Math.min(end, ...[...model].filter((each) => each >= start)),
    );
  }
});
