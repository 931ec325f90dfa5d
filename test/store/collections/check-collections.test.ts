/** `dkv check` on collections whose checksums are right and whose content is not: it is changed before its frame is sealed. */
import { expect, test } from "bun:test";
import { EARLIEST_EXPIRY_OFFSET } from "../../../src/base/record.ts";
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
