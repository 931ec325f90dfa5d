import { afterAll, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import type { ExportSource } from "../../../src/migration/export/export-source.ts";
import { exportRdb } from "../../../src/migration/export/rdb-export.ts";
import { REDIS_70 } from "../../../src/rdb/rdb-dialects.ts";
import { LoadingServer } from "../load/loading-server.ts";

let scene: LoadingServer;
const storeOf = () => scene.server.context.store;
const setAll = (keys: string[]) => scene.ask("MSET", ...keys.flatMap((key) => [key, "v"]));

/** Exports the server's store once for each replica set. */
async function exportSets(...setIds: string[]) {
  const opened = { store: storeOf(), epoch: 0, lastIndex: 0, memoryBytes: 0 };
  const open = async () => ({ ...opened, check() {}, async close() {} });
  const sources = setIds.map((setId): ExportSource => ({ name: setId, bytes: 0, open }));
  const notes: string[] = [];
  const { keyCount } = await exportRdb(sources, {
    dialect: REDIS_70,
    commandSpool: undefined,
    isFunctionsOnly: false,
    nowMs: scene.clock.nowMs,
    dropped: [],
    async write() {},
    onProgress() {},
    note: (text) => notes.push(text),
  });
  return { keyCount, notes };
}

beforeAll(async () => {
  scene = await LoadingServer.start();
});
beforeEach(async () => {
  await storeOf().runUnit(() => storeOf().feeds.close("master"));
  await scene.ask("FLUSHALL");
});
afterAll(() => scene.stop());

test("an export names a feed that is open, and leaves out what has expired", async () => {
  await scene.ask("SET", "k", "v", "PX", "10");
  await scene.ask("HSET", "h", "a", "1", "b", "2");
  await scene.ask("HPEXPIRE", "h", "10", "FIELDS", "1", "b");
  await storeOf().runUnit(() => storeOf().feeds.open("master", true));
  scene.clock.nowMs += 20;
  expect(await exportSets("a")).toEqual({
    keyCount: 1,
    notes: [expect.stringContaining("'master'")],
  });
});

test("an export refuses two replica sets with keys of one slot", async () => {
  await setAll(["k"]);
  await expect(exportSets("a", "b")).rejects.toThrow("both have keys of slot");
});

test("exports and imports have the system's times after the clock was a year ahead", async () => {
  const ahead = await LoadingServer.start();
  const { nowMs } = scene.clock;
  ahead.clock.nowMs = nowMs + 365 * 86_400_000;
  await ahead.ask("SET", "k", "v");
  using _ = spyOn(ahead.clock, "monotonicMs").mockReturnValue(Math.ceil(ahead.clock.monotonicMs()));
  ahead.clock.nowMs = nowMs;
  const lines = [
    "SET k v PX 5000",
    "HSET h a 1",
    "HPEXPIRE h 7000 FIELDS 1 a",
    "PEXPIRE h 9000",
    "XADD s 1 a 1",
    "XGROUP CREATE s g 0",
    "XCLAIM s g c 0 1 FORCE IDLE 600 RETRYCOUNT 1",
  ];
  for (const line of lines) await ahead.ask(...line.split(" "));
  const open = async () => ({ store: ahead.server.context.store, check() {}, async close() {} });
  const pieces: Buffer[] = [];
  await exportRdb([{ name: "a", bytes: 0, open }], {
    dropped: [],
    nowMs,
    write: async (bytes) => void pieces.push(Buffer.from(bytes)),
    onProgress() {},
    note() {},
  });
  for (const target of [scene, ahead]) {
    await target.load(Buffer.concat(pieces));
    const replies = [];
    for (const line of ["PTTL k", "HPTTL h FIELDS 1 a", "PTTL h", "XPENDING s g - + 1"])
      replies.push(await target.ask(...line.split(" ")));
    expect(`${replies}`).toBe("5000,7000,9000,1-0,c,600,1");
  }
  await ahead.stop();
});
