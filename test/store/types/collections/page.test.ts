import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import {
  EncodingFlag,
  NO_ROOM,
  nameHash,
  PAGE_BYTES_MAX,
  Page,
  PageContent,
  scoreAt,
  stringBytes,
  writeScore,
  writeString,
} from "../../../../src/store/types/collections/page.ts";

/** An empty page in the middle of a buffer whose other bytes must stay. */
function emptyPage(content: PageContent): Page {
  const page = new Page();
  page.begin(content, Buffer.alloc(PAGE_BYTES_MAX + 64, 0xee), 32);
  return page;
}

/** What a reader finds in the page: it is sealed and opened again elsewhere first. */
function elementsOf(page: Page, start = 32): [string, string][] {
  page.seal();
  const copy = Buffer.alloc(page.length + 7);
  copy.set(page.bytes.subarray(start, start + page.length), 7);
  const reader = new Page();
  reader.open(copy, 7);
  return Array.from({ length: reader.count }, (_, index) => {
    const behind = reader.readString(reader.bodyAt(index));
    const name = copy.toString("latin1", reader.from, reader.to);
    if (reader.content === PageContent.LIST || reader.content === PageContent.SET)
      return [name, ""];
    if (reader.content === PageContent.SORTED_SET) return [name, `${scoreAt(copy, behind)}`];
    reader.readString(behind);
    return [name, copy.toString("latin1", reader.from, reader.to)];
  });
}

function findIn(page: Page, name: Buffer): number {
  return page.find(name, 0, name.length, nameHash(name, 0, name.length));
}

type Step = readonly ["put" | "remove", string, string];

const text = fc
  .string({ maxLength: 200, unit: "binary-ascii" })
  .map((each) => `${each.length}:${each}`);
const step: fc.Arbitrary<Step> = fc.tuple(
  fc.constantFrom("put" as const, "put" as const, "remove" as const),
  fc.constantFrom("", "a", "b", "field", "x".repeat(127), "x".repeat(128), "y".repeat(300), "last"),
  text,
);

describe("Page", () => {
  test("holds what a map holds after any changes of a hash", async () => {
    const property = fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const page = emptyPage(PageContent.HASH);
      const model = new Map<string, string>();
      for (const [kind, name, value] of steps) {
        const key = Buffer.from(name, "latin1");
        const bytes = Buffer.from(value, "latin1");
        const index = findIn(page, key);
        expect(index >= 0).toBe(model.has(name));
        if (kind === "remove") {
          if (index >= 0) page.remove(index, 1);
          model.delete(name);
          continue;
        }
        const size = stringBytes(key.length) + stringBytes(bytes.length);
        const hash = nameHash(key, 0, key.length);
        const at = index < 0 ? page.insert(page.count, size, hash) : page.rewrite(index, size);
        if (at === NO_ROOM) break;
        writeString(
          page.bytes,
          writeString(page.bytes, at, key, 0, key.length),
          bytes,
          0,
          bytes.length,
        );
        model.set(name, value);
      }
      expect(elementsOf(page)).toEqual([...model]);
      // Nothing in front of the page has been touched.
      expect(page.bytes.subarray(0, 32).every((byte) => byte === 0xee)).toBe(true);
      const { length } = page;
      page.rebuildIn(Buffer.alloc(PAGE_BYTES_MAX));
      expect(elementsOf(page, 0)).toEqual([...model]);
      expect(page.length).toBeLessThanOrEqual(length);
    });
    await fc.assert(property, { numRuns: 100 });
  });

  test("keeps a list in the order of its positions", async () => {
    const places = fc.array(fc.tuple(fc.nat(), text, fc.boolean()), { maxLength: 300 });
    const property = fc.property(places, (steps) => {
      const page = emptyPage(PageContent.LIST);
      const model: string[] = [];
      for (const [place, value, removes] of steps) {
        const index = place % (model.length + 1);
        if (removes) {
          const count = Math.min(place % 3, model.length - index);
          page.remove(index, count);
          model.splice(index, count);
          continue;
        }
        const bytes = Buffer.from(value, "latin1");
        const at = page.insert(index, stringBytes(bytes.length), 0);
        if (at === NO_ROOM) break;
        writeString(page.bytes, at, bytes, 0, bytes.length);
        model.splice(index, 0, value);
      }
      expect(elementsOf(page).map(([value]) => value)).toEqual(model);
    });
    await fc.assert(property, { numRuns: 100 });
  });

  test("moves an element of a sorted set with its score", () => {
    const page = emptyPage(PageContent.SORTED_SET);
    for (const [index, name] of ["a", "b", "c", "d", "e"].entries()) {
      const bytes = Buffer.from(name);
      const at = page.insert(index, stringBytes(1) + 8, nameHash(bytes, 0, 1));
      writeScore(page.bytes, writeString(page.bytes, at, bytes, 0, 1), index + 0.5);
    }
    page.move(1, 3);
    page.move(4, 0);
    page.encoding = EncodingFlag.LARGE;
    expect(elementsOf(page)).toEqual([
      ["e", "4.5"],
      ["a", "0.5"],
      ["c", "2.5"],
      ["d", "3.5"],
      ["b", "1.5"],
    ]);
    expect(findIn(page, Buffer.from("b"))).toBe(4);
  });

  test("refuses what would make it longer than a page, and is unchanged then", () => {
    const page = emptyPage(PageContent.SET);
    const bytes = Buffer.alloc(1000, 1);
    let count = 0;
    for (let at = 0; at !== NO_ROOM; count++) {
      bytes.writeUInt32LE(count);
      at = page.insert(page.count, stringBytes(1000), nameHash(bytes, 0, 1000));
      if (at !== NO_ROOM) writeString(page.bytes, at, bytes, 0, 1000);
    }
    expect(page.count).toBe(32);
    expect(page.length).toBeLessThanOrEqual(PAGE_BYTES_MAX);
    expect(elementsOf(page)).toHaveLength(32);
    expect(page.bytes.subarray(32 + PAGE_BYTES_MAX).every((byte) => byte === 0xee)).toBe(true);
  });
});
