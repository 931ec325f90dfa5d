/** Each part of a collection or a stream repeats its key. A long key limits their number, and removals still fit a segment. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { CHUNK_BYTES, KEY_BYTES_MAX } from "../../../src/base/record/record.ts";
import { copyPlan } from "../../../src/store/jobs/copy.ts";
import type { Job, Steps } from "../../../src/store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../../src/store/jobs/jobs.ts";
import { StagedParts } from "../../../src/store/jobs/staged-parts.ts";
import { KEY_TOO_LONG, refuseMoreParts } from "../../../src/store/records/long-keys.ts";
import type { Stream } from "../../../src/store/types/streams/stream.ts";
import { append, putPending } from "../../support/stored-streams.ts";
import { CALLER, runCommand } from "../jobs/large-support.ts";
import { CollectionsFixture } from "../types/collections/collections-fixture.ts";

const KEY = "k".repeat(KEY_BYTES_MAX);
const PARTS_MAX = 512;
/** Fills a page. */
const ELEMENT = Buffer.alloc(1020);
const NO_BYTES = Buffer.alloc(0);

let fixture: CollectionsFixture;
beforeEach(async () => {
  fixture = await CollectionsFixture.open();
});
afterEach(async () => expect(await fixture.closeAndCheck()).toEqual([]));

const changeStream = (action: (stream: Stream) => void) =>
  fixture.run(KEY, () => {
    const stream = fixture.store.stream.open();
    action(stream);
    stream.save();
  });

/** Copies the key "short" to KEY, over several turns. */
function copy(): Promise<void> {
  const { store } = fixture;
  const source = Buffer.from("short");
  return runCommand(store, () => {
    store.select(source, 0, source.length);
    store.findAny();
    const plan = copyPlan(store.found, source, Buffer.from(KEY));
    store.jobs.run({ ...plan, size: LONG_ELEMENTS }, CALLER).save(0);
  });
}

const errorOf = (work: Promise<unknown>) => work.catch((error) => error);

test("a list with the longest key is refused more than 512 parts", async () => {
  const value = Buffer.alloc(PARTS_MAX * CHUNK_BYTES);
  const push = fixture.run(KEY, (collections) => {
    const list = collections.list();
    list.add(0, value, 0, value.length);
    list.save();
  });
  expect(await errorOf(push)).toBe(KEY_TOO_LONG);
});

test("a stream with the longest key is refused more than 512 pages", async () => {
  const add = changeStream((stream) => {
    stream.root.given = PARTS_MAX;
    append(stream, ELEMENT);
  });
  expect(await errorOf(add)).toBe(KEY_TOO_LONG);
});

test("a job is refused more than 512 parts for the longest key", async () => {
  function* steps(job: Job): Steps {
    const parts = new StagedParts(job);
    for (let number = 0; number <= PARTS_MAX; number++) parts.add(number, ELEMENT, 0, 1);
    yield;
  }
  const plan = { sources: [], target: Buffer.from(KEY), size: LONG_ELEMENTS, steps };
  const command = runCommand(fixture.store, () => fixture.store.jobs.run(plan, CALLER));
  expect(await errorOf(command)).toBe(KEY_TOO_LONG);
});

test.each([
  ["entries", Array(20).fill(ELEMENT), ({ entries }: Stream) => entries.trim(19)],
  ["a group", Array(400).fill(NO_BYTES), ({ group }: Stream) => group.each(() => group.destroy())],
])(
  "a stream with the longest key frees %s with more pages than fit a segment",
  async (_, pieces, remove) => {
    const { store } = fixture;
    await fixture.run("short", () => putPending(store.stream.open(), pieces));
    await copy();
    const before = await fixture.run(KEY, () => store.stream.open().byteLength);
    await changeStream(remove);
    await fixture.settle();
    const { garbage, pageBytes } = await fixture.run(KEY, () => store.stream.open().root);
    expect(garbage).toBe(0);
    expect(before - pageBytes).toBeGreaterThan(16 * 1024);
  },
);

test.each([
  { keyBytes: 2048, before: 0, after: 2 ** 30, isRefused: false },
  { keyBytes: 4096, before: 8191, after: 8192, isRefused: false },
  { keyBytes: 4096, before: 8192, after: 8193, isRefused: true },
  // Only an older version can have written these.
  { keyBytes: 4096, before: 8193, after: 8194, isRefused: false },
  { keyBytes: 4096, before: 2 ** 18, after: 2 ** 18 + 1, isRefused: true },
  { keyBytes: 4096, before: 2 ** 20, after: 2 ** 20, isRefused: false },
])("refuseMoreParts: %j", ({ keyBytes, before, after, isRefused }) => {
  const grow = expect(() => refuseMoreParts(keyBytes, before, after));
  if (isRefused) grow.toThrow(KEY_TOO_LONG);
  else grow.not.toThrow();
});
