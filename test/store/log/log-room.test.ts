/** A log under a quota, which the free space of the disk does not show. */
import { expect, test } from "bun:test";
import type { File, OpenMode } from "../../../src/base/disk/file-system.ts";
import { DiskFullError } from "../../../src/base/errors.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import { ReplicatedStore } from "../../../src/store/replicated-store.ts";
import type { FrameBytes } from "../../../src/wal/log-reader.ts";
import { look } from "../../sim/cluster/store-contents.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { numbered, TableStoreRig } from "../table-store-rig.ts";

const OPTIONS = { logReserveBytes: 32 * 1024, unitBytesMax: 8 << 20 };
const KEYS = numbered("k".repeat(1000), 100);
const small = () => Buffer.alloc(100);
const none = () => undefined;

/** While `isSpent`, there is no new file, and no file gets more blocks. */
class QuotaDisk extends MemoryFileSystem {
  isSpent = false;
  readonly blockBytes = new Map<string, number>();

  override open(path: string, mode: OpenMode): File {
    if (this.isSpent && !this.exists(path)) throw new DiskFullError("EDQUOT", { path });
    if (mode === "create") this.blockBytes.set(path, 0);
    const file = super.open(path, mode);
    const [write, truncate] = [file.write.bind(file), file.truncate.bind(file)];
    file.allocate = (_, end) => {
      if (end <= this.blockBytes.get(path)!) return;
      if (this.isSpent) throw new DiskFullError("EDQUOT", { path });
      this.blockBytes.set(path, end);
    };
    file.write = (bytes, position) => {
      file.allocate!(position, position + bytes.length);
      write(bytes, position);
    };
    file.truncate = (bytes) => {
      this.blockBytes.set(path, bytes);
      truncate(bytes);
    };
    return file;
  }

  override rename(from: string, to: string): void {
    super.rename(from, to);
    this.blockBytes.set(to, this.blockBytes.get(from)!);
  }
}

class Rig extends TableStoreRig {
  override readonly files = new QuotaDisk();

  static async spent(): Promise<Rig> {
    const rig = await new Rig().open(OPTIONS);
    await rig.write(KEYS, small);
    await rig.flush();
    rig.files.isSpent = true;
    return rig;
  }

  async turns(): Promise<void> {
    for (let turn = 0; turn < 5; turn++) await this.store.nextTurn();
  }

  async maintain(): Promise<void> {
    this.store.housekeeping.maintain();
    this.store.housekeeping.checkDisk();
    await this.turns();
  }

  size(): Promise<number> {
    return look(this.store, 0, ({ keyspace }) => keyspace.size());
  }
}

test("writes are refused at once, deletions get the reserve to its end, and all continues with room", async () => {
  const rig = await Rig.spent();
  const { housekeeping } = rig.store;
  const writes = rig.write(numbered("new", 1000), small);
  await rig.turns();
  expect(housekeeping.refusal).toStartWith("MISCONF");
  await rig.maintain();
  expect([housekeeping.health.state, housekeeping.deletionRefusal]).toEqual(["full", undefined]);
  const before = await rig.size();
  await rig.write(KEYS.slice(0, 20), none);
  await rig.maintain();
  expect(await rig.size()).toBe(before - 20);
  const deletions = rig.write(KEYS, none);
  await rig.turns();
  expect(housekeeping.deletionRefusal).toStartWith("MISCONF");
  rig.files.isSpent = false;
  for (let second = 0; second < 6; second++) await rig.maintain();
  await Promise.all([writes, deletions]);
  expect([housekeeping.refusal, rig.files.exists("/data/wal/RESERVE")]).toEqual([undefined, true]);
  await rig.open(OPTIONS);
  expect(await rig.size()).toBe(1000);
  await rig.store.close();
});

test("a store with all data in tables starts again and again, and its FLUSHALL lasts", async () => {
  const rig = await Rig.spent();
  for (let start = 0; start < 3; start++) await rig.open(OPTIONS);
  expect(await rig.size()).toBe(KEYS.length);
  await rig.store.runUnit(() => rig.store.keyspace.removeAll());
  await rig.open(OPTIONS);
  expect([await rig.size(), rig.parts.lsm.bytes > 0]).toEqual([0, true]);
  rig.files.isSpent = false;
  await rig.maintain();
  expect(rig.parts.lsm.bytes).toBe(0);
  await rig.store.close();
});

test("FLUSHALL frees the tables without a new block", async () => {
  const rig = await Rig.spent();
  await rig.store.runUnit(() => rig.store.keyspace.removeAll());
  rig.parts.pipeline.sync();
  await rig.turns();
  expect(rig.parts.lsm.bytes).toBe(0);
  await rig.store.close();
});

test("a wide unit that meets the quota is refused, and gives its blocks back", async () => {
  const { store, files, parts } = await new Rig().open(OPTIONS);
  const unit = store.runUnit(() => {
    for (const key of numbered("wide", 200)) {
      store.select(Buffer.from(key), 0, key.length);
      store.strings.put(Buffer.alloc(30_000), 0, 30_000, 0);
      files.isSpent ||= store.unitBytes > 3 << 20;
    }
  });
  await expect(unit).rejects.toThrow("MISCONF");
  expect(files.blockBytes.get(parts.log.active.file.path)).toBeLessThan(1 << 20);
  await store.close();
});

test("a replica takes only frames that have blocks, and has its reserve for an election", async () => {
  const writer = await new Rig().open();
  await writer.write(KEYS, small);
  const { bytes } = writer.parts.log.readFrames(1, 1, 1) as FrameBytes;
  const files = new QuotaDisk();
  const member = await ReplicatedStore.open({
    ...{ ...memoryStoreOptions(files), ...OPTIONS, openIndexes },
    replication: { commitIndex: 0, retainBytesMax: 0 },
    replicator: { onWritten: none, onDurable: none },
  });
  files.isSpent = true;
  expect([member.replica.appendFrames(Buffer.from(bytes)), member.isDiskFull]).toEqual([0, true]);
  while (member.log.hasRoomForFrame) member.replica.appendEpochStart(member.log.epoch + 1, 0);
  expect(member.replica.appendEpochStart(member.log.epoch + 1, 0)).toBe(true);
  await Promise.all([member.close(), writer.store.close()]);
});
