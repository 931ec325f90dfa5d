import { expect, test } from "bun:test";
import { DocumentSet, SetBuilder } from "../../../src/search/caches/document-set.ts";
import { SimRandom } from "../../sim/random.ts";

function randomSet(random: SimRandom): [DocumentSet, Set<number>] {
  const end = random.pick([0, 1, 31, 32, 64, 100, 300]);
  if (random.chance(0.2)) return [new DocumentSet(end), new Set(Array(end).keys())];
  const added = Array.from({ length: random.pick([0, 5, 200]) }, () => random.below(end + 5));
  const builder = new SetBuilder(end);
  for (const document of added) builder.add(document);
  return [builder.build(), new Set(added.filter((document) => document < end))];
}

test("DocumentSet equals a Set in each of its forms, and no operation changes it", () => {
  const random = new SimRandom(1);
  for (let round = 0; round < 400; round++) {
    const [[one, plain], [other, otherPlain]] = [randomSet(random), randomSet(random)];
    for (const [set, expected] of [
      [one.and(other), plain.intersection(otherPlain)],
      [one.or(other), plain.union(otherPlain)],
      [one.without(other), plain.difference(otherPlain)],
      [one, plain],
      [other, otherPlain],
    ] as const) {
      const members = [...expected].sort((left, right) => left - right);
      const probe = random.below(set.end + 2);
      expect([[...set], set.has(probe), set.placeOf(probe)]).toEqual([
        members,
        expected.has(probe),
        members.filter((each) => each < probe).length,
      ]);
    }
  }
});

test("DocumentSet.visitCommon gives both places of each common member", () => {
  const random = new SimRandom(1);
  const bitmapOf = (length: number) =>
    new DocumentSet(
      32 * length,
      undefined,
      Int32Array.from({ length }, () => random.pick([0, -1, -6, -6, 77])),
    );
  for (let round = 0; round < 100; round++) {
    const [one, other] = [bitmapOf(random.below(10)), bitmapOf(random.below(10))];
    const places: number[][] = [];
    for (const from of [0, 5])
      one.visitCommon(other, from, from + 5, (place, otherPlace, count) => {
        for (let at = 0; at < count; at++) places.push([place + at, otherPlace + at]);
      });
    expect(places).toEqual(
      [...one.and(other)].map((each) => [one.placeOf(each), other.placeOf(each)]),
    );
  }
});
