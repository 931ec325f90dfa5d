/** Jobs on a store without a server. */
import { expect } from "bun:test";
import { ListBuilder } from "../../../src/store/jobs/builders.ts";
import { JobElement } from "../../../src/store/jobs/element.ts";
import type { Job } from "../../../src/store/jobs/job.ts";
import type { Store } from "../../../src/store/store.ts";
import { UnitWork } from "../../../src/store/units/interrupt.ts";
import { tryUnit } from "../slot-mover.ts";

export const KEY = Buffer.from("large");
export const CALLER = { name: () => "test", isGone: () => false };
/** Each element fills a page, so that two thirds of a list are far parts. */
export const ELEMENT_BYTES = 600;
export const COUNT = 13_000;

const elementOf = (tag: string, index: number): Buffer =>
  Buffer.alloc(ELEMENT_BYTES, `${tag}${index} `);

/** Runs a unit to its end, as a session does. */
export async function runCommand(store: Store, action: () => void): Promise<void> {
  const work = new UnitWork();
  while (!(await tryUnit(store, work, action)));
  work.clear();
  store.account.give(work, work.heldBytes);
  store.pipeline.endTurn();
}

/** Replaces KEY by a list whose elements begin with `tag`. `whenStaged` runs in each attempt, before the root is written. */
export function storeList(
  store: Store,
  tag: string,
  whenStaged?: () => Promise<void>,
  afterStep?: () => Promise<void>,
) {
  function* steps(job: Job) {
    const list = new ListBuilder(job);
    for (let index = 0; index < COUNT; index++) {
      list.add(new JobElement().setName(elementOf(tag, index), 0, ELEMENT_BYTES));
      if (!list.isFull) continue;
      yield* list.flush();
      store.pipeline.endTurn();
      yield afterStep?.();
    }
    const built = yield* list.finish();
    store.pipeline.endTurn();
    yield whenStaged?.();
    return built;
  }
  const plan = { sources: [], target: KEY, size: COUNT, steps };
  return runCommand(store, () => store.jobs.run(plan, CALLER).save(0));
}

export function openList(store: Store) {
  store.select(KEY, 0, KEY.length);
  return store.collections.list();
}

/** Checks every element of the list at KEY. */
export async function expectList(store: Store, tag: string, count = COUNT): Promise<void> {
  let index = 0;
  await store.runUnit(() => {
    const list = openList(store);
    expect(list.count).toBe(count);
    for (; index < count; index++) {
      list.show(index);
      if (!elementOf(tag, index).equals(list.bytes.subarray(list.from, list.to))) return;
    }
  });
  expect(index).toBe(count);
}
