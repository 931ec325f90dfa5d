import { expect, test } from "bun:test";
import { ForwardWindows } from "../../src/routing/backpressure/forward-window.ts";
import { UnitWork } from "../../src/store/units/interrupt.ts";

function clientOf(heldBytes) {
  return { work: Object.assign(new UnitWork(), { heldBytes }), routing: { lanes: new Set() } };
}

test("ForwardWindows admits long writes in order as earlier ones are answered, for each set by itself", async () => {
  const windows = new ForwardWindows({ poolBytes: 200 });
  const [first, gone, second, third] = [500, 10, 60, 60].map(clientOf);
  const answered = Promise.withResolvers();
  expect([windows.enter(first, "a"), windows.enter(clientOf(500), "b")]).toEqual([
    undefined,
    undefined,
  ]);
  const [, ...waits] = [gone, second, third].map((client) => windows.enter(client, "a"));
  const states = () => Bun.sleep(0).then(() => waits.map((wait) => Bun.peek.status(wait)));
  first.routing.lanes.add({ ended: () => answered.promise });
  for (const { work } of [first, gone]) work.abandon();
  expect(await states()).toEqual(["pending", "pending"]);
  expect(windows.enter(first, "c")).toBe(answered.promise);
  answered.resolve();
  expect(await states()).toEqual(["fulfilled", "pending"]);
  expect(windows.enter(second, "a")).toBeUndefined();
});
