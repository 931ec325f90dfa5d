import { describe, expect, spyOn, test } from "bun:test";
import { AssertionError } from "../../src/base/assert.ts";
import { DiskError, StoreFault } from "../../src/base/errors.ts";
import {
  CHUNK_BYTES,
  EXPIRY_MAX,
  KEY_BYTES_MAX,
  RecordFlag,
  RecordType,
  SLOT_MOVES_SUB_KEY,
} from "../../src/base/record/record.ts";
import { Refusal } from "../../src/base/reply-errors.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { writeIdentity } from "../../src/store/directory/identity.ts";
import type { Records } from "../../src/store/records/records.ts";
import { areRecords, recordBytesOf } from "../../src/store/slots/slot-records.ts";
import { sealFrame } from "../../src/wal/frame.ts";
import { LOG_START } from "../../src/wal/log.ts";
import { BadFrameError, verifyFrames } from "../../src/wal/received-frames.ts";
import { Arena } from "../../src/wal/segment.ts";
import { addRecord } from "../support/log-records.ts";
import { partsOf } from "../support/store-parts.ts";
import { checkOf, Disk, flushAll, has, inFrame, openOn, put, recordsOf } from "./door-support.ts";
import { sizeOf } from "./store-support.ts";

const BYTES = Buffer.alloc(600_000, "k");
const { VALUE, TOMBSTONE, CHUNK, CHUNKED, PACKED, PAGED, RANGE_DELETION, SLOT_MOVES } = RecordType;
const frozen = (id: string) => ({ kind: "frozen", id, slots: [{ start: 1, end: 5 }] });

function writeMoves(records: Records, text: string): void {
  records.select(BYTES, 0, 0);
  records.selectPart(SLOT_MOVES_SUB_KEY, 0, 1);
  records.append(SLOT_MOVES, 0, Buffer.from(text), 0, text.length, 0);
}

const BUGS: Record<string, (records: Records) => void> = {
  "a value longer than a chunk": (r) => r.append(VALUE, 0, BYTES, 0, CHUNK_BYTES + 1, 0),
  "a record that no table holds": (r) => r.append(PACKED, 0, BYTES, 0, 256 * 1024, 0),
  "a negative length": (r) => r.append(VALUE, 0, BYTES, 9, 1, 0),
  "a length that is no number": (r) => r.append(VALUE, 0, BYTES, 0, Number.NaN, 0),
  "a value beyond its buffer": (r) => r.append(VALUE, 0, Buffer.alloc(4), 0, 5, 0),
  "an expiry beyond 48 bits": (r) => r.append(VALUE, 0, BYTES, 0, 1, EXPIRY_MAX + 1),
  "an expiry that is not whole": (r) => r.append(VALUE, 0, BYTES, 0, 1, 0.5),
  "a negative expiry": (r) => r.append(VALUE, 0, BYTES, 0, 1, -1),
  "an infinite expiry": (r) => r.append(VALUE, 0, BYTES, 0, 1, Number.POSITIVE_INFINITY),
  "the flag of an expiry without one": (r) => r.append(VALUE, RecordFlag.EXPIRES, BYTES, 0, 1, 0),
  "an unknown type": (r) => r.append(16, 0, BYTES, 0, 0, 0),
  "a chunk without a sub-key": (r) => r.append(CHUNK, 0, BYTES, 0, 1, 0),
  "a tombstone with a value": (r) => r.append(TOMBSTONE, 0, BYTES, 0, 1, 0),
  "a short root": (r) => r.append(PAGED, 0, BYTES, 0, 18, 0),
  "a chunked value without a version": (r) => r.append(CHUNKED, 0, BYTES, 0, 6, 0),
  "a page longer than a chunk": (r) => r.put(PACKED, BYTES, CHUNK_BYTES + 8, 0),
  "a sub-key beyond 16 bits": (r) => {
    r.selectPart(BYTES, 0, 0x1_000a);
    r.append(CHUNK, 0, BYTES, 0, 1, 0);
  },
  "a page that ends before it starts, in place": (r) => {
    r.put(PACKED, BYTES, 40, 0);
    r.changePage(r.findPosition(), PACKED, BYTES, 30, 0, 0, true);
  },
  "a deletion of no slots": (r) => r.deletions.append(5, 5),
  "a deletion beyond the last slot": (r) => r.deletions.append(0, STORED_SLOT_COUNT + 1),
  "moves that are no JSON": (r) => writeMoves(r, "["),
  "a slot in two moves": (r) => writeMoves(r, JSON.stringify([frozen("a"), frozen("b")])),
};

/** Runs a unit that writes and then fails in `action`. Returns the error, after checking that nothing is left of the unit. */
async function errorOf(action: (records: Records) => void): Promise<unknown> {
  const disk = new Disk();
  let store = await openOn(disk);
  await put(store, "kept", "yes");
  const error = await inFrame(store, (records) => {
    records.select(Buffer.from("kept"), 0, 4);
    records.append(TOMBSTONE, 0, BYTES, 0, 0, 0);
    records.select(BYTES, 0, 3);
    action(records);
  }).catch((thrown: unknown) => thrown);
  recordsOf(store).onWrite = undefined;
  await put(store, "later", "yes");
  for (let starts = 0; starts < 2; starts++) {
    expect([await has(store, "kept"), await has(store, "kkk"), await sizeOf(store)]).toEqual([
      true,
      false,
      2,
    ]);
    await store.close();
    expect(checkOf(disk).damage).toEqual([]);
    if (starts === 0) store = await openOn(disk);
  }
  return error;
}

describe("Records", () => {
  test.each(Object.keys(BUGS))("asserts against %s, and the unit is taken back", async (name) => {
    expect(await errorOf(BUGS[name]!)).toBeInstanceOf(AssertionError);
  });

  test("refuses a key beyond 65,535 bytes with the usual error", async () => {
    const error = await errorOf((records) => {
      records.select(BYTES, 0, KEY_BYTES_MAX + 1);
      records.append(VALUE, 0, BYTES, 0, 1, 0);
    });
    expect(error).toBeInstanceOf(Refusal);
    expect((error as Refusal).reply).toBe("ERR key is too long: a key has at most 65535 bytes");
  });

  test("passes an error of onWrite as it is, and the unit is taken back", async () => {
    const bug = new TypeError("of a watcher");
    const error = await errorOf((records) => {
      records.onWrite = () => {
        throw bug;
      };
      records.append(VALUE, 0, BYTES, 0, 1, 0);
    });
    expect(error).toBe(bug);
  });

  test("takes the longest key with the longest value and the last expiry", async () => {
    const disk = new Disk();
    const store = await openOn(disk);
    await inFrame(store, (records) => {
      records.select(BYTES, 0, KEY_BYTES_MAX);
      records.append(VALUE, 0, BYTES, 0, CHUNK_BYTES, EXPIRY_MAX);
    });
    await flushAll(store);
    expect(await has(store, BYTES.subarray(0, KEY_BYTES_MAX))).toBe(true);
    await store.close();
    expect(checkOf(disk).damage).toEqual([]);
  });

  test.each(["insert", "insertUnindexed", "sweepForUnit", "undo"] as const)(
    "throws StoreFault when the memtable fails in %s",
    async (method) => {
      const store = await openOn(new Disk());
      const records = recordsOf(store);
      spyOn(partsOf(store).memtable, method).mockImplementation(() => {
        throw new RangeError("in the core");
      });
      expect(() => {
        records.unit.begin();
        records.select(BYTES, 0, 3);
        records.append(VALUE, 0, BYTES, 0, 1, 0);
        records.deletions.append(0, 1);
        if (method === "undo") records.unit.abort();
        else records.unit.end();
      }).toThrow(StoreFault);
    },
  );

  test("throws StoreFault when the directory's new format cannot be synced", async () => {
    const disk = new Disk();
    writeIdentity(disk, "/data", { format: 1, directoryId: "a".repeat(32), hashSeed: [1, 2] });
    const store = await openOn(disk);
    spyOn(disk, "syncDirectory").mockImplementation((path) => {
      throw new DiskError("cannot sync", { path });
    });
    await expect(put(store, "key", "value", 1)).rejects.toBeInstanceOf(StoreFault);
  });
});

/** Changes of a record of 32 bytes, a VALUE without a key. */
const POISONS: Record<string, (record: Buffer) => void> = {
  "a key length that has overflowed": (record) => record.writeUInt32LE(0x1_0000, 12),
  "a length that is too short": (record) => record.writeUInt32LE(8, 8),
  "a length that is too long": (record) => record.writeUInt32LE(17, 8),
  "a length of 2^32 − 16": (record) => record.writeUInt32LE(0xffff_fff0, 8),
  "a type that no block holds": (record) => record.writeUInt8(17, 0),
  "flags that no block holds": (record) => record.writeUInt8(8, 1),
  "a slot of no database": (record) => record.writeUInt16LE(STORED_SLOT_COUNT, 2),
  "a deletion of no slots": (record) => {
    record.writeUInt8(RANGE_DELETION, 0);
    record.writeUInt8(RecordFlag.EXPIRES, 1);
    record.writeUInt32LE(4, 8);
  },
  "moves that are no JSON": (record) => {
    record.writeUInt8(SLOT_MOVES, 0);
    record.writeUInt32LE(15, 8);
    record.writeUInt16LE(1, 14);
  },
};

describe.each(Object.keys(POISONS))("a record with %s", (name) => {
  const poison = POISONS[name]!;

  test("is not written by Log.closeFrame", async () => {
    const store = await openOn(new Disk());
    const { log } = partsOf(store);
    poison(log.active.bytes.subarray(addRecord(log, 32)));
    expect(() => log.closeFrame(log.clockMs)).toThrow(StoreFault);
    log.write();
    expect(log.writtenIndex).toBe(0);
  });

  test("is refused by verifyFrames and areRecords, which take it unchanged", () => {
    const arena = new Arena(104);
    const record = arena.bytes.subarray(72).fill(0);
    record.writeUInt8(VALUE, 0);
    record.writeUInt32LE(16, 8);
    const fields = {
      epoch: 1,
      index: 1,
      durableIndex: 0,
      clockMs: 1,
      firstSequence: 1,
      recordCount: 1,
      format: 1,
    };
    const receive = () => {
      sealFrame(arena, 0, 104, 0n, fields);
      const unaligned = Buffer.concat([Buffer.alloc(3), arena.bytes]).subarray(3);
      return verifyFrames(unaligned, LOG_START);
    };
    const isPiece = () => areRecords(recordBytesOf(record), [{ start: 0, end: 0xffff }]);
    expect([receive().length, isPiece()]).toEqual([1, true]);
    poison(record);
    expect(receive).toThrow(BadFrameError);
    expect(receive).toThrow(/frame 1 cannot be appended: .* has not logged it.*dkv repair/);
    expect(isPiece()).toBe(false);
  });
});

test("check accepts a durable index that goes back within an epoch", async () => {
  const disk = new Disk();
  const store = await openOn(disk);
  const { log } = partsOf(store);
  await put(store, "a", "1");
  log.syncNow();
  await put(store, "b", "2");
  // A writer counts a member that has not answered yet as having nothing.
  log.durableEverywhere = 0;
  await put(store, "c", "3");
  await store.close();
  const report = checkOf(disk);
  expect([report.damage, report.log.durableIndex, report.log.lastIndex]).toEqual([[], 1, 3]);
});
