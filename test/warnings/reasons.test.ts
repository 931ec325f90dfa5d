/** A warning is no cure for a wrong result, so each one needs a reason in reasons.txt. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { SOURCE, sourceWarnings, warningsIn } from "./source-warnings.ts";

const LIST = readFileSync(join(import.meta.dirname, "reasons.txt"), "utf8");
const ENTRIES = [...LIST.matchAll(/^(\w\S+)\n((?: .*\n)+)/gm)].flatMap(([, file, lines]) =>
  [...lines!.matchAll(/^ {2}(.+?) => \S/gm)].map(([, words]) => ({ file: file!, words: words! })),
);

test("each warning and note of the source has a reason", () => {
  const unexplained = sourceWarnings().filter(
    ({ file, text }) => !ENTRIES.some((entry) => entry.file === file && text.includes(entry.words)),
  );
  expect(unexplained).toEqual([]);
});

test("each reason belongs to words that the source still has", () => {
  const sourceOf = (file: string) => readFileSync(join(SOURCE, file), "utf8").replace(/\s+/g, " ");
  expect(ENTRIES.filter(({ file, words }) => !sourceOf(file).includes(words))).toEqual([]);
});

test.each([
  ['logger.child("a").warn({}, TEXT)', 1],
  ["class A { #warn() { this.#warn(text); } }", 1],
  ['note("it is left out"); counts.notes.add(line)', 2],
  ['plan({ notes: ["it is lost"] })', 1],
  ['const text = "warning: it has no effect"', 1],
  ['latency.note("event", 1); pace.note(start); style.warn("red")', 0],
])("warningsIn finds in %s %i warnings", (source, count) => {
  expect(warningsIn("a.ts", source)).toHaveLength(count);
});
