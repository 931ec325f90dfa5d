import { expect, test } from "bun:test";
import { ClientLimits, type ClientLimitsOptions } from "../../src/server/client-limits.ts";
import type { Session } from "../../src/server/session/session.ts";
import { FakeClients } from "../support/fake-clients.ts";
import { takeMemory } from "../support/taken-memory.ts";

/** A time-out in seconds, or 0, and no limit of what is unread. */
function limitsWith(timeout: number): ClientLimits {
  const normal = { hardBytes: 0, softBytes: 0, softSeconds: 0 };
  const values: Record<string, unknown> = { timeout, "client-output-buffer-limit": { normal } };
  const config = { get: (name: string) => values[name] };
  return new ClientLimits({
    config,
    account: { portionBytes: 0 },
  } as unknown as ClientLimitsOptions);
}

test("ClientLimits ends connections that have broken while they were written to", () => {
  const limits = limitsWith(0);
  const killed: string[] = [];
  const session = (name: string, isBlocked: boolean, remotePort: number | undefined) =>
    ({
      ...{
        outbox: { isBlocked, spilledBytes: 0 },
        reply: { pendingBytes: 0 },
        closer: { lookForEnd: () => undefined },
      },
      socket: { remotePort, terminate: () => killed.push(name) },
      isOnUnixSocket: name === "slow on a Unix socket",
    }) as unknown as Session;
  const sessions = [session("slow", true, 1), session("idle", false, 1)];
  sessions.push(session("slow on a Unix socket", true, undefined));
  limits.check([...sessions, session("broken", true, undefined)], 0);
  expect(killed).toEqual(["broken"]);
});

test("ClientLimits ends a client that has done nothing for the time-out, not one that waits or reads", () => {
  const limits = limitsWith(10);
  const ended: string[] = [];
  const session = (name: string, isHeldBack = false) => ({
    ...{ outbox: { isBlocked: false, spilledBytes: 0 }, movedBytes: 0, socket: {} },
    ...{ reply: { pendingBytes: 0 }, isHeldBack, isMonitor: false },
    closer: { lookForEnd: () => undefined },
    closeAfterReplies: () => ended.push(name),
  });
  const [idle, waiting, reading] = [session("idle"), session("waiting", true), session("reading")];
  const sessions = [idle, waiting, reading] as unknown as Session[];
  for (let second = 0; second <= 11; second++) {
    reading.movedBytes += 1000;
    expect(ended).toEqual([]);
    limits.check(sessions, 1_000_000 + second * 1000);
  }
  expect(ended).toEqual(["idle"]);
});

test("ClientLimits ends no client that still sends, or whose large request waits for memory", async () => {
  const limits = limitsWith(10);
  const clients = new FakeClients();
  const [writing, silent, waiting] = [clients.open(), clients.open(), clients.open()];
  for (const client of [writing, silent]) {
    client.send(["REPLY", "2000000"], ["PING"]);
    await clients.turns(2);
  }
  takeMemory(clients.account);
  waiting.session.onData(Buffer.from(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${2 << 20}\r\nv`));
  expect(waiting.isPaused).toBe(true);
  for (let second = 0; second <= 11; second++) {
    expect(writing.send(["PING"])).toBe(true);
    limits.check([...clients.sessions], second * 1000);
  }
  const isClosing = [writing, silent, waiting].map(({ session }) => session.isClosing);
  expect(isClosing).toEqual([false, true, false]);
});
