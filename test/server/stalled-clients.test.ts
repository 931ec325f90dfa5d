/** Clients that keep others from going on, and those whom they keep. */
import { expect, test } from "bun:test";
import type { Logger } from "../../src/base/logger.ts";
import { StalledClients } from "../../src/server/stalled-clients.ts";
import { type FakeClient, FakeClients } from "../support/fake-clients.ts";

const ROOM = 4 << 20;
const LOAD = ["SET", "k", "v".repeat(10_000)];
const logger = { warn: () => undefined } as unknown as Logger;

/** One that has replies to read before more of its commands run. */
async function blocked(clients: FakeClients): Promise<FakeClient> {
  const client = clients.open();
  client.send(["REPLY", "2000000"]);
  await clients.turns(2);
  return client;
}

test("StalledClients ends who fills the room and hangs, not who finds it full", async () => {
  const clients = new FakeClients(ROOM);
  const { account, keptInput, sessions } = clients;
  const stalled = new StalledClients({ account, keptInput, logger });
  const [hanging, writing] = [await blocked(clients), await blocked(clients)];
  while (keptInput.usedBytes < ROOM - 20_000) hanging.send(LOAD);
  while (writing.send(LOAD));
  expect([hanging.isPaused, writing.isPaused]).toEqual([false, true]);
  for (let second = 0; second < 10; second++) stalled.check(sessions, second * 1000);
  expect([hanging.isClosed, writing.isClosed]).toEqual([false, false]);
  stalled.check(sessions, 10_000);
  expect([hanging.isClosed, writing.isClosed]).toEqual([true, false]);
  expect(writing.send(LOAD)).toBe(true);
});

test("StalledClients ends who writes for ever, though others make a little room each second", async () => {
  const clients = new FakeClients(ROOM);
  const { account, keptInput, sessions } = clients;
  const stalled = new StalledClients({ account, keptInput, logger });
  account.resize(1 << 30);
  const [endless, reading] = [await blocked(clients), await blocked(clients)];
  for (let i = 0; i < 100; i++) reading.send(["REPLY", "100000"], LOAD);
  reading.read(900_000);
  for (let second = 0; second <= 10; second++) {
    expect(endless.isClosed).toBe(false);
    while (endless.send(LOAD));
    reading.read(200_000);
    await clients.turns(5);
    expect(keptInput.isFull).toBe(false);
    stalled.check(sessions, second * 1000);
  }
  expect([endless.isClosed, reading.isClosed]).toEqual([true, false]);
});

test("StalledClients lets clients take their time while there is room", async () => {
  const clients = new FakeClients(ROOM);
  const { account, keptInput, sessions } = clients;
  const stalled = new StalledClients({ account, keptInput, logger });
  const slow = await blocked(clients);
  while (keptInput.usedBytes < ROOM - 20_000) slow.send(LOAD);
  for (let second = 0; second < 100; second++) stalled.check(sessions, second * 1000);
  expect(slow.isClosed).toBe(false);
});

test("StalledClients ends the clients whose unfinished requests make memory scarce, not those that wait for it", () => {
  const clients = new FakeClients(ROOM);
  const { account, keptInput, sessions } = clients;
  const stalled = new StalledClients({ account, keptInput, logger });
  const all = Array.from({ length: 40 }, () => clients.open());
  for (const { session } of all)
    session.onData(
      Buffer.from(`*2\r\n$4\r\nECHO\r\n$900000\r\n${"v".repeat(account.isScarce ? 10 : 800_000)}`),
    );
  expect(account.isScarce).toBe(true);
  for (let second = 0; second <= 10; second++) stalled.check(sessions, second * 1000);
  expect([all[0]!.isClosed, all[39]!.isClosed, account.isScarce]).toEqual([true, false, false]);
});

test.each([
  [false, 41],
  [true, 101],
])(
  "StalledClients waits for TCP to send again, if packets were dropped: %p",
  (value, lastSecond) => {
    const clients = new FakeClients(ROOM);
    const { account, keptInput, sessions } = clients;
    const stalled = new StalledClients({ account, keptInput, logger });
    const other = { kind: "client", heldBytes: 0 } as const;
    const bytes = account.portionBytes;
    void account.take(other, bytes);
    const [first, next] = [clients.open(), clients.open()];
    for (const { session } of [first, next])
      session.onData(Buffer.from(`*2\r\n$4\r\nECHO\r\n$${bytes}\r\nv`));
    Object.defineProperty(first.session, "hasDroppedPackets", { value });
    let second = 0;
    while (second < 30) stalled.check(sessions, ++second * 1000);
    account.give(other, bytes);
    while (!first.isClosed && second < 200) stalled.check(sessions, ++second * 1000);
    expect(second).toBe(lastSecond);
  },
);
