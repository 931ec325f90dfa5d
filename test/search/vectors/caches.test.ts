/** The caches of vector fields save reads, stay within their memory, and change no hit. */

import { describe, expect, test } from "bun:test";
import { Distances } from "../../../src/search/vectors/distances.ts";
import { PartNumber } from "../../../src/search/vectors/field-parts.ts";
import { Int8Bounds, Int8Vectors } from "../../../src/search/vectors/int8-vectors.ts";
import { kernels } from "../../../src/search/vectors/kernels.ts";
import { idsOf } from "../../../src/search/vectors/list-pages.ts";
import { SLAB_BYTES, Slabs } from "../../../src/search/vectors/slabs.ts";
import { encodeVector, isVector } from "../../../src/search/vectors/vector-spec.ts";
import { ModelField } from "./model-field.ts";

const TYPES = ["FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16"] as const;
const MAGNITUDES = [0, 1e-200, 1e-40, 1e-22, 1e-15, 1e-6, 1, 1, 1, 300, 1e14, 1e19, 1e36, 1e200];
/** With it, a search scans all lists. */
const EVERY_LIST = { efRuntime: 1e6 };

test.each(["L2", "IP", "COSINE"] as const)(
  "No distance of %s is below the bound of its int8 row",
  (metric) => {
    for (const type of TYPES)
      for (const dimensions of [1, 3, 700]) {
        const model = new ModelField({ type, metric, dimensions });
        const { spec, random } = model;
        const int8Vectors = new Int8Vectors(spec, new Slabs(model));
        const vectors = MAGNITUDES.flatMap((magnitude) => [
          model.draw().map((element) => element * magnitude),
          new Array(dimensions).fill((random.between(-99, 99) / 7) * magnitude),
        ])
          .map((numbers) => encodeVector(spec, numbers))
          .filter((vector) => isVector(spec, vector));
        int8Vectors.reserve(0);
        for (const [document, vector] of vectors.entries()) int8Vectors.put(document, vector);
        for (const query of vectors) {
          const bounds = new Int8Bounds(spec, query);
          const distances = new Distances(spec, query);
          const wrong = vectors.findIndex((vector, document) => {
            const bound = bounds.of(int8Vectors.rowOf(document));
            return bound === Infinity || bound > distances.to(vector, 0);
          });
          expect(wrong, `${type} of ${dimensions} dimensions`).toBe(-1);
        }
      }
  },
);

describe.each(["FLAT", "HNSW"] as const)("The caches of %s", (algorithm) => {
  const filled = (count: number) =>
    new ModelField({ algorithm, dimensions: 400 }).fill(count).settle();

  test("fill in the background as far as there is room, and save most reads", () => {
    const model = filled(1200);
    const query = model.draw();
    const hits = model.limitCaches(0).search(query);
    const calls = [0, 4, 40].map((slabCount) => {
      model.limitCaches(slabCount * SLAB_BYTES).warm();
      expect(model.memory.usedBytes).toBeLessThanOrEqual(slabCount * SLAB_BYTES);
      return model.callsOf(() => expect(model.search(query)).toEqual(hits));
    });
    expect(calls[1]).toBeLessThan(calls[0]!);
    expect(calls[2]).toBeLessThan(30);
    expect(model.callsOf(() => model.warm())).toBe(0);
    model.field.releaseCaches();
    while (model.stepFills());
    expect(model.memory.usedBytes).toBe(0);
  });

  test("keep nothing of a unit that has searched after its writes, and is taken back", () => {
    const model = filled(200).warm();
    const query = model.vectors.get(7)!;
    const far = query.map((element) => -element);
    const hits = model.search(query);
    model.parts.abort(Infinity, () => {
      model.field.remove(7);
      model.field.add(7, encodeVector(model.spec, far));
      for (const each of [query, far]) {
        const search = model.begin(each, EVERY_LIST);
        while (!search.step());
        expect(search.hits[0]!.document === 7).toBe(each === far);
      }
    });
    expect(model.search(query)).toEqual(hits);
  });

  test("follow writes and sweeps, and may go at any step of a search", () => {
    const model = filled(300).warm();
    const { random, memory } = model;
    model.abortChance = 0.3;
    for (let turn = 0; turn < 250; turn++) {
      const document = random.below(600);
      if (model.vectors.has(document)) model.remove(document);
      model.add(document, model.draw());
      model.unit(() => model.field.sweep());
      const wanted = random.pick([document, random.below(300)]);
      const search = model.begin(model.vectors.get(wanted)!, { count: 1, ...EVERY_LIST });
      model.parts.abort(random.between(1, 8), () => search.step());
      if (random.chance(0.1)) memory.shrink(random.between(1, 3) * SLAB_BYTES);
      else memory.restore(SLAB_BYTES / 2);
      model.stepFills();
      expect(model.finish(search)).toEqual([{ document: wanted, distance: 0 }]);
    }
    expect(model.check()).toEqual([]);
  });
});

test("FLAT reads each page once if int8 rows tell no vectors apart", () => {
  const model = new ModelField({ algorithm: "FLAT", dimensions: 2 });
  model.fill(320, (document) => [1e6 + document, 1e6]).warm();
  const query = [1e6 + 99, 1e6];
  expect(model.callsOf(() => expect(model.search(query)).toEqual(model.expected(query)))).toBe(10);
});

test("A slab gives way to a greater cache, and returns its pages and its address", () => {
  const model = new ModelField({}).limitCaches(SLAB_BYTES);
  const lesser = new Slabs(model);
  const greater = new Slabs(model, lesser);
  const lost: number[] = [];
  const take = (slabs: Slabs) => slabs.take(0, (address) => lost.push(address));
  const at = take(lesser)!;
  kernels().bytes.fill(1, at, at + SLAB_BYTES);
  expect([take(greater), take(greater), take(lesser)]).toEqual([undefined, at, undefined]);
  expect(lost).toEqual([at]);
  // Linux supplies zeros for a page that it has taken back.
  expect(
    kernels()
      .bytes.subarray(at, at + SLAB_BYTES)
      .includes(1),
  ).toBe(process.platform !== "linux");
});

test("Bounds of a batch equal those of single rows, for any length and after another query", () => {
  const model = new ModelField({ dimensions: 70 });
  const { spec } = model;
  const draw = () => encodeVector(spec, model.draw());
  const int8Vectors = new Int8Vectors(spec, new Slabs(model));
  int8Vectors.reserve(0);
  for (let document = 2; document < 11; document++) int8Vectors.put(document, draw());
  int8Vectors.put(1, undefined);
  const rows = [9, 8, 0, 1, 1e6, 2, 3, 4, 5, 6, 10].map((document) => int8Vectors.rowOf(document));
  for (let count = 0; count <= rows.length; count++) {
    const bounds = new Int8Bounds(spec, draw());
    const results = new Float64Array(count);
    bounds.ofEach(Int32Array.from(rows), count, results);
    expect([...results]).toEqual(rows.slice(0, count).map((row) => bounds.of(row)));
  }
});

test("FLAT misses no document over several batches, with interrupts and with some int8 rows", () => {
  const model = new ModelField({ algorithm: "FLAT", dimensions: 4 }).fill(2500);
  const query = model.draw();
  const options = { count: 2500, filter: (document: number) => document % 7 !== 3 };
  for (const slabCount of [0, 2, 9]) {
    model.limitCaches(slabCount * SLAB_BYTES).warm();
    const search = model.begin(query, options);
    for (const interruptAt of [1, 3, 40]) model.parts.abort(interruptAt, () => search.step());
    expect(model.finish(search)).toEqual(model.expected(query, options));
  }
});

test.each([
  [40, true],
  [600, false],
])("A cached list of %d codes is scanned without a pause: %p", (count, hasLayout) => {
  const model = new ModelField({ dimensions: 1000 });
  const vector = model.draw();
  const { cache, pages } = model.fill(count, () => vector).lists;
  model.unit(() => {
    const [list] = pages.pagesOf(PartNumber.DIRECTORY).flatMap(idsOf);
    const head = cache.head(list!)!;
    for (let page = cache.lastPage(head); page !== undefined;) page = cache.pageBefore(page);
    expect(cache.layoutOf(head) !== undefined).toBe(hasLayout);
  });
});
