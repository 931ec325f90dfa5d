/** The number of keys becomes exact again after a count could not read a table. */
import { expect, test } from "bun:test";
import { readSmallFile, writeSmallFile } from "../../src/base/disk/whole-files.ts";
import { tablePath } from "../../src/lsm/table/table-writer.ts";
import { CHECKPOINT_MANIFEST, captureCheckpoint } from "../../src/store/directory/checkpoint.ts";
import { look } from "../sim/cluster/store-contents.ts";
import { numbered, TableStoreRig } from "../store/table-store-rig.ts";
import { badSectorsOf, flipBitAt } from "../support/disk-damage.ts";

const KEYS = numbered("key-", 200);
const value = () => Buffer.from("v");

class Rig extends TableStoreRig {
  readonly #badSectors = badSectorsOf(this.files);
  readonly #unwritten = [...KEYS];

  static async withKeys(): Promise<Rig> {
    const rig = await new Rig().open({ tuning: { targetTableBytes: 4096 } });
    rig.database = 3;
    await rig.write([...KEYS, "deleted"], value);
    await rig.flush();
    await rig.write(["deleted"], () => undefined);
    return await rig.open({ tuning: { targetTableBytes: 4096 } });
  }

  /** Runs `action` while no table can be opened. */
  async withoutTables(action: () => Promise<unknown>): Promise<void> {
    await this.parts.options.executor.run({ kind: "forget", tableIds: "all" });
    for (const { id, bytes } of this.parts.lsm.tables)
      this.#badSectors.set(tablePath("/data/tables", id), bytes - 1);
    await action();
    this.#badSectors.clear();
  }

  /** Overwrites keys, which `count` then takes for new ones. */
  async miscount(count: () => Promise<unknown> = () => this.flush()): Promise<void> {
    await this.write(this.#unwritten.splice(0, 50), value);
    await this.withoutTables(count);
    expect(await this.size()).toBeGreaterThan(KEYS.length);
  }

  size(): Promise<number> {
    return look(this.store, this.database, ({ keyspace }) => keyspace.size());
  }

  /** Lets the recount read the tables. Nothing is flushed. */
  async count(seconds: number): Promise<void> {
    const { lsm } = this.parts;
    for (let i = 0; i < seconds; i++) {
      lsm.maintain();
      await Promise.all([lsm.corruption.running, lsm.recount.running]);
    }
  }

  async expectSize(size: number): Promise<void> {
    for (let i = 0; i < 12; i++) {
      this.store.housekeeping.maintain();
      await this.store.nextTurn();
      await this.parts.segments.flushing;
      await this.count(15);
    }
    expect([await this.size(), this.files.exists("/data/tables/RECOUNT")]).toEqual([size, false]);
    await this.open();
    expect(await this.size()).toBe(size);
    await this.store.close();
  }
}

test("a flush that meets a passing EIO leaves no wrong count", async () => {
  const rig = await Rig.withKeys();
  await rig.miscount();
  await rig.expectSize(200);
});

test("a count in memory that meets a passing EIO leaves no wrong count", async () => {
  const rig = await Rig.withKeys();
  await rig.miscount(() => rig.parts.segments.countKeys());
  await rig.count(20);
  await rig.expectSize(200);
});

test("a damaged block that a count needs starts a recount, too", async () => {
  const rig = await Rig.withKeys();
  await rig.write(KEYS, value);
  flipBitAt(rig.files, tablePath("/data/tables", rig.parts.lsm.tables[0]!.id), 100);
  await rig.flush();
  expect(rig.files.exists("/data/tables/RECOUNT")).toBe(true);
  await rig.store.close();
});

test("the mark stays until the corrections are durable", async () => {
  const rig = await Rig.withKeys();
  await rig.miscount();
  await rig.count(20);
  const { lsm } = rig.parts;
  const correct = lsm.recount.correct.bind(lsm.recount);
  const marks: boolean[] = [];
  lsm.recount.correct = (result) => {
    correct(result);
    lsm.maintain();
    marks.push(rig.files.exists("/data/tables/RECOUNT"));
  };
  await rig.expectSize(200);
  expect(marks[0]).toBe(true);
});

test("a copy that is taken during a recount counts again, also after a restart", async () => {
  const rig = await Rig.withKeys();
  await rig.miscount();
  const checkpoint = (await captureCheckpoint(rig.parts, true))!;
  const copy = new Rig();
  copy.database = rig.database;
  const put = (name: string, bytes: string | Uint8Array) =>
    writeSmallFile(copy.files, `/data/${name}`, bytes, "synced");
  put("IDENTITY", readSmallFile(rig.files, "/data/IDENTITY"));
  put("tables/CURRENT", `${CHECKPOINT_MANIFEST}\n`);
  for (const [at, { name, bytes }] of checkpoint.files.entries()) {
    const content = new Uint8Array(bytes);
    await checkpoint.read(at, 0, content);
    put(`${name.endsWith(".log") ? "wal" : "tables"}/${name}`, content);
  }
  checkpoint.release();
  await rig.store.close();
  await copy.open();
  await copy.open();
  await copy.expectSize(200);
});

const MEANWHILE: Record<string, [action: (rig: Rig) => Promise<unknown>, size: number]> = {
  "a restart": [(rig) => rig.open(), 200],
  "another wrong count": [(rig) => rig.miscount(), 200],
  "an EIO of its own": [(rig) => rig.withoutTables(() => rig.count(1)), 200],
  "new keys": [(rig) => rig.write(["a", "b"], value).then(() => rig.flush()), 202],
  FLUSHALL: [(rig) => look(rig.store, 0, ({ keyspace }) => keyspace.removeAll()), 0],
};

for (const [name, [action, size]] of Object.entries(MEANWHILE)) {
  test.each([0, 2, 20])(`a recount is exact with %d seconds before ${name}`, async (seconds) => {
    const rig = await Rig.withKeys();
    await rig.miscount();
    await rig.count(seconds);
    await action(rig);
    await rig.expectSize(size);
  });
}

test.each([
  ["FLUSHALL", (rig: Rig) => MEANWHILE["FLUSHALL"]![0](rig).then(() => rig.flush()), 0],
  ["another wrong count", (rig: Rig) => rig.miscount(), 200],
])("a recount is exact if %s is flushed during its job", async (_, action, size) => {
  const rig = await Rig.withKeys();
  await rig.miscount();
  const { lsm, options } = rig.parts;
  const run = options.executor.run.bind(options.executor);
  const gate = Promise.withResolvers<void>();
  const read = Promise.withResolvers<void>();
  options.executor.run = async (job) => {
    const result = await run(job);
    if (job.kind !== "recount") return result;
    read.resolve();
    return await gate.promise.then(() => result);
  };
  lsm.maintain();
  await Promise.all([read.promise, lsm.corruption.running]);
  await action(rig);
  gate.resolve();
  await rig.expectSize(size);
});
