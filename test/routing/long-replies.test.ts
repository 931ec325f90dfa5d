/** Long replies on the nodes of a cluster, whose budget for large values (64 MB) the tests take themselves. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import type { ByteBudget } from "../../src/base/memory/byte-budget.ts";
import { askText, askValue, encodeRequest, nextValue } from "../support/raw-connection.ts";
import { RoutingFixture } from "./routing-fixture.ts";

const TIMEOUT_MS = 60_000;
const LONG = "v".repeat(100_000);

let fixture: RoutingFixture;
let budgets: ByteBudget[];

beforeAll(async () => {
  fixture = await RoutingFixture.of("sockets", [1, 1]);
  budgets = fixture.cluster.members.map(({ server }) => server.context.largeBytes);
}, TIMEOUT_MS);
afterAll(() => fixture.cluster.stop(), TIMEOUT_MS);
beforeEach(() => fixture.renew());

async function until(isSo: () => boolean): Promise<void> {
  while (!isSo()) await Bun.sleep(1);
}

test(
  "the owner refuses too long a reply to a forwarded command, and goes on",
  async () => {
    const client = await fixture.named();
    expect(await askValue(client, "SADD", fixture.there, LONG)).toBe(1);
    expect(await askText(client, "SRANDMEMBER", fixture.there, "-2000")).toStartWith("-OOM");
    expect(await askValue(client, "SRANDMEMBER", fixture.there, "-20")).toHaveLength(20);
    await until(() => budgets[1]!.used === 0);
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
    const budget = budgets[0]!;
    for (let i = 0; i < 40; i++) await askValue(client, "RPUSH", fixture.here, LONG);
    await budget.acquire(budget.capacity);
    client.send(encodeRequest(wordsOf(fixture.here)));
    await until(() => budget.waiting > 0);
    expect(await askValue(other, "LLEN", fixture.here)).toBe(40);
    budget.release(budget.capacity);
    expect(await nextValue(client)).toHaveLength(30);
    expect(await askValue(client, "LLEN", fixture.here)).toBe(10);
    expect(budget.used).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "a client that blocks after it has waited for memory holds none",
  async () => {
    const [client, other] = [await fixture.connect(), await fixture.connect()];
    const budget = budgets[0]!;
    for (let i = 0; i < 30; i++) await askValue(client, "RPUSH", fixture.here, LONG);
    await budget.acquire(budget.capacity);
    client.send(encodeRequest(["BLMPOP", "0", "1", fixture.here, "LEFT", "COUNT", "30"]));
    await until(() => budget.waiting > 0);
    await askValue(other, "DEL", fixture.here);
    budget.release(budget.capacity);
    while (!(await askText(other, "INFO", "clients")).includes("blocked_clients:1"));
    expect(budget.used).toBe(0);
    await askValue(other, "RPUSH", fixture.here, "a");
    expect(await nextValue(client)).toEqual([fixture.here, ["a"]]);
  },
  TIMEOUT_MS,
);

test(
  "SUBSCRIBE with a long reply does not wait, since it cannot run again",
  async () => {
    const client = await fixture.connect();
    const budget = budgets[0]!;
    const channels = Array.from({ length: 30_000 }, (_, index) => `channel ${index}`);
    await budget.acquire(budget.capacity);
    client.send(encodeRequest(["SUBSCRIBE", ...channels]));
    const counts: unknown[] = [];
    for (const _ of channels) counts.push(((await nextValue(client)) as unknown[])[2]);
    budget.release(budget.capacity);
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
