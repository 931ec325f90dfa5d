import { expect, spyOn, test } from "bun:test";
import { ForwardWindows } from "../../src/routing/backpressure/forward-window.ts";
import { waitsOutside } from "../../src/server/session/session-spill.ts";
import { UnitWork } from "../../src/store/units/interrupt.ts";
import { until } from "../support/dkv-cluster.ts";
import { PacedClient } from "../support/paced-client.ts";
import { StaticCluster } from "../support/static-cluster.ts";

function clientOf(heldBytes) {
  return { work: Object.assign(new UnitWork(), { heldBytes }), routing: { lanes: new Set() } };
}

test("ForwardWindows admits long writes in order as earlier ones are answered, for each set by itself", async () => {
  const windows = new ForwardWindows({ poolBytes: 200 }, { monotonicMs: () => 0 });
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

test("ForwardWindows refuses only the writes that have waited as long as the one that found no writer", async () => {
  let nowMs = 0;
  const windows = new ForwardWindows({ poolBytes: 200 }, { monotonicMs: () => nowMs });
  const [first, early, late] = [100, 100, 100].map(clientOf);
  for (const client of [first, early]) void windows.enter(client, "a");
  nowMs = 3000;
  const wait = windows.enter(late, "a");
  windows.refuse("a", 3000);
  expect(windows.enter(early, "a")).toStartWith("TRYAGAIN");
  early.work.abandon();
  await Bun.sleep(0);
  expect(Bun.peek.status(wait)).toBe("pending");
});

test("long writes for a set without a writer fail together, not one after the other", async () => {
  const cluster = await StaticCluster.start({ sets: [1, 1], redirect: "forward" });
  await using _ = { [Symbol.asyncDispose]: () => cluster.stop() };
  const [{ port, server }, owner] = cluster.members;
  const { account, clients: sessions } = server.context;
  const set = ["SET", cluster.keyOf(1), Buffer.alloc(1_100_000)];
  account.resize(64 << 20);
  cluster.links.modes.set(owner.id, "refuse");
  const clients = await Promise.all([0, 1, 2].map(() => PacedClient.open(port)));
  // The first write stays on the link until all have arrived.
  const { forwarder } = server.context.cluster.router;
  const forward = spyOn(forwarder, "forward").mockImplementationOnce(() => undefined);
  const replies = clients.map((client) => client.ask(set));
  await until("all wait", async () =>
    [...sessions.all()].every(({ request }) => request.count > 0),
  );
  await until("one is sent", async () => forward.mock.calls.length > 0);
  cluster.clock.shiftMs += 6000;
  cluster.clock.speed = 100;
  forwarder.forward(...forward.mock.calls[0]);
  for (const each of replies) expect((await each)[0]).toStartWith("-TRYAGAIN");
  expect(cluster.links.frames.length).toBe(9);
  cluster.clock.speed = 1;
  cluster.links.modes.clear();
  expect(await clients[2].ask(set)).toEqual(["+OK"]);
});

test("a write may be spilled only once its window stands still", () => {
  let nowMs = 5000;
  const windows = new ForwardWindows({ poolBytes: 200 }, { monotonicMs: () => nowMs });
  const clients = [100, 100].map((bytes) => ({
    ...clientOf(bytes),
    state: "admission",
    outbox: {},
  }));
  for (const client of clients) void windows.enter(client, "a");
  expect(waitsOutside(clients[1])).toBeFalsy();
  nowMs += 300;
  expect(waitsOutside(clients[1])).toBe(true);
});
