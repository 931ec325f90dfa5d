/** Long replies on the nodes of a cluster, whose memory the tests take themselves. */

import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { makeUntil } from "../../scripts/start/waiting.ts";
import type { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { askText, askValue, encodeRequest, nextValue } from "../support/raw-connection.ts";
import { takeMemory } from "../support/taken-memory.ts";
import { RoutingFixture } from "./routing-fixture.ts";

const TIMEOUT_MS = 60_000;
const LONG = "v".repeat(100_000);

let fixture: RoutingFixture;
let budgets: MemoryAccount[];

beforeAll(async () => {
  fixture = await RoutingFixture.of("sockets", [1, 1]);
  budgets = fixture.cluster.members.map(({ server }) => server.context.account);
}, TIMEOUT_MS);
afterAll(() => fixture.cluster.stop(), TIMEOUT_MS);
beforeEach(() => fixture.renew());

const until = makeUntil(60_000, 1);

test(
  "the owner refuses too long a reply to a forwarded command, and goes on",
  async () => {
    const client = await fixture.named();
    expect(await askValue(client, "SADD", fixture.there, LONG)).toBe(1);
    expect(await askText(client, "SRANDMEMBER", fixture.there, "-2000")).toStartWith("-OOM");
    expect(await askValue(client, "SRANDMEMBER", fixture.there, "-20")).toHaveLength(20);
    await until("nothing is held", () => budgets[1]!.heldBytes === 0);
  },
  TIMEOUT_MS,
);

test.each([
  ["a pop", (key: string) => ["LPOP", key, "30"]],
  ["a script", (key: string) => ["EVAL", "return redis.call('LPOP', KEYS[1], 30)", "1", key]],
])(
  "%s waits for the memory of its reply, and takes effect once",
  async (_, wordsOf) => {
    const [client, other] = [await fixture.connect(), await fixture.connect()];
    const account = budgets[0]!;
    for (let i = 0; i < 40; i++) await askValue(client, "RPUSH", fixture.here, LONG);
    const giveBack = takeMemory(account);
    client.send(encodeRequest(wordsOf(fixture.here)));
    await until("memory is awaited", () => account.awaitedBytes > 0);
    expect(await askValue(other, "LLEN", fixture.here)).toBe(40);
    giveBack();
    expect(await nextValue(client)).toHaveLength(30);
    expect(await askValue(client, "LLEN", fixture.here)).toBe(10);
    expect(account.heldBytes).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "a client that blocks after it has waited for memory holds none",
  async () => {
    const [client, other] = [await fixture.connect(), await fixture.connect()];
    const account = budgets[0]!;
    for (let i = 0; i < 30; i++) await askValue(client, "RPUSH", fixture.here, LONG);
    const giveBack = takeMemory(account);
    client.send(encodeRequest(["BLMPOP", "0", "1", fixture.here, "LEFT", "COUNT", "30"]));
    await until("memory is awaited", () => account.awaitedBytes > 0);
    await askValue(other, "DEL", fixture.here);
    giveBack();
    while (!(await askText(other, "INFO", "clients")).includes("blocked_clients:1"));
    expect(account.heldBytes).toBe(0);
    await askValue(other, "RPUSH", fixture.here, "a");
    expect(await nextValue(client)).toEqual([fixture.here, ["a"]]);
  },
  TIMEOUT_MS,
);

test(
  "SUBSCRIBE with a long reply does not wait, since it cannot run again",
  async () => {
    const client = await fixture.connect();
    const account = budgets[0]!;
    const channels = Array.from({ length: 30_000 }, (_, index) => `channel ${index}`);
    const giveBack = takeMemory(account);
    client.send(encodeRequest(["SUBSCRIBE", ...channels]));
    const counts: unknown[] = [];
    for (const _ of channels) counts.push(((await nextValue(client)) as unknown[])[2]);
    giveBack();
    expect(counts).toEqual(channels.map((_, index) => index + 1));
  },
  TIMEOUT_MS,
);

test(
  "a long page of a scan of the whole cluster is sent",
  async () => {
    const client = await fixture.named();
    const key = `{${fixture.there}}`.padEnd(20_000, "k");
    await askValue(client, "SET", key, "");
    const found: string[] = [];
    let cursor = "0";
    do {
      const [next, page] = (await askValue(client, "SCAN", cursor, "MATCH", "*kkk")) as [
        string,
        string[],
      ];
      found.push(...page);
      cursor = next;
    } while (cursor !== "0");
    expect(found).toEqual([key]);
  },
  TIMEOUT_MS,
);

test("a script that has waited for the memory of a call's reply returns a short one", async () => {
  const [client, account] = [await fixture.connect(), budgets[0]!];
  for (let i = 0; i < 30; i++) await askValue(client, "RPUSH", fixture.here, LONG);
  const giveBack = takeMemory(account);
  const reply = askValue(
    client,
    "EVAL",
    "return #redis.call('lrange', KEYS[1], 0, -1)",
    "1",
    fixture.here,
  );
  await until("a reply waits", () => account.waitingCount > 0);
  giveBack();
  expect([await reply, account.heldBytes]).toEqual([30, 0]);
});

test("a blocked client whose wait ends while it waits for memory is served again at once", async () => {
  const [client, other, account] = [await fixture.connect(), await fixture.connect(), budgets[0]!];
  const [id, source] = [await askValue(client, "CLIENT", "ID"), `{${fixture.here}}source`];
  for (let i = 0; i < 30; i++) await askValue(other, "RPUSH", source, LONG);
  const reply = askValue(client, "BLMPOP", "0", "1", fixture.here, "LEFT", "COUNT", "30");
  while (!(await askText(other, "INFO", "clients")).includes("blocked_clients:1"));
  using _ = { [Symbol.dispose]: takeMemory(account, 1_100_000) };
  await askValue(other, "RENAME", source, fixture.here);
  await until("a reply waits", () => account.waitingCount > 0);
  await askValue(other, "CLIENT", "UNBLOCK", `${id}`);
  expect([await reply, await askValue(client, "LLEN", fixture.here), account.waitingCount]).toEqual(
    [null, 30, 0],
  );
});
