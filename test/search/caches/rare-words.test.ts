import { expect, test } from "bun:test";
import { RARE_WORDS_BYTES_MAX, RareWords } from "../../../src/search/caches/rare-words.ts";

function add(words: RareWords, term: string, document: number): void {
  const view = new DataView(Uint8Array.of(document >> 8, document, 1).buffer);
  words.add(term, 0, { view, start: 0, end: view.byteLength, isLast: true });
}

function read(words: RareWords, term: string, first = 0): number[] | undefined {
  const found: number[] = [];
  return words.read(term, 0, first, { add: (document) => found.push(document) })
    ? found
    : undefined;
}

test("RareWords tells terms of one hash apart, also if one begins with the other", () => {
  const words = new RareWords();
  const terms = ["car", "cart", "cat"];
  for (const [document, term] of terms.entries()) add(words, term, document);
  words.finish();
  expect([...terms, "ca"].map((term) => read(words, term))).toEqual([[0], [1], [2], undefined]);
  words.forget("car", 0);
  expect(terms.map((term) => read(words, term, 65_536))).toEqual([undefined, [65_537], [65_538]]);
});

test("RareWords leaves out the terms that have no room", () => {
  const words = new RareWords();
  const count = RARE_WORDS_BYTES_MAX / 128;
  const termOf = (document: number) => `${document}`.padEnd(128, "x");
  for (let document = 0; document < count; document++) add(words, termOf(document), document);
  expect([7, count - 1].map((document) => read(words, termOf(document)))).toEqual([[7], undefined]);
});
