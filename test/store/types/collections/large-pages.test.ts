/** Hashed and ordered pages against a Map and an array, over records in memory. */
import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import {
  HashedPages,
  type HashedState,
} from "../../../../src/store/types/collections/hashed-pages.ts";
import { LongStrings } from "../../../../src/store/types/collections/long-strings.ts";
import {
  OrderedPages,
  type OrderedState,
} from "../../../../src/store/types/collections/ordered-pages.ts";
import {
  PAGE_BYTES_MAX,
  Page,
  PageContent,
  stringBytes,
  writeString,
} from "../../../../src/store/types/collections/page.ts";
import { insertInto, Parts, TOO_LONG } from "../../../../src/store/types/collections/parts.ts";
import { MemoryRecords } from "./memory-records.ts";

const bytesOf = (text: string) => Buffer.from(text, "latin1");
const writeText = (text: Buffer) => (bytes: Uint8Array, at: number) => {
  writeString(bytes, at, text, 0, text.length);
};

function hashedPagesOf(parts: Parts): HashedPages {
  const allocator: OrderedState = { top: 0, given: 0, free: 0 };
  return new HashedPages(parts, new LongStrings(parts), PageContent.SET, () => allocator);
}

function addSelected(pages: HashedPages): void {
  pages.put(0);
  pages.settle();
}

describe("HashedPages", () => {
  test("holds what a set holds while it grows and shrinks", async () => {
    const steps = fc.array(fc.tuple(fc.integer({ min: -2, max: 3 }), fc.nat(3000)), {
      minLength: 50,
      maxLength: 250,
      size: "max",
    });
    const property = fc.property(steps, (changes) => {
      const records = new MemoryRecords();
      const parts = new Parts(records);
      const state: HashedState = { pageCount: 1, bytes: 0, seedLow: 5, seedHigh: 9 };
      const pages = hashedPagesOf(parts);
      parts.open(1);
      parts.create(0, PageContent.SET);
      pages.open(state, 0);
      const model = new Set<string>();
      for (const [kind, from] of changes) {
        // A run of names a step, so that there are many.
        for (let i = from; i < from + 12; i++) {
          const name = bytesOf(`member:${i}:${"x".repeat(i % 40)}`);
          const text = name.toString("latin1");
          pages.select(name, 0, name.length);
          expect(pages.index >= 0).toBe(model.has(text));
          if (kind >= 0) {
            if (pages.index < 0) addSelected(pages);
            model.add(text);
          } else if (pages.index >= 0) {
            pages.remove();
            model.delete(text);
          }
        }
        parts.save(1);
        parts.open(1);
        pages.open({ ...pages.state }, pages.count);
      }
      expect(pages.count).toBe(model.size);
      const found = Array.from({ length: pages.count }, (_, index) => {
        const { page, index: at } = pages.at(index);
        page.readString(page.bodyAt(at));
        return Buffer.from(page.bytes.subarray(page.from, page.to)).toString("latin1");
      });
      expect(found.sort()).toEqual([...model].sort());
      expect(pages.state.pageCount).toBeLessThanOrEqual(Math.max(1, model.size));
    });
    await fc.assert(property, { numRuns: 30 });
  });

  test("a pick passes over a page that has been emptied and joined since the first one", () => {
    const stored = new MemoryRecords();
    const parts = new Parts(stored);
    const pages = hashedPagesOf(parts);
    parts.open(1);
    pages.open({ pageCount: 64, bytes: 64 * 12, seedLow: 5, seedHigh: 9 }, 0);
    for (let number = 0; number < 64; number++) parts.create(number, PageContent.SET);
    for (const wanted of [1, 63]) {
      let number = 0;
      for (let name = bytesOf(""); pages.number !== wanted; name = bytesOf(`${number++}`))
        pages.select(name, 0, name.length);
      addSelected(pages);
    }
    // These draws miss until the pages are listed, and then choose the last page twice.
    const draws = [...Array(2 * 128).fill(0), 0.9, 0, 0.9, 0, 0];
    const random = () => draws.shift()!;
    pages.pick(random);
    expect(pages.number).toBe(63);
    pages.remove();
    parts.save(1);
    stored.records.delete(63);
    pages.pick(random);
    expect([pages.number, draws]).toEqual([1, []]);
  });

  test("a scan meets what is there during all of it, while pages split and join", async () => {
    // After each page so many names come (or go), of which none is one of those that stay.
    const changes = fc.array(fc.integer({ min: -400, max: 400 }), { minLength: 1, maxLength: 20 });
    const property = fc.property(changes, fc.integer({ min: 1, max: 600 }), (steps, staying) => {
      const parts = new Parts(new MemoryRecords());
      const pages = hashedPagesOf(parts);
      parts.open(1);
      parts.create(0, PageContent.SET);
      pages.open({ pageCount: 1, bytes: 0, seedLow: 5, seedHigh: 9 }, 0);
      const add = (text: string) => {
        const name = bytesOf(text);
        pages.select(name, 0, name.length);
        addSelected(pages);
      };
      for (let i = 0; i < staying; i++) add(`stays ${i}`);
      const met = new Set<string>();
      let others = 0;
      let cursor = 0;
      let rounds = 0;
      do {
        const { number, next } = pages.scan(cursor);
        pages.visitChain(number, (page, index) => {
          page.readString(page.bodyAt(index));
          met.add(Buffer.from(page.bytes.subarray(page.from, page.to)).toString("latin1"));
        });
        cursor = next;
        rounds++;
        // A set that grows for ever is never scanned to its end.
        if (rounds > 50) continue;
        for (
          let change = steps[rounds % steps.length]!;
          change !== 0;
          change -= Math.sign(change)
        ) {
          if (change > 0) add(`other ${others++}`);
          else if (others > 0) {
            const name = bytesOf(`other ${--others}`);
            pages.select(name, 0, name.length);
            pages.remove();
          }
        }
      } while (cursor !== 0);
      const missed = Array.from({ length: staying }, (_, i) => `stays ${i}`).filter(
        (name) => !met.has(name),
      );
      expect({ cursor, missed }).toEqual({ cursor: 0, missed: [] });
    });
    await fc.assert(property, { numRuns: 30 });
  });
});

test.each([1, 3, 9])(
  "all elements of %d bytes that fit one page fit another, as in a split",
  (size) => {
    const page = new Page();
    page.begin(PageContent.SET, Buffer.alloc(PAGE_BYTES_MAX), 0);
    const body = Buffer.alloc(size - 1);
    expect(() => {
      for (;;) {
        const at = insertInto(page, page.count, size, 0);
        writeString(page.bytes, at, body, 0, body.length);
      }
    }).toThrow(TOO_LONG);
    // No places are left unused that another page might do without.
    expect(page.count * (size + 3)).toBeGreaterThan(PAGE_BYTES_MAX - 40);
  },
);

describe("OrderedPages", () => {
  const open = (hasKeys: boolean) => {
    const parts = new Parts(new MemoryRecords());
    const state: OrderedState = { top: 0, given: 0, free: 0 };
    const pages = new OrderedPages(parts, hasKeys);
    parts.open(1);
    pages.open(state, 0);
    return { parts, pages };
  };
  const textAt = (pages: OrderedPages, rank: number): string => {
    const { page, index } = pages.at(rank);
    page.readString(page.bodyAt(index));
    return Buffer.from(page.bytes.subarray(page.from, page.to)).toString("latin1");
  };

  test("keeps elements where an array has them", async () => {
    const steps = fc.array(fc.tuple(fc.boolean(), fc.double({ min: 0, max: 1, noNaN: true })), {
      minLength: 100,
      maxLength: 600,
      size: "max",
    });
    const property = fc.property(steps, fc.nat(60), (changes, width) => {
      const { parts, pages } = open(false);
      const model: string[] = [];
      for (const [at, [grows, place]] of changes.entries()) {
        const count = 1 + Math.floor(place * 12);
        for (let i = 0; i < count; i++) {
          if (grows || model.length === 0) {
            const rank = Math.round(place * model.length);
            const text = `${at}.${i}${"-".repeat(width)}`;
            pages.insert(rank, stringBytes(text.length), writeText(bytesOf(text)));
            model.splice(rank, 0, text);
          } else {
            const rank = Math.floor(place * (model.length - 1));
            pages.remove(rank);
            model.splice(rank, 1);
          }
        }
        if (at % 10 === 0) {
          parts.save(1);
          parts.open(1);
        }
      }
      expect(pages.count).toBe(model.length);
      expect(model.map((_, rank) => textAt(pages, rank))).toEqual(model);
    });
    await fc.assert(property, { numRuns: 30 });
  });

  test("finds the rank of a key as a sorted array does", async () => {
    const keys = fc.array(fc.tuple(fc.boolean(), fc.nat(2000)), {
      minLength: 100,
      maxLength: 1500,
      size: "max",
    });
    const property = fc.property(keys, (changes) => {
      const { parts, pages } = open(true);
      const model: string[] = [];
      for (const [at, [adds, number]] of changes.entries()) {
        const text = `key ${String(number).padStart(5, "0")}${"k".repeat(number % 30)}`;
        const key = bytesOf(text);
        const rank = model.filter((each) => each < text).length;
        expect(pages.rankOf(key, 0, key.length)).toBe(rank);
        if (model[rank] === text) {
          if (!adds) {
            pages.remove(rank);
            model.splice(rank, 1);
          }
        } else {
          pages.add(key, 0, key.length);
          model.splice(rank, 0, text);
        }
        if (at % 50 === 0) {
          parts.save(1);
          parts.open(1);
        }
      }
      expect(model.map((_, rank) => textAt(pages, rank))).toEqual(model);
    });
    await fc.assert(property, { numRuns: 20 });
  });

  test("gives numbers of pages again, so a queue does not use them up", () => {
    const { parts, pages } = open(false);
    for (let i = 0; i < 20_000; i++) {
      const text = bytesOf(`job ${i} ${"x".repeat(50)}`);
      pages.insert(pages.count, stringBytes(text.length), writeText(text));
      if (pages.count > 500) pages.remove(0);
    }
    parts.save(1);
    expect(textAt(pages, 0)).toStartWith("job 19500 ");
    expect(pages.state.given).toBeLessThan(120);
  });
});
