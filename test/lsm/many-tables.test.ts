/** Work on a large store costs by what has changed. */
import { expect, spyOn, test } from "bun:test";
import { RecordType } from "../../src/base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../src/base/slots/database.ts";
import { Candidates } from "../../src/lsm/compaction/candidates.ts";
import { pick } from "../../src/lsm/compaction/compaction-picker.ts";
import { DeadBytes } from "../../src/lsm/compaction/dead-bytes.ts";
import { summarizeExpiry } from "../../src/lsm/manifest/expiry-summary.ts";
import { applyEdit, EMPTY_STATE } from "../../src/lsm/manifest/version-edit.ts";
import { DEFAULT_TUNING } from "../../src/lsm/tuning.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { SentLevels } from "../../src/lsm/worker/storage-message.ts";
import { Scrub } from "../../src/store/upkeep/scrub.ts";
import { SimRandom } from "../sim/random.ts";
import { ArenaBuilder, queryOf } from "../support/arena.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { openLsm } from "./lsm-support.ts";
import { flushDeletions, lookAtTables, openManyTables } from "./many-tables.ts";

/** Returns the set of those tables that are read from now on. */
function watch(tables) {
  const read = new Set();
  for (const table of tables)
    for (const [name, value] of Object.entries(table))
      Object.defineProperty(table, name, { get: () => read.add(table) && value });
  return read;
}

test("a flush, a merge, a look and INFO read few of 2,000 tables on the event loop", async () => {
  const fileSystem = new MemoryFileSystem();
  const [inner, sender, receiver] = [
    new InlineExecutor(fileSystem),
    new SentLevels(),
    new SentLevels(),
  ];
  const copied = (levels) => levels && receiver.unpack(structuredClone(sender.pack(levels)));
  const run = (job) => inner.run({ ...job, levels: copied(job.levels) });
  const executor = { run, close: () => inner.close() };
  const lsm = openManyTables({ fileSystem, directory: "/lsm", executor }, 2000);
  const read = watch(lsm.tables);
  for (const key of [0, 1]) {
    read.clear();
    await flushDeletions(lsm, key, 1);
    lookAtTables(lsm, key);
    await lsm.waitIdle();
    lookAtTables(lsm, key);
  }
  expect(lsm.info.levels[6].tables).toBe(1998);
  expect(read.size).toBeWithin(1, 400);
  await lsm.close();
});

test("a step of the scrub reads few of 600 tables, and a round verifies each once", async () => {
  const fileSystem = new MemoryFileSystem();
  const executor = new InlineExecutor(fileSystem);
  const lsm = openManyTables({ fileSystem, directory: "/store/tables", executor }, 600);
  const ids = lsm.tables.map(({ id }) => id);
  const verified = [];
  spyOn(lsm.corruption, "scrub").mockImplementation(({ id }) => verified.push(id));
  const options = { fileSystem, directory: "/store", clock: { wallMs: () => 1000 } };
  const scrub = new Scrub({ lsm, options, identity: { repair: () => false } });
  const read = watch(lsm.tables);
  for (let round = 0; round < 2; round++) {
    scrub.start();
    for (let step = 0; step < 300; step++) {
      read.clear();
      scrub.tick();
    }
    expect(read.size).toBeWithin(1, 150);
    expect(scrub.progress).toBeCloseTo(0.5, 1);
    for (let step = 300; step <= 600; step++) scrub.tick();
    expect([scrub.isRequested, verified.splice(0)]).toEqual([false, ids]);
    await lsm.corruption.running;
  }
  await lsm.close();
});

/** Two levels of tables without files. The upper one is above its aim, and has replaced bytes in the lower one. */
class TwoLevels {
  random = new SimRandom(1);
  state = EMPTY_STATE;
  nextTableId = 1;
  dead = new DeadBytes();
  facts = {
    hiddenRecords: () => 0,
    deadBytes: (table) => this.dead.of(table),
    replacedBytes: (table) => this.dead.replacedBy(table),
  };
  candidates = new Candidates({ ...this.facts, hiddenCondition: () => 0, deadCondition: () => 0 });

  constructor(length) {
    this.apply(
      6,
      Array.from({ length }, (_, at) => this.newTable(at, at)),
    );
    this.apply(
      5,
      Array.from({ length: length / 5 }, (_, at) => this.newTable(5 * at, 5 * at + 4)),
    );
  }

  newTable(minPosition, maxPosition) {
    const older = minPosition < maxPosition ? [this.state.levels[6][maxPosition]] : [];
    return {
      ...{ id: this.nextTableId++, minPosition, maxPosition, bytes: 500 + this.random.below(500) },
      replaced: older.map(({ id }) => [id, this.random.below(2000)]),
    };
  }

  apply(level, tables, removed = []) {
    const added = tables.map((table) => ({ level, table }));
    this.state = applyEdit(this.state, { added, removed, nextTableId: this.nextTableId });
    const { levels } = this.state;
    this.candidates.forget(
      levels,
      this.dead.update(levels, (table) => table.replaced),
    );
  }

  rewrite(level, { id, minPosition, maxPosition }) {
    this.apply(level, [this.newTable(minPosition, maxPosition)], [id]);
  }

  get input() {
    return {
      ...this.facts,
      levels: this.state.levels,
      tuning: { ...DEFAULT_TUNING, levelBaseBytes: 1 },
      isBlocked: () => false,
      replacedByEach: (level) => this.candidates.replacedByEach(level),
    };
  }
}

test("an edit and the next pick by size read few of 12,000 tables", () => {
  const rig = new TwoLevels(10_000);
  rig.rewrite(6, pick(rig.input).lower[0]);
  const { lower } = pick(rig.input);
  const read = watch(rig.state.levels.flat());
  rig.rewrite(6, lower[4]);
  expect(pick(rig.input).reason).toBe("size");
  expect(read.size).toBeLessThan(2000);
});

test("kept candidates and prices equal new ones after each edit", () => {
  const rig = new TwoLevels(2000);
  for (let round = 0; round < 60; round++) {
    const { upper, lower } = pick(rig.input);
    if (round % 3 === 0)
      rig.rewrite(5, rig.random.pick([upper[0], rig.random.pick(rig.state.levels[5])]));
    else rig.rewrite(6, rig.random.pick(lower));
    const levels = rig.state.levels.map((tables) => [...tables]);
    const ids = new Set(levels[6].map(({ id }) => id));
    const replacedBytes = ({ replaced: [[id, bytes]] }) => (ids.has(id) ? bytes : 0);
    expect(pick(rig.input)).toEqual(
      pick({ ...rig.input, levels, replacedBytes, replacedByEach: undefined }),
    );
    expect(rig.candidates.withDead(rig.state.levels[6], 0.9)).toEqual(
      levels[6].filter((table) => rig.dead.of(table) >= 0.9 * table.bytes),
    );
  }
});

test("summarizeExpiry follows the time in both directions", () => {
  const levels = [[{ minPosition: 0, expiringCount: 32, expiryQuantiles: [10, 20] }]];
  const leftMs = [0, 4, 15, 12, 20, 9].map((nowMs) => summarizeExpiry(levels, nowMs).leftMs[0]);
  expect(leftMs).toEqual([60, 44, 10, 16, 0, 24]);
});

test("a flush of one key reads its block, not the fingerprints of a large table", async () => {
  const fileSystem = new MemoryFileSystem();
  const executor = new InlineExecutor(fileSystem);
  const { lsm } = openLsm({ fileSystem, executor, tuning: { partitions: 1 } });
  const run = spyOn(executor, "run");
  const flush = async (keys) => {
    const arena = new ArenaBuilder(lsm.flushedSequence + 1, 32 * keys.length);
    for (const key of keys) arena.add({ type: RecordType.VALUE, key, value: "v", mark: true });
    await lsm.flush([arena.source()], new Float64Array(STORED_SLOT_COUNT));
    return await run.mock.results.at(-1).value;
  };
  const keys = Array.from({ length: 40_000 }, (_, at) => `${at}`);
  await flush(keys);
  const { bytesRead, replacedBytes } = await flush([keys.find((key) => queryOf(key).slot > 900)]);
  expect(bytesRead).toBeWithin(1, 20_000);
  expect(replacedBytes).toBeWithin(5, 40);
  expect(lsm.baseCounts.reduce((sum, count) => sum + count)).toBe(keys.length);
  await lsm.close();
});
