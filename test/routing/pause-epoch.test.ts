/** CLIENT PAUSE ends with the epoch in which it began. */
import { afterEach, expect, test } from "bun:test";
import { Topology } from "../../src/cluster/topology.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

const OK = "+OK\r\n";

let fixture: RoutingFixture;
afterEach(() => {
  fixture.renew();
  return fixture.cluster.stop();
});

const registries = () => fixture.cluster.members.map(({ server }) => server.context.clients);
const arePaused = () => registries().map(({ pausedUntilMs }) => pausedUntilMs > 0);

test.each(["WRITE", "ALL"])(
  "a new writer ends a pause for %s at all nodes of a plain cluster, and gets the held writes",
  async (mode) => {
    fixture = await RoutingFixture.plain("memory");
    const { cluster } = fixture;
    const clients = await Promise.all([0, 1, 2].map((node) => fixture.connect(0, node)));
    expect(await ask(clients[0]!, `CLIENT PAUSE 600000 ${mode}`)).toEqual([OK]);
    const held = clients.map((client) => ask(client, "INCR held"));
    const holds = async ({ port }: { port: number }) =>
      `${(await askAll(port, [["CLIENT", "LIST"]]))[0]}`.match(/cmd=incr/g)?.length === 3;
    await until("all writes are held", () => holds(cluster.writer(0)));
    cluster.tellAll();
    expect(arePaused()).toEqual([true, true, true]);

    cluster.elect(0, 1);
    expect(arePaused()).toEqual([false, false, false]);
    expect((await Promise.all(held)).flat().sort()).toEqual([":1\r\n", ":2\r\n", ":3\r\n"]);
    expect(await ask(clients[1]!, "INCR held")).toEqual([":4\r\n"]);
  },
);

test("a new writer ends the pause at a spare of a plain cluster", async () => {
  fixture = await RoutingFixture.plain("memory");
  const { topology, id } = fixture.cluster.members[2]!;
  const showSpare = (epoch: number) => {
    const { version, sets } = topology.value;
    const replicas = sets[0]!.replicas.filter((node) => node.id !== id);
    topology.update(new Topology(version + 1, [{ ...sets[0]!, replicas, epoch }]));
  };
  await ask(await fixture.connect(), "CLIENT PAUSE 600000");
  showSpare(1);
  expect(arePaused()[2]).toBe(true);
  showSpare(2);
  expect(arePaused()[2]).toBe(false);
});

test("in a sharded cluster a new writer ends only the pauses in its own set", async () => {
  fixture = await RoutingFixture.of("memory");
  for (const set of [0, 1]) await ask(await fixture.connect(set), "CLIENT PAUSE 600000 WRITE");
  expect(arePaused()).toEqual([true, false, true]);
  fixture.cluster.elect(0, 1);
  expect(arePaused()).toEqual([false, false, true]);
});
