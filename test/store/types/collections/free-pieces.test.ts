/** Long elements that are deleted or replaced give their space back, and their pieces are used again. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { Random } from "../../../../bench/load/random.ts";
import type { Job, Steps } from "../../../../src/store/jobs/job.ts";
import type { List } from "../../../../src/store/types/collections/list.ts";
import { LINK_BYTES } from "../../../../src/store/types/collections/long-strings.ts";
import { Parts } from "../../../../src/store/types/collections/parts.ts";
import {
  decodeRoot,
  partCount,
  partNumberAt,
} from "../../../../src/store/types/collections/root.ts";
import { CALLER } from "../../jobs/large-support.ts";
import { CollectionsFixture } from "./collections-fixture.ts";

/** Pages, and the links of empty pieces. */
const OVERHEAD_BYTES = 10_000;
const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);

let fixture: CollectionsFixture;
beforeEach(async () => {
  fixture = await CollectionsFixture.open();
});
afterEach(async () => expect(await fixture.closeAndCheck()).toEqual([]));

const changeList = (action: (list: List) => void, key = "l") =>
  fixture.run(key, (collections) => {
    const list = collections.list();
    action(list);
    list.save();
  });

const push = (element: Buffer, key = "l") =>
  changeList((list) => list.add(list.count, element, 0, element.length), key);

/** Returns the bytes of all parts of the key, and how many pieces it has. */
async function stored(key = "l"): Promise<{ bytes: number; pieces: number }> {
  const { store } = fixture;
  const root = await fixture.run(key, () => {
    store.findAny();
    return decodeRoot(store.found.bytes, store.found.valueStart);
  });
  let bytes = 0;
  function* steps({ parts }: Job): Steps {
    for (let index = 0; index < partCount(root); index++) {
      const part = parts.records.parts.find(root.version, partNumberAt(root, index))!;
      bytes += part.valueEnd - part.valueStart;
      yield;
    }
  }
  await fixture.run(key, () => store.jobs.run({ sources: [], size: 0, steps }, CALLER));
  return { bytes, pieces: root.strings.given };
}

test("a hash frees the long value that it replaces or removes", async () => {
  const value = Buffer.alloc(100_000);
  const put = (name: string, length: number) =>
    fixture.run("h", (collections) => {
      const hash = collections.hash();
      hash.has(Buffer.from(name), 0, 1);
      if (length === 0) hash.remove();
      else hash.put(value, 0, length);
      hash.save();
    });
  for (const name of "ababab") await put(name, value.length);
  expect((await stored("h")).pieces).toBe(8);
  await put("a", 1);
  await put("b", 0);
  await fixture.settle();
  expect((await stored("h")).bytes).toBeLessThan(OVERHEAD_BYTES);
});

test.each([1, 30_000])(
  "a trim of more than a segment empties all pieces, with a key of %d bytes, and writes no key",
  async (keyBytes) => {
    const key = "k".repeat(keyBytes);
    for (let i = 0; i < 8; i++) await push(Buffer.alloc(300_000), key);
    await changeList((list) => list.remove(1, 7), key);
    let writes = 0;
    fixture.store.hooks.watcher = () => writes++;
    await fixture.settle();
    expect((await stored(key)).bytes).toBeWithin(300_000, 300_000 + OVERHEAD_BYTES);
    expect(writes).toBe(0);
  },
);

test("the pieces of many keys that change in one turn are all emptied", async () => {
  const keys = Array.from({ length: 100 }, (_, index) => `${index}`);
  for (const key of keys) for (const bytes of [40_000, 2000]) await push(Buffer.alloc(bytes), key);
  await Promise.all(keys.map((key) => changeList((list) => list.remove(0, 1), key)));
  await fixture.settle();
  for (const key of keys) expect((await stored(key)).bytes).toBeLessThan(OVERHEAD_BYTES);
});

test("pieces that were freed without hints, as by dkv 0.2.0, are emptied after the next long element", async () => {
  for (let i = 0; i < 20; i++) await push(Buffer.alloc(100_000));
  const { writeBytes } = Parts.prototype;
  const withoutHints = spyOn(Parts.prototype, "writeBytes").mockImplementation(function (
    this: Parts,
    number,
    bytes,
  ) {
    writeBytes.call(this, number, bytes.subarray(0, LINK_BYTES));
  });
  await changeList((list) => list.remove(1, 19));
  withoutHints.mockRestore();
  await fixture.reopen();
  expect((await stored()).bytes).toBeGreaterThan(1_000_000);
  await push(Buffer.alloc(2000));
  await fixture.settle();
  expect((await stored()).bytes).toBeLessThan(102_000 + OVERHEAD_BYTES);
});

test("a list keeps its elements, and nothing else, while changes and sweeps take turns", async () => {
  const random = new Random(SEED);
  const model = [Buffer.alloc(5000)];
  await push(model[0]!);
  for (let step = 1; step <= 600; step++) {
    if (random.below(12) === 0) {
      const index = 1 + random.below(model.length);
      const { length } = model.splice(index, random.below(4) === 0 ? 1 : 30);
      await changeList((list) => list.remove(index, length));
    } else {
      model.push(Buffer.alloc(1025 + random.below(random.below(2) ? 200_000 : 3000), `${step} `));
      await push(model.at(-1)!);
    }
    if (random.below(4) === 0) await fixture.store.nextTurn();
    if (step % 50 !== 0) continue;
    await fixture.settle();
    const bytes = model.reduce((sum, { length }) => sum + length, 0);
    expect((await stored()).bytes, `seed ${SEED}`).toBeWithin(bytes, bytes + OVERHEAD_BYTES);
    await fixture.run("l", (collections) => {
      const list = collections.list();
      for (const [index, element] of model.entries()) {
        list.show(index);
        expect(element.compare(list.bytes, list.from, list.to), `seed ${SEED}`).toBe(0);
      }
    });
  }
});

test("a sweep waits while the store is held, and continues after it", async () => {
  const { store } = fixture;
  for (let i = 0; i < 2; i++) await push(Buffer.alloc(300_000));
  await changeList((list) => list.remove(1, 1));
  store.held.take();
  const { writtenBytes } = store.log;
  await fixture.advance(1000);
  expect(store.log.writtenBytes).toBe(writtenBytes);
  store.held.release();
  await fixture.settle();
  expect(store.log.writtenBytes).toBeGreaterThan(writtenBytes);
  expect((await stored()).bytes).toBeLessThan(300_000 + OVERHEAD_BYTES);
});
