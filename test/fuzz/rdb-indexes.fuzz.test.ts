/** The reader of search indexes in RDB files. Runs: 50 × DKV_FUZZ_RUNS (default 40); a failure prints its seed. */

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { indexEntries } from "../../src/migration/load/index-entries.ts";
import { ObstacleError } from "../../src/rdb/obstacles.ts";
import { RdbReader } from "../../src/rdb/rdb-reader.ts";
import { readIndexes } from "../../src/rdb/search-indexes.ts";
import {
  HASH_INDEX,
  indexData,
  JSON_INDEX,
  joined,
  type Piece,
} from "../migration/load/rdb-bytes.ts";

const RUNS = 50 * Number(process.env["DKV_FUZZ_RUNS"] ?? 40);
const SEED = process.env["DKV_FUZZ_SEED"];
const TIMEOUT_MS = 3_600_000;
const ID_BYTES = 9;

const readerOf = (data: Piece) => new RdbReader(joined(data), () => undefined);
const read = (version: number, ...indexes: string[]) =>
  readIndexes(readerOf(indexData(version, ...indexes)));

test("readIndexes gives the arguments of FT.CREATE", () => {
  expect(read(23, JSON_INDEX, HASH_INDEX)!.map(({ words }) => words.join(" "))).toEqual([
    "ON JSON PREFIX 1 j: SCORE 1 STOPWORDS 1 und SCHEMA $.name AS name TEXT WEIGHT 2 NOSTEM $.tags[*] AS tag TAG CASESENSITIVE $.v AS v VECTOR HNSW 12 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200 EF_RUNTIME 10",
    "ON HASH PREFIX 1 p: SCORE 1 SCHEMA title TEXT WEIGHT 1 kind TAG SEPARATOR , price NUMERIC SORTABLE UNF place GEO at NUMERIC",
  ]);
});

test.each([
  [24, "1024 16 200 10"],
  [25, "16 200 10 0.01"],
  [27, "16 200 10 0.01 1"],
])("version %d has the same index in other items", (version, graph) => {
  const later = JSON_INDEX.replace("1024 16 200 10", graph).replace("1.0 0", "1.0 0 0");
  expect(read(version, later)).toEqual(read(23, JSON_INDEX)!);
  const [flat] = read(version, later.replace(`2 1 0 0 2 2 0 ${graph}`, "0 2 9 1 0"))!;
  expect(flat!.words.join(" ")).toEndWith("FLAT 6 TYPE BFLOAT16 DIM 9 DISTANCE_METRIC IP");
});

test.each<[string, string | RegExp, string]>([
  ["LANGUAGE_FIELD", "j:~ 0 0", "j:~ 0 1 a~"],
  ["LANGUAGE chinese", "1.0 0", "1.0 4"],
  ["PHONETIC", "1 2 -1", "1 8 -1"],
  ["GEOSHAPE", "8 0 -1 7 ~", "32 0 -1 1"],
  ["SVS-VAMANA", "8 2 1", "8 2 3"],
  ["vectors of integers", "0 2 2 0", "4 2 2 0"],
  ["TEMPORARY", "573531", "574043"],
  ["synonyms", /573531(.*und)/s, "573787$1 1 car~ 1 g~"],
])("an index with %s names it, and the next index is read", (option, from, to) => {
  const indexes = read(23, JSON_INDEX.replace(from, to), HASH_INDEX)!;
  expect(indexes.map(({ lacking }) => lacking)).toEqual([[option], []]);
});

const withRules = (language: number) =>
  JSON_INDEX.replace("j:~ 0 0 0", "j:~ 1 @a>1~ 0 1 $.s~").replace("1.0 0", `1.0 ${language}`);

test("an index keeps FILTER, SCORE_FIELD and each language that dkv has", () => {
  expect(read(23, withRules(9))![0]!.words.join(" ")).toContain(
    "FILTER @a>1 SCORE_FIELD $.s SCORE 1 LANGUAGE german",
  );
  const all = read(23, ...Array.from({ length: 40 }, (_, language) => withRules(language)))!;
  const entries = indexEntries(
    all.filter(({ lacking }) => lacking.length === 0),
    1,
  );
  expect(entries.filter(({ definition }) => definition?.language)).toHaveLength(24);
});

test("readIndexes gives up on a later version, and early on long data", () => {
  expect(read(28)).toBeUndefined();
  const reader = readerOf(indexData(23, HASH_INDEX.replace("shop", "x".repeat(4 << 20))));
  expect(readIndexes(reader)).toBeUndefined();
  expect(reader.at).toBeLessThan(2 << 20);
});

test(
  "damaged data gives definitions or an obstacle",
  async () => {
    const sample = joined(indexData(23, withRules(9), HASH_INDEX));
    const change = fc.tuple(fc.integer({ min: ID_BYTES, max: sample.length - 1 }), fc.nat(255));
    const property = fc.property(fc.array(change, { minLength: 1, maxLength: 3 }), (changes) => {
      const bytes = Buffer.from(sample);
      for (const [at, byte] of changes) bytes[at] = byte;
      try {
        indexEntries(readIndexes(readerOf(bytes)) ?? [], 1);
      } catch (error) {
        expect(error).toBeInstanceOf(ObstacleError);
      }
    });
    await fc.assert(property, {
      numRuns: RUNS,
      ...(SEED === undefined ? {} : { seed: Number(SEED) }),
    });
  },
  TIMEOUT_MS,
);
