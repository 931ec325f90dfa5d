/** Streams in a real store: trees against an array, freed pages, aborted units, and the check of their records. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { dirname } from "node:path";
import { RecordType } from "../../../../src/base/record/record.ts";
import { isBrokenStreamRecord } from "../../../../src/store/check/check-stream.ts";
import { deliveriesOf, exactDeliveries } from "../../../../src/store/types/streams/groups.ts";
import { LEAST_ID, MS } from "../../../../src/store/types/streams/keys.ts";
import type { Stream } from "../../../../src/store/types/streams/stream.ts";
import { TAIL_OFFSET } from "../../../../src/store/types/streams/stream-root.ts";
import { ItemPageKind } from "../../../../src/store/types/trees/item-page.ts";
import { SimRandom } from "../../../sim/random.ts";
import { partsOf } from "../../../support/store-parts.ts";
import {
  append,
  auditPages,
  currentValue,
  idOf,
  putPending,
  readPending,
} from "../../../support/stored-streams.ts";
import { check } from "../../check/check-support.ts";
import { StoreFixture } from "../../store-support.ts";

const KEY = Buffer.from("stream");
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);

let fixture: StoreFixture;
let key: Buffer;
beforeEach(async () => {
  key = KEY;
  fixture = await StoreFixture.open();
});
afterEach(() => fixture.close());

async function read<T>(action: (stream: Stream) => T): Promise<T> {
  let result: T | undefined;
  await fixture.run((store) => {
    store.select(key, 0, key.length);
    result = action(store.stream.open());
  });
  return result as T;
}

const change = (action: (stream: Stream) => unknown) =>
  read((stream) => {
    action(stream);
    stream.save();
  });

const valueAt = (ms: number) => Buffer.alloc(ms % 97 === 0 ? 20_000 : (ms * 37) % 900, `${ms} `);

async function grow(count: number): Promise<void> {
  for (let left = count; left > 0; left -= 500)
    await change((stream) => {
      for (let i = Math.min(left, 500); i > 0; i--)
        append(stream, valueAt(stream.root.entriesAdded + 1));
    });
}

async function untilSwept(): Promise<void> {
  while (await read(({ root }) => root.garbage !== 0)) await fixture.store.nextTurn();
}

test("StreamEntries holds what an array holds through appends, deletions, trims and a restart", async () => {
  const random = new SimRandom(SEED);
  const model: number[] = [];
  for (let step = 0, added = 0; step < 30; step++) {
    const count = step === 0 ? 4000 : random.magnitude(1, 500);
    await grow(count);
    for (let i = 0; i < count; i++) model.push(++added);
    const deleted = random.shuffle(
      model.splice(random.below(model.length), random.magnitude(1, 400)),
    );
    await change(({ entries }) => deleted.map((ms) => entries.remove(idOf(ms))));
    const first = random.pick([0, random.below(model.length)]);
    const trimmed = model.splice(first, random.magnitude(1, 1500)).length;
    await change(({ entries }) => entries.trim(trimmed, first));
    if (step === 10) await fixture.reopen();
    const rank = random.below(model.length);
    await read((stream) => {
      const { entries } = stream;
      auditPages(stream);
      const backwards: number[] = [];
      for (let isThere = entries.last(); isThere; isThere = entries.previous())
        backwards.push(entries.id.part(MS));
      expect(backwards.reverse(), `seed ${SEED}`).toEqual(model);
      if (model.length === 0) return;
      entries.goTo(rank);
      expect(currentValue(stream), `seed ${SEED}`).toEqual(valueAt(model[rank]!));
      expect([entries.find(idOf(model[rank]!)), entries.rank], `seed ${SEED}`).toEqual([
        true,
        rank,
      ]);
    });
  }
});

test("a large trim frees its pages in the background, also after a restart, and appends use them again", async () => {
  await grow(4000);
  const { given, pageBytes } = await read(({ root }) => ({ ...root }));
  await change(({ entries }) => entries.trim(3990));
  await fixture.reopen();
  expect(await read((stream) => stream.byteLength)).toBeGreaterThan(pageBytes / 10);
  await untilSwept();
  expect(await read((stream) => stream.byteLength)).toBeLessThan(pageBytes / 100);
  await grow(3500);
  expect(await read(({ root }) => root.given)).toBe(given);
  await read(auditPages);
});

test("a stream without entries and groups gives up all pages at once", async () => {
  await grow(500);
  await change(({ entries }) => entries.trim(500));
  expect(await read(({ root }) => [root.given, root.lastId.part(MS)])).toEqual([0, 500]);
});

test("a destroyed group leaves no page", async () => {
  await read((stream) => putPending(stream, Array(3000).fill(KEY)));
  await change(({ group, entries }) => {
    group.each(() => group.destroy());
    entries.trim(2999);
  });
  await untilSwept();
  expect(await read(({ root }) => root.pageBytes)).toBe(0);
});

test("consumers without an active time get one when they are entered, and keep their pending entries", async () => {
  const names = Array.from({ length: 100 }, (_, index) => Buffer.from(`consumer ${index + 100}`));
  const shown = () =>
    read((stream) => {
      const { group } = stream;
      const { consumer, pending } = group;
      const rows: number[][] = [];
      auditPages(stream);
      group.find(KEY, 0, KEY.length);
      consumer.each(() => {
        pending.seek(LEAST_ID, consumer);
        rows.push([consumer.seenMs, consumer.activeMs, pending.id.part(MS)]);
      });
      return rows;
    });
  await change(({ group }) => {
    const { consumer } = group;
    group.find(KEY, 0, KEY.length);
    group.create(LEAST_ID, 0);
    for (const name of names) {
      consumer.find(name, 0, name.length);
      consumer.tree.insert(consumer.name, 1, 20);
      consumer.seenMs = 5;
      consumer.save();
    }
    for (const [index, name] of names.entries()) {
      consumer.find(name, 0, name.length);
      group.assign(idOf(index), 5, 1);
      consumer.save();
    }
    group.save();
  });
  expect(await shown()).toEqual(names.map((_, index) => [5, 5, index]));
  await change(({ group }) => {
    group.find(KEY, 0, KEY.length);
    for (const name of names) {
      group.enter(name, 0, name.length, 7);
      group.save();
    }
  });
  await fixture.reopen();
  expect(await shown()).toEqual(names.map((_, index) => [7, 5, index]));
});

test("a released entry belongs to no consumer", async () => {
  await read((stream) => putPending(stream, [KEY, KEY]));
  const release = () =>
    change(({ group }) =>
      group.each(() => {
        group.release(idOf(1), 4);
        group.save();
      }),
    );
  await release();
  await fixture.reopen();
  expect(await read(readPending)).toEqual(KEY);
  await read(({ group }) =>
    group.each(() => {
      group.pending.seek(LEAST_ID);
      const { isReleased, deliveries } = group.pending;
      expect([group.pendingCount, isReleased, deliveries]).toEqual([2, true, 4]);
    }),
  );
});

test("numbers of deliveries are exact near 0 and near 2^63", () => {
  for (const count of [0n, 1n, 2n ** 53n - 1n, 2n ** 63n - 2n, 2n ** 63n - 1n])
    expect(exactDeliveries(deliveriesOf(count))).toBe(count);
  expect(exactDeliveries(deliveriesOf(2n ** 60n))).toBe(2n ** 53n - 1n);
  expect(exactDeliveries(deliveriesOf(2n ** 64n - 1n))).toBe(2n ** 63n - 1n);
});

test("an aborted unit leaves nothing in the copies of pages", async () => {
  const pieces = [1, 2, 97, 20, 21].map(valueAt);
  await read((stream) => putPending(stream, pieces));
  const aborted = read((stream) => {
    putPending(stream, [22, 23, 24].map(valueAt));
    throw new Error("aborted");
  });
  await expect(aborted).rejects.toThrow("aborted");
  expect(await read(readPending)).toEqual(Buffer.concat(pieces));
});

test("isBrokenStreamRecord finds wrong counts, links, lengths and orders", async () => {
  await read((stream) => putPending(stream, Array(45).fill(KEY)));
  const [root, leaf] = await read(({ root: { tail, entriesTop }, pages }) =>
    [tail, pages.read(entriesTop)].map(({ bytes, end }) => Buffer.from(bytes.subarray(0, end))),
  );
  const isBroken = (type: number, value: Buffer, changes: Record<number, number>) => {
    const record = Buffer.concat([
      Buffer.from([0x40, 0, 0, 1]),
      Object.assign(Buffer.from(value), changes),
    ]);
    return isBrokenStreamRecord(type, record, 4, 4, record.length);
  };
  expect(isBroken(RecordType.PAGED, root!, {})).toBe(false);
  expect(isBroken(RecordType.CHUNK, leaf!, {})).toBe(false);
  expect(isBroken(RecordType.PAGED, root!, { 0: 1 })).toBe(true);
  expect(isBroken(RecordType.PAGED, root!, { 40: 200 })).toBe(true);
  for (const at of [1, 2, 5, 8]) {
    expect(isBroken(RecordType.PAGED, root!, { [TAIL_OFFSET + at]: 200 })).toBe(true);
    expect(isBroken(RecordType.CHUNK, leaf!, { [at]: 200 })).toBe(true);
  }
});

test("dkv check passes free and empty pages, and finds a page that has lost its link", async () => {
  const checked = () => {
    const segment = partsOf(fixture.store).log.segments[0]!.file.path;
    return JSON.stringify(check(dirname(dirname(segment))));
  };
  for (const pieces of [[KEY], []]) await read((stream) => putPending(stream, pieces));
  await grow(400);
  await change(({ entries }) => entries.trim(300));
  await untilSwept();
  expect(checked()).not.toContain("the collection");
  await change(({ pages }) => pages.create(ItemPageKind.LEAF));
  expect(checked()).toContain("pages and links that do not match");
});

test("the pages of a stream with a very long key are freed in units that fit a segment", async () => {
  key = Buffer.alloc(26_000, "k");
  for (let step = 0; step < 16; step++) await grow(25);
  await change(({ entries }) => entries.trim(399));
  await untilSwept();
  expect(await read(({ root }) => root.pageBytes)).toBeLessThan(2048);
});
