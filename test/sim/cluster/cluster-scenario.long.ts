/**
 * Clusters of production's core, shell and store keep their promises in every seed, whatever fails; and the same seed
 * does the same thing.
 *
 * DKV_TEST_SIM_SEEDS: seeds of the clean run; the plain mode gets an eighth as many. DKV_TEST_SIM_SEED: the first of them.
 */

import { describe, expect, spyOn, test } from "bun:test";
import { SpillFile } from "../../../src/base/disk/spill-file.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { HeldUnit } from "../../../src/execution/held-unit.ts";
import { RunningJobs } from "../../../src/lsm/compaction/running-jobs.ts";
import { PeerSession } from "../../../src/server/peers/peer-session.ts";
import { RangeReader } from "../../../src/store/types/series/range-reader.ts";
import { PatchCounts } from "../../support/patch-counts.ts";
import {
  BUSY_SCENARIO,
  CRC16_SCENARIO,
  clusterScenario,
  HELD_SCENARIO,
  PATCHES_SCENARIO,
  READS_SCENARIO,
  recoveryScenario,
  SEARCH_SCENARIO,
  SERIES_SCENARIO,
  USERS_SCENARIO,
} from "./cluster-scenario.ts";
import { type AnyFaultKind, withWideUnits } from "./cluster-swarm.ts";

const SEEDS = Number(process.env["DKV_TEST_SIM_SEEDS"] ?? 30);
const PLAIN_SEEDS = Math.ceil(SEEDS / 8);
const HELD_SEEDS = Math.ceil(SEEDS / 16);
const FIRST_SEED = Number(process.env["DKV_TEST_SIM_SEED"] ?? 31);
const FIRST_PLAIN_SEED = Number(process.env["DKV_TEST_SIM_SEED"] ?? 9);
const FIRST_PATCHES_SEED = Number(process.env["DKV_TEST_SIM_SEED"] ?? 7);
const CHECKPOINT_SEEDS_MAX = 10;
/** It has several sets. */
const BUSY_SEED = 9;
const TIMEOUT_MS = 24 * 3_600_000;

test(
  `a cluster keeps what it acknowledged, is linearizable and comes back, ${SEEDS} seeds`,
  () => {
    const kinds = new Set<string>();
    let acknowledged = 0;
    for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
      const report = clusterScenario().run(seed);
      acknowledged += report.acknowledged;
      for (const kind of report.faults.keys()) kinds.add(kind);
    }
    // A run that does nothing would be clean too.
    expect(acknowledged).toBeGreaterThan(100 * SEEDS);
    expect(kinds.size).toBeGreaterThan(20);
  },
  TIMEOUT_MS,
);

test(
  "a cluster does so when a node is so far behind that it needs a checkpoint",
  () => {
    const scenario = clusterScenario("wiped disk", "sharded", (swarm) => ({
      ...swarm,
      retainBytesMax: 0,
      clients: { ...swarm.clients, thinkMicros: 2000, valueBytes: 24_000 },
    }));
    // Every change of the workload changes what a seed does, so the first seed with a checkpoint counts.
    const seeds = Array.from({ length: CHECKPOINT_SEEDS_MAX }, (_, at) => FIRST_SEED + at);
    expect(seeds.some((seed) => scenario.run(seed).counts?.get("checkpoints"))).toBe(true);
  },
  TIMEOUT_MS,
);

test(
  "a cluster does so while merges run side by side",
  () => {
    const scenario = clusterScenario(undefined, "sharded", (swarm) => ({
      ...swarm,
      store: {
        ...swarm.store,
        workers: 8,
        segmentBytes: 65_536,
        targetTableBytes: 2048,
        levelBaseBytes: 8192,
        level0Trigger: 1,
      },
      clients: { ...swarm.clients, valueBytes: 2000 },
    }));
    const picks = spyOn(RunningJobs.prototype, "pickBeside");
    const isEnough = () => picks.mock.results.filter(({ value }) => value).length >= SEEDS;
    try {
      for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS && !isEnough(); seed++)
        scenario.run(seed);
      expect(isEnough()).toBe(true);
    } finally {
      picks.mockRestore();
    }
  },
  TIMEOUT_MS,
);

test.each(["sharded", "plain"])(
  "a %s cluster does so while every waiting session is spilled",
  (mode) => {
    using reads = spyOn(SpillFile.prototype, "read");
    const { count } = MemoryAccount.prototype;
    using _ = { [Symbol.dispose]: () => Object.assign(MemoryAccount.prototype, { count }) };
    MemoryAccount.prototype.count = function (bytes) {
      count.call(this, this.isFlooded || bytes <= 0 ? bytes : bytes + this.limitBytes);
    };
    const scenario = clusterScenario(undefined, mode, (swarm) => ({
      ...swarm,
      clients: { ...swarm.clients, thinkMicros: 5000, valueBytes: 6000 },
    }));
    for (let seed = FIRST_SEED; seed < FIRST_SEED + 2; seed++) scenario.run(seed);
    expect(reads).toHaveBeenCalled();
  },
  TIMEOUT_MS,
);

test(
  "a cluster does the same for the same seed, and something else for another",
  () => {
    const hashes = new Set<string>();
    for (let seed = FIRST_SEED; seed < FIRST_SEED + 2; seed++) {
      const { hash } = clusterScenario().run(seed);
      expect(clusterScenario().run(seed).hash).toBe(hash);
      hashes.add(hash);
    }
    expect(hashes.size).toBe(2);
  },
  TIMEOUT_MS,
);

test(
  `a plain cluster does so in several databases, with any keys in a transaction, ${PLAIN_SEEDS} seeds`,
  () => {
    using whole = spyOn(PeerSession.prototype, "onRunReplies");
    using split = spyOn(PeerSession.prototype, "splitRun");
    const scenario = clusterScenario(undefined, "plain");
    const reports = Array.from({ length: PLAIN_SEEDS }, (_, at) =>
      scenario.run(FIRST_PLAIN_SEED + at),
    );
    const sumOf = (name: string) =>
      reports.reduce((sum, { counts }) => sum + (counts?.get(name) ?? 0), 0);
    expect(sumOf("writers")).toBeGreaterThan(PLAIN_SEEDS);
    for (const name of ["pipelines cut short", "databases swapped", "confirmed reads"])
      expect(sumOf(name), name).toBeGreaterThan(0);
    expect(whole).toHaveBeenCalled();
    expect(split).toHaveBeenCalled();
  },
  TIMEOUT_MS,
);

test(
  `a cluster does so with the slot hash crc16, and applies the commands of feeds once, ${PLAIN_SEEDS} seeds`,
  () => {
    const reports = Array.from({ length: PLAIN_SEEDS }, (_, at) =>
      CRC16_SCENARIO.run(FIRST_SEED + at, { hasFeed: at % 4 < 2 }),
    );
    for (const name of ["writers", "slots moved", "batches sent again", "fed keys expired"])
      expect(
        reports.some(({ counts }) => (counts?.get(name) ?? 0) > 1),
        name,
      ).toBe(true);
  },
  TIMEOUT_MS,
);

test(
  "a cluster does so while a slot moves that is written faster than it moves",
  () => {
    const { counts } = BUSY_SCENARIO.run(BUSY_SEED);
    expect(counts?.get("slots moved")).toBeGreaterThan(1);
  },
  TIMEOUT_MS,
);

test(
  `a cluster does so while most reads are at replicas, ${HELD_SEEDS} seeds`,
  () => {
    let confirmed = 0;
    for (let at = 0; at < HELD_SEEDS; at++)
      confirmed += READS_SCENARIO.run(FIRST_SEED + at).counts?.get("confirmed reads") ?? 0;
    expect(confirmed).toBeGreaterThan(50 * HELD_SEEDS);
  },
  TIMEOUT_MS,
);

test(
  `a cluster does so while its users change, and admits no deleted one, ${HELD_SEEDS} seeds`,
  () => {
    const reports = Array.from({ length: HELD_SEEDS }, (_, at) =>
      USERS_SCENARIO.run(FIRST_SEED + at),
    );
    expect(reports.some(({ counts }) => (counts?.get("changes of users") ?? 0) > 1)).toBe(true);
  },
  TIMEOUT_MS,
);

test(
  `a cluster does so with units of several segments, ${PLAIN_SEEDS} seeds`,
  () => {
    const reports = Array.from({ length: PLAIN_SEEDS }, (_, at) =>
      clusterScenario(undefined, at % 4 === 3 ? "plain" : "sharded", withWideUnits).run(
        FIRST_SEED + at,
      ),
    );
    for (const name of ["wide units done", "writers", "slots moved"])
      expect(
        reports.some(({ counts }) => (counts?.get(name) ?? 0) > 1),
        name,
      ).toBe(true);
  },
  TIMEOUT_MS,
);

test(
  `a cluster does so with transactions and scripts in held units, ${HELD_SEEDS} seeds`,
  () => {
    using ends = spyOn(HeldUnit.prototype, "end");
    let scripts = 0;
    for (let at = 0; at < HELD_SEEDS; at++)
      scripts += HELD_SCENARIO.run(FIRST_SEED + at).counts?.get("held scripts done") ?? 0;
    expect(scripts).toBeGreaterThan(HELD_SEEDS);
    expect(ends.mock.calls.length).toBeGreaterThan(10 * HELD_SEEDS);
  },
  TIMEOUT_MS,
);

test(
  `a cluster does so with patches whose bases are in tables, ${HELD_SEEDS} seeds`,
  () => {
    using counts = new PatchCounts();
    for (let at = 0; at < HELD_SEEDS; at++) PATCHES_SCENARIO.run(FIRST_PATCHES_SEED + at);
    for (const name of [
      "replayed",
      "replayedEdits",
      "basesInTables",
      "loads",
      "evictions",
    ] as const)
      expect(counts[name], name).toBeGreaterThan(0);
  },
  TIMEOUT_MS,
);

test(
  "a cluster does so when its ensemble loses all data, also during moves",
  () => {
    const reports = [20, 21, 31, 33].map((seed) => recoveryScenario().run(seed));
    for (const name of ["ensembles lost during a move", "recoveries with all nodes"])
      expect(
        reports.some(({ counts }) => counts?.has(name)),
        name,
      ).toBe(true);
  },
  TIMEOUT_MS,
);

describe("a cluster survives, again and again,", () => {
  /** What failed once, or is rare among all that may happen. */
  const themes: [AnyFaultKind, number[]][] = [
    // A tail that nobody had synced was called durable by the writer's later frames, and taken for damage.
    ["unsynced power", [5, 7, 8, 12]],
    ["wiped disk", [1, 2, 3]],
    ["lost node", [1, 2, 3]],
  ];
  for (const [theme, seeds] of themes) {
    test(
      theme,
      () => {
        for (const seed of seeds) {
          const { faults } = clusterScenario(theme).run(seed);
          expect([...faults.keys()].filter((kind) => kind !== theme)).toEqual([]);
        }
      },
      TIMEOUT_MS,
    );
  }
});

test(
  "a search of several replica sets finds what was acknowledged",
  () => {
    expect(SEARCH_SCENARIO.run(BUSY_SEED).acknowledged).toBeGreaterThan(0);
  },
  TIMEOUT_MS,
);

test(
  "time series in several replica sets keep their samples, rules and labels",
  () => {
    using reads = spyOn(RangeReader.prototype, "read");
    expect(SERIES_SCENARIO.run(BUSY_SEED).counts?.get("slots moved")).toBeGreaterThan(0);
    expect(reads).toHaveBeenCalled();
  },
  TIMEOUT_MS,
);
