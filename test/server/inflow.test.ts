/** What clients send while their session runs no commands: how much of it is read, and what others have of the room. */
import { expect, test } from "bun:test";
import type { Socket } from "bun";
import { Inflow, KeptInput } from "../../src/server/inflow.ts";
import type { Session } from "../../src/server/session.ts";
import { FakeClients } from "../support/fake-clients.ts";
import { encodeRequest } from "../support/raw-connection.ts";

const MIB = 1 << 20;

test("Session leaves in the client what comes behind a command that waits, also after replies had to wait", async () => {
  const clients = new FakeClients(4 * MIB);
  const loader = clients.open();
  // The client is slow for a moment, and goes on writing.
  for (let i = 0; i < 3; i++) loader.send(["REPLY", `${MIB}`]);
  const load = ["SET", "k", "v".repeat(10_000)];
  for (let i = 0; i < 10; i++) expect(loader.send(load)).toBe(true);
  loader.read(1000 * MIB);
  // From now on it reads all, and sends whenever the server takes something.
  for (let turn = 0; turn < 100; turn++) {
    loader.send(load);
    await clients.turns(1);
  }
  expect(loader.session.inflow).toMatchObject({ isClosed: false, keptBytes: 0 });
  for (let i = 0; i < 3; i++) loader.send(["REPLY", `${MIB}`]);
  loader.send(["HOLD"]);
  while (loader.send(load));
  expect(clients.keptInput.usedBytes).toBeLessThan(MIB);
  clients.letGo();
  await clients.turns(20);
  expect(loader.send(load)).toBe(true);
});

test("Session keeps no more of a broken connection's last bytes than there is room for, and runs those", async () => {
  const clients = new FakeClients(MIB);
  const { session } = clients.open();
  const chunk = () => Buffer.from(encodeRequest(["SET", "k", "v".repeat(100_000)]));
  session.onData(Buffer.from(encodeRequest(["HOLD"])));
  for (let i = 0; i < 30; i++) session.onData(chunk());
  session.onClose();
  expect(clients.keptInput.usedBytes).toBeWithin(0.8 * MIB, MIB);
  clients.letGo();
  await clients.turns(50);
  expect([session.isClosed, session.outbox.sentBytes]).toEqual([true, 12 * "+OK\r\n".length]);
});

test("Inflow is stuck only while there is no room for what it would read", () => {
  const memory = new KeptInput({ limitBytes: 32_000 });
  let isPaused = false;
  const socket = {
    pause: () => {
      isPaused = true;
    },
    resume: () => {
      isPaused = false;
    },
  };
  const inflow = new Inflow(socket as unknown as Socket<Session>, memory);
  const state = () => ({ isStuck: inflow.isStuck, isPaused });
  inflow.close();
  inflow.readOn();
  expect(state()).toEqual({ isStuck: false, isPaused: false });
  inflow.keep(Buffer.alloc(1000));
  expect(state()).toEqual({ isStuck: true, isPaused: true });
  inflow.retry();
  expect(state()).toEqual({ isStuck: true, isPaused: true });
  inflow.next();
  inflow.retry();
  expect(state()).toEqual({ isStuck: false, isPaused: false });
  inflow.keep(Buffer.alloc(1000));
  // Whatever it is closed for now, room changes nothing.
  inflow.close();
  inflow.next();
  inflow.retry();
  expect(state()).toEqual({ isStuck: false, isPaused: true });
});
