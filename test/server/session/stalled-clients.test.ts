/** Clients that keep others waiting while nothing can be spilled. */
import { expect, spyOn, test } from "bun:test";
import * as queues from "../../../src/base/net/socket-queues.ts";
import { StalledClients } from "../../../src/server/session/stalled-clients.ts";
import { FakeClients } from "../../support/fake-clients.ts";
import { memorySpill } from "../../support/memory-spill.ts";

const LOAD = ["SET", "k", "v".repeat(10_000)];

function setUp(spill) {
  const clients = new FakeClients(spill);
  const stalled = new StalledClients(clients.account);
  let nowMs = 0;
  return {
    clients,
    /** Returns a client that has replies to read before more of its commands run. */
    blocked() {
      const client = clients.open();
      client.send(["REPLY", "1100000"]);
      return client;
    },
    pass(seconds) {
      for (const endMs = nowMs + seconds * 1000; nowMs < endMs; nowMs += 1000)
        stalled.check(clients.sessions, nowMs, Infinity);
    },
  };
}

test("StalledClients ends a client that fills the room and hangs, not one that finds it full", () => {
  const { clients, blocked, pass } = setUp();
  const [writing, hanging] = [blocked(), blocked()];
  while (clients.account.looseBytes < clients.account.poolBytes / 2 - 20_000) hanging.send(LOAD);
  pass(100);
  while (writing.send(LOAD));
  pass(10);
  expect([hanging.isClosed, writing.isClosed]).toEqual([false, false]);
  pass(1);
  expect([hanging.isClosed, writing.isClosed]).toEqual([true, false]);
  expect(writing.send(LOAD)).toBe(true);
});

test("StalledClients ends a client that writes without end, unless it reads", () => {
  const { clients, blocked, pass } = setUp(memorySpill());
  clients.limits.requestBytesMax = 1 << 20;
  const [endless, reading] = [blocked(), blocked()];
  for (const client of [endless, reading]) while (client.send(LOAD));
  for (let second = 0; second <= 10; second++) {
    expect(endless.isClosed).toBe(false);
    reading.read(1);
    pass(1);
  }
  expect([endless.isClosed, reading.isClosed]).toEqual([true, false]);
});

test("StalledClients ends the clients whose unfinished requests make memory scarce, not those that wait for it", () => {
  const { clients, pass } = setUp();
  const { account } = clients;
  const all = Array.from({ length: 40 }, () => clients.open());
  for (const { session } of all)
    session.onData(
      Buffer.from(`*2\r\n$4\r\nECHO\r\n$900000\r\n${"v".repeat(account.isScarce ? 10 : 800_000)}`),
    );
  expect(account.isScarce).toBe(true);
  pass(11);
  expect([all[0].isClosed, all[39].isClosed, account.isScarce]).toEqual([true, false, false]);
});

test.each([
  [false, 11],
  [true, 131],
])("StalledClients waits for TCP to send again, if packets were dropped: %p", (value, seconds) => {
  const { clients, pass } = setUp();
  const [first, next] = [clients.open(), clients.open()];
  for (const { session } of [first, next])
    session.onData(Buffer.from(`*2\r\n$4\r\nECHO\r\n$${clients.account.portionBytes}\r\nv`));
  using _ = spyOn(queues, "hasDroppedPackets").mockReturnValue(value);
  pass(seconds - 1);
  expect(first.isClosed).toBe(false);
  pass(1);
  expect([first.isClosed, next.isClosed]).toEqual([true, false]);
});

test("StalledClients refuses no command of a feed, however long it waits for memory", () => {
  const { clients } = setUp();
  const { account, clock, sessions } = clients;
  account.clock = clock;
  const all = Array.from({ length: 3 }, () => clients.open().session);
  for (const session of all) session.onData(Buffer.from(`*1\r\n$${account.portionBytes}\r\nv`));
  Object.defineProperty(all[2], "isFeed", { value: true });
  clock.advance(2000);
  new StalledClients(account).check(sessions, 0, 1000);
  expect(all.map(({ work }) => account.isWaiting(work))).toEqual([false, false, true]);
});
