/** The options of search commands. Runs: 25 × DKV_FUZZ_RUNS (default 40); a failure prints its seed. */
import { expect, setDefaultTimeout, test } from "bun:test";
import * as fc from "fast-check";
import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { CommandError } from "../../src/base/reply-errors.ts";
import { parseDefinition } from "../../src/commands/search/schema.ts";
import { AggregatePlan } from "../../src/search/aggregate/aggregate-plan.ts";
import { HybridPlan } from "../../src/search/aggregate/hybrid-plan.ts";
import { Excerpts } from "../../src/search/plans/excerpts.ts";
import { explainQuery } from "../../src/search/plans/explanation.ts";
import { SearchArguments } from "../../src/search/plans/search-arguments.ts";
import { SearchPlan } from "../../src/search/plans/search-plan.ts";
import { arePositionsNear } from "../../src/search/query/nearness.ts";
import { QueryMemory } from "../../src/search/query/query-memory.ts";
import { atOnce } from "../../src/store/jobs/job.ts";
import { randomQuery } from "../model/search-queries.ts";
import { DEFINITION } from "../search/search-support.ts";
import { SimRandom } from "../sim/random.ts";

setDefaultTimeout(3_600_000);

const SEED = process.env["DKV_FUZZ_SEED"];
const SETTINGS = {
  numRuns: 25 * Number(process.env["DKV_FUZZ_RUNS"] ?? 40),
  ...(SEED !== undefined && { seed: Number(SEED) }),
};
const ODD_WORDS = ["", "-1", "0", "0.5", "1e15", "inf", "nan", "constructor", "$[", "@", "\xff"];
const COMMON = "DIALECT 2 PARAMS 2 origin AAAAAAAA SLOP 1 INORDER LANGUAGE german SCORER TFIDF";

test.each<[string, string, (words: string[], query: string) => void]>([
  [
    "FT.SEARCH",
    `${COMMON} GEOFILTER place 1 2 3 km HIGHLIGHT FIELDS 1 text TAGS < > SUMMARIZE FRAGS 2 LEN 3 SEPARATOR |`,
    (words, query) => {
      const { selection } = new SearchPlan(new SearchArguments([query, ...words]), DEFINITION);
      expect(explainQuery(selection.query, DEFINITION).join()).not.toContain("undefined");
    },
  ],
  [
    "FT.AGGREGATE",
    `${COMMON} WITHCURSOR COUNT 5 MAXIDLE 9 LOAD 1 n`,
    (words, query) => new AggregatePlan(new SearchArguments([query, ...words]), DEFINITION),
  ],
  [
    "FT.HYBRID",
    `YIELD_SCORE_AS t VSIM @v $origin KNN 2 K 3 FILTER 1 walk COMBINE LINEAR 4 ALPHA 1 WINDOW 5 LOAD 1 n SORTBY 1 @t ${COMMON}`,
    (words, query) => new HybridPlan(new SearchArguments(["SEARCH", query, ...words]), DEFINITION),
  ],
  [
    "FT.CREATE",
    "ON JSON FILTER @n>@other LANGUAGE french SCORE_FIELD $.s SCORE 1 SCHEMA $.n AS n NUMERIC",
    (words) => {
      const definition = parseDefinition("i", 1, words);
      expect(JSON.parse(JSON.stringify(definition))).toStrictEqual(definition);
    },
  ],
])("damaged options of %s parse, or get an error for the client", async (_, options, parse) => {
  const sample = options.split(" ");
  parse(sample, "*");
  const inserted = fc.array(fc.constantFrom(...sample, ...ODD_WORDS), { maxLength: 1 });
  const property = fc.property(
    fc.nat(sample.length),
    fc.nat(2),
    inserted,
    fc.nat(),
    (at, count, words, seed) => {
      try {
        parse(sample.toSpliced(at, count, ...words), randomQuery(new SimRandom(seed), 1).text);
      } catch (error) {
        if (!(error instanceof CommandError)) throw error;
      }
    },
  );
  await fc.assert(property, SETTINGS);
});

test("HIGHLIGHT adds only tags, and enough fragments of SUMMARIZE have each hit once", async () => {
  const { selection } = new SearchPlan(new SearchArguments(["x"]), DEFINITION);
  const account = new MemoryAccount(1 << 30);
  const texts = fc.string({ unit: fc.constantFrom(..."xXy ,."), maxLength: 60, size: "max" });
  const property = fc.property(texts, fc.nat(6), (text, length) => {
    const excerpts = new Excerpts(DEFINITION);
    excerpts.takeHighlight(new SearchArguments(["TAGS", "<", ">"]));
    if (length > 0)
      excerpts.takeSummarize(new SearchArguments(["FRAGS", "60", "LEN", `${length}`]));
    const values = new Map([["text", text]]);
    atOnce(excerpts.apply([{ values }], selection, new QueryMemory(account)));
    const marked = text.replace(/\bx\b/gi, "<$&>");
    if (length === 0) expect(values.get("text")).toBe(marked);
    else expect(values.get("text")!.match(/<.>/g)).toEqual(marked.match(/<.>/g));
  });
  await fc.assert(property, SETTINGS);
});

test("positions are near if any choice of one from each list is", async () => {
  const list = fc.subarray([0, 1, 2, 3, 4, 5, 6, 7, 8, 9], { minLength: 1, maxLength: 3 });
  const property = fc.property(
    fc.array(list, { minLength: 2, maxLength: 4 }),
    fc.nat(3),
    fc.boolean(),
    (lists, slop, isInOrder) => {
      const hasChoice = (chosen: number[]): boolean =>
        lists[chosen.length]?.some(
          (next) => !(isInOrder && next < chosen.at(-1)!) && hasChoice([...chosen, next]),
        ) ?? Math.max(...chosen) - Math.min(...chosen) < lists.length + slop;
      return arePositionsNear(lists, { slop, isInOrder }) === hasChoice([]);
    },
  );
  await fc.assert(property, SETTINGS);
});
