import { expect, test } from "bun:test";
import { clientLine } from "../../../src/commands/connection/client-line.ts";
import type { CommandContext } from "../../../src/execution/handler.ts";
import { LogTime } from "../../../src/wal/log-time.ts";
import { FakeClients } from "../../support/fake-clients.ts";

test("clientLine shows no client as idle for longer than it has been connected", () => {
  const clients = new FakeClients();
  const { clock } = clients;
  // No command runs in this time, so the store's clock stands still.
  clock.advance(300_000);
  const { session } = clients.open();
  const line = () => {
    const store = { nowMs: clock.wallMs(), pipeline: { time: new LogTime(clock, { clockMs: 0 }) } };
    const server = { ...session.context.server, config: { isRedis74: false } };
    return clientLine(session, { ...session.context, server, store } as unknown as CommandContext);
  };
  expect(line()).toContain(" age=0 idle=0 ");
  clock.advance(5000);
  expect(line()).toContain(" age=5 idle=5 ");
});
