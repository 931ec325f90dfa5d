import { expect, test } from "bun:test";
import type { CommandContext } from "../../../src/execution/handler.ts";
import { LiveExport, type LiveExportParts } from "../../../src/migration/export/live-export.ts";
import type { RdbReceiver } from "../../../src/migration/export/snapshot-export.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

test("an export that gives way stops waiting for a client that reads nothing", async () => {
  const clock = new SimulatedClock(0);
  const run = async (_: unknown, receiver: RdbReceiver) => {
    const givingWay = new AbortController();
    const taken = receiver.take(Buffer.alloc(5 << 20), givingWay.signal);
    givingWay.abort(new Error("no room"));
    clock.advance(10);
    const waited = new Promise((resolve) => setImmediate(resolve, "still waiting"));
    return await Promise.race([taken.catch((error: Error) => error.message), waited]);
  };
  const parts = { clock, exports: { run }, logger: { info() {} }, random: Buffer.alloc };
  const context = { client: { outbox: { isEmpty: false, isBlocked: true } } };
  const sender = new LiveExport(parts as unknown as LiveExportParts);
  const reply = await sender.send(context as unknown as CommandContext, false);
  expect(reply).toBe("ERR cannot export: no room");
});
