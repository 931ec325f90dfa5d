/** Search in a sharded cluster. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { SearchModel } from "../model/search-model.ts";
import { until } from "../support/dkv-cluster.ts";
import type { RawConnection } from "../support/raw-connection.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

setDefaultTimeout(120_000);

let fixture: RoutingFixture;
let client: RawConnection;

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [2, 1]);
  client = await fixture.named();
  const writes = [0, 1].map((set) => `HSET ${fixture.cluster.keyOf(set, 0, "p:")} t a`);
  await ask(client, "FT.CREATE pair PREFIX 1 p: SCHEMA t TAG", ...writes);
});
afterAll(() => fixture.cluster.stop());

test("random queries equal a scan of both sets, also at a replica", async () => {
  await new SearchModel(fixture.cluster.writer(1)).begin();
  await new SearchModel(fixture.cluster.nodesOf(0)[1]!).compare(24);
});

test("a query has no partial result while no set serves a slot, or two do", async () => {
  const { cluster } = fixture;
  const count = async (timeoutMs: number) =>
    (await ask(client, `FT.SEARCH pair * LIMIT 0 0 TIMEOUT ${timeoutMs}`))[0];
  cluster.heldSlots.add(700);
  expect(await count(100)).toMatch(/^-(TRYAGAIN|Timeout) /);
  cluster.heldSlots.clear();
  cluster.move([700], 0, [cluster.writer(1)]);
  expect(await count(100)).toMatch(/^-(TRYAGAIN|Timeout) /);
  cluster.move([700], 1);
  expect(await count(0)).toBe("*1\r\n:2\r\n");
});

test("a forwarded transaction can neither search nor pass for a node", async () => {
  const replies = await ask(
    client,
    "MULTI",
    `GET ${fixture.cluster.keyOf(1)}`,
    "FT.SEARCH pair *",
    'FT._READ {"ask":"catalog"}',
    "EXEC",
  );
  expect(replies.at(-1)).toMatch(/outside of MULTI.*only the nodes/s);
});

test("DD deletes the documents of all sets", async () => {
  expect(await ask(client, "FT.DROPINDEX pair DD", "KEYS p:*")).toEqual(["+OK\r\n", "*0\r\n"]);
});

test("FLUSHALL at one set drops the indexes of the other, too", async () => {
  await ask(await fixture.connect(1), "FLUSHALL");
  fixture.cluster.tellAll();
  await until("no index is left", async () => (await ask(client, "FT._LIST"))[0] === "*0\r\n");
});

test("no index is created while a node is too old for it", async () => {
  fixture.cluster.oldNodes.add(fixture.cluster.writer(1).id);
  fixture.cluster.tellAll();
  expect((await ask(client, "FT.CREATE late SCHEMA t TAG"))[0]).toMatch(
    /^-ERR .*has no search indexes/,
  );
});
