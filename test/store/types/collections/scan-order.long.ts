/** Changes in the order of a scan meet neighbouring pages one after the other, which changes at random never do. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { Random } from "../../../../bench/load/random.ts";
import type { Hash } from "../../../../src/store/types/collections/hash.ts";
import { Page } from "../../../../src/store/types/collections/page.ts";
import { Parts } from "../../../../src/store/types/collections/parts.ts";
import { decodeRoot } from "../../../../src/store/types/collections/root.ts";
import { CollectionsFixture } from "./collections-fixture.ts";

const BATCH = 50;
const LONG_VALUE = Buffer.alloc(1000, "v");

let fixture: CollectionsFixture;
beforeEach(async () => {
  fixture = await CollectionsFixture.open();
});
afterEach(async () => expect(await fixture.closeAndCheck()).toEqual([]));

const read = <T>(action: (hash: Hash) => T) => fixture.run("h", (all) => action(all.hash()));
const nameOf = ({ bytes, from, to }: Hash) => Buffer.from(bytes.subarray(from, to)).toString();
const pageCount = () =>
  read(() => {
    fixture.store.select(Buffer.from("h"), 0, 1);
    fixture.store.findAny();
    const { bytes, valueStart } = fixture.store.found;
    return decodeRoot(bytes, valueStart).hashed.pageCount;
  });

async function change(names: readonly string[], action: (hash: Hash) => void): Promise<void> {
  for (let first = 0; first < names.length; first += BATCH)
    await read((hash) => {
      for (const name of names.slice(first, first + BATCH)) {
        hash.has(Buffer.from(name), 0, name.length);
        action(hash);
      }
      hash.save();
    });
}

const scanned = () =>
  read((hash) => {
    const names: string[] = [];
    let cursor = 0;
    do cursor = hash.scan(cursor, () => names.push(nameOf(hash)));
    while (cursor !== 0);
    return names;
  });

/** Returns the names in the order of a scan. */
async function fill(count: number, valueBytes: number): Promise<string[]> {
  const names = Array.from({ length: count }, (_, index) => `${index}`);
  await change(names, (hash) => hash.put(LONG_VALUE, 0, valueBytes));
  return scanned();
}

async function expectFields(names: readonly string[]): Promise<void> {
  const shown = await read((hash) =>
    Array.from({ length: hash.count }, (_, index) => {
      hash.show(index);
      return nameOf(hash);
    }),
  );
  expect(shown.sort()).toEqual(names.toSorted());
  expect((await scanned()).sort()).toEqual(names.toSorted());
}

async function sweepExpired(): Promise<void> {
  await fixture.advance(1000);
  while (await read((hash) => hash.expiredCount > 0)) await fixture.advance(10);
}

test.each(["first", "last"])("a hash is emptied from the %s field of a scan on", async (end) => {
  const names = await fill(6000, 1000);
  if (end === "last") names.reverse();
  await change(names.slice(0, -40), (hash) => hash.remove());
  await expectFields(names.slice(-40));
  await change(names.slice(-40, -2), (hash) => hash.remove());
  await fixture.settle();
  await expectFields(names.slice(-2));
  expect(await pageCount()).toBeLessThanOrEqual(4);
});

test("fields that expire in the order of a scan are swept", async () => {
  const names = await fill(6000, 1000);
  await change(names.slice(0, -40), (hash) => hash.setExpiry(fixture.nowMs + 1000));
  await sweepExpired();
  await expectFields(names.slice(-40));
});

test("fields grow, expire, return and go in the order of a scan", async () => {
  const names = await fill(12_000, 1);
  const grown = names.slice(0, 1200);
  const links = spyOn(Page.prototype, "link");
  await change(grown, (hash) => hash.put(LONG_VALUE, 0, 1000));
  const linkCount = links.mock.calls.length;
  links.mockRestore();
  expect(linkCount).toBeGreaterThan(10);
  await change(grown, (hash) => hash.setExpiry(fixture.nowMs + 3_600_000));
  await fixture.flush();
  await read((hash) => {
    const isWhole = (name: string) =>
      hash.select(Buffer.from(name), 0, name.length) &&
      LONG_VALUE.equals(hash.valueBytes.subarray(hash.valueFrom, hash.valueTo));
    expect(grown.filter((name) => !isWhole(name))).toEqual([]);
  });
  await change(names.slice(1200), (hash) => hash.remove());
  await fixture.settle();
  await expectFields(grown);
  await change(grown.slice(40), (hash) => hash.setExpiry(fixture.nowMs + 1000));
  await sweepExpired();
  await fixture.settle();
  expect(await pageCount()).toBeLessThanOrEqual(80);
  await change(grown.slice(40, 600), (hash) => hash.put(LONG_VALUE, 0, 1000));
  await expectFields(grown.slice(0, 600));
});

test("picks among few fields of many pages are even, and read each page about once", async () => {
  const names = await fill(6000, 1000);
  const kept = names.slice(-10);
  fixture.store.keepsExpired = true;
  await change(names.slice(0, -10), (hash) => hash.setExpiry(fixture.nowMs + 1000));
  await fixture.advance(1000);
  const random = new Random(1);
  const picked: string[] = [];
  const reads = spyOn(Parts.prototype, "read");
  await read((hash) => {
    for (let i = 0; i < 3000; i++) {
      hash.pick(() => random.below(2 ** 30) / 2 ** 30);
      picked.push(nameOf(hash));
    }
  });
  const readCount = reads.mock.calls.length;
  reads.mockRestore();
  expect(readCount).toBeLessThan(40_000);
  for (const name of kept)
    expect(picked.filter((each) => each === name).length).toBeWithin(220, 380);
});

test("a sparse set pops each of its members once", async () => {
  const members = Array.from({ length: 8000 }, (_, index) => Buffer.from(`${index}`.padEnd(400)));
  const each = async (list: Buffer[], action: "add" | "remove") => {
    for (let first = 0; first < list.length; first += BATCH)
      await fixture.run("s", (collections) => {
        const set = collections.set();
        for (const member of list.slice(first, first + BATCH))
          set[action](member, 0, member.length);
        set.save();
      });
  };
  await each(members, "add");
  const inOrder = await fixture.run("s", (collections) => {
    const set = collections.set();
    const found: Buffer<ArrayBuffer>[] = [];
    let cursor = 0;
    do
      cursor = set.scan(cursor, () =>
        found.push(Buffer.from(set.bytes.subarray(set.from, set.to))),
      );
    while (cursor !== 0);
    return found;
  });
  await each(inOrder.slice(0, -40), "remove");
  const random = new Random(1);
  const popped = await fixture.run("s", (collections) => {
    const set = collections.set();
    const found = Array.from({ length: 40 }, () => {
      set.pick(() => random.below(2 ** 30) / 2 ** 30);
      const member = Buffer.from(set.bytes.subarray(set.from, set.to));
      set.removePicked();
      return member;
    });
    set.save();
    return found;
  });
  expect(popped.sort(Buffer.compare)).toEqual(inOrder.slice(-40).sort(Buffer.compare));
});
