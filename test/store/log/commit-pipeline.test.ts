import { describe, expect, test } from "bun:test";
import { CommitPipeline } from "../../../src/store/log/commit-pipeline.ts";
import { StandaloneReplicator } from "../../../src/store/log/replicator.ts";
import { LOG_START, Log } from "../../../src/wal/log.ts";
import { Arena } from "../../../src/wal/segment.ts";
import { addRecord } from "../../support/log-records.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const SEGMENT_BYTES = 65_536;
const RECORD_BYTES = 64;
const SYNC_MS = 4;
/** More turns than any wait may take. */
const TURNS_MAX = 1000;

/** A pipeline with appendfsync always whose syncs end when the test says so. */
class Fixture {
  readonly clock = new SimulatedClock(1_000_000);
  readonly log: Log;
  readonly pipeline: CommitPipeline;
  /** Whether the last sync was to run on the event loop. */
  isBlocking = false;
  #endSync: (() => void) | undefined = undefined;

  constructor() {
    const seed = { low: 1, high: 2 };
    const start = { seed, position: LOG_START, segments: [] };
    this.log = new Log(new MemoryFileSystem(), "/wal", start);
    this.log.roll(new Arena(SEGMENT_BYTES));
    const sync = this.log.sync.bind(this.log);
    this.log.sync = async (isBlocking = false) => {
      this.isBlocking = isBlocking;
      const target = sync(isBlocking);
      await new Promise<void>((resolve) => {
        this.#endSync = resolve;
      });
      return target;
    };
    this.pipeline = new CommitPipeline(this.log, "always", {
      clock: this.clock,
      onCommitted: () => undefined,
      onFatal: (error) => {
        throw error;
      },
    });
  }

  /** A turn in which so many clients each write a record. */
  turn(records: number): void {
    for (let i = 0; i < records; i++) addRecord(this.log, RECORD_BYTES);
    this.pipeline.endTurn();
  }

  /** Runs turns without writes until a sync is on; returns how many that took. */
  turnsUntilSync(): number {
    for (let turns = 0; turns < TURNS_MAX; turns++) {
      if (this.pipeline.isSyncing) return turns;
      this.clock.runImmediates();
    }
    throw new Error("no sync begins");
  }

  async endSync(ms = SYNC_MS): Promise<void> {
    this.clock.advance(ms);
    const end = this.#endSync!;
    this.#endSync = undefined;
    end();
    for (let i = 0; i < 20; i++) await Promise.resolve();
  }
}

describe("CommitPipeline with appendfsync always", () => {
  test("a sync that nobody has been answered before begins at once", () => {
    const fixture = new Fixture();
    fixture.turn(1);
    expect(fixture.pipeline.isSyncing).toBe(true);
  });

  test("one client alone never waits for others", async () => {
    const fixture = new Fixture();
    for (let round = 1; round <= 5; round++) {
      fixture.turn(1);
      expect(fixture.pipeline.isSyncing).toBe(true);
      await fixture.endSync();
      expect(fixture.pipeline.committed).toBe(round);
    }
  });

  test("the clients that a sync has answered are waited for, so that two groups become one", async () => {
    const fixture = new Fixture();
    fixture.turn(3);
    fixture.turn(2);
    await fixture.endSync();
    expect(fixture.pipeline.isSyncing).toBe(false);
    fixture.clock.runImmediates();
    fixture.turn(2);
    fixture.clock.runImmediates();
    expect(fixture.pipeline.isSyncing).toBe(false);
    fixture.turn(1);
    expect(fixture.pipeline.isSyncing).toBe(true);
    await fixture.endSync();
    expect(fixture.pipeline.committed).toBe(fixture.log.writtenIndex);
  });

  test("clients that do not come back are waited for some turns only", async () => {
    const fixture = new Fixture();
    fixture.turn(100);
    fixture.turn(1);
    await fixture.endSync();
    expect(fixture.turnsUntilSync()).toBeGreaterThan(1);
    await fixture.endSync();
    expect(fixture.pipeline.committed).toBe(2);
  });

  test("clients that come one by one hold a sync up for the time of two syncs at most", async () => {
    const fixture = new Fixture();
    fixture.turn(500);
    fixture.turn(1);
    await fixture.endSync();
    let waitedMs = 0;
    while (!fixture.pipeline.isSyncing) {
      fixture.turn(1);
      fixture.clock.advance(1);
      waitedMs++;
      fixture.clock.runImmediates();
    }
    expect(waitedMs).toBe(2 * SYNC_MS);
  });
});

describe("CommitPipeline on the ring", () => {
  function onRing() {
    const fixture = new Fixture();
    const awaited: number[] = [];
    const afterInput = (count: number, action: () => void) => {
      awaited.push(count);
      fixture.clock.immediate(action);
    };
    const turns = { sendCount: 0, flush: () => undefined, afterInput };
    Object.assign(fixture.clock, { turns });
    /** Writes a record, whose sync takes `ms`; returns whether it has blocked. */
    const blocks = async (ms = 1) => {
      fixture.turn(1);
      await fixture.endSync(ms);
      return fixture.isBlocking;
    };
    return { fixture, turns, awaited, blocks };
  }

  test("the event loop syncs itself, but not beside readers, after a slow sync or in a cluster", async () => {
    const { fixture, turns, blocks } = onRing();
    expect([await blocks(), await blocks()]).toEqual([false, true]);
    turns.sendCount++;
    expect([await blocks(), await blocks(50)]).toEqual([false, true]);
    expect([await blocks(), await blocks()]).toEqual([false, true]);
    fixture.pipeline.replicator = new StandaloneReplicator(() => undefined);
    expect(await blocks()).toBe(false);
  });

  test("a sync sleeps for the missing clients, and begins without those that stay away", async () => {
    const { fixture, awaited } = onRing();
    fixture.turn(10);
    await fixture.endSync();
    fixture.turn(3);
    fixture.turnsUntilSync();
    expect(awaited).toEqual([7, 7, 7]);
  });
});

describe("CommitPipeline and a sync that is requested as another one ends", () => {
  test("no sync runs during an action between syncs, at whichever step it was requested", async () => {
    for (let steps = 0; steps < 12; steps++) {
      const fixture = new Fixture();
      const { pipeline } = fixture;
      pipeline.policy = "everysec";
      fixture.turn(1);
      pipeline.requestSync();
      fixture.turn(1);
      const seen: boolean[] = [];
      const waited = pipeline.settle(() => seen.push(pipeline.isSyncing));
      const ended = fixture.endSync();
      for (let step = 0; step < steps; step++) await Promise.resolve();
      pipeline.requestSync();
      await ended;
      if (pipeline.isSyncing) await fixture.endSync();
      await waited;
      expect(seen).toEqual([false]);
    }
  });
});
