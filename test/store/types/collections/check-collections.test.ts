/** `dkv check` on collections whose checksums are right and whose content is not: it is changed before its frame is sealed. */
import { expect, spyOn, test } from "bun:test";
import { EARLIEST_EXPIRY_OFFSET } from "../../../../src/base/record/record.ts";
import { STRINGS_BASE } from "../../../../src/store/types/collections/long-strings.ts";
import { ORDERED_BASE } from "../../../../src/store/types/collections/ordered-pages.ts";
import { Parts } from "../../../../src/store/types/collections/parts.ts";
import type { SortedSet } from "../../../../src/store/types/collections/sorted-set.ts";
import { CollectionsFixture } from "./collections-fixture.ts";

type Damage = (set: SortedSet, root: Uint8Array) => void;

const inRoot =
  (offset: number): Damage =>
  (_, root) => {
    root[offset]!++;
  };

/** Changes a byte of an ordered page, so far from the start of a member. */
const inLeaf =
  (offset: number): Damage =>
  (set) => {
    set.show(200);
    set.bytes[set.from + offset]!++;
  };

const DAMAGES: [string, Damage][] = [
  ["counts that do not add up", inRoot(0)],
  ["pages instead of", inRoot(32)],
  ["that no lookup finds", inRoot(52)],
  ["a wrong earliest expiry", inRoot(EARLIEST_EXPIRY_OFFSET)],
  ["elements out of order", inLeaf(-8)],
  ["other elements by name than in order", inLeaf(0)],
];

test.each(DAMAGES)("the check reports: %s", async (problem, damage) => {
  const fixture = await CollectionsFixture.open();
  await fixture.run("z", (collections) => {
    const set = collections.sortedSet();
    for (let i = 1000; i < 1500; i++) {
      set.select(Buffer.from(`member ${i}`), 0, 11);
      set.put(i);
    }
    set.save();
    const stored = collections.sortedSet();
    const { bytes, valueStart } = fixture.store.found;
    damage(stored, bytes.subarray(valueStart));
  });
  expect(await fixture.closeAndCheck()).toEqual([expect.stringContaining(problem)]);
});

/** A leaf has the reference (long-strings.ts) 25 bytes before the start of a member. */
test.each([
  ["its start", 0],
  ["its length", -24],
  ["its first piece", -18],
  ["its last piece", -14],
])("the check reports a long member whose leaf differs in %s", async (_, offset) => {
  const fixture = await CollectionsFixture.open();
  const member = Buffer.alloc(40_000);
  await fixture.run("z", (collections) => {
    const set = collections.sortedSet();
    set.select(member, 0, member.length);
    set.put(1);
    set.save();
    const stored = collections.sortedSet();
    stored.scoreOf(0);
    stored.bytes[stored.from + offset]!++;
  });
  expect(await fixture.closeAndCheck()).toEqual([expect.stringContaining("another one by name")]);
});

/** Each gives page 0, and the page in which it continues, another link. */
test.each([
  ["that continues in a missing one", 0, 99],
  ["that continues in a missing one", ORDERED_BASE + 1, 1],
  ["names in a page that no link leads to", 0, 0],
])("the check reports: %s", async (problem, number, link) => {
  const fixture = await CollectionsFixture.open();
  const save = spyOn(Parts.prototype, "save");
  await fixture.run("s", (collections) => {
    const set = collections.set();
    set.add(Buffer.alloc(5000), 0, 5000);
    // Names that a scan meets first share page 0.
    for (let i = 0; set.count < 22; i++) {
      const name = Buffer.from(`${i}`.padEnd(500));
      set.bytes = name;
      [set.from, set.to] = [0, name.length];
      if (set.scanPosition! < 2 ** 26) set.add(name, 0, name.length);
    }
    set.save();
    const parts = save.mock.contexts[0] as Parts;
    expect(parts.read(0).next).toBe(1);
    parts.change(number).link(link);
    parts.save(set.version);
  });
  save.mockRestore();
  expect(await fixture.closeAndCheck()).toEqual([expect.stringContaining(problem)]);
});

/** Each replaces a piece by some words. Pieces 1 and 2 are free, 3 and 4 hold an element. */
const PIECE_DAMAGES: [problem: string, number: number, words: number[]][] = [
  ["a long element that lacks a piece", 3, [9]],
  ["a long element whose pieces have another length", 4, [0]],
  ["a free piece that is missing or in use", 1, [3]],
  ["a piece that is to be emptied and is not free", 1, [2, 3]],
  ["pieces that are neither in use nor free", 1, [0]],
];

test.each(PIECE_DAMAGES)("the check reports: %s", async (problem, number, words) => {
  const fixture = await CollectionsFixture.open();
  const element = Buffer.alloc(40_000);
  const save = spyOn(Parts.prototype, "save");
  await fixture.run("l", (collections) => {
    const list = collections.list();
    for (const index of [0, 1]) list.add(index, element, 0, element.length);
    list.remove(0, 1);
    list.save();
    const parts = save.mock.contexts[0] as Parts;
    parts.writeBytes(STRINGS_BASE + number, Buffer.from(Uint32Array.from(words).buffer));
    parts.save(list.version);
  });
  save.mockRestore();
  expect(await fixture.closeAndCheck()).toEqual([expect.stringContaining(problem)]);
});
