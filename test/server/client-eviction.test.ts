/** Who goes when all clients together take more than maxmemory-clients. */
import { expect, test } from "bun:test";
import { MemoryLimit } from "../../src/config/kinds.ts";
import { Statistics } from "../../src/execution/statistics/statistics.ts";
import { ClientEviction, type ClientEvictionOptions } from "../../src/server/client-eviction.ts";
import { type FakeClient, FakeClients } from "../support/fake-clients.ts";
import { encodeRequest } from "../support/raw-connection.ts";

const BUDGET_BYTES = 10_000_000;

function evictionOf({ sessions, account }: FakeClients, limit: MemoryLimit) {
  const statistics = new Statistics(0);
  const config = { memoryBytes: BUDGET_BYTES, get: () => limit, onChange: () => undefined };
  const [clients, logger] = [{ all: () => sessions.values() }, { warn: () => undefined }];
  const options = {
    account,
    config,
    clients,
    statistics,
    logger,
  } as unknown as ClientEvictionOptions;
  return { eviction: new ClientEviction(options), statistics };
}

/** Sends all but the end of a SET, `bytes` in all. */
function sendUnfinished({ session }: FakeClient, bytes: number): void {
  const request = encodeRequest(["SET", "k", "v".repeat(bytes)]);
  session.onData(Buffer.from(request.subarray(0, bytes)));
}

test("ClientEviction ends those who take the most, and none that must stay", () => {
  const clients = new FakeClients();
  const { eviction, statistics } = evictionOf(clients, new MemoryLimit(20, true));
  const all = [900_000, 300_000, 500_000, 400_000].map((bytes) => {
    const client = clients.open();
    client.session.isNoEvict = bytes === 900_000;
    sendUnfinished(client, bytes);
    eviction.note(client.session);
    return client;
  });
  expect(all.map(({ isClosed }) => isClosed)).toEqual([false, false, false, false]);
  const last = clients.open();
  sendUnfinished(last, 900_000);
  eviction.note(last.session);
  expect([...all, last].map(({ isClosed }) => isClosed)).toEqual([
    false,
    false,
    false,
    false,
    true,
  ]);
  expect(statistics.evictedClients).toBe(1);
});

test("ClientEviction counts what an unfinished request of many short arguments takes", () => {
  const clients = new FakeClients();
  const { eviction } = evictionOf(clients, new MemoryLimit(0, true));
  const { session } = clients.open();
  const request = encodeRequest(["MGET", ...new Array<string>(50_000).fill("k")]);
  session.onData(Buffer.from(request.subarray(0, request.length - 1)));
  eviction.note(session);
  // Two offsets of four bytes each.
  expect(session.takenBytes).toBeGreaterThanOrEqual(request.length + 8 * 50_000);
  expect(session.takenBytes).toBeLessThan(request.length + 17 * 50_000);
});

test("ClientEviction counts no memory for arguments that were only announced", () => {
  const clients = new FakeClients();
  const { eviction } = evictionOf(clients, new MemoryLimit(0, true));
  const { session } = clients.open();
  session.onData(Buffer.from(`*1000000\r\n${"$1\r\nk\r\n".repeat(100)}`));
  eviction.note(session);
  expect(session.takenBytes).toBeLessThan(10_000);
});

test("ClientEviction counts no replies that have left", async () => {
  const clients = new FakeClients();
  const { eviction, statistics } = evictionOf(clients, new MemoryLimit(2_000_000, false));
  for (let i = 0; i < 10; i++) {
    const client = clients.open();
    client.send(["REPLY", "900000"]);
    eviction.note(client.session);
    client.read(900_000);
    await clients.turns(2);
  }
  expect(statistics.evictedClients).toBe(0);
  for (let i = 0; i < 3; i++) {
    const client = clients.open();
    client.send(["REPLY", "900000"]);
    eviction.note(client.session);
  }
  expect(statistics.evictedClients).toBe(1);
});

test("ClientEviction counts no commands that wait for their turn: those clients read what they get", async () => {
  const clients = new FakeClients();
  const { eviction, statistics } = evictionOf(clients, new MemoryLimit(2_000_000, false));
  const streaming = Array.from({ length: 10 }, () => clients.open());
  for (const client of streaming) {
    client.read(1 << 20);
    client.send(["SPEND", "5"], ...Array.from({ length: 20_000 }, () => ["SPEND", "0.01"]));
    eviction.note(client.session);
  }
  expect(streaming.map(({ session }) => session.state === "turn")).toEqual(
    streaming.map(() => true),
  );
  expect(statistics.evictedClients).toBe(0);
  await clients.turns(7000);
  eviction.check();
  expect(statistics.evictedClients).toBe(0);
  expect(streaming.every(({ session }) => session.outbox.sentBytes === 20_001 * 5)).toBe(true);
});

test("ClientEviction counts clients that will ask for nothing more, and do not read", () => {
  const clients = new FakeClients();
  const { eviction, statistics } = evictionOf(clients, new MemoryLimit(2_000_000, false));
  for (let i = 0; i < 5; i++) {
    const client = clients.open();
    client.send(["REPLY", "900000"]);
    client.session.closer.onEnd();
    eviction.note(client.session);
  }
  expect(statistics.evictedClients).toBeGreaterThan(1);
});

test("ClientEviction ends nobody without a limit", () => {
  const clients = new FakeClients();
  const { eviction } = evictionOf(clients, new MemoryLimit(0, true));
  const all = Array.from({ length: 30 }, () => clients.open());
  for (const client of all) {
    sendUnfinished(client, 900_000);
    eviction.note(client.session);
  }
  expect(all.some(({ isClosed }) => isClosed)).toBe(false);
});

test("ClientEviction ends a subscriber that is far behind only once the process has no memory left", () => {
  const clients = new FakeClients();
  const { eviction } = evictionOf(clients, new MemoryLimit(1 << 30, false));
  const [far, near] = [clients.open(), clients.open()];
  const deliver = () =>
    [near, far].map((client) => {
      client.session.reply.raw(Buffer.alloc(client === far ? 20_000_000 : 1000));
      client.session.sendMessages();
      eviction.noteUnasked(client.session);
      return client.isClosed;
    });
  expect(deliver()).toEqual([false, false]);
  clients.account.isExhausted = true;
  expect(deliver()).toEqual([false, true]);
});
