/** Clients that send commands without end and read every reply: none is disconnected, and others hardly notice them. */
import { expect, spyOn, test } from "bun:test";
import { Scheduler } from "../../src/base/scheduler.ts";
import { FakeClients } from "../support/fake-clients.ts";

const MIB = 1 << 20;

test("a client that sends one command waits for one turn, however many others stream theirs", async () => {
  const clients = new FakeClients();
  const work = Array.from({ length: 640 }, () => ["SPEND", "0.1"]);
  const streaming = Array.from({ length: 100 }, () => clients.open());
  for (const client of streaming) {
    client.read(MIB);
    client.send(...work);
  }
  const quick = clients.open();
  quick.read(MIB);
  for (let turn = 0; turn < 10; turn++) {
    const sinceMs = clients.clock.monotonicMs();
    await clients.turns(1);
    quick.send(["PING"]);
    // One turn of the queue, and the batch that was running when it was over.
    expect(clients.clock.monotonicMs() - sinceMs).toBeLessThan(5 + 6.5);
  }
  await clients.turns(2000);
  expect(streaming.every(({ session }) => session.outbox.sentBytes === 640 * 5)).toBe(true);
});

test("a session with a long pipeline runs for about one quota at a time", () => {
  const clients = new FakeClients();
  const work = Array.from({ length: 640 }, () => ["SPEND", "0.01"]);
  const spentMs = Array.from({ length: 20 }, () => {
    const sinceMs = clients.clock.monotonicMs();
    clients.open().send(...work);
    return clients.clock.monotonicMs() - sinceMs;
  });
  expect(spentMs[0]).toBeGreaterThan(0.75);
  expect(Math.max(...spentMs)).toBeLessThan(1.5);
});

test("a turn ends in time, however many clients bring work in it", async () => {
  const clients = new FakeClients();
  const readers = Array.from({ length: 300 }, () => clients.open());
  let sinceMs = clients.clock.monotonicMs();
  for (const reader of readers) {
    reader.read(MIB);
    reader.send(["SPEND", "3"]);
  }
  for (let turn = 0; turn < readers.length; turn++) {
    expect(clients.clock.monotonicMs() - sinceMs).toBeLessThan(40);
    sinceMs = clients.clock.monotonicMs();
    await clients.turns(1);
  }
  expect(readers.every(({ session }) => session.outbox.sentBytes === 5)).toBe(true);
  // The next turn has its time again.
  readers[0]!.send(["PING"]);
  expect(readers[0]!.session.outbox.position).toBe(10);
});

test("a turn ends in time, however many commands end their waits in it", async () => {
  const clients = new FakeClients();
  const readers = Array.from({ length: 300 }, () => clients.open());
  for (const reader of readers) {
    reader.read(MIB);
    reader.send(["HOLD", "3"]);
  }
  clients.letGo();
  for (let turn = 0; turn < readers.length; turn++) {
    const sinceMs = clients.clock.monotonicMs();
    await clients.turns(1);
    expect(clients.clock.monotonicMs() - sinceMs).toBeLessThan(40);
  }
  expect(readers.every(({ session }) => session.outbox.sentBytes === 5)).toBe(true);
});

test("the queue gets its share while other clients use up every turn", async () => {
  const clients = new FakeClients();
  const open = (count: number) => Array.from({ length: count }, () => clients.open());
  const [early, late] = [open(30), open(200)];
  for (const client of [...early, ...late]) client.read(MIB);
  for (const client of [...early, ...late]) client.send(["SPEND", "3"]);
  const sinceMs = clients.clock.monotonicMs();
  while (late.at(-1)!.session.outbox.sentBytes === 0) {
    const turnSinceMs = clients.clock.monotonicMs();
    await clients.turns(1);
    for (const client of early) client.send(["SPEND", "3"]);
    expect(clients.clock.monotonicMs() - turnSinceMs).toBeLessThan(50);
  }
  expect(clients.clock.monotonicMs() - sinceMs).toBeLessThan(3 * late.length * 3);
});

test("a socket is read while its command waits, also after a wait in the queue", async () => {
  const clients = new FakeClients();
  const [single, twice, ahead, sliced] = [1, 2, 3, 4].map(() => clients.open());
  sliced!.send(...Array.from({ length: 100 }, () => ["SPEND", "1"]), ["HOLD"]);
  for (let i = 0; i < 10; i++) clients.open().send(["SPEND", "50"]);
  single!.send(["HOLD"]);
  twice!.send(["HOLD"]);
  // This chunk was under way when the socket was paused.
  twice!.session.onData(Buffer.from("PING\r\n"));
  ahead!.send(["HOLD"], ...Array.from({ length: 10_000 }, () => ["PING"]));
  const all = [single!, twice!, ahead!, sliced!];
  for (const client of all) client.read(MIB);
  expect(all.map(({ isPaused }) => isPaused)).toEqual([true, true, true, true]);
  await clients.turns(30);
  expect(all.map(({ isPaused }) => isPaused)).toEqual([false, false, true, false]);
  clients.letGo();
  await clients.turns(5);
  expect(all.map(({ session }) => session.outbox.sentBytes / 5)).toEqual([1, 2, 10_001, 101]);
});

test("commands run less far ahead of slow readers once many have unread replies", async () => {
  const clients = new FakeClients();
  const readers = Array.from({ length: 100 }, () => clients.open());
  for (const reader of readers)
    reader.send(...Array.from({ length: 200 }, () => ["REPLY", "10000"]));
  expect(readers[0]!.session.reply.length).toBeGreaterThan(MIB);
  expect(readers[99]!.session.reply.length).toBe(20_000);
  for (const reader of readers) reader.read(4 * MIB);
  await clients.turns(20);
  expect(readers.every(({ session }) => session.outbox.sentBytes === 2_000_000)).toBe(true);
  expect(clients.account.looseBytes).toBe(0);
});

test("the queue has its short share again once the other clients leave time", async () => {
  const clients = new FakeClients();
  const all = Array.from({ length: 330 }, () => clients.open());
  for (const client of all) client.read(MIB);
  for (const client of all) client.send(["SPEND", "3"]);
  await clients.turns(2);
  for (const client of all.slice(0, 30)) client.send(["SPEND", "3"]);
  await clients.turns(3);
  const sinceMs = clients.clock.monotonicMs();
  await clients.turns(1);
  expect(all.at(-1)!.session.outbox.sentBytes).toBe(0);
  expect(clients.clock.monotonicMs() - sinceMs).toBeLessThan(10);
});

test("kept chunks stay counted while a command waits and much input waits after it", async () => {
  const clients = new FakeClients();
  const client = clients.open();
  client.read(MIB);
  for (let i = 0; i < 10; i++) clients.open().send(["SPEND", "50"]);
  client.send(["HOLD"]);
  for (let i = 0; i < 3; i++) client.session.onData(Buffer.from("PING\r\n".repeat(20_000)));
  await clients.turns(30);
  expect(client.session.keptBytes).toBeGreaterThan(2 * 6 * 20_000);
  clients.letGo();
  await clients.turns(10);
  expect(client.session.outbox.sentBytes / 5).toBe(60_001);
});

test("a pipeline that scarce memory has stopped continues if the scarcity ends in that moment", async () => {
  const clients = new FakeClients();
  const client = clients.open();
  client.send(["HOLD"], ["REPLY", "20000"], ["PING"]);
  clients.account.count(8 * MIB);
  using _ = spyOn(Scheduler.prototype, "endRun").mockImplementationOnce(() =>
    clients.account.count(-8 * MIB),
  );
  clients.letGo();
  await clients.turns(3);
  client.read(MIB);
  await clients.turns(3);
  expect(client.session.outbox.sentBytes).toBe(20_010);
});

test("a reply leaves before the waiting work of its turn", () => {
  const clients = new FakeClients();
  clients.open().send(...Array.from({ length: 640 }, () => ["SPEND", "0.1"]));
  const quick = clients.open();
  quick.read(MIB);
  quick.send(["PING"]);
  expect(quick.session.outbox.sentBytes).toBe(5);
});

test("a client with few bytes does not queue behind a crowd with many, though their steps are brief", async () => {
  const clients = new FakeClients();
  const [quick, ...crowd] = Array.from({ length: 300 }, () => clients.open());
  for (const client of [quick, ...crowd]) {
    client.read(MIB);
    for (let count = 0; count < 8; count++) client.send(["PING"]);
  }
  for (const client of crowd) client.send(["HOLD", "0.5", "v".repeat(5000)]);
  quick.send(["HOLD"]);
  quick.send(["PING"]);
  clients.letGo();
  await clients.turns(5);
  expect([quick, crowd.at(-1)].map(({ session }) => session.outbox.sentBytes / 5)).toEqual([10, 8]);
});
