/** The kernels against plain arithmetic: element types, exact distances, the rotation, and estimates from codes. */

import { expect, test } from "bun:test";
import {
  BOUND_DEVIATIONS,
  CodeBlocks,
  codeBytesOf,
  codeOf,
  Estimator,
} from "../../../src/search/vectors/codes.ts";
import { Distances } from "../../../src/search/vectors/distances.ts";
import { Area, kernels } from "../../../src/search/vectors/kernels.ts";
import { distanceOf, pointOf } from "../../../src/search/vectors/points.ts";
import {
  encodeVector,
  isVector,
  type VectorSpec,
} from "../../../src/search/vectors/vector-spec.ts";
import { ModelField } from "./model-field.ts";

const TYPES = ["FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16"] as const;
const METRICS = ["L2", "IP", "COSINE"] as const;

function measure(given: Partial<VectorSpec>, query: number[], vector: number[]): number {
  const { spec } = new ModelField({ ...given, dimensions: query.length });
  return new Distances(spec, encodeVector(spec, query)).to(encodeVector(spec, vector), 0);
}

test.each(TYPES.flatMap((type) => METRICS.map((metric) => [type, metric] as const)))(
  "FLAT equals plain arithmetic for %s and %s",
  (type, metric) => {
    // Long vectors come first, and leave their bytes where short ones need zeros.
    for (const dimensions of [32_768, 385, 16, 7]) {
      const model = new ModelField({ algorithm: "FLAT", type, metric, dimensions }).fill(
        dimensions > 1000 ? 2 : 70,
      );
      const query = model.draw();
      const hits = model.search(query);
      expect(model.warm().search(query, { count: 1 })).toEqual(hits.slice(0, 1));
      const expected = model.expected(query);
      expect(hits.map(({ document }) => document)).toEqual(
        expected.map(({ document }) => document),
      );
      for (const [rank, { document, distance }] of hits.entries()) {
        expect(distance / expected[rank]!.distance).toBeCloseTo(1, type === "FLOAT64" ? 11 : 4);
        expect(model.field.distance(encodeVector(model.spec, query), document)).toBe(distance);
      }
      expect(
        Buffer.compare(model.field.get(1)!, encodeVector(model.spec, model.vectors.get(1)!)),
      ).toBe(0);
    }
  },
);

test("Distances round as floats, and are numbers at the edges of the types", () => {
  expect(measure({ metric: "COSINE" }, [0, 2], [0.8, 0.6])).toBe(1 - Math.fround(0.6));
  expect(measure({ metric: "COSINE" }, [0, 0], [1, 2])).toBe(1);
  expect(measure({ metric: "COSINE" }, [1, 2], [0, 0])).toBe(1);
  expect(measure({ metric: "IP" }, [1e30, 1e30], [1e30, -1e30])).toBe(Number.POSITIVE_INFINITY);
  expect(measure({ type: "FLOAT16" }, [0], [-(2 ** -24)])).toBe(2 ** -48);
  expect(measure({ type: "FLOAT16", metric: "IP" }, [1], [-65_504])).toBe(65_505);
  expect(measure({ type: "BFLOAT16", metric: "IP" }, [-1, -1], [257, 259])).toBe(1 + 256 + 260);
});

test.each(TYPES)("isVector wants the field's length and finite elements of %s", (type) => {
  const { spec } = new ModelField({ type, dimensions: 2 });
  const accepts = (...numbers: number[]) => isVector(spec, encodeVector(spec, numbers));
  expect(accepts(0, -65_000)).toBe(true);
  expect(accepts(0, 1e300)).toBe(type === "FLOAT64");
  expect([accepts(1), accepts(1, 2, 3), accepts(1, Number.NaN), accepts(-1 / 0, 1)]).not.toContain(
    true,
  );
});

test.each(METRICS)("Estimates of %s have no bias, and their bounds seldom fail", (metric) => {
  for (const dimensions of [100, 4096]) {
    const model = new ModelField({ metric, dimensions });
    const draw = () => pointOf(model.spec, encodeVector(model.spec, model.draw()));
    const [centre, ...points] = Array.from({ length: 17 }, draw);
    const codeBytes = codeBytesOf(centre!.length);
    const codes = new CodeBlocks(new Uint8Array(16 * codeBytes), 0, codeBytes);
    for (const [id, point] of points.entries()) codes.put(id, codeOf(id, point, centre!));
    const queries = Array.from({ length: 30 }, draw);
    const shareTooHigh = (deviations: number) => {
      const tooHigh = queries.flatMap((query) => {
        const estimator = new Estimator(query, { metric, deviations });
        const results: number[] = [];
        kernels().bytes.set(centre!, Area.RIGHT);
        kernels().bytes.set(codes.bytes, Area.PAGE);
        estimator.aim(Area.RIGHT);
        estimator.scan({ at: Area.PAGE, count: 16 }, Infinity, (result) => results.push(result));
        return points.filter((point, id) => results[id]! > distanceOf(metric, query, point));
      });
      return tooHigh.length / (queries.length * points.length);
    };
    expect(shareTooHigh(0)).toBeWithin(0.25, 0.75);
    expect(shareTooHigh(BOUND_DEVIATIONS)).toBeLessThan(0.06);
    expect(shareTooHigh(-BOUND_DEVIATIONS)).toBeGreaterThan(0.94);
  }
});

test("The rotation keeps distances, and codes keep their format", () => {
  const { spec } = new ModelField({ dimensions: 3 });
  const [point, centre] = [
    [1, 2, 3],
    [1, -1, 7],
  ].map((vector) => pointOf(spec, encodeVector(spec, vector)));
  expect(distanceOf("L2", point!, centre!)).toBeCloseTo(25, 3);
  expect(codeOf(7, point!, centre!).toHex()).toMatchInlineSnapshot(
    `"07000000fcffc7412e0c433f4b7c60df6c02bb84"`,
  );
});
