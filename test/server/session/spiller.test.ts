/** When sessions are spilled, on a clock that the test moves. */

import { expect, spyOn, test } from "bun:test";
import { DiskError } from "../../../src/base/errors.ts";
import * as queues from "../../../src/base/net/socket-queues.ts";
import { FakeClients } from "../../support/fake-clients.ts";
import { memorySpill } from "../../support/memory-spill.ts";
import { takeMemory } from "../../support/taken-memory.ts";

const MIB = 1 << 20;

function setUp() {
  const spill = memorySpill();
  const clients = new FakeClients(spill);
  return {
    spill,
    clients,
    /** Returns a session that has the first byte of a value. */
    begin(bytes) {
      const client = clients.open();
      client.read(MIB);
      client.session.onData(Buffer.from(`*2\r\n$4\r\nECHO\r\n$${bytes}\r\nv`));
      return client.session;
    },
    flood: () => clients.account.count(2 * clients.account.poolBytes),
    async pass(ms) {
      for (let left = ms; left > 0; left -= 50) {
        clients.clock.advance(50);
        await clients.turns(10);
      }
    },
  };
}

test("an upload keeps its memory while no other client waits", async () => {
  const { begin, pass, spill } = setUp();
  const session = begin(16 * MIB);
  await pass(1000);
  expect([session.state, session.work.heldBytes, spill.writtenBytes]).toEqual([
    "input",
    16 * MIB,
    0,
  ]);
});

test("few of a crowd of slow uploads get time, and each runs once it is whole", async () => {
  const { begin, pass, clients } = setUp();
  const sessions = Array.from({ length: 100 }, () => begin(9 * MIB));
  await pass(100);
  expect(clients.account.waitingCount).toBe(99);
  await pass(600);
  expect(clients.account.waitingCount).toBe(0);
  const [first] = sessions;
  first.onData(Buffer.alloc(9 * MIB));
  await pass(50);
  expect([first.state, first.work.heldBytes, first.keptBytes]).toEqual(["upload", 0, 0]);
  first.onData(Buffer.from("\n"));
  await pass(400);
  expect([first.state, first.outbox.sentBytes]).toEqual(["input", 5]);
});

test("short unread replies of a crowd are spilled at once, and leave before the connection ends", async () => {
  const { clients, spill } = setUp();
  const readers = Array.from({ length: 600 }, () => clients.open());
  for (const reader of readers) reader.send(["REPLY", "20000"]);
  await clients.turns(1);
  expect(clients.account.looseBytes).toBeLessThan(clients.account.poolBytes + MIB);
  for (const { session } of readers) session.closer.onEnd();
  for (const reader of readers) reader.read(MIB);
  expect(readers.every((each) => each.isClosed && each.session.outbox.sentBytes === 20_000)).toBe(
    true,
  );
  expect(spill.usedBytes).toBe(0);
});

test("a long spilled reply leaves in steps", async () => {
  const { clients } = setUp();
  const reader = clients.open();
  reader.send(["REPLY", `${9 * MIB}`]);
  reader.read(9 * MIB);
  expect(reader.session.outbox.sentBytes).toBeLessThan(MIB);
  await clients.turns(50);
  expect(reader.session.outbox.sentBytes).toBe(9 * MIB);
});

test("a client is disconnected if the disk loses its bytes", () => {
  const { clients, spill } = setUp();
  const reader = clients.open();
  reader.send(["REPLY", `${9 * MIB}`]);
  spyOn(spill, "read").mockImplementation(() => {
    throw new DiskError("cannot read", { path: "/spill" });
  });
  reader.read(MIB);
  expect([reader.isClosed, reader.session.outbox.sentBytes, spill.usedBytes]).toEqual([true, 0, 0]);
});

test.each([
  [30, 500_000],
  [1, 15_000_000],
])(
  "a request that is refused after %d values holds nothing while its rest arrives",
  (count, bytes) => {
    const { clients } = setUp();
    const { account, limits } = clients;
    Object.assign(limits, { bulkBytesMax: 16 * MIB, bulkError: () => "ERR too long" });
    const { session } = clients.open();
    session.onData(Buffer.from("*40\r\n"));
    for (let i = 0; i < count; i++) {
      session.onData(Buffer.from(`$${bytes}\r\n`));
      session.onData(Buffer.alloc(bytes + 2));
    }
    session.onData(Buffer.from(`$${17 * MIB}\r\nv`));
    expect(account.heldBytes).toBe(0);
    expect(account.tryTake({ kind: "client", heldBytes: 0 }, 16 * MIB)).toBe(true);
  },
);

test("the request of a client that has not authenticated gets no room on the disk", () => {
  const { clients, flood, spill } = setUp();
  const { session } = clients.open();
  session.parser.isTrusted = false;
  flood();
  session.onData(Buffer.from(`*2\r\n$9000\r\n${"v".repeat(5000)}`));
  expect([session.state, spill.usedBytes]).toEqual(["input", 0]);
});

test("the unread lines of a monitor are not spilled", () => {
  const { clients, flood, spill } = setUp();
  const { session } = clients.open();
  session.isMonitor = true;
  flood();
  session.sendUnasked(Buffer.alloc(100_000));
  expect([session.outbox.isBlocked, spill.usedBytes]).toEqual([true, 0]);
});

test("spilled replies leave before a connection ends at a write in doubt", async () => {
  const { clients, flood } = setUp();
  const reader = clients.open();
  flood();
  reader.send(["REPLY", "20000"]);
  reader.session.endAt(reader.session.reply.openHole());
  await clients.turns(2);
  reader.read(MIB);
  expect([reader.isClosed, reader.session.outbox.sentBytes]).toEqual([true, 20_000]);
});

test("neither new input nor the end of a wait runs a session while it is being spilled", async () => {
  const { clients } = setUp();
  const all = [clients.open(), clients.open()];
  const sent = () => all.map(({ session }) => session.outbox.sentBytes);
  for (const client of all) client.read(MIB);
  all[0].send(["HOLD"]);
  for (const { session } of all) session.memory.isSpilling = true;
  clients.letGo();
  all[1].send(["PING"]);
  await clients.turns(3);
  const sentMeanwhile = sent();
  for (const { session } of all) {
    session.memory.isSpilling = false;
    session.settle();
  }
  await clients.turns(5);
  expect([...sentMeanwhile, ...sent()]).toEqual([0, 0, 5, 5]);
});

test("a command with prepared results stays in memory during a short wait for admission", () => {
  const { clients, flood, spill } = setUp();
  const client = clients.open();
  const { session } = client;
  client.send(["HOLD", "0", "v".repeat(5000)]);
  session.state = "admission";
  session.work.results.push({ call: 0, kind: "any", value: undefined });
  flood();
  session.settle();
  expect([session.request.count, spill.usedBytes]).toEqual([3, 0]);
});

test("a client that leaves in the middle of a request does not wait for its memory", () => {
  const { begin, clients } = setUp();
  const [, waiting] = [begin(9 * MIB), begin(9 * MIB)];
  waiting.closer.onEnd();
  expect([waiting.isClosed, clients.account.waitingCount]).toEqual([true, 0]);
});

test("a command that was spilled before gets time at its next wait, even in a crowd", async () => {
  const { begin, pass, clients } = setUp();
  const slow = begin(4 * MIB);
  takeMemory(clients.account);
  begin(9 * MIB);
  await pass(250);
  const fresh = begin(2 * MIB);
  const { session } = clients.open();
  session.work.wasSpilled = true;
  session.onData(Buffer.from(`*1\r\n$${2 * MIB}\r\nv`));
  expect([slow.state, fresh.state, session.state]).toEqual(["upload", "upload", "input"]);
});

test("an upload is not slow while this server has yet to read its bytes", async () => {
  const { begin, pass, spill } = setUp();
  using _ = spyOn(queues, "unreadBytes").mockReturnValue(1);
  for (let count = 0; count < 2; count++) begin(9 * MIB);
  await pass(1000);
  expect(spill.writtenBytes).toBe(0);
});

test("an upload takes turns with other sockets, and its last chunk waits on the disk, too", async () => {
  const { begin, pass } = setUp();
  const [first] = [begin(2 * MIB), begin(9 * MIB), begin(9 * MIB)];
  await pass(300);
  first.onData(Buffer.alloc(2 * MIB - 50_000));
  expect(first.reader.flow).toBe("paused");
  await pass(50);
  expect([first.reader.flow, first.onData(Buffer.alloc(50_001))]).toEqual(["ahead", false]);
});
