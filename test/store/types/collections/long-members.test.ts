/** Members of sorted sets whose leaves hold only their start. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { Random } from "../../../../bench/load/random.ts";
import { NamedBuilder } from "../../../../src/store/jobs/builders.ts";
import { JobElement } from "../../../../src/store/jobs/element.ts";
import type { Job } from "../../../../src/store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../../../src/store/jobs/jobs.ts";
import { LongStrings } from "../../../../src/store/types/collections/long-strings.ts";
import { isCutAt, PageContent } from "../../../../src/store/types/collections/page.ts";
import type { SortedSet } from "../../../../src/store/types/collections/sorted-set.ts";
import { CALLER, runCommand } from "../../jobs/large-support.ts";
import { CollectionsFixture, writeWholeMembers } from "./collections-fixture.ts";

const MIB = 1024 * 1024;

let fixture: CollectionsFixture;
beforeEach(async () => {
  fixture = await CollectionsFixture.open(4 * MIB);
});
afterEach(async () => expect(await fixture.closeAndCheck()).toEqual([]));

const read = <T>(action: (set: SortedSet) => T) =>
  fixture.run("z", (all) => action(all.sortedSet()));

/** Removes the member if there is no score. */
const put = (member: Buffer, score?: number) =>
  read((set) => {
    const exists = set.select(member, 0, member.length);
    if (score !== undefined) set.put(score);
    else if (exists) set.remove(set.rank, 1);
    set.save();
  });

test.each([1, 2])(
  "members with equal scores and long common starts keep their order (seed %d)",
  async (seed) => {
    const random = new Random(seed);
    const scores = new Map<string, number>();
    const commonBytes = [0, 127, 128, 511, 512, 600, 8189, 8192, 8193, 32_704, 70_000];
    const endFormat2 = writeWholeMembers();
    for (let step = 1; step <= 1200; step++) {
      // The first members are whole ones of format 2.
      const common = commonBytes[random.below(step <= 300 ? 7 : commonBytes.length)]!;
      const member = "m".repeat(common) + ["", "a", "z"][random.below(3)]!.repeat(random.below(4));
      const text = common < 8000 ? `${member}${random.below(9) || ""}` : member;
      const score = random.below(4) === 0 ? undefined : random.below(2);
      await put(Buffer.from(text), score);
      if (score === undefined) scores.delete(text);
      else scores.set(text, score);
      if (step % 300 > 0) continue;
      endFormat2();
      expect((await cutCount()) > 0).toBe(step > 300);
      if (step === 600) await fixture.flush();
      if (step === 900) await fixture.reopen();
      const ordered = [...scores].sort(([a, one], [b, other]) => one - other || (a < b ? -1 : 1));
      for (const [rank, [name, expected]] of ordered.entries()) {
        const bytes = Buffer.from(name);
        const found = await read((set) => {
          set.show(rank);
          const isShown = bytes.equals(set.bytes.subarray(set.from, set.to));
          return [isShown, set.select(bytes, 0, bytes.length), set.score, set.rank, set.count];
        });
        expect(found).toEqual([true, true, expected, rank, scores.size]);
      }
    }
  },
);

test("probes by score, and by members that differ early, read no long member", async () => {
  for (let i = 100; i < 200; i++) await put(Buffer.from(`${i}`.padEnd(9000)), i >> 4);
  const reads = spyOn(LongStrings.prototype, "read");
  const comparisons = spyOn(LongStrings.prototype, "compare");
  const counts = await read((set) => [
    set.countBelow(7, false),
    set.countBelow(7, true),
    set.scoreOf(99),
    set.countBefore(Buffer.from("150"), true),
  ]);
  const calls = reads.mock.calls.length + comparisons.mock.calls.length;
  reads.mockRestore();
  comparisons.mockRestore();
  expect(counts).toEqual([12, 28, 12, 50]);
  expect(calls).toBe(0);
});

test("a member is stored once, is not written again for another score, and gives its space back", async () => {
  const member = Buffer.alloc(300_000, "job");
  const bytes = () => read((set) => set.estimatePageBytes());
  await put(Buffer.from("stays"), 0);
  await put(member, 1);
  expect(await bytes()).toBeWithin(300_000, 301_000);
  const writes = spyOn(LongStrings.prototype, "write");
  await put(member, 2);
  const { length } = writes.mock.calls;
  writes.mockRestore();
  expect(length).toBe(0);
  await put(member);
  await fixture.settle();
  expect(await bytes()).toBeLessThan(1000);
});

/** Has a job build the set from `count` members of one score, which differ at their end. */
function build(count: number, bytes: number): Promise<void> {
  function* steps(job: Job) {
    const builder = new NamedBuilder(job, PageContent.SORTED_SET);
    for (let index = 0; index < count; index++) {
      builder.add(new JobElement().setName(numbered(index, bytes), 0, bytes));
      if (builder.isFull) yield* builder.flush();
    }
    return yield* builder.finish();
  }
  const plan = { sources: [], target: Buffer.from("z"), size: LONG_ELEMENTS, steps };
  return runCommand(fixture.store, () => fixture.store.jobs.run(plan, CALLER).save(0));
}

function numbered(index: number, bytes: number): Buffer {
  const member = Buffer.alloc(bytes);
  member.writeUInt16BE(index, bytes - 2);
  return member;
}

const rankOf = (index: number, bytes: number) =>
  read((set) => set.select(numbered(index, bytes), 0, bytes) && set.rank);

/** Counts the leaves' members that are not whole. */
const cutCount = () =>
  read(
    (set) =>
      Array.from({ length: set.count }).filter((_, rank) => {
        const { page, index } = set.locate(rank);
        return isCutAt(page.bytes, page.bodyAt(index));
      }).length,
  );

test.each([8192, 8193])(
  "a job cuts members of %d bytes, and they keep their order",
  async (bytes) => {
    await build(40, bytes);
    expect(await cutCount()).toBe(40);
    for (let index = 0; index < 40; index++) expect(await rankOf(index, bytes)).toBe(index);
  },
);
