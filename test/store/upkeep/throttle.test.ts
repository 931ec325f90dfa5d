import { expect, test } from "bun:test";
import { rateDuringFlush } from "../../../src/store/log/flush-pace.ts";
import type { SlowReport } from "../../../src/store/store-options.ts";
import { Throttle, type ThrottleParts } from "../../../src/store/upkeep/throttle.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const KIB = 1024;
const MIB = 1024 * KIB;

/** The throttle of a store that has only figures. */
class Writers {
  readonly clock = new SimulatedClock(0);
  readonly log = { writtenBytes: 0 };
  readonly debt = { pressure: 0, pendingBytes: 0, mergedBytes: 0, bytesPerLogByte: 3 };
  readonly lsm = { debt: this.debt, hasDamage: false, lacksRoom: false };
  readonly segments = { allowedBytesPerMs: Number.POSITIVE_INFINITY, stallCount: 0 };
  readonly reports: (SlowReport | undefined)[] = [];
  readonly throttle: Throttle;
  evictionPressure = 0;
  isReplica = false;
  longestMs = 0;
  #waitedMs = 0;

  /** At pressure 1 the rate is 8 MiB a second. */
  constructor(pressure: number) {
    this.debt.pressure = pressure;
    const { clock, log, segments } = this;
    const options = { clock, onSlowed: (report?: SlowReport) => this.reports.push(report) };
    this.throttle = new Throttle(
      {
        options,
        log,
        segments,
        memtable: { copiedBytes: 0 },
        lsm: this.lsm as ThrottleParts["lsm"],
      },
      {
        takesWrites: () => !this.isReplica,
        isReplica: () => this.isReplica,
        evictionPressure: () => this.evictionPressure,
      },
    );
    clock.every(1000, () => this.throttle.look());
  }

  /** Writes `bytes` in each millisecond without a wait. Returns the sum. */
  async write(bytes: number, ms: number): Promise<number> {
    const before = this.log.writtenBytes;
    for (let left = ms; left > 0; left--) {
      if (this.throttle.commands.wait === undefined) {
        this.#waitedMs = 0;
        this.log.writtenBytes += bytes;
        this.throttle.onCommitted();
      }
      if (this.throttle.commands.wait !== undefined)
        this.longestMs = Math.max(this.longestMs, ++this.#waitedMs);
      this.clock.advance(1);
      await Promise.resolve();
    }
    return this.log.writtenBytes - before;
  }

  /** Writes through a flush of `ms`, of which a tenth each is for sorting and for syncs. Returns the bytes that stay free. */
  async flush(freeBytes: number, bytesPerMs: number, ms: number): Promise<number> {
    let left = freeBytes;
    for (let at = 0; at < ms; at++) {
      const progress = Math.max(0, Math.min(1, (at / ms - 0.1) / 0.8));
      this.segments.allowedBytesPerMs = rateDuringFlush(left, 2240 * MIB, at, progress);
      left -= await this.write(bytesPerMs, 1);
    }
    return left;
  }
}

test.each([16 * KIB, 200 * KIB, 2 * MIB])(
  "writers keep to the rate with %d bytes at a time",
  async (bytes) => {
    const writers = new Writers(1);
    expect(writers.throttle.bytesPerSecond).toBe(8 * MIB);
    expect((await writers.write(bytes, 30_000)) / (30 * 8 * MIB)).toBeCloseTo(1, 1);
    expect(writers.longestMs).toBeLessThan((1.5 * bytes) / (8 * KIB) + 2);
  },
);

test("writers below the rate do not wait", async () => {
  const writers = new Writers(1);
  await writers.write(7 * KIB, 3000);
  expect([writers.longestMs, writers.reports]).toEqual([0, []]);
});

test("one huge write does not stop the writes after it", async () => {
  const writers = new Writers(1);
  await writers.write(500 * MIB, 1);
  await writers.write(KIB, 12_000);
  expect(writers.longestMs).toBeLessThan(50);
  expect(await writers.write(KIB, 1000)).toBe(1000 * KIB);
});

test("small writes do not wait for the slices of a large value", async () => {
  const writers = new Writers(1);
  writers.log.writtenBytes += MIB;
  expect(writers.throttle.chargeSlice(MIB)).toBeDefined();
  await writers.write(KIB, 10);
  expect(writers.longestMs).toBe(0);
});

test("writers that are faster than a long flush wait briefly, and use most of the arenas but not all", async () => {
  const writers = new Writers(0);
  expect(await writers.flush(600 * MIB, 800 * KIB, 8000)).toBeWithin(20 * MIB, 120 * MIB);
  expect(writers.longestMs).toBeWithin(1, 50);
  expect(writers.reports).toMatchObject([{ cause: "flush" }]);
});

test("writers that a flush keeps up with do not wait", async () => {
  const writers = new Writers(0);
  await writers.flush(600 * MIB, 100 * KIB, 3000);
  expect(writers.longestMs).toBe(0);
});

test("writers wait at the limit of a cache until eviction has made room", async () => {
  const writers = new Writers(0);
  writers.evictionPressure = 1;
  expect(await writers.write(KIB, 3000)).toBe(KIB);
  expect(writers.reports).toMatchObject([{ cause: "eviction" }]);
  writers.evictionPressure = 0.5;
  expect(await writers.write(KIB, 100)).toBeGreaterThan(90 * KIB);
});

test("the cause is reported once a minute, and the end once", async () => {
  const writers = new Writers(1);
  await writers.write(100 * KIB, 50_000);
  expect(writers.reports).toMatchObject([{ allowedBytesPerSecond: 8 * MIB }]);
  writers.lsm.hasDamage = true;
  await writers.write(100 * KIB, 20_000);
  writers.debt.pressure = 0;
  await writers.write(100 * KIB, 30_000);
  expect(writers.reports.map((report) => report?.cause ?? "end")).toEqual([
    "compaction",
    "damage",
    "end",
  ]);
  expect(writers.throttle.bytesPerSecond).toBe(0);
});

test("a replica reports merges that are far behind, and does not wait for them", async () => {
  const writers = new Writers(2);
  writers.isReplica = true;
  await writers.write(MIB, 2000);
  expect(writers.longestMs).toBe(0);
  expect(writers.reports).toMatchObject([{ cause: "replica" }]);
});

test("writers that keep sending huge writes wait a second at most", async () => {
  const writers = new Writers(1);
  await writers.write(100 * MIB, 15_000);
  expect(writers.longestMs).toBeWithin(900, 1100);
});

test("writers keep the least rate under any pressure", () => {
  expect(new Writers(1000).throttle.bytesPerSecond).toBe(128 * KIB);
});
