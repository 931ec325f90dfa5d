import { expect, test } from "bun:test";
import { firstNotBefore, lowerBound } from "../../src/base/binary-search.ts";

test("both searches count the values below the wanted one", () => {
  const values = Float64Array.of(1, 3, 3, 3, 5, 8, 8);
  for (let count = 0; count <= values.length; count++)
    for (let wanted = 0; wanted < 10; wanted++) {
      const below = values.slice(0, count).filter((value) => value < wanted).length;
      expect(lowerBound(values, count, wanted)).toBe(below);
      expect(firstNotBefore(count, (at) => values[at]! < wanted)).toBe(below);
    }
});
