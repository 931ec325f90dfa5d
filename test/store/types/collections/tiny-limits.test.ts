/** Chains and cut keys against simple models, with limits so low that nearly every step meets them. */
import { expect, test } from "bun:test";
import { Random } from "../../../../bench/load/random.ts";
import { JobElement } from "../../../../src/store/jobs/element.ts";
import { HashedWriter } from "../../../../src/store/jobs/page-writers.ts";
import type { StagedParts } from "../../../../src/store/jobs/staged-parts.ts";
import { HashedPages, reverseBits } from "../../../../src/store/types/collections/hashed-pages.ts";
import { LongStrings } from "../../../../src/store/types/collections/long-strings.ts";
import {
  ORDERED_BASE,
  OrderedPages,
} from "../../../../src/store/types/collections/ordered-pages.ts";
import {
  isCutAt,
  MARK_BYTES,
  PAGE_BYTES_MAX,
  type Page,
  PageContent,
  pageProblem,
  stringBytes,
  writeString,
} from "../../../../src/store/types/collections/page.ts";
import { insertInto, Parts, TOO_LONG } from "../../../../src/store/types/collections/parts.ts";
import { newRoot, type Root } from "../../../../src/store/types/collections/root.ts";
import { MemoryRecords } from "./memory-records.ts";

const SEEDS = [1, 2];
const CONTINUED_BYTES = 64;
const HELD_BYTES = 4;
const FREE_BYTES = 4;

function openHashed(records: MemoryRecords, root: Root, continuedBytes = CONTINUED_BYTES) {
  const parts = new Parts(records);
  const strings = new LongStrings(parts);
  const pages = new HashedPages(parts, strings, root.content, () => root.ordered, continuedBytes);
  parts.open(1);
  pages.open(root.hashed, root.count);
  return { parts, pages };
}

/** Returns the name, and in a hash `=` and the value. */
function textAt(page: Page, index: number): string {
  const shown = () => Buffer.from(page.bytes.subarray(page.from, page.to)).toString();
  const end = page.readString(page.bodyAt(index));
  const name = shown();
  if (page.content !== PageContent.HASH) return name;
  page.readString(end);
  return `${name}=${shown()}`;
}

function expectElements(pages: HashedPages, records: MemoryRecords, expected: string[]): void {
  const scanned: string[] = [];
  let cursor = 0;
  do {
    const { number, next } = pages.scan(cursor);
    pages.visitChain(number, (page, index) => scanned.push(textAt(page, index)));
    cursor = next;
  } while (cursor !== 0);
  const indexed = Array.from({ length: pages.count }, (_, at) => {
    const { page, index } = pages.at(at);
    return textAt(page, index);
  });
  expect(scanned.sort()).toEqual(expected.sort());
  expect(indexed.sort()).toEqual(expected);
  const stored = [...records.records.values()].filter(({ length }) => length > FREE_BYTES);
  expect(stored.flatMap((each) => pageProblem(each, 0, each.length, true) ?? [])).toEqual([]);
  expect(stored.reduce((sum, { length }) => sum + length, 0)).toBe(pages.state.bytes);
}

function putValue(pages: HashedPages, value: Buffer): void {
  const at = pages.put(stringBytes(value.length));
  writeString(pages.changed.bytes, at, value, 0, value.length);
  pages.settle();
}

test("long names are found in every page of a chain", () => {
  const root = newRoot(PageContent.HASH, 0, 1);
  const { parts, pages } = openHashed(new MemoryRecords(), root);
  pages.begin();
  root.hashed.bytes = parts.read(0).length;
  const positionOf = (name: Buffer) => reverseBits(pages.hashOf(name, 0, name.length));
  const names = Array.from({ length: 300 }, (_, at) => Buffer.from(`${at}`.padStart(600, "n")));
  names.sort((a, b) => positionOf(a) - positionOf(b));
  const isFound = (name: Buffer): boolean => {
    pages.select(name, 0, name.length);
    return pages.index >= 0;
  };
  for (const name of names) {
    expect(isFound(name)).toBe(false);
    putValue(pages, Buffer.from("value"));
  }
  expect(root.ordered.given).toBeGreaterThan(5);
  expect(names.filter(isFound)).toHaveLength(names.length);
});

test.each(SEEDS)(
  "chains hold what a map holds through runs in the order of a scan (seed %d)",
  (seed) => {
    const random = new Random(seed);
    const records = new MemoryRecords();
    const root = newRoot(PageContent.HASH, 0, seed);
    const { parts, pages } = openHashed(records, root);
    pages.begin();
    root.hashed.bytes = parts.read(0).length;
    const positionOf = (name: Buffer) => reverseBits(pages.hashOf(name, 0, name.length));
    const names = Array.from({ length: 600 }, (_, index) => Buffer.from(`n${index}`));
    names.sort((a, b) => positionOf(a) - positionOf(b));
    const model = new Map<string, string>();
    /** Kind 0 pops, 1 and 2 remove, 3 writes a short value and 4 a longer one. */
    const change = (name: Buffer, kind: number): void => {
      if (kind === 0 && model.size > 0) {
        const { page, index } = pages.pick(() => random.below(2 ** 30) / 2 ** 30);
        expect(model.delete(textAt(page, index).split("=")[0]!)).toBe(true);
        pages.remove();
        return;
      }
      pages.select(name, 0, name.length);
      expect(pages.index >= 0).toBe(model.has(`${name}`));
      if (kind > 2) {
        const value = Buffer.alloc(random.below(kind === 3 ? 8 : 90), `${random.below(99)}`);
        putValue(pages, value);
        model.set(`${name}`, `${value}`);
      } else if (model.delete(`${name}`)) pages.remove();
    };
    for (let round = 0; round < 60; round++) {
      const first = random.below(names.length);
      const kind = random.below(5);
      for (const name of names.slice(first >> random.below(4), first + random.below(500))) {
        change(name, kind);
        if (random.below(20) === 0) parts.save(1);
      }
      parts.save(1);
      parts.open(1);
      pages.open(root.hashed, pages.count);
      const expected = [...model].map(([name, value]) => `${name}=${value}`);
      expectElements(pages, records, expected);
    }
    expect(root.ordered.given).toBeGreaterThan(20);
    for (const name of model.keys()) {
      pages.select(Buffer.from(name), 0, name.length);
      pages.remove();
    }
    while (pages.sweep()) parts.save(1);
    parts.save(1);
    const inUse = [...records.records].filter(([, { length }]) => length > FREE_BYTES);
    expect(inUse.filter(([number]) => number >= ORDERED_BASE)).toEqual([]);
  },
);

test.each(["grow", "go"])("the fields of a page that has become full in format 2 %s", (change) => {
  const records = new MemoryRecords();
  const root = newRoot(PageContent.HASH, 0, 7);
  // In format 2 no page continued in another.
  const old = openHashed(records, root, Number.POSITIVE_INFINITY);
  old.pages.begin();
  root.hashed.bytes = old.parts.read(0).length;
  const model = new Map<string, string>();
  const put = (pages: HashedPages, name: string, value: string): void => {
    pages.select(Buffer.from(name), 0, name.length);
    putValue(pages, Buffer.from(value));
    model.set(name, value);
  };
  const names = Array.from({ length: 20_000 }, (_, index) => `n${index}`).filter(
    (name) => reverseBits(old.pages.hashOf(Buffer.from(name), 0, name.length)) < 2 ** 24,
  );
  for (const bytes of [1000, 100, 0])
    expect(() => {
      for (;;) put(old.pages, names[model.size]!, "v".repeat(bytes));
    }).toThrow(TOO_LONG);
  old.parts.save(1);
  root.count = model.size;

  const { parts, pages } = openHashed(records, root);
  expect(parts.read(0).length).toBeGreaterThan(PAGE_BYTES_MAX - 32);
  if (change === "grow") for (const name of names) put(pages, name, "w".repeat(1001));
  else
    for (const name of [...model.keys()].slice(2)) {
      pages.select(Buffer.from(name), 0, name.length);
      pages.remove();
      model.delete(name);
    }
  parts.save(1);
  expectElements(
    pages,
    records,
    [...model].map(([name, value]) => `${name}=${value}`),
  );
});

test.each([0, 1])("a join waits while page %d has no room for a link", (full) => {
  const records = new MemoryRecords();
  const root = newRoot(PageContent.SET, 0, 7);
  // The root counts no bytes, so a join is due.
  root.hashed.pageCount = 2;
  const { parts, pages } = openHashed(records, root);
  const fill = (page: Page, length: number): void => {
    const at = insertInto(page, page.count, stringBytes(length), 0);
    writeString(page.bytes, at, Buffer.alloc(length), 0, length);
  };
  fill(parts.create(1 - full, root.content), 200);
  const page = parts.create(full, root.content);
  fill(page, 20_000);
  fill(page, PAGE_BYTES_MAX - page.length - (stringBytes(200) - 200));
  expect(page.length).toBe(PAGE_BYTES_MAX);
  expect(pages.sweep()).toBe(false);
  page.remove(1, 1);
  page.compact();
  expect(pages.sweep()).toBe(true);
});

test("HashedWriter continues a page that gets more names than one holds", () => {
  const records = new MemoryRecords();
  const root = newRoot(PageContent.SET, 0, 7);
  const staged: Pick<StagedParts, "add"> = {
    add: (number, bytes, start, end) => records.write(1, number, bytes, start, end),
  };
  const names = Array.from({ length: 200 }, (_, index) => Buffer.from(`${index}`.padEnd(500)));
  root.count = names.length;
  // The writer takes the names for short ones, and plans three pages.
  const writer = new HashedWriter(staged as StagedParts, root, 1);
  const { pages } = openHashed(records, root);
  const elements = names.map((name) => {
    const element = new JobElement().setName(name, 0, name.length);
    element.order = reverseBits(pages.hashOf(name, 0, name.length));
    return element;
  });
  for (const element of elements.sort((a, b) => a.order - b.order)) writer.add(element);
  writer.finish();
  expectElements(pages, records, names.map(String));
  for (const name of names) {
    pages.select(name, 0, name.length);
    expect(pages.index).not.toBe(-1);
  }
});

test.each(SEEDS)("a tree of whole and cut keys keeps the order of an array (seed %d)", (seed) => {
  const random = new Random(seed);
  const parts = new Parts(new MemoryRecords());
  const strings = new LongStrings(parts);
  let sought = Buffer.alloc(0);
  const pages = new OrderedPages(parts, true, (bytes, at) =>
    strings.compare(bytes, at, sought, 0, sought.length),
  );
  parts.open(1);
  const keyAt = (rank: number): string => {
    const { page, index } = pages.at(rank);
    const at = page.bodyAt(index);
    if (isCutAt(page.bytes, at)) return `${strings.read(page.bytes, at + MARK_BYTES)}`;
    return textAt(page, index);
  };
  const model: string[] = [];
  for (let step = 0; step < 9000; step++) {
    const key = Array.from({ length: 1 + random.below(14) }, () => "ab"[random.below(2)]).join("");
    sought = Buffer.from(key);
    const after = model.findIndex((each) => each >= key);
    const rank = after < 0 ? model.length : after;
    expect(pages.rankOf(sought, 0, key.length), key).toBe(rank);
    if (model[rank] === key) {
      pages.removeKey(sought, 0, key.length);
      model.splice(rank, 1);
    } else if (step % 4500 > 3500 && rank < model.length) {
      // Runs of removals take the members that cut keys have stood for.
      for (const _ of model.splice(rank, random.below(4))) pages.remove(rank);
    } else {
      if (key.length <= HELD_BYTES || random.below(5) === 0) pages.add(sought, 0, key.length);
      else pages.addCut(sought, key.length, HELD_BYTES, strings.write(sought, 0, key.length));
      model.splice(rank, 0, key);
    }
    if (step % 7 > 0) continue;
    parts.save(1);
    parts.open(1);
    if (step % 500 === 0) expect(model.map((_, each) => keyAt(each))).toEqual(model);
  }
});
