/** `dkv check` on collections whose checksums are right and whose content is not: it is changed before its frame is sealed. */
import { expect, spyOn, test } from "bun:test";
import { EARLIEST_EXPIRY_OFFSET } from "../../../src/base/record.ts";
import { STRINGS_BASE } from "../../../src/store/collections/long-strings.ts";
import { Parts } from "../../../src/store/collections/parts.ts";
import type { SortedSet } from "../../../src/store/collections/sorted-set.ts";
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
