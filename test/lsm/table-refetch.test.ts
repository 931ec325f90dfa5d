/**
 * Two engines flush the same records at different times, and so have different tables. One gets wrong bits, and refetches them from the
 * other. DKV_REFETCH_SEEDS sets the number of random histories.
 */
import { describe, expect, test } from "bun:test";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import { namedVersion } from "../../src/lsm/keys/chunk-filter.ts";
import { RecordView } from "../../src/lsm/keys/order-key.ts";
import {
  boundOfPosition,
  decodeAnswer,
  decodeQuestion,
  encodeAnswer,
  encodeQuestion,
  encodeRecord,
  joinBytes,
} from "../../src/lsm/keys/record-range.ts";
import type { Lsm } from "../../src/lsm/lsm.ts";
import type { TableMeta } from "../../src/lsm/manifest/version-edit.ts";
import { FindStatus } from "../../src/lsm/table/table-reader.ts";
import { tablePath } from "../../src/lsm/table/table-writer.ts";
import type { RefetchOutcome } from "../../src/lsm/table-refetch.ts";
import type { LsmTuning } from "../../src/lsm/tuning.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { ArenaBuilder, queryOf, type RecordSpec, valueTextOf } from "../support/arena.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openLsm } from "./lsm-support.ts";
import { plain, seededRandom, viewOf } from "./table-support.ts";

const { VALUE, TOMBSTONE, CHUNKED, CHUNK } = RecordType;
const SEEDS = Number(process.env["DKV_REFETCH_SEEDS"] ?? 4);
const NO_DELTAS = new Float64Array(STORED_SLOT_COUNT);
const TINY: Partial<LsmTuning> = {
  blockBytes: 256,
  targetTableBytes: 2048,
  levelBaseBytes: 2048,
  levelMultiplier: 2,
  level0Trigger: 3,
  level0DepthMax: 5,
  cacheBytes: 0,
};
/** Each flush stays one table of level 0. */
const UNMERGED: Partial<LsmTuning> = {
  ...TINY,
  partitions: 1,
  level0Trigger: 64,
  level0DepthMax: 99,
};

function subKeyOf(version: number, chunk: number): Buffer {
  const subKey = Buffer.alloc(10);
  subKey.writeUIntBE(version, 0, 6);
  subKey.writeUInt32BE(chunk, 6);
  return subKey;
}

/** The committed records, and the values that they leave. */
class History {
  /** The index is the sequence less one. A pair is a range deletion. */
  readonly records: (RecordSpec | [number, number])[] = [];
  readonly values = new Map<string, string | undefined>();

  get nextSequence(): number {
    return this.records.length + 1;
  }

  set(key: string, value: string): void {
    this.records.push({ type: VALUE, key, value });
    this.values.set(key, value);
  }

  delete(key: string): void {
    this.records.push({ type: TOMBSTONE, key });
    this.values.set(key, undefined);
  }

  deleteSlots(start: number, end: number): void {
    this.records.push([start, end]);
    for (const key of this.values.keys())
      if (queryOf(key).slot >= start && queryOf(key).slot < end) this.values.set(key, undefined);
  }

  changeAny(random: (bound: number) => number): void {
    // Keys with "~" share their positions.
    const key = `${random(8) === 0 ? "~{tag}" : "key-"}${random(100)}`;
    const text = `${this.nextSequence}`.padEnd(random(60), "v");
    const [choice, slot] = [random(200), random(SLOT_COUNT - 200)];
    if (choice === 0) this.deleteSlots(slot, slot + 200);
    else if (choice < 60) this.delete(key);
    else if (choice < 80) this.stage(key, [text, "b".repeat(150), text])();
    else this.set(key, text);
  }

  /** Writes the chunks of a long value. The returned function writes the record that names them. */
  stage(key: string, chunks: readonly string[]): () => void {
    const version = this.nextSequence;
    for (const [at, value] of chunks.entries())
      this.records.push({ type: CHUNK, key, subKey: subKeyOf(version, at), value });
    return () => {
      const value = Buffer.alloc(12);
      value.writeUIntLE(chunks.length, 0, 6);
      value.writeUIntLE(version, 6, 6);
      this.records.push({ type: CHUNKED, key, value });
      this.values.set(key, chunks.join(""));
    };
  }
}

class Member {
  readonly files = new MemoryFileSystem();
  readonly #history: History;
  readonly #tuning: Partial<LsmTuning>;
  lsm!: Lsm;
  errors!: readonly Error[];
  /** Runs between the job of a flush and its edit. */
  afterFlushJob: (() => Promise<unknown>) | undefined = undefined;

  constructor(history: History, tuning: Partial<LsmTuning>) {
    this.#history = history;
    this.#tuning = tuning;
    this.#open();
  }

  #open(): void {
    const executor = new InlineExecutor(this.files);
    const run = executor.run.bind(executor);
    executor.run = async (job) => {
      const result = await run(job);
      if (job.kind === "flush") await this.afterFlushJob?.();
      return result;
    };
    Object.assign(this, openLsm({ fileSystem: this.files, executor, tuning: this.#tuning }));
  }

  async restart(): Promise<void> {
    await this.lsm.close();
    expect(this.errors).toEqual([]);
    this.#open();
  }

  async flush(): Promise<void> {
    const arena = new ArenaBuilder(Math.max(1, this.lsm.flushedSequence), 128 * 1024);
    for (const record of this.#history.records.slice(arena.firstSequence - 1))
      if (Array.isArray(record)) arena.addRangeDeletion(...record);
      else arena.add(record);
    if (arena.count > 0) await this.lsm.flush([arena.source()], NO_DELTAS);
    await this.lsm.waitIdle();
  }

  /** Flips a bit, and waits until the table counts as corrupt. */
  async corrupt({ id }: TableMeta, offset = 10): Promise<void> {
    const { corruption } = this.lsm;
    flipBitAt(this.files, tablePath("/lsm", id), offset);
    corruption.suspect(tablePath("/lsm", id));
    corruption.maintain();
    await corruption.running;
  }

  /** Refetches all corrupt tables. Each side flushes only if the refetch asks for that. `meanwhile` runs before and after each answer. */
  async refetchFrom(other: Member, meanwhile: () => unknown = () => {}): Promise<RefetchOutcome[]> {
    const flushIfAsked = async (member: Member) => {
      if (member.lsm.refetcher.takeFlushRequest()) await member.flush();
      return true;
    };
    const ask = async <T>(question: Uint8Array, decode: (bytes: Uint8Array) => T | undefined) => {
      await meanwhile();
      let answer = await other.lsm.refetcher.answer(question);
      await flushIfAsked(other);
      answer ??= await other.lsm.refetcher.answer(question);
      await meanwhile();
      return answer && decode(answer);
    };
    const outcomes: RefetchOutcome[] = [];
    for (const id of this.lsm.refetcher.corruptIds)
      outcomes.push(await this.lsm.refetcher.refetch(id, { ask, pause: () => flushIfAsked(this) }));
    return outcomes;
  }

  get(key: string): string | undefined {
    const record = new RecordView();
    if (this.lsm.find(queryOf(key), record) !== FindStatus.FOUND) return undefined;
    if (record.type !== CHUNKED) return record.type === VALUE ? valueTextOf(record) : undefined;
    const version = namedVersion(record);
    return Array.from({ length: record.bytes[record.valueStart]! }, (_, chunk) =>
      this.lsm.find(queryOf(key, subKeyOf(version, chunk)), record) === FindStatus.FOUND
        ? valueTextOf(record)
        : "(missing)",
    ).join("");
  }

  /** Compares all keys with the history: now, after a restart, and after all tables are merged. */
  async expectHistory(): Promise<void> {
    const { values } = this.#history;
    await this.flush();
    for (const step of [() => undefined, () => this.restart(), () => this.lsm.compactFully()]) {
      await step();
      expect([...values.keys()].filter((key) => this.get(key) !== values.get(key))).toEqual([]);
    }
    expect(this.errors).toEqual([]);
  }
}

function newSet(tuning = UNMERGED) {
  const history = new History();
  return { history, sick: new Member(history, tuning), other: new Member(history, tuning) };
}

describe("TableRefetcher", () => {
  for (let seed = 1; seed <= SEEDS; seed++)
    test(`leaves the values of a random history (seed ${seed})`, async () => {
      const random = seededRandom(seed);
      const { history, sick, other } = newSet({ ...TINY, filterBitsPerKey: seed % 2 ? 0 : 10 });
      const write = async (count: number) => {
        for (let i = 0; i < count; i++) {
          history.changeAny(random);
          for (const member of [sick, other]) if (random(50) === 0) await member.flush();
        }
      };
      for (let round = 0; round < 4; round++) {
        await write(150);
        await sick.flush();
        if (random(3) === 0) await other.lsm.compactFully();
        for (const table of sick.lsm.tables.filter(() => random(3) === 0))
          if (sick.lsm.hasTable(table.id)) await sick.corrupt(table, random(table.bytes >> 1));
        const outcomes = await sick.refetchFrom(other, () => write(random(10)));
        expect(outcomes.filter((each) => each !== "refetched" && each !== "intact")).toEqual([]);
        await sick.flush();
        const { values } = history;
        expect([...values.keys()].filter((key) => sick.get(key) !== values.get(key))).toEqual([]);
      }
      await sick.expectHistory();
    });

  test("keeps a key deleted whose tombstone was in the hole, also in level 0", async () => {
    const { history, sick, other } = newSet();
    history.set("key", "old");
    history.set("later", "kept");
    await sick.flush();
    history.delete("key");
    await sick.flush();
    await other.flush();
    await other.lsm.compactFully();
    await sick.corrupt(sick.lsm.levels[0]![0]!);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    await sick.expectHistory();
  });

  test("takes no value from a member whose tables are older than the corrupt one", async () => {
    const { history, sick, other } = newSet();
    history.set("key", "old");
    await other.flush();
    history.set("key", "new");
    await sick.flush();
    await sick.corrupt(sick.lsm.tables[0]!);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    await sick.expectHistory();
  });

  test("stores no value that is newer than its flushed sequence", async () => {
    const { history, sick, other } = newSet();
    history.set("key", "old");
    await sick.flush();
    history.set("key", "new");
    await other.flush();
    await sick.corrupt(sick.lsm.tables[0]!);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    expect([sick.get("key"), sick.lsm.flushedSequence]).toEqual(["new", history.nextSequence]);
  });

  test("keeps chunks that wait for their key's record beside its former one", async () => {
    const { history, sick, other } = newSet();
    history.set("key", "old");
    const finish = history.stage("key", ["a", "b"]);
    await sick.flush();
    await other.flush();
    await other.lsm.compactFully();
    await sick.corrupt(sick.lsm.tables[0]!);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    await sick.lsm.compactFully();
    finish();
    await sick.expectHistory();
  });

  test("keeps a key visible that was written after a range deletion, and has no sequence at the other member", async () => {
    const { history, sick, other } = newSet({ ...UNMERGED, targetTableBytes: 1 << 20 });
    const { slot } = queryOf("key");
    // The deletion hides too little of this table for a merge, and so stays in force.
    for (let i = 0; i < 100; i++) history.set(`beside-${i}`, "old");
    history.set("key", "old");
    await sick.flush();
    history.set("earlier", "kept");
    history.deleteSlots(slot, slot + 1);
    history.set("key", "new");
    for (const member of [sick, other]) await member.flush();
    for (let i = 0; i < 2; i++) await other.lsm.compactFully();
    const newest = sick.lsm.levels[0]![0]!;
    await sick.corrupt(newest, newest.bytes - 1);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    await sick.expectHistory();
  });

  test("brings back no key of a range deletion that this node has retired", async () => {
    const { history, sick, other } = newSet({ ...UNMERGED, filterBitsPerKey: 0 });
    const [low, middle, high] = ["a", "b", "c"].sort((a, b) => queryOf(a).slot - queryOf(b).slot);
    for (const key of [low!, high!]) history.set(key, "kept");
    await sick.flush();
    await sick.corrupt(sick.lsm.tables[0]!);
    history.set(middle!, "deleted");
    await other.flush();
    history.deleteSlots(queryOf(middle!).slot, queryOf(middle!).slot + 1);
    await sick.flush();
    expect(sick.lsm.info.rangeDeletions).toBe(0);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    await sick.expectHistory();
  });

  test("writes a table again whose footer is damaged", async () => {
    const { history, sick, other } = newSet();
    for (let i = 0; i < 30; i++) history.set(`key-${i}`, "value");
    await sick.flush();
    await sick.corrupt(sick.lsm.tables[0]!, sick.lsm.tables[0]!.bytes - 1);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    await sick.expectHistory();
  });

  describe("brings back no key whose tombstone a flush has left out", () => {
    const keys = ["{slot}a", "{slot}b", "{slot}c"];
    const [low, brief, high] = keys.sort((a, b) => queryOf(a).hash - queryOf(b).hash);

    /** Only the other member has flushed the key `brief`, which the filter of the sick one's table does not pass. */
    async function withBriefKey(tuning = UNMERGED) {
      const set = newSet(tuning);
      for (const key of [low!, high!]) set.history.set(key, "kept");
      await set.sick.flush();
      set.history.set(brief!, "deleted");
      await set.other.flush();
      return set;
    }

    test("before the filter was damaged", async () => {
      const { history, sick, other } = await withBriefKey();
      history.delete(brief!);
      await sick.flush();
      await sick.corrupt(sick.lsm.tables[0]!, sick.lsm.tables[0]!.bytes - 1);
      expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
      await sick.expectHistory();
    });

    test("after a question without the filter", async () => {
      const { history, sick, other } = await withBriefKey();
      const { id, bytes } = sick.lsm.tables[0]!;
      await sick.corrupt(sick.lsm.tables[0]!, bytes - 1);
      // A merge fails with the table, so only the refetch replaces it.
      await sick.lsm.waitIdle();
      history.delete(brief!);
      // The flush can read the filter again, as it can one that is too large for a question.
      let flipCount = 0;
      const restoreFilter = () => {
        if (flipCount++ === 0) flipBitAt(sick.files, tablePath("/lsm", id), bytes - 1);
      };
      expect(await sick.refetchFrom(other, restoreFilter)).toEqual(["refetched"]);
      await sick.expectHistory();
    });

    test("beside the merge that made the table", async () => {
      const tuning = { ...UNMERGED };
      const { history, sick, other } = await withBriefKey(tuning);
      // The merged table passes every key, as a filter does with some.
      tuning.filterBitsPerKey = 0;
      await sick.restart();
      history.delete(brief!);
      sick.afterFlushJob = () => sick.lsm.compactFully();
      await sick.flush();
      sick.afterFlushJob = undefined;
      await sick.corrupt(sick.lsm.tables[0]!);
      expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
      await sick.expectHistory();
    });
  });

  test("leaves no chunk of a long value whose tombstone was in the hole", async () => {
    const history = new History();
    const sick = new Member(history, { ...TINY, level0Trigger: 1, onlyLevelBytes: 2048 });
    const other = new Member(history, UNMERGED);
    for (let i = 0; i < 100; i++) history.set(`beside-${i}`, "v".repeat(500));
    const chunk = queryOf("key", subKeyOf(history.nextSequence, 0));
    history.stage("key", ["a", "b"])();
    for (const member of [sick, other]) await member.flush();
    await sick.lsm.compactFully();
    history.delete("key");
    for (const member of [sick, other]) await member.flush();
    // Below level 0 a record may have the sequence 0, which hides no chunk.
    const { levels } = sick.lsm;
    await sick.corrupt(
      levels
        .slice(1)
        .flat()
        .find((table) => table.tombstoneCount > 0)!,
    );
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    await sick.expectHistory();
    expect(sick.lsm.find(chunk, new RecordView())).toBe(FindStatus.ABSENT);
  });

  test("has expired keys reported again that were left out for the damage", async () => {
    const { history, sick, other } = newSet();
    history.set("key", "value");
    await sick.flush();
    history.records.push({ type: VALUE, key: "brief", value: "v", expiry: 1000 });
    await sick.flush();
    const { sweeps, corruption } = sick.lsm;
    await sweeps.next(2000);
    expect(sweeps.next(2000)).toBeUndefined();
    sweeps.noteGap();
    await sick.corrupt(sick.lsm.levels[0]![1]!);
    expect(await sick.refetchFrom(other)).toEqual(["refetched"]);
    corruption.maintain();
    expect(await sweeps.next(2000)).toBeDefined();
  });

  test.each(["the same damage", "a lost key"])(
    "gets no answer from a member with %s",
    async (what) => {
      const { history, sick, other } = newSet();
      history.set("key", "value");
      for (const member of [sick, other]) await member.flush();
      const { tables } = sick.lsm;
      await sick.corrupt(tables[0]!);
      if (what === "a lost key") other.lsm.corruption.noteLoss(new Error("lost") as never);
      else await other.corrupt(other.lsm.tables[0]!);
      expect([await sick.refetchFrom(other), sick.lsm.tables]).toEqual([["unanswered"], tables]);
    },
  );
});

describe("the bytes of another member", () => {
  const filter = { bytes: new Uint8Array(64), probes: 6 };
  const question = { since: 5, from: boundOfPosition(10), to: boundOfPosition(20), filter };
  const recordsAt = (...hashes: number[]) =>
    joinBytes(hashes.map((hash) => encodeRecord(viewOf(plain({ hash, value: "v" })))));
  const answer = { asOf: 5, to: question.to, records: recordsAt(10, 19) };

  test("are no question or answer if they are cut short", () => {
    expect(decodeQuestion(encodeQuestion(question))).toEqual(question);
    expect(decodeAnswer(encodeAnswer(answer), question)).toEqual(answer);
    for (const length of [0, 1, 20, 60, 100]) {
      expect(decodeQuestion(encodeQuestion(question).subarray(0, length))).toBeUndefined();
      expect(decodeAnswer(encodeAnswer(answer).subarray(0, length), question)).toBeUndefined();
    }
  });

  test.each([
    ["too old", { asOf: 4 }],
    ["without progress", { to: question.from, records: recordsAt() }],
    ["beyond the range", { to: boundOfPosition(21) }],
    ["with a record before the range", { records: recordsAt(9) }],
    ["with a record after it", { records: recordsAt(20) }],
    ["out of order", { records: recordsAt(12, 11) }],
    ["with a malformed record", { records: encodeRecord(viewOf(plain({ hash: 11, type: 99 }))) }],
  ])("are no answer if they are %s", (_, change) => {
    expect(decodeAnswer(encodeAnswer({ ...answer, ...change }), question)).toBeUndefined();
  });
});
