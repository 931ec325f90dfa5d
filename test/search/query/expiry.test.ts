/** Keys and fields that expire while a query runs. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { indexesOf } from "../../../src/search/index/indexes.ts";
import { SearchArguments } from "../../../src/search/plans/search-arguments.ts";
import { SearchPlan } from "../../../src/search/plans/search-plan.ts";
import { QueryMemory } from "../../../src/search/query/query-memory.ts";
import { selectRows } from "../../../src/search/query/selection.ts";
import { SearchNode } from "../search-node.ts";

setDefaultTimeout(120_000);

const COUNT = 600;
/** Document n expires after COUNT − n of these. */
const STEP_MS = 1000;
const node = new SearchNode();
const startMs = node.clock.nowMs;

beforeAll(() => node.start());
afterAll(() => node.stop());

/** Runs a query during which so many documents expire, right after its first step. */
async function countsOf(form: string, expiredCount: number) {
  const { store } = node;
  const index = indexesOf(store).all[0]!;
  const words = ["@n:[0 +inf]", "RETURN", "1", "n", ...(form === "a page" ? ["SORTBY", "n"] : [])];
  const { selection } = new SearchPlan(new SearchArguments(words), index.definition);
  const memory = new QueryMemory(store.account);
  // The log must not learn of the later time: each query begins at the same one.
  using _ = spyOn(store.keyspace, "noteExpired").mockReturnValue();
  using opened = spyOn(index, "openDocument");
  let rows = 0;
  const steps = selectRows(
    { index, memory, store, hiddenSlots: [] },
    { ...selection, count: Infinity },
    () => rows++,
    form === "batches"
      ? ({ count }) => {
          rows += count;
        }
      : undefined,
  );
  let nowMs = startMs;
  for (const step of steps) {
    if (typeof step !== "function") continue;
    await store.runUnit(() => {
      store.nowMs = nowMs;
      step();
    });
    nowMs = startMs + expiredCount * STEP_MS;
  }
  memory.release();
  return { rows, reads: opened.mock.calls.length };
}

describe.each([
  ["keys", (key: string, timeMs: number) => `PEXPIREAT ${key} ${timeMs}`],
  ["fields", (key: string, timeMs: number) => `HPEXPIREAT ${key} ${timeMs} FIELDS 1 n`],
])("While %s expire", (_, expire) => {
  beforeAll(async () => {
    const writes = Array.from({ length: COUNT }, (_each, n) => [
      `HSET k${n} n ${n} other 1`,
      expire(`k${n}`, startMs + (COUNT - n) * STEP_MS),
    ]);
    await node.send(["FLUSHALL", "FT.CREATE i SCHEMA n NUMERIC", ...writes.flat()]);
    expect(await countsOf("rows", 0)).toEqual({ rows: COUNT, reads: COUNT });
  });

  test.each(["rows", "batches", "a page"])(
    "a query for %s leaves them out, and reads no other document",
    async (form) => {
      const { rows, reads } = await countsOf(form, 10);
      expect(rows).toBe(COUNT - 10);
      expect(reads).toBeLessThanOrEqual(20);
    },
  );

  test("a query leaves out more of them than one step can find", async () => {
    expect((await countsOf("batches", 500)).rows).toBe(COUNT - 500);
  });
});
