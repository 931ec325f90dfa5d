/** The list of planted bugs follows the source. planted-bugs.long.ts looks for them. */
import { expect, test } from "bun:test";
import { ONCE_BUGS } from "../once/planted-bugs.ts";
import { isFound, plantedText } from "../planted-source.ts";
import { CLUSTER_BUGS } from "./planted-bugs.ts";

const transpiler = new Bun.Transpiler({ loader: "ts" });

for (const bug of [...CLUSTER_BUGS, ...ONCE_BUGS])
  test(`the source takes the bug: ${bug.name}`, () => {
    expect(() => transpiler.transformSync(plantedText(bug))).not.toThrow();
  });

test("isFound tries the noted seed first, then the others, and takes only the bug's own complaint", async () => {
  const tried: number[] = [];
  const run = (seed: number) => {
    tried.push(seed);
    throw new Error(`complaint ${seed}`);
  };
  const bug = { ...CLUSTER_BUGS[0]!, seed: 2 };
  expect(await isFound({ ...bug, shownBy: /complaint 4/ }, 3, run)).toBe(false);
  expect(tried).toEqual([2, 1, 3]);
  expect(await isFound({ ...bug, shownBy: /complaint 2/ }, 3, run)).toBe(true);
});
