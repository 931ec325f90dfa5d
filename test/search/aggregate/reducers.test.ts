/** The memory that reducers take. */
import { expect, test } from "bun:test";
import { REDUCERS } from "../../../src/search/aggregate/reducers.ts";
import { SearchArguments } from "../../../src/search/plans/search-arguments.ts";
import { OBJECT_BYTES, type QueryMemory } from "../../../src/search/query/query-memory.ts";

test.each(["TOLIST", "COUNT_DISTINCT"])("%s holds a text once, without escapes", (name) => {
  let usedBytes = 0;
  const memory = {
    use(bytes: number) {
      usedBytes += bytes;
    },
  } as QueryMemory;
  const accumulator = REDUCERS.get(name)!(() => "p", new SearchArguments([]))(memory);
  for (const value of ["\0".repeat(1000), "7", 7]) accumulator.add(new Map([["p", value]]));
  expect(usedBytes).toBe(2 * OBJECT_BYTES + 1001);
});

test.each([0, 1.7e9, 1.7e15, -8e15])("STDDEV is the same for numbers that are %d more", (base) => {
  const accumulator = REDUCERS.get("STDDEV")!(
    () => "p",
    new SearchArguments([]),
  )({} as QueryMemory);
  for (const value of [1, 2, 4, 4, 8]) accumulator.add(new Map([["p", base + value]]));
  expect(accumulator.result()).toBeCloseTo(Math.sqrt(7.2), 12);
});
