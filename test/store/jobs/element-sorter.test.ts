import { expect, spyOn, test } from "bun:test";
import { latin1Of } from "../../../src/base/bytes/bytes.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { JobElement, Relay } from "../../../src/store/jobs/element.ts";
import { ElementQueue } from "../../../src/store/jobs/element-queue.ts";
import { ElementSorter } from "../../../src/store/jobs/element-sorter.ts";
import { Job, type JobParts, NO_OUTLET } from "../../../src/store/jobs/job.ts";
import { UnitWork } from "../../../src/store/units/interrupt.ts";

const MIB = 1024 * 1024;

function newJob(): Job {
  // A job that is not in turns spills nothing, and needs no store.
  const parts = { account: new MemoryAccount(72 * MIB), records: { space: 0 } } as JobParts;
  return new Job(parts, new UnitWork(), {});
}

test("ElementSorter reads as many runs of long elements at once as fit half of the budget", () => {
  const sorter = new ElementSorter(newJob());
  const name = Buffer.alloc(MIB);
  for (let index = 0; index < 20; index++) {
    name[0] = (index * 7) % 20;
    sorter.add(new JobElement().setName(name, 0, MIB));
    Array.from(sorter.flush());
  }
  const { nextBlock } = ElementQueue.prototype;
  const open = new Set<ElementQueue>();
  let openMax = 0;
  const spy = spyOn(ElementQueue.prototype, "nextBlock").mockImplementation(function* (
    this: ElementQueue,
  ) {
    const hasMore = yield* nextBlock.call(this);
    if (hasMore) open.add(this);
    else open.delete(this);
    openMax = Math.max(openMax, open.size);
    return hasMore;
  });
  const firstBytes: number[] = [];
  Array.from(
    sorter.drain(new Relay(NO_OUTLET, ({ bytes, from }) => firstBytes.push(bytes[from]!))),
  );
  spy.mockRestore();
  expect(firstBytes).toEqual(Array.from({ length: 20 }, (_, index) => index));
  expect(openMax).toBe(4);
});

test.each([0, 1, 10, 64, 65, 1000])("ElementSorter finds the first %d of equal orders", (count) => {
  const sorter = new ElementSorter(newJob());
  const names = Array.from({ length: 1000 }, (_, at) => `${(at * 389) % 1000}`.padStart(80, "0"));
  for (const name of names) sorter.add(new JobElement().setName(Buffer.from(name), 0, name.length));
  using compared = spyOn(sorter.pending, "compare");
  const found: string[] = [];
  Array.from(
    sorter.drain(
      new Relay(NO_OUTLET, ({ bytes, from, to }) => found.push(latin1Of(bytes, from, to))),
      count,
    ),
  );
  expect(found).toEqual(names.sort().slice(0, count));
  expect(compared.mock.calls.length).toBeLessThan(count <= 64 ? 2500 : 11_000);
});
