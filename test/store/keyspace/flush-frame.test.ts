/** A flush begins a frame, so that a restore can end right before it. */
import { expect, test } from "bun:test";
import { FRAME_SHARED, UnitWork } from "../../../src/store/units/interrupt.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { DKV } from "../../support/dkv-program.ts";
import { startServer } from "../../support/server-process.ts";
import { openStore } from "../../support/store-parts.ts";
import { memoryStoreOptions } from "../memory-store.ts";

const KEY = Buffer.from("key");

test.each([
  ["waits for the next frame", "removeAll", false, FRAME_SHARED],
  ["waits also if it is of one database", "removeDatabase", false, FRAME_SHARED],
  ["does not wait once no frame is closed any more", "removeAll", true, undefined],
] as const)("a flush after another unit's write %s", async (_, flush, isStopped, expected) => {
  const { store } = await openStore(memoryStoreOptions());
  if (isStopped) await store.pipeline.abandon();
  store.beginUnit(new UnitWork());
  store.select(KEY, 0, KEY.length);
  store.strings.put(KEY, 0, KEY.length, 0);
  store.endUnit();

  store.beginUnit(new UnitWork());
  const outcome = Promise.try(() => store.keyspace[flush]()).catch((error) => error);
  store.abortUnit();
  expect(await outcome).toBe(expected);
  await store.close();
});

test("a transaction with a flush runs once, also after a write in its turn", async () => {
  const server = await startServer((port, dir) => [...DKV, "--port", `${port}`, "--dir", dir]);
  const lines = ["SET key 1", "MULTI", "CLIENT GETNAME", "CLIENT SETNAME new", "FLUSHALL", "EXEC"];
  const requests = lines.map((line) => line.split(" "));
  const replies = await askAll(server.port, requests).finally(() => server.stop());
  expect(replies.at(-1)).toEqual([null, "OK", "OK"]);
}, 60_000);
