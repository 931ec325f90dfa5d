/** After an orderly stop, damage at the end of the log is not taken for a torn write. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import type { FileSystem } from "../../src/base/disk/file-system.ts";
import { markSynced } from "../../src/wal/log-marks.ts";
import { check } from "../store/check/check-support.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { TableStoreRig } from "../store/table-store-rig.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { askAll } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { openStore } from "../support/store-parts.ts";

const WAL = "/data/wal";
const LOG = `${WAL}/000000000001.log`;

/** Returns a stopped store's files with two frames, and the offset of the second one. */
async function stopped() {
  const rig = await new TableStoreRig().open();
  await rig.write(["order"], () => Buffer.from("open"));
  rig.parts.pipeline.endTurn();
  const offset = rig.parts.log.openFrameStart;
  await rig.write(["order"], () => Buffer.from("paid"));
  await rig.store.close();
  markSynced(rig.files, WAL, rig.store.log.durableIndex);
  return { files: rig.files, offset };
}

async function recoveredRecords(files: FileSystem): Promise<number> {
  const { store, recovery } = await openStore(memoryStoreOptions(files));
  await store.close();
  return recovery.records;
}

const FAULTS: [string, (files: FileSystem, offset: number) => void, number][] = [
  ["a wrong bit", (files, offset) => flipBitAt(files, LOG, offset + 90), 1],
  ["zeros", (files, offset) => files.open(LOG, "read-write").write(Buffer.alloc(200), offset), 1],
  ["a cut", (files, offset) => files.open(LOG, "read-write").truncate(offset), 1],
  ["a missing file", (files) => files.remove(LOG), 0],
];

test.each(FAULTS)("each start refuses %s, until the mark is removed", async (_, spoil, left) => {
  const { files, offset } = await stopped();
  spoil(files, offset);
  for (let start = 0; start < 2; start++)
    await expect(recoveredRecords(files)).rejects.toThrow(`${WAL}/SYNCED-2`);
  files.remove(`${WAL}/SYNCED-2`);
  expect(await recoveredRecords(files)).toBe(left);
});

test("a start that refuses keeps the bad frame, and one that succeeds removes the mark", async () => {
  const { files, offset } = await stopped();
  flipBitAt(files, LOG, offset + 90);
  await expect(recoveredRecords(files)).rejects.toThrow("stopped in order");
  flipBitAt(files, LOG, offset + 90);
  expect([await recoveredRecords(files), files.exists(`${WAL}/SYNCED-2`)]).toEqual([2, false]);
});

test("a server leaves the mark when it stops, and check then misses a frame", async () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-stop-`);
  const server = await DkvProcess.start({ directory, arguments: ["--min-free-disk", "0"] });
  try {
    await askAll(server.port, [["SET", "order", "paid"]]);
    await server.terminate();
    expect(check(directory)).toMatchObject({ damage: [], notes: [] });
    truncateSync(`${directory}/wal/000000000001.log`, 100);
    expect(JSON.stringify(check(directory).damage)).toContain("stopped in order");
  } finally {
    await server.kill();
    for (const path of [directory, `${directory}.log`]) rmSync(path, { recursive: true });
  }
}, 120_000);
