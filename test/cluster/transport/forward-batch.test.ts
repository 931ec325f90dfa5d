import { expect, test } from "bun:test";
import { ForwardBatch } from "../../../src/cluster/transport/forward-codec.ts";

test("ForwardBatch frees the long buffers that it has outgrown or got back", () => {
  const batch = new ForwardBatch();
  const reply = Buffer.alloc(1 << 20, "x");
  batch.append(reply);
  const outgrown = batch.buffer;
  batch.append(reply);
  const bytes = batch.take();
  expect(bytes.equals(Buffer.concat([reply, reply]))).toBe(true);
  batch.giveBack(bytes);
  expect([outgrown.length, bytes.length]).toEqual([0, 0]);
});
