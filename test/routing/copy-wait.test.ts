/** WAIT and WAITAOF at a replica of a plain cluster. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { until } from "../support/dkv-cluster.ts";
import { askValue, encodeRequest, nextValue } from "../support/raw-connection.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

let fixture: RoutingFixture;
const node = (at: number) => fixture.cluster.nodesOf(0)[at]!;
const untilWaiting = (count: number, at = 0) =>
  until("waits at the writer", async () => node(at).replication.listeners === count);
/** The timeouts of the WAITs that a node has run. */
const timeoutsAt = (at: number) =>
  node(at)
    .server.context.slowLog.entries.filter(({ args }) => `${args[0]}` === "WAIT")
    .map(({ args }) => Number(`${args[2]}`))
    .reverse();

beforeAll(async () => {
  fixture = await RoutingFixture.plain("sockets");
});
afterAll(() => fixture.cluster.stop());
beforeEach(() => {
  fixture.renew();
  fixture.cluster.elect(0, 0);
  for (const { config, server } of fixture.cluster.members) {
    config.set([["slowlog-log-slower-than", "0"]]);
    server.context.slowLog.reset();
  }
});

async function waiting(...commands: string[]) {
  const client = await fixture.connect(0, 1);
  const id = `${await askValue(client, "CLIENT", "ID")}`;
  client.send(Buffer.concat(commands.map((each) => encodeRequest(each.split(" ")))));
  await untilWaiting(1);
  return { client, id };
}

test("the replies and errors are the writer's", async () => {
  const commands = ["WAIT 2 0", "WAIT 3 5", "WAIT x 0", "WAIT 1 -1", "WAIT 1 x"];
  commands.push("WAITAOF 1 0 0", "WAITAOF 1 3 5", "WAITAOF 2 0 0", "MULTI", "WAIT 3 0", "EXEC");
  const expected = await ask(await fixture.connect(), ...commands);
  expect(await ask(await fixture.connect(0, 1), ...commands)).toEqual(expected);
});

test("a timeout beyond the time limit of a unit ends when it is due", async () => {
  const { clock } = fixture.cluster;
  clock.speed = 50;
  const { client } = await waiting("WAIT 3 30000");
  clock.shiftMs += 20_000;
  expect(await nextValue(client)).toBe(2);
  expect(timeoutsAt(0)[0]).toBe(20_000);
  expect(timeoutsAt(0).at(-1)).toBeLessThanOrEqual(10_000);
});

test("a wait without a timeout lasts until the copies exist", async () => {
  const { replication } = node(0);
  fixture.cluster.clock.speed = 1000;
  replication.durable.set(node(2).id, 0);
  const { client } = await waiting("SET k 1", "WAIT 2 0");
  await until("more attempts than a unit has", async () => timeoutsAt(0).length > 8);
  replication.durable.clear();
  expect([await nextValue(client), await nextValue(client)]).toEqual(["OK", 2]);
});

test("the next writer gets the time that is left", async () => {
  const { client } = await waiting("WAIT 3 15000");
  fixture.cluster.clock.shiftMs += 14_900;
  fixture.cluster.elect(0, 2);
  await node(0).server.suspend();
  node(0).server.resume(node(0).store);
  expect(await nextValue(client)).toBe(2);
  expect(timeoutsAt(2)).toHaveLength(1);
  expect(timeoutsAt(2)[0]).toBeLessThanOrEqual(100);
});

test.each([
  ["TIMEOUT", 2],
  ["ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK"],
])("CLIENT UNBLOCK %s ends the wait", async (reason, reply) => {
  // The writer's own timer must not be what ends it.
  fixture.cluster.clock.speed = 0.1;
  const { client, id } = await waiting("WAIT 3 0", "PING");
  expect(await askValue(await fixture.connect(0, 1), "CLIENT", "UNBLOCK", id, reason)).toBe(1);
  expect([await nextValue(client), await nextValue(client)]).toEqual([reply, "PONG"]);
});

test("nothing runs after a wait that its client has left", async () => {
  const { cluster } = fixture;
  cluster.clock.speed = 0.1;
  node(0).replication.durable.set(node(2).id, 0);
  const { client, id } = await waiting("SET k 1", "WAIT 2 0", "INCR after");
  client.close();
  await until("the close", async () => node(1).server.context.clients.get(+id) === undefined);
  await untilWaiting(0);
  node(0).replication.acknowledge(node(2).id, Number.POSITIVE_INFINITY);
  await untilWaiting(0);
  expect(await askValue(await fixture.connect(0, 1), "GET", "after")).toBeNull();
});
