/** What clients send while their session runs no commands: how much of it is read, and where it waits. */
import { expect, test } from "bun:test";
import { FakeClients } from "../../support/fake-clients.ts";
import { memorySpill } from "../../support/memory-spill.ts";
import { encodeRequest } from "../../support/raw-connection.ts";
import { takeMemory } from "../../support/taken-memory.ts";

const MIB = 1 << 20;
const CHUNK_BYTES = 400_000;
const setOf = (bytes) => Buffer.from(encodeRequest(["SET", "k", "v".repeat(bytes)]));

test("a session leaves in the client what comes after a waiting command, also after replies had to wait", async () => {
  const clients = new FakeClients();
  const loader = clients.open();
  // The client is slow for a moment, and goes on writing.
  for (let i = 0; i < 3; i++) loader.send(["REPLY", `${MIB}`]);
  const load = ["SET", "k", "v".repeat(10_000)];
  for (let i = 0; i < 10; i++) expect(loader.send(load)).toBe(true);
  loader.read(1000 * MIB);
  await clients.turns(10);
  expect([loader.session.state, loader.session.keptBytes]).toEqual(["input", 0]);
  loader.send(["HOLD"]);
  while (loader.send(load));
  expect(loader.session.keptBytes).toBeLessThan(20_000);
  clients.letGo();
  await clients.turns(20);
  expect(loader.send(load)).toBe(true);
});

test.each([
  [30, false, 31],
  [100, true, 101],
  [100, false, 1],
])(
  "a broken connection's last %d commands run if they have room; a spill file: %p",
  async (count, spills, runCount) => {
    const clients = new FakeClients(spills ? memorySpill() : undefined);
    const { session } = clients.open();
    session.onData(Buffer.from(encodeRequest(["HOLD"])));
    for (let i = 0; i < count; i++) session.onData(setOf(100_000));
    session.closer.onClose();
    expect(session.keptBytes).toBeLessThan(clients.account.poolBytes);
    clients.letGo();
    await clients.turns(50);
    expect([session.isClosed, session.outbox.sentBytes]).toEqual([
      true,
      runCount * "+OK\r\n".length,
    ]);
  },
);

test.each([
  [900_000, true],
  [1_100_000, true],
  [900_000, false],
])(
  "60 clients with values of %d bytes in long chunks wait in little memory, and are served; room on the disk: %p",
  async (bytes, hasRoom) => {
    const spill = memorySpill(hasRoom ? Infinity : 0);
    const clients = new FakeClients(spill);
    const { account } = clients;
    const input = Buffer.concat([setOf(bytes), encodeRequest(["REPLY", "7"])]);
    const all = Array.from({ length: 60 }, () => clients.open());
    const send = async (turns) => {
      for (let turn = 0; turn < turns; turn++) {
        for (const { session, isPaused } of all) {
          const rest = input.subarray(session.receivedEnd);
          if (!isPaused && rest.length > 0)
            session.onData(Buffer.from(rest.subarray(0, CHUNK_BYTES)));
        }
        await clients.turns(1);
      }
    };
    for (const client of all) client.read(MIB);
    const giveBack = takeMemory(account);
    await send(3);
    expect(account.waitingCount).toBeGreaterThan(40);
    expect(account.looseBytes < 9 * MIB).toBe(hasRoom);
    all.pop().session.kill();
    giveBack();
    await send(200);
    expect(all.map(({ session }) => session.outbox.sentBytes)).toEqual(all.map(() => 12));
    expect([account.heldBytes, account.looseBytes, spill.usedBytes]).toEqual([0, 0, 0]);
  },
);

test("a client that waits behind a thousand others keeps one KiB of its request", () => {
  const clients = new FakeClients(memorySpill());
  const start = setOf(900_000).subarray(0, 8192);
  takeMemory(clients.account);
  const sessions = Array.from({ length: 1100 }, () => clients.open().session);
  for (const session of sessions) session.onData(Buffer.from(start));
  const keptOf = ({ parser, keptBytes }) => parser.unreadBytes + keptBytes;
  expect([sessions[600], sessions.at(-1)].map(keptOf)).toEqual([8192, 1024]);
});

test("a request that is arriving stays whole, wherever it is cut when its link fills and memory is short", async () => {
  const request = Buffer.from(encodeRequest(["SET", "k", "PING\r\n".repeat(500)]));
  for (const cut of [0, 1, 3, 4, 10, 22, 30, 2000, request.length - 1]) {
    const clients = new FakeClients(memorySpill());
    const client = clients.open();
    const { session } = client;
    client.send(["REPLY", "3000"]);
    session.onData(Buffer.from(request.subarray(0, cut)));
    session.socket.hasRoom = () => false;
    clients.account.count(clients.account.poolBytes);
    session.onData(Buffer.from(request.subarray(cut)));
    await clients.turns(20);
    session.socket.hasRoom = () => true;
    client.read(MIB);
    await clients.turns(20);
    expect([cut, session.outbox.sentBytes]).toEqual([cut, 3000 + "+OK\r\n".length]);
  }
});

test("a session that waits for its link while memory is short takes no turns", async () => {
  const clients = new FakeClients(memorySpill());
  const client = clients.open();
  const { session } = client;
  let askedCount = 0;
  session.socket.hasRoom = () => {
    askedCount++;
    return false;
  };
  clients.account.count(clients.account.poolBytes + 1);
  client.send(["REPLY", "3000"]);
  await clients.turns(20);
  askedCount = 0;
  await clients.turns(20);
  expect([session.state, askedCount]).toEqual(["output", 0]);
});
