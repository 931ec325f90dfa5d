/** Long names and elements must not overflow a page, whichever of them meet there. */
import { expect, test } from "bun:test";
import { Random } from "../../../../bench/load/random.ts";
import { WHOLE_BYTES_MAX } from "../../../../src/store/types/collections/sorted-set.ts";
import { CollectionsFixture, writeWholeMembers } from "./collections-fixture.ts";

test("a set takes members of any length, and finds and removes them", async () => {
  const fixture = await CollectionsFixture.open();
  const members = Array.from({ length: 200 }, (_, i) =>
    Buffer.from(`${i}`.padStart(i === 7 ? 70_000 : 8000)),
  );
  for (const change of ["add", "remove"] as const)
    for (const member of members)
      await fixture.run("s", (collections) => {
        const set = collections.set();
        expect(set[change](member, 0, member.length)).toBe(true);
        expect(set[change](member, 0, member.length)).toBe(false);
        set.save();
      });
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test("a sorted set with the longest members of format 2, which have a common start, takes longer ones", async () => {
  const fixture = await CollectionsFixture.open();
  const random = new Random(1);
  const add = (member: string) =>
    fixture.run("z", (collections) => {
      const set = collections.sortedSet();
      if (set.select(Buffer.from(member), 0, member.length)) set.remove(set.rank, 1);
      else set.put(0);
      set.save();
    });
  const endFormat2 = writeWholeMembers();
  for (let i = 0; i < 600; i++) await add(`${i}`);
  for (let i = 0; i < 300; i++) await add(`${random.below(200)}`.padStart(WHOLE_BYTES_MAX, "3"));
  endFormat2();
  const longer = "3".repeat(WHOLE_BYTES_MAX + 1);
  await add(longer);
  await fixture.reopen();
  const bytes = Buffer.from(longer);
  expect(await fixture.run("z", (all) => all.sortedSet().select(bytes, 0, bytes.length))).toBe(
    true,
  );
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test.each([100, 400])("each of a list's %d short elements can become a long one", async (count) => {
  const fixture = await CollectionsFixture.open();
  const long = (index: number) => Buffer.alloc(1000, `${index} `);
  await fixture.run("l", (collections) => {
    const list = collections.list();
    for (let index = 0; index < count; index++) list.add(0, long(0), 0, 1);
    for (let index = 0; index < count; index++) list.set(index, long(index), 0, 1000);
    list.save();
  });
  await fixture.run("l", (collections) => {
    const list = collections.list();
    expect(list.estimatePageBytes()).toBeWithin(count * 700, count * 1500);
    for (let index = 0; index < count; index++) {
      list.show(index);
      expect(long(index).compare(list.bytes, list.from, list.to)).toBe(0);
    }
  });
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test("dropShown frees the copy of a long element, and the list keeps the element", async () => {
  const fixture = await CollectionsFixture.open();
  const long = Buffer.alloc(70_000, "element ");
  await fixture.run("l", (collections) => {
    const list = collections.list();
    list.add(0, long, 0, long.length);
    list.save();
  });
  await fixture.run("l", (collections) => {
    const list = collections.list();
    list.show(0);
    const { bytes } = list;
    list.dropShown();
    expect(bytes.length).toBe(0);
    list.show(0);
    expect(list.takeShown()).toEqual(long);
  });
  expect(await fixture.closeAndCheck()).toEqual([]);
});
