/** After an orderly stop or a pause in the writes, damage at the end of the log is not taken for a torn write. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import type { FileSystem } from "../../src/base/disk/file-system.ts";
import { openIndexes } from "../../src/search/index/indexes.ts";
import { ReplicatedStore } from "../../src/store/replicated-store.ts";
import { markSynced } from "../../src/wal/log-marks.ts";
import { SickSet } from "../cluster/node/sick-set.ts";
import { check } from "../store/check/check-support.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { TableStoreRig } from "../store/table-store-rig.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { askAll } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";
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

const marksOf = (files: FileSystem) => files.list(WAL).filter((name) => name.startsWith("SYNCED"));

test.each([
  ["always", ["SYNCED-2"]],
  ["everysec", ["SYNCED-2"]],
  ["no", []],
] as const)("with appendfsync %s, pauses leave the marks %j", async (syncPolicy, marks) => {
  const clock = new SimulatedClock(1_700_000_000_000, true);
  const rig = await new TableStoreRig().open({ clock, syncPolicy });
  for (const state of ["open", "paid"]) {
    await rig.write(["order"], () => Buffer.from(state));
    for (let second = 0; second < 2; second++) {
      await rig.store.nextTurn();
      clock.advance(1000);
    }
  }
  expect(marksOf(rig.files)).toEqual([...marks]);
  await rig.store.close();
});

test("members mark what is committed at a pause, and no frame that the next writer may drop", () => {
  const set = new SickSet();
  const { writer, replicas } = set;
  const { store } = writer.node!;
  const marks = [`SYNCED-${store.committed}`];
  set.runFor(2500);
  for (const { process } of set.machines) expect(marksOf(process.life!.fileSystem)).toEqual(marks);
  for (const replica of replicas) set.switchOff(replica);
  set.write(1, false);
  set.runFor(5000);
  expect(store.log.durableIndex).toBeGreaterThan(store.committed);
  expect(marksOf(writer.process.life!.fileSystem)).toEqual(marks);
});

test("a member leaves the mark when it stops", async () => {
  const options = memoryStoreOptions();
  const member = await ReplicatedStore.open({
    ...{ ...options, openIndexes, replication: { commitIndex: 0, retainBytesMax: 0 } },
    replicator: { onWritten: () => undefined, onDurable: () => undefined },
  });
  for (const epoch of [1, 2]) member.replica.appendEpochStart(epoch, 0);
  member.replica.commit(1);
  await member.close();
  expect(marksOf(options.fileSystem)).toEqual(["SYNCED-1"]);
});

test("a start reports a cut, once", async () => {
  const { files, offset } = await stopped();
  files.remove(`${WAL}/SYNCED-2`);
  files.open(LOG, "read-write").truncate(offset + 80);
  const cuts: number[][] = [];
  const onLogCut = (...cut: number[]) => cuts.push(cut);
  for (let start = 0; start < 2; start++)
    await (await openStore({ ...memoryStoreOptions(files), onLogCut })).store.close();
  expect(cuts).toEqual([[80, 2]]);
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
