/** How long a node holds commands while their replica set has no writer. */
import { afterAll, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import { until } from "../support/dkv-cluster.ts";
import { encodeRequest } from "../support/raw-connection.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

let fixture: RoutingFixture;
beforeAll(async () => {
  fixture = await RoutingFixture.plain("memory");
});
afterAll(() => fixture.cluster.stop());
beforeEach(() => {
  fixture.renew();
  fixture.cluster.elect(0, 0);
  holdFor(600_000);
});

const forwarder = () => fixture.cluster.nodesOf(0)[1]!;
const refusals = () => forwarder().server.context.cluster!.router.counts.refusals;
const holdFor = (ms: number) => forwarder().config.set([["cluster-quorum-timeout", `${ms}`]]);
const untilRefused = (count: number) => until("it is refused", async () => refusals() >= count);

test.each([
  ["INCR n", 100, 3000],
  ["INCR n", 20_000, 20_000],
  ["BLPOP q 0", 100, 3000],
  ["BLPOP q 0", 20_000, 20_000],
])("%s with cluster-quorum-timeout %d gets TRYAGAIN after %d ms", async (command, ms, heldMs) => {
  const { cluster } = fixture;
  const client = await fixture.connect(0, 1);
  holdFor(ms);
  cluster.elect(0, -1);
  cluster.clock.speed = 1000;
  const after = spyOn(cluster.clock, "after");
  const [reply] = await ask(client, command);
  const waits = after.mock.calls.map(([delayMs]) => delayMs);
  after.mockRestore();
  expect(reply).toStartWith("-TRYAGAIN ");
  expect(waits.reduce((sum, each) => sum + each, 0)).toBe(heldMs);
});

test("the steps of an election do not use up a command's time", async () => {
  const { cluster } = fixture;
  const client = await fixture.connect(0, 1);
  const before = refusals();
  let isAnswered = false;
  cluster.elect(0, -1);
  const replies = ask(client, "SET a 1").finally(() => (isAnswered = true));
  for (let step = 1; step <= 10; step++) {
    await until("it is refused", async () => isAnswered || refusals() >= before + step);
    cluster.elect(0, -1);
  }
  cluster.elect(0, 0);
  expect(await replies).toEqual(["+OK\r\n"]);
});

test.each([
  [0, ":1\r\n"],
  [4000, ":0\r\n"],
])("a held write whose client has left after %d ms leaves EXISTS at %j", async (ms, expected) => {
  const { cluster, here } = fixture;
  const client = await fixture.connect(0, 1);
  const { server } = forwarder();
  cluster.clock.stop();
  cluster.elect(0, -1);
  const before = refusals();
  client.send(encodeRequest(["INCR", here]));
  await untilRefused(before + 1);
  const session = [...server.clientSessions].find(({ routing }) => routing?.lanes.size === 1)!;
  client.close();
  await until("the node notices", async () => session.hasLeft);
  cluster.clock.shiftMs += ms;
  cluster.elect(0, 0);
  await until("the write has ended", async () => session.routing!.lanes.size === 0);
  expect(await ask(await fixture.connect(), `EXISTS ${here}`)).toEqual([expected]);
});
