import { expect, spyOn, test } from "bun:test";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { JobElement, Relay } from "../../../src/store/jobs/element.ts";
import { ElementQueue } from "../../../src/store/jobs/element-queue.ts";
import { ElementSorter } from "../../../src/store/jobs/element-sorter.ts";
import { Job, type JobParts, NO_OUTLET } from "../../../src/store/jobs/job.ts";
import { UnitWork } from "../../../src/store/units/interrupt.ts";

const MIB = 1024 * 1024;

test("ElementSorter reads as many runs of long elements at once as fit half of the budget", () => {
  // A job that is not in turns spills nothing, and needs no store.
  const parts = { account: new MemoryAccount(72 * MIB), records: { space: 0 } } as JobParts;
  const sorter = new ElementSorter(new Job(parts, new UnitWork(), {}));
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
