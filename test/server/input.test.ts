/** The input that ends a node's rest (base/process/resting-timers.ts). */
import { afterAll, beforeEach, expect, test } from "bun:test";
import { askNode } from "../../src/routing/forward-unit.ts";
import { ask, RoutingFixture } from "../routing/routing-fixture.ts";
import { encodeRequest } from "../support/raw-connection.ts";
import { MemoryLinks } from "../support/static-cluster.ts";

const links = new MemoryLinks();
const fixture = await RoutingFixture.start(links, [1, 1]);
const owner = fixture.cluster.writer(1);
const woken = new Set();
fixture.cluster.onInput = (id) => woken.add(id);
beforeEach(() => {
  fixture.renew();
  woken.clear();
});
afterAll(() => fixture.cluster.stop());

test("a forwarded command wakes the node that runs it", async () => {
  expect(await ask(await fixture.named(), `INCR ${fixture.there}`)).toEqual([":1\r\n"]);
  expect(woken).toContain(owner.id);
});

test("a client within the process wakes its node", async () => {
  const { server } = owner;
  const client = server.localClient(server.context.users.newcomer, "test", 0, () => undefined);
  await client.send(encodeRequest(["PING"]));
  client.close();
  expect(woken).toContain(owner.id);
});

test("another node's own question wakes no node", async () => {
  const forwarder = links.forwarderOf(fixture.cluster.writer(0).id);
  const outcome = await new Promise((settle) =>
    askNode(forwarder, owner.topology.value.nodeOf(owner.id), { slot: 0, words: ["ROLE"], settle }),
  );
  expect(outcome.kind).toBe("reply");
  expect(woken).toBeEmpty();
});
