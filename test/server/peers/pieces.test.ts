/** Long requests and replies between two nodes that have little memory. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import type { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { until } from "../../cluster/transport/transport-support.ts";
import { RoutingFixture } from "../../routing/routing-fixture.ts";
import { SimRandom } from "../../sim/random.ts";
import { askText, askValue, encodeRequest, nextValue } from "../../support/raw-connection.ts";
import { SocketLinks } from "../../support/socket-links.ts";
import { takeMemory } from "../../support/taken-memory.ts";

const TIMEOUT_MS = 30_000;
const NOISE = Buffer.from(crypto.getRandomValues(new Uint8Array(60_001)))
  .toString("base64")
  .repeat(20);
const LONG = NOISE.slice(0, 1_200_000);

let fixture: RoutingFixture;
let links: SocketLinks;
let sender: MemoryAccount;
let owner: MemoryAccount;

beforeAll(async () => {
  links = new SocketLinks({ timeoutMs: TIMEOUT_MS });
  fixture = await RoutingFixture.start(links, [1, 1]);
  [sender, owner] = fixture.cluster.members.map(({ server }) => server.context.account);
  for (const account of [sender, owner]) account.resize(24 << 20);
});
afterAll(() => fixture.cluster.stop());
beforeEach(async () => {
  fixture.renew();
  await links.ready();
  // The owner's greeting comes before this reply.
  await askValue(await fixture.named(), "GET", fixture.there);
});
afterEach(async () => {
  fixture.renew();
  await until("both accounts are at rest", () =>
    [sender, owner].every((each) => each.heldBytes + each.looseBytes + each.waitingCount === 0),
  );
});

test("clients of two nodes that forward long values to each other are all served, with the right bytes", async () => {
  const run = async (seed: number) => {
    const random = new SimRandom(seed);
    const client = await fixture.named(seed % 2);
    for (let round = 0; round < 2; round++) {
      const keys = ["a", "b"].map(
        (name) => `{${seed % 3 === 0 ? fixture.here : fixture.there}}${seed}${name}`,
      );
      const values = keys.map(() =>
        NOISE.slice(seed, seed + random.pick([10, 20_000, 200_000, 1_100_000])),
      );
      const pairs = keys.map((key, at) => [key, values[at]!]);
      const sets = pairs.map((pair) => ["SET", ...pair]);
      const writes = random.pick([
        sets,
        [["MSET", ...pairs.flat()]],
        [["MULTI"], ...sets, ["EXEC"]],
      ]);
      client.send(
        Buffer.concat([...writes, ["MGET", ...keys], ["GET", keys[0]!]].map(encodeRequest)),
      );
      for (const _ of writes) expect(String(await nextValue(client))).toMatch(/^(OK|QUEUED)/);
      expect(
        Bun.deepEquals([await nextValue(client), await nextValue(client)], [values, values[0]]),
      ).toBe(true);
    }
  };
  await Promise.all(Array.from({ length: 24 }, (_, seed) => run(seed)));
  expect(Math.min(sender.waits.count, owner.waits.count)).toBeGreaterThan(0);
});

/** Another client is served meanwhile. */
async function outlastTimeout(turnSeconds = 1): Promise<void> {
  const other = await fixture.named();
  const { clock } = fixture.cluster;
  const realMs = clock.monotonicMs.bind(clock);
  let skippedMs = 0;
  using _ = spyOn(clock, "monotonicMs").mockImplementation(() => realMs() + skippedMs);
  for (let second = 0; second < (1.5 * TIMEOUT_MS) / 1000; second += turnSeconds) {
    skippedMs += 1000 * turnSeconds;
    links.forwardingClock.skip(1000 * turnSeconds);
    expect(await askValue(other, "GET", `{${fixture.there}}none`)).toBeNull();
  }
}

/** Returns a client whose long request waits for the owner's memory, or whose long reply waits for the sender's. */
async function waitingClient(what: string) {
  const client = await fixture.named();
  await askValue(client, "SET", fixture.there, what === "reply" ? LONG : "short");
  const account = what === "reply" ? sender : owner;
  await until("the SET has given back its memory", () => account.heldBytes === 0);
  const giveBack = takeMemory(account, 0, what === "reply" ? "reply" : "peer");
  client.send(
    encodeRequest(what === "reply" ? ["GETDEL", fixture.there] : ["SET", fixture.there, LONG]),
  );
  await until("it waits", () => account.waitingCount === 1);
  return { client, account, giveBack };
}

test.each(["request", "reply"])(
  "a long %s stays at its node until the other has memory, even beyond the timeout",
  async (what) => {
    const { client, account, giveBack } = await waitingClient(what);
    expect(account.looseBytes).toBe(0);
    await outlastTimeout();
    giveBack();
    expect((await nextValue(client)) === (what === "reply" ? LONG : "OK")).toBe(true);
  },
);

test.each(["request", "reply"])(
  "a link that ends under a long %s leaves the write in doubt only if it may have run",
  async (what) => {
    const { client, giveBack } = await waitingClient(what);
    links.breakLinks(fixture.cluster.members[1]!.id);
    giveBack();
    expect(String(await client.reply())).toStartWith(what === "reply" ? "-UNKNOWN" : "+OK");
  },
);

test.each(["request", "reply"])(
  "a client that leaves under a long %s leaves no memory taken",
  async (what) => {
    const { client, giveBack } = await waitingClient(what);
    client.close();
    giveBack();
    const other = await fixture.named();
    const length = what === "reply" ? 0 : LONG.length;
    while ((await askValue(other, "STRLEN", fixture.there)) !== length);
  },
);

test("a change of the owner's role under a long request leaves no memory taken", async () => {
  const { client, giveBack } = await waitingClient("request");
  const { server } = fixture.cluster.members[1]!;
  await server.suspend();
  giveBack();
  server.resume(server.context.store);
  expect(await nextValue(client)).toBe("OK");
});

test("a request that could never fit the owner is refused, and the link serves the next one", async () => {
  const client = await fixture.named();
  owner.resize(4 << 20);
  using _ = { [Symbol.dispose]: () => owner.resize(sender.limitBytes) };
  expect(await askText(client, "SET", fixture.there, LONG)).toContain("too big request");
  expect(await askValue(client, "EXISTS", fixture.there)).toBe(0);
});

test("a transaction that reads a long value after a write waits for memory, and writes once", async () => {
  const client = await fixture.connect();
  await askValue(client, "SET", fixture.here, LONG);
  const giveBack = takeMemory(sender);
  for (const words of [["MULTI"], ["INCR", `{${fixture.here}}n`], ["GET", fixture.here]])
    await askValue(client, ...words);
  const reply = askValue(client, "EXEC");
  await until("it waits", () => sender.waitingCount === 1);
  giveBack();
  expect(Bun.deepEquals(await reply, [1, LONG])).toBe(true);
});

test("a long write whose client has left does not wait beyond the timeout", async () => {
  const { client, giveBack } = await waitingClient("request");
  client.close();
  await outlastTimeout();
  giveBack();
  await until("the write has ended", () => sender.heldBytes === 0);
  expect(await askValue(await fixture.named(), "STRLEN", fixture.there)).toBe("short".length);
});

test.each([
  { turnSeconds: 12, reply: "+OK" },
  { turnSeconds: 1, reply: "-UNKNOWN" },
])(
  "a write that waits beyond the timeout in turns of $turnSeconds s gets $reply",
  async ({ turnSeconds, reply }) => {
    const [client, operator] = [await fixture.named(), await fixture.named(1)];
    await askValue(operator, "CLIENT", "PAUSE", "600000", "WRITE");
    using waits = spyOn(fixture.cluster.members[1]!.server.context.clients, "unpaused");
    const outcome = askText(client, "SET", fixture.there, "v");
    await until("the write waits", () => waits.mock.calls.length > 0);
    await outlastTimeout(turnSeconds);
    await askValue(operator, "CLIENT", "UNPAUSE");
    expect(await outcome).toStartWith(reply);
  },
);
