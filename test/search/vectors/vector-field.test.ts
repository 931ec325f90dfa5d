/** Vector fields against a model: recall, sweeps, aborted units, changes of the writer, and damage. */

import { describe, expect, spyOn, test } from "bun:test";
import { Estimator } from "../../../src/search/vectors/codes.ts";
import { DAMAGED_FIELD, PartNumber } from "../../../src/search/vectors/field-parts.ts";
import { extendedCount } from "../../../src/search/vectors/vector-search.ts";
import { encodeVector } from "../../../src/search/vectors/vector-spec.ts";
import { LIST_LENGTH_MAX, ModelField, type SearchOptions } from "./model-field.ts";

/** A range that every vector is in. Lists have to answer it exactly. */
const EVERYTHING = { count: 1e6, radius: 1e30 };

function recallOf(model: ModelField, options?: SearchOptions): number {
  const areFound = Array.from({ length: 15 }, () => model.draw()).flatMap((query) => {
    const found = model.search(query, options).map(({ document }) => document);
    expect(found.every(options?.filter ?? (() => true))).toBe(true);
    return model.expected(query, options).map(({ document }) => found.includes(document));
  });
  return areFound.filter(Boolean).length / areFound.length;
}

describe("A search of lists", () => {
  test.each([
    { metric: "L2", type: "FLOAT64", dimensions: 2 },
    { metric: "IP", type: "BFLOAT16", dimensions: 24 },
    { metric: "COSINE", type: "FLOAT16", dimensions: 70 },
  ] as const)("finds the neighbours, and reads few vectors: %j", (spec) => {
    const model = new ModelField(spec);
    model.fill(2000, (document) => model.draw(document % 20)).settle();
    const query = model.draw();
    expect(recallOf(model)).toBeGreaterThan(0.95);
    expect(recallOf(model, { filter: (document) => document % 20 < 3 })).toBeGreaterThan(0.95);
    expect(recallOf(model, { filter: (document) => document % 47 === 0 })).toBe(1);
    const radius = model.expected(query, { count: 100 }).at(-1)!.distance;
    expect(recallOf(model, { count: 1e6, radius })).toBeGreaterThan(0.95);
    const calls = model.limitCaches(0).callsOf(() => model.search(query));
    expect(calls).toBeLessThan(250);
    expect(model.callsOf(() => model.search(query, { efRuntime: 100 }))).toBeGreaterThan(calls);
    expect(model.search(query, { count: 0 })).toEqual([]);
  });

  test("continues after a late hit only in a large field, and within a bound", () => {
    const counts = (documentCount: number) =>
      [10, 90, 400].map((seenAtHit) => extendedCount(100, seenAtHit, documentCount));
    expect(counts(50_000)).toEqual([100, 100, 100]);
    expect(counts(200_000)).toEqual([100, 200, 200]);
    expect(counts(5_000_000)).toEqual([100, 450, 600]);
  });

  test("of a large field sees more codes while it finds hits", () => {
    const model = new ModelField({});
    model.field = model.open(8);
    model.fill(2000, (document) => model.draw(document)).settle();
    const scansOf = (query: number[], count: number) => {
      const scan = spyOn(Estimator.prototype, "scan");
      model.search(query, { count, allowedCount: 200_000 });
      const { length } = scan.mock.calls;
      scan.mockRestore();
      return length;
    };
    expect(scansOf(model.draw(5000), 10)).toBeGreaterThan(1.5 * scansOf(model.vectors.get(7)!, 1));
  });

  test("looks beyond a long list of equal vectors", () => {
    const model = new ModelField({});
    const zeros = new Array(model.spec.dimensions).fill(0);
    model.fill(2400, (document) => (document % 4 === 0 ? model.draw(document) : zeros)).settle();
    for (let document = 0; document < 400; document += 4) {
      const query = model.vectors.get(document)!.map((element) => (element * 5) / 8);
      expect(model.search(query, { count: 1 })).toEqual(model.expected(query, { count: 1 }));
    }
  });

  test.each([600, 4000])("misses none of %d documents that a sweep moves meanwhile", (count) => {
    const model = new ModelField({ dimensions: 4 }).limitCaches(0).fill(count);
    const query = model.draw();
    const searches = [6, 9, 13].map((interruptAt) => {
      const search = model.begin(query, EVERYTHING);
      model.parts.abort(interruptAt, () => search.step());
      return search;
    });
    model.settle();
    for (const search of searches)
      expect(model.finish(search)).toEqual(model.expected(query, EVERYTHING));
  });
});

describe("The sweep", () => {
  test("splits long lists, joins short ones, and leaves only one empty list", () => {
    const model = new ModelField({}).fill(1000).settle();
    expect(Math.max(...model.listLengths())).toBeLessThanOrEqual(LIST_LENGTH_MAX);
    for (let document = 50; document < 1000; document++) model.remove(document);
    expect(Math.min(...model.settle().listLengths())).toBeGreaterThanOrEqual(LIST_LENGTH_MAX / 8);
    expect(model.check()).toEqual([]);
    for (let document = 0; document < 50; document++) model.remove(document);
    expect(model.settle().listLengths()).toEqual([0]);
    expect(model.parts.records.size).toBe(6);
  });

  test("splits an heir that has grown to its parent's length", () => {
    const model = new ModelField({});
    for (let document = 0; document < 200; document++) {
      model.add(document, model.draw());
      expect(Math.max(...model.settle().listLengths())).toBeLessThanOrEqual(LIST_LENGTH_MAX);
    }
  });

  test("keeps up with a load by the steps that add() asks for", () => {
    const model = new ModelField({});
    for (let document = 0; document < 600; document++)
      if (model.field.add(document, encodeVector(model.spec, model.draw()))) model.field.sweep();
    expect(Math.max(...model.listLengths())).toBeLessThan(2 * LIST_LENGTH_MAX);
  });

  test.each<[string, (document: number) => number[]]>([
    ["equal vectors", () => [1, 2]],
    ["two kinds of vectors", (document) => [document % 2, 0]],
    ["an outlier", (document) => [document === 7 ? 1e9 : document, 0]],
    ["all magnitudes", (document) => [10 ** (2 * document - 300), 0]],
  ])("ends with %s", (_name, vectorOf) => {
    const model = new ModelField({ type: "FLOAT64", dimensions: 2 }).fill(300, vectorOf).settle();
    expect(model.check()).toEqual([]);
    expect(model.search(vectorOf(151))[0]!.distance).toBe(0);
  });
});

describe.each(["FLAT", "HNSW"] as const)("A field of %s", (algorithm) => {
  test.each([1, 2])(
    "equals the model through aborts and changes of the writer, seed %d",
    (seed) => {
      const model = new ModelField({ algorithm, dimensions: seed === 1 ? 8 : 600 }, seed);
      const { random } = model;
      const writers = [model.open(), model.open()];
      model.abortChance = 0.3;
      for (let turn = 1; turn <= 2000; turn++) {
        const document = random.below(400);
        if (model.vectors.has(document)) model.remove(document);
        if (random.chance(0.8)) model.add(document, model.draw(turn >> 8));
        if (random.chance(0.2)) model.unit(() => model.field.sweep());
        if (random.chance(0.05)) model.changeWriter(random.pick(writers));
        if (turn % 250 !== 0) continue;
        const query = model.draw();
        expect(model.check()).toEqual([]);
        expect(model.search(query, EVERYTHING)).toEqual(model.expected(query, EVERYTHING));
      }
    },
  );

  test("answers two searches in short, alternating steps", () => {
    const model = new ModelField({ algorithm, dimensions: 1000 }).fill(500);
    const queries = [model.draw(), model.draw()];
    const searches = queries.map((query) => model.begin(query, EVERYTHING));
    for (const search of [...searches, ...searches]) expect(search.step()).toBe(false);
    expect(searches[0]!.heldBytes).toBeGreaterThan(0);
    expect(searches.map((search) => model.finish(search))).toEqual(
      queries.map((query) => model.expected(query, EVERYTHING)),
    );
  });

  test("reports missing and surplus vectors, and refuses a search of a damaged part", () => {
    const model = new ModelField({ algorithm }).fill(3);
    expect(model.field.check(new Set([0, 1, 5])).slice(0, 2)).toEqual([
      "document 5 has no vector",
      "document 2 should have no vector",
    ]);
    const { records } = model.parts;
    records.set(PartNumber.VECTORS, records.get(PartNumber.VECTORS)!.subarray(0, 20));
    expect(() => model.search(model.draw())).toThrow(DAMAGED_FIELD);
  });
});

test.each([4096, 4097])("HNSW of %d dimensions finds a vector", (dimensions) => {
  const model = new ModelField({ dimensions }).fill(100).settle();
  expect(model.lists.countLists() > 1).toBe(dimensions === 4096);
  expect(model.search(model.vectors.get(9)!)[0]).toEqual({ document: 9, distance: 0 });
});

test("The check notices the loss of any part that holds data, and a wrong code", () => {
  const model = new ModelField({}).fill(80).settle();
  const { records } = model.parts;
  for (const [number, bytes] of [...records]) {
    records.delete(number);
    expect(model.check().length > 0).toBe(number !== PartNumber.COUNTER);
    records.set(number, bytes);
  }
  records.get(PartNumber.VECTORS + 5)!.fill(0, 4, 40);
  expect(model.check()).toEqual(["document 5 has a wrong code"]);
});
