/** Counts the work of commands whose data is only in tables. */
import { expect, spyOn, test } from "bun:test";
import { CHUNK_BYTES } from "../../../src/base/record/record.ts";
import { BlockBuffer } from "../../../src/lsm/keys/block-buffer.ts";
import { Lsm } from "../../../src/lsm/lsm.ts";
import { Values } from "../../../src/store/types/strings/values.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { until } from "../../support/dkv-cluster.ts";
import { RawConnection } from "../../support/raw-connection.ts";
import { askLast, times } from "../series/series-node.ts";

async function coldNode(lines: string[]) {
  const node = new StartingNode(imageOf({}), ["--appendfsync", "no"]);
  await node.start();
  const client = await RawConnection.open(node.port);
  await askLast(
    client,
    ...lines,
    ...times(200, () => `SET filler ${"x".repeat(30_000)}; DEL filler`),
  );
  const { segments } = node.server.context.store.caches;
  await until("the flushes end", async () => !segments.isFlushing);
  return {
    ask: (...more: string[]) => askLast(client, ...more),
    async [Symbol.asyncDispose]() {
      client.close();
      await node.stop();
    },
  };
}

test.each([
  ["SORT ids BY weight:*", times(20, (at) => `RPUSH ids ${at}; SET weight:${at} ${-at}`)],
  [
    "HGET cart field:7",
    [`HSET cart ${times(150, (at) => `field:${at} ${"x".repeat(36)}`).join(" ")}`],
  ],
])("%s reads no table when it is repeated", async (line, data) => {
  await using node = await coldNode(data);
  using finds = spyOn(Lsm.prototype, "find");
  const reply = await node.ask(line, line);
  expect(finds).toHaveBeenCalled();
  finds.mockClear();
  expect(await node.ask(line)).toEqual(reply);
  expect(finds).not.toHaveBeenCalled();
});

test("the pages of a scan share their buffers for blocks", async () => {
  await using node = await coldNode(times(100, (at) => `SET key:${at} 1`));
  using copies = spyOn(BlockBuffer.prototype, "set");
  await node.ask(...times(100, () => "SCAN 0"));
  expect(new Set(copies.mock.contexts).size).toBeWithin(1, 100);
});

test("BITCOUNT and BITPOS without a job find each chunk of a string in tables", async () => {
  const bits = [0, 1, 2, 3].map((chunk) => (chunk + 1) * CHUNK_BYTES * 8 - 1);
  await using node = await coldNode(bits.map((bit) => `SETBIT bitmap ${bit} 1`));
  const { borrow } = Values.prototype;
  // The lookup of a chunk may reuse the block of the key's own record.
  using _reuse = spyOn(Values.prototype, "borrow").mockImplementation(function (
    this: Values,
    found,
    range,
  ) {
    const bytes = borrow.call(this, found, range);
    found.bytes = Buffer.alloc(found.bytes.length, 0xff);
    return bytes;
  });
  expect(await node.ask("BITCOUNT bitmap")).toEqual(bits.length);
  expect(await node.ask(`BITPOS bitmap 1 ${CHUNK_BYTES}`)).toEqual(bits[1]!);
});
