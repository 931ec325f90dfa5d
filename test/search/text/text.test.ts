/** Stems and wildcard patterns. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { toBytes } from "../../../src/base/bytes/byte-text.ts";
import { type Language, stemOf } from "../../../src/search/text/stems.ts";
import { fixedStartOf, wildcardTest } from "../../../src/search/text/wildcards.ts";

/** The stems are those of Snowball 2.2. */
test.each<[Language, string, string]>([
  ["english", "ponies", "poni"],
  ["arabic", "الكتاب", "كتاب"],
  ["armenian", "տներում", "տներ"],
  ["danish", "husene", "hus"],
  ["dutch", "boeken", "boek"],
  ["finnish", "talossa", "talo"],
  ["french", "chevaux", "cheval"],
  ["german", "häuser", "haus"],
  ["greek", "βιβλία", "βιβλ"],
  ["hindi", "लड़कों", "लड़क"],
  ["hungarian", "házak", "ház"],
  ["indonesian", "makanan", "makan"],
  ["irish", "bhean", "bean"],
  ["italian", "gatti", "gatt"],
  ["lithuanian", "namai", "nam"],
  ["nepali", "घरहरू", "घर"],
  ["norwegian", "husene", "hus"],
  ["portuguese", "gatos", "gat"],
  ["romanian", "casele", "cas"],
  ["russian", "книги", "книг"],
  ["serbian", "knjige", "knjig"],
  ["spanish", "gatos", "gat"],
  ["swedish", "bilarna", "bil"],
  ["tamil", "மரங்கள்", "மரங்"],
  ["turkish", "kitaplar", "kitap"],
])("the %s stem of %s is %s, and no word loses all its bytes", async (language, word, stem) => {
  expect(stemOf(toBytes(word), language)).toBe(toBytes(stem));
  const unit = fc.constantFrom(...[...word, "😀"].map(toBytes), "\xff", "1");
  await fc.assert(
    fc.property(fc.string({ unit, minLength: 1 }), (text) => stemOf(text, language) !== ""),
  );
});

test("a wildcard pattern matches as its regular expression does", async () => {
  const sources: Record<string, string> = {
    "*": ".*",
    "?": ".",
    "\\*": "\\*",
    "[": "\\[",
    a: "a",
    é: "é",
  };
  const patterns = fc.array(fc.constantFrom(...Object.keys(sources)), { maxLength: 5 });
  const texts = fc.string({ unit: fc.constantFrom(..."aé*["), maxLength: 4 });
  const property = fc.property(patterns, texts, (tokens, text) => {
    const [pattern, bytes] = [toBytes(tokens.join("")), toBytes(text)];
    const isMatch = bytes.startsWith(fixedStartOf(pattern)) && wildcardTest(pattern)(bytes);
    return isMatch === new RegExp(`^${tokens.map((token) => sources[token]).join("")}$`).test(text);
  });
  await fc.assert(property, { numRuns: 3000 });
});
