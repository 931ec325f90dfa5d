/** A store by itself with a damaged table: it keeps running, knows its health, and destroys nothing. */
import { expect, spyOn, test } from "bun:test";
import { formatUnreadable } from "../../../src/app/directory/repair-report.ts";
import { readSmallFile } from "../../../src/base/disk/whole-files.ts";
import { CorruptionError, DiskError } from "../../../src/base/errors.ts";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { decodeFooter, FOOTER_BYTES } from "../../../src/lsm/table/table-format.ts";
import { tablePath } from "../../../src/lsm/table/table-writer.ts";
import { VICTIMS_END } from "../../../src/lsm/worker/victim-job.ts";
import { readDirectory } from "../../../src/store/repair/plan-cut.ts";
import { listUnreadable } from "../../../src/store/repair/unreadable.ts";
import { look } from "../../sim/cluster/store-contents.ts";
import { execute } from "../../sim/string-commands.ts";
import { badSectorsOf, flipBitAt, useUpInodes } from "../../support/disk-damage.ts";
import { numbered, TableStoreRig } from "../table-store-rig.ts";

const KEYS = numbered("key-", 300);
const VALUE = "v".repeat(100);
const REGIONS = ["block", "fingerprints", "filter", "index", "properties", "footer"] as const;
type Region = (typeof REGIONS)[number];

class Rig extends TableStoreRig {
  readonly badSectors = badSectorsOf(this.files);
  path = "";

  static async withTable(scrubSeconds = 0): Promise<Rig> {
    const rig = await new Rig().open();
    await rig.write(KEYS, () => Buffer.from(VALUE));
    await rig.flush();
    await rig.open({ scrubSeconds: () => scrubSeconds });
    rig.path = tablePath("/data/tables", rig.parts.lsm.tables[0]!.id);
    return rig;
  }

  get health() {
    return this.store.housekeeping.health;
  }

  offsetOf(region: Region): number {
    const bytes = readSmallFile(this.files, this.path);
    if (region === "block") return 100;
    if (region === "footer") return bytes.length - 20;
    return decodeFooter(bytes.subarray(-FOOTER_BYTES), this.path, bytes.length)[region].offset + 1;
  }

  flip(region: Region): void {
    flipBitAt(this.files, this.path, this.offsetOf(region));
  }

  async pass(seconds: number): Promise<void> {
    const { corruption } = this.parts.lsm;
    for (let i = 0; i < seconds; i++) {
      corruption.maintain();
      this.store.housekeeping.scrub.tick();
      while (corruption.running !== undefined) await corruption.running;
    }
  }

  /** Returns the distinct results of reading the keys. */
  async read(keys = KEYS): Promise<Set<unknown>> {
    const results = new Set();
    for (const key of keys) {
      const read = look(this.store, 0, (store) =>
        execute(store, Buffer.from(key), { kind: "get" }),
      );
      results.add(await read.catch((error: Error) => error.name));
    }
    return results;
  }
}

const FAULTS: Record<string, (rig: Rig, region: Region) => unknown> = {
  "a wrong bit": (rig, region) => rig.flip(region),
  "a bad sector": (rig, region) => rig.badSectors.set(rig.path, rig.offsetOf(region)),
  "a cut": (rig, region) => rig.files.open(rig.path, "read-write").truncate(rig.offsetOf(region)),
};

for (const [name, spoil] of Object.entries(FAULTS)) {
  test.each([...REGIONS])(
    `${name} in a table's %s stops no flush, revives no key, and is found by the scrub`,
    async (region) => {
      const rig = await Rig.withTable(1);
      const [deleted, overwritten] = [KEYS.slice(0, 20), KEYS.slice(20, 100)];
      await rig.write(deleted, () => undefined);
      spoil(rig, region);
      await rig.write(overwritten, () => Buffer.from("new"));
      await rig.flush();
      await rig.pass(2);
      expect(rig.health.state).toBe("corrupt");
      expect(rig.parts.lsm.tables.reduce((sum, { recordCount }) => sum + recordCount, 0)).toBe(400);
      expect(await rig.read(KEYS.slice(0, 100))).toEqual(new Set([null, "new"]));
      expect([VALUE, "CorruptionError"]).toContainValues([...(await rig.read(KEYS.slice(100)))]);
      await rig.store.close();
    },
  );
}

test.each(["fingerprints", "filter"] as const)(
  "a store with damaged %s starts and counts, and a merge rebuilds them",
  async (region) => {
    const rig = await Rig.withTable();
    rig.flip(region);
    await rig.open();
    await rig.write([...KEYS.slice(200), "more"], () => Buffer.from(VALUE));
    await rig.flush();
    await rig.pass(1);
    expect(rig.health.state).toBe("corrupt");
    expect(await look(rig.store, 0, ({ keyspace }) => keyspace.size())).toBe(301);
    await rig.parts.lsm.compactFully();
    await rig.pass(1);
    expect([rig.health.state, await rig.read()]).toEqual(["sound", new Set([VALUE])]);
    expect(rig.files.list("/data/tables").join()).not.toContain("corrupt");
    await rig.store.close();
  },
);

test("damage that a read has met is known after a restart, until the table reads well", async () => {
  const rig = await Rig.withTable();
  rig.flip("block");
  expect(await rig.read()).toEqual(new Set([VALUE, "CorruptionError"]));
  await rig.pass(1);
  rig.flip("block");
  await rig.open();
  expect(rig.health.state).toBe("corrupt");
  await rig.pass(1);
  expect(rig.health.state).toBe("sound");
  await rig.store.close();
});

test("one wrong read makes no store corrupt, and merges take the table again", async () => {
  const rig = await Rig.withTable();
  rig.flip("block");
  expect(await rig.parts.lsm.compactFully()).toBe("damage");
  rig.flip("block");
  await rig.pass(1);
  expect([rig.health.state, await rig.parts.lsm.compactFully()]).toEqual(["sound", "ok"]);
  await rig.store.close();
});

test("a corrupt table is read again after one minute, two, four and so on", async () => {
  const rig = await Rig.withTable(1);
  rig.flip("block");
  await rig.pass(130);
  rig.flip("block");
  await rig.pass(100);
  expect(rig.health.state).toBe("corrupt");
  await rig.pass(20);
  expect(rig.health.state).toBe("sound");
  await rig.store.close();
});

/** Makes ordinary reads of the table return its present bytes, until they are dropped. */
async function cacheTable(rig: Rig): Promise<void> {
  let cached: Buffer | undefined = readSmallFile(rig.files, rig.path);
  const open = rig.files.open.bind(rig.files);
  rig.files.open = (path, mode) => {
    const file = open(path, mode);
    if (path !== rig.path || mode !== "read") return file;
    const read = file.read.bind(file);
    file.readUncached = read;
    file.read = (into, position) => cached?.copy(into, 0, position) ?? read(into, position);
    file.dropCached = () => {
      cached = undefined;
    };
    return file;
  };
  await rig.open({ scrubSeconds: () => 1 });
}

test("the scrub finds damage under sound cached pages, and leaves these", async () => {
  const rig = await Rig.withTable();
  await cacheTable(rig);
  await rig.pass(2);
  rig.flip("block");
  await rig.pass(3);
  expect([rig.health.state, await rig.read()]).toEqual(["corrupt", new Set([VALUE])]);
  await rig.store.close();
});

test("a wrong bit in the page cache alone is dropped, and makes no store corrupt", async () => {
  const rig = await Rig.withTable();
  rig.flip("block");
  await cacheTable(rig);
  rig.flip("block");
  expect(await rig.read()).toContain("CorruptionError");
  await rig.pass(1);
  expect([rig.health.state, await rig.read()]).toEqual(["sound", new Set([VALUE])]);
  await rig.store.close();
});

test("a search for victims takes a table again whose fault has passed, and leaves out one whose fault lasts", async () => {
  const rig = await Rig.withTable();
  const { lsm } = rig.parts;
  const countVictims = async () => {
    const ranking = { by: "chance", isVolatile: false, salt: 1 } as const;
    const all = { rankMax: Number.MAX_VALUE, share: 1, from: 0, to: VICTIMS_END };
    const { keys } = await lsm.sweeps.victims({ ...all, ranking, bytesWanted: 2 * lsm.bytes });
    return keys.slots.length;
  };
  rig.badSectors.set(rig.path, rig.offsetOf("block"));
  await expect(countVictims()).rejects.toThrow(CorruptionError);
  await rig.pass(1);
  expect(await countVictims()).toBe(0);
  rig.badSectors.clear();
  await rig.pass(61);
  expect(await countVictims()).toBe(KEYS.length);
  await rig.store.close();
});

test("the expired keys of a block that has failed once are reported later", async () => {
  const rig = await new Rig().open();
  const expiry = rig.store.nowMs + 3_600_000;
  await rig.write(KEYS, () => Buffer.from(VALUE), expiry);
  await rig.flush();
  const { lsm } = rig.parts;
  const countExpired = async () => (await lsm.sweeps.next(expiry))?.slots.length ?? 0;
  rig.badSectors.set(tablePath("/data/tables", lsm.tables[0]!.id), 100);
  expect(await countExpired()).toBeLessThan(KEYS.length);
  rig.badSectors.clear();
  expect(await countExpired()).toBe(0);
  await rig.pass(1);
  expect([await countExpired(), await countExpired()]).toEqual([KEYS.length, 0]);
  await rig.store.close();
});

test("the scrub verifies a table again that it could not open", async () => {
  const rig = await Rig.withTable(1_000_000);
  rig.flip("block");
  const { corruption, tables } = rig.parts.lsm;
  spyOn(rig.files, "open").mockImplementationOnce((path) => {
    throw new DiskError("cannot open: EMFILE", { path, cause: { code: "EMFILE" } });
  });
  corruption.scrub(tables[0]!, 0, tables[0]!.bytes);
  await corruption.running;
  corruption.maintain();
  await corruption.running;
  expect(rig.health.state).toBe("corrupt");
  await rig.store.close();
});

test("a lost key is known after a restart, until an operator removes the mark", async () => {
  const rig = await Rig.withTable();
  rig.parts.lsm.corruption.noteLoss(new CorruptionError("lost", { path: "/data" }));
  await rig.open();
  await rig.pass(1);
  expect(rig.health.state).toBe("corrupt");
  rig.files.remove("/data/tables/LOST");
  await rig.pass(1);
  expect(rig.health.state).toBe("sound");
  await rig.store.close();
});

test("the scrub keeps to its period, continues after a restart, and uses no block cache", async () => {
  const rig = await Rig.withTable(2300);
  await rig.pass(1200);
  expect(rig.store.housekeeping.scrub.progress).toBeCloseTo(0.52, 1);
  await rig.open({ scrubSeconds: () => 2300 });
  const { cache } = rig.parts.lsm.info;
  await rig.pass(1100);
  expect(rig.store.housekeeping.scrub.lastRoundTime).toBe(0);
  await rig.pass(101);
  expect(rig.store.housekeeping.scrub.lastRoundTime).toBe(1_700_000_000);
  expect([rig.health.state, rig.parts.lsm.info.cache]).toEqual(["sound", cache]);
  await rig.store.close();
});

test("a store without an inode for its log starts, reads, refuses writes, and continues when there is one", async () => {
  const rig = await Rig.withTable();
  const large = () => Buffer.alloc(30_000);
  await rig.write(numbered("large-", 69), large);
  const freeInodes = useUpInodes(rig.files);
  await rig.open();
  const { housekeeping } = rig.store;
  expect(housekeeping.deletionRefusal).toContain("inodes");
  expect([rig.health.state, await rig.read()]).toEqual(["full", new Set([VALUE])]);
  const { segments } = rig.parts;
  const { freeCount } = segments.arenas;
  const waiting = rig.write(["late"], large);
  for (let second = 0; second < 5; second++) {
    segments.retry();
    await rig.store.nextTurn();
  }
  expect([Bun.peek.status(waiting), segments.arenas.freeCount]).toEqual(["pending", freeCount]);
  freeInodes();
  segments.retry();
  housekeeping.checkDisk();
  expect(housekeeping.refusal).toBeUndefined();
  await waiting;
  await rig.open();
  expect(await look(rig.store, 0, ({ keyspace }) => keyspace.size())).toBe(370);
  await rig.store.close();
});

test.each(["fingerprints", "filter"] as const)(
  "a requested scrub finds damaged %s, and the table is rebuilt unasked",
  async (region) => {
    const rig = await Rig.withTable();
    const { scrub } = rig.store.housekeeping;
    rig.flip(region);
    scrub.start();
    await rig.pass(3);
    expect([scrub.isRequested, rig.health.state]).toEqual([false, "corrupt"]);
    rig.parts.lsm.maintain();
    await rig.parts.lsm.waitIdle();
    await rig.pass(1);
    expect([rig.health.state, scrub.repairCount]).toEqual(["sound", 1]);
    await rig.store.close();
  },
);

test("merges take a table again after each wrong read, with ever longer pauses", async () => {
  const rig = await Rig.withTable();
  for (const pauseSeconds of [0, 60, 180]) {
    rig.flip("block");
    expect(await rig.parts.lsm.compactFully()).toBe("damage");
    rig.flip("block");
    await rig.pass(pauseSeconds);
    expect(rig.parts.lsm.hasDamage).toBe(true);
    await rig.pass(1);
    expect(rig.parts.lsm.hasDamage).toBe(false);
  }
  expect(await rig.parts.lsm.compactFully()).toBe("ok");
  await rig.store.close();
});

test("the scrub repairs nothing in a sound store with edits in its manifest", async () => {
  const rig = await Rig.withTable(1);
  await rig.write(["new"], () => Buffer.from(VALUE));
  await rig.flush();
  await rig.pass(3);
  const { lastRoundTime, repairCount } = rig.store.housekeeping.scrub;
  expect([lastRoundTime, repairCount]).toEqual([1_700_000_000, 0]);
  await rig.store.close();
});

test("repair names the keys and the slots of a damaged block", async () => {
  const rig = await new Rig().open({ compression: () => "none" });
  await rig.write(KEYS, () => Buffer.alloc(900));
  await rig.flush();
  await rig.open();
  // This file system has no directories.
  for (const path of ["/data", "/data/wal", "/data/tables"]) rig.files.open(path, "create").close();
  const list = () => [...listUnreadable(readDirectory(rig.files, "/data"))];
  expect(list()).toEqual([]);
  flipBitAt(rig.files, tablePath("/data/tables", rig.parts.lsm.tables[0]!.id), 10_000);
  const [table] = list();
  const names = table!.keys.map(({ name }) => name);
  // The last one begins the next block.
  expect(await rig.read(names.slice(0, -1))).toEqual(new Set(["CorruptionError"]));
  expect((await rig.read(KEYS.filter((key) => !names.includes(key)))).size).toBe(1);
  const slots = [names[0]!, names.at(-1)!].map((name) => slotOfName(name, "crc32")).join("-");
  const text = [...formatUnreadable(table!, "dkv", true)].join("");
  expect(text).toContain(`db 0   "${names[0]}"`);
  expect(text).toContain(`2023-11-14 22:13:20 UTC: dkv export <backup> keys.rdb --slots ${slots}`);
  await rig.store.close();
});
