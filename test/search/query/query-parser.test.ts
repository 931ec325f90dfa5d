/** The parsers of queries and expressions, on damaged and on huge input. DKV_MODEL_RUNS: the number of random texts. */
import { expect, test } from "bun:test";
import { CommandError } from "../../../src/base/reply-errors.ts";
import { parseExpression } from "../../../src/search/expressions/expressions.ts";
import { parseQuery } from "../../../src/search/query/query-parser.ts";
import { blobOf, randomQuery } from "../../model/search-queries.ts";
import { MODEL_MS_MAX, modelRuns } from "../../model/subject.ts";
import { SimRandom } from "../../sim/random.ts";
import { DEFINITION } from "../search-support.ts";

const HOSTILE = "x} | @n:[0 9] | (*";
const parameters = new Map([
  ["origin", blobOf([0, 0])],
  ["p", HOSTILE],
  ["long", "x".repeat(100_000)],
]);
const PIECES = [
  ..."()[]{}|-~*%@$:;\"'\\ =<!.\0\xff",
  "",
  "=>",
  "=>[KNN 3 @v $origin AS d]",
  "=>{$weight:2}",
  "=>{$slop:1;$inorder:true}",
  "w'",
  "w'$p'",
  "$p",
  "inf",
  "1e999",
  "constructor",
];

const parse = (text: string, dialect = 2) =>
  parseQuery(text, DEFINITION, { dialect, parameters, isVerbatim: false, inFields: undefined });

function damaged(random: SimRandom, text: string): string {
  const at = random.below(text.length + 1);
  const result =
    text.slice(0, at) + random.pick(PIECES) + text.slice(at + random.pick([0, 1, 3, 1000]));
  return random.chance(0.5) ? damaged(random, result) : result;
}

test(
  "a damaged query or expression parses, or gets an error for the client",
  () => {
    const outcomes = new Set<string>();
    for (let seed = 1; seed <= modelRuns(3000); seed++) {
      const random = new SimRandom(seed);
      try {
        if (seed % 4 !== 0)
          parse(damaged(random, randomQuery(random, 2).text), random.between(1, 2));
        else
          parseExpression(
            damaged(random, "!exists(@a) || floor(-@b / 2.5) >= 1 && upper('x') != @c"),
            () => undefined,
          )(new Map());
        outcomes.add("parsed");
      } catch (error) {
        expect(error, `seed ${seed}`).toBeInstanceOf(CommandError);
        expect((error as CommandError).reply).toMatch(
          /at offset \d+|parameter|not supported|blob size|INDEXMISSING/,
        );
        outcomes.add("refused");
      }
    }
    expect(outcomes.size).toBe(2);
  },
  MODEL_MS_MAX,
);

test.each(["@tags:{$p}", "@text:$p*"])("the parameter of %s is one term", (text) => {
  expect(parse(text).condition).toMatchObject({
    type: "terms",
    ranges: [{ first: expect.stringContaining(HOSTILE) }],
  });
});

test.each([
  ["(", "levels"],
  ["-", "levels"],
  ["@text:", "levels"],
  ["x ", "terms"],
  ["w'a*' ", "patterns"],
  ["w'$long' ", "bytes"],
  ["$long ", "terms"],
])("'%s' many times is refused for its %s", (piece, reason) => {
  expect(() => parse(piece.repeat(100_000))).toThrow(reason);
});
