/** The cuts of a cluster, against a model of sets that write and move slots by their own clocks. */
import { describe, expect, test } from "bun:test";
import {
  type ClusterCut,
  ClusterSpans,
  isCut,
  type SetSpan,
} from "../../src/backup/restore/cluster-cuts.ts";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import { addSlots, hasSlot, type SlotRange } from "../../src/base/slots/slot-ranges.ts";
import { NO_CHAIN, type SlotMove, SlotMoves } from "../../src/store/log/slot-moves.ts";
import { type MoveState, moveStatesOf } from "../../src/store/slots/frame-steps.ts";
import { SimRandom } from "../sim/random.ts";

const SEED = Number(process.env["DKV_TEST_SEED"] ?? 1);
const TICK_MS = 100;
/** Slots 0 to 2 move one at a time. Set 0 keeps the others. */
const MOVING = [0, 1, 2];
const RESTING = [{ start: MOVING.length, end: SLOT_COUNT - 1 }];

const only = (slot: number): SlotRange[] => [{ start: slot, end: slot }];

/** A set after a frame. Its log has one frame a tick, so an index is also the true time. */
interface Frame {
  readonly moves: readonly MoveState[];
  readonly owned: readonly SlotRange[];
  /** By slot: the last write of a whole copy, and the last write that this set has answered. */
  readonly copies: readonly (number | undefined)[];
  readonly answered: readonly number[];
}

class World {
  readonly sets;
  readonly #owners = MOVING.map(() => 0);
  #moveCount = 0;
  now = 0;

  constructor(skewsMs: readonly number[]) {
    this.sets = skewsMs.map((skewMs, number) => ({
      skewMs,
      moves: new SlotMoves(),
      copies: MOVING.map((): number | undefined => (number === 0 ? 0 : undefined)),
      answered: MOVING.map(() => 0),
      frames: [] as Frame[],
    }));
    this.pass(1);
  }

  /** Each tick writes to each slot that is served. */
  pass(ticks: number): void {
    for (const end = this.now + ticks; this.now < end; this.now++) {
      for (const [number, { moves, copies, answered, frames }] of this.sets.entries()) {
        const own = MOVING.filter((slot) => this.#owners[slot] === number);
        for (const slot of own) if (!moves.isHeld(slot)) copies[slot] = answered[slot] = this.now;
        const owned = addSlots(own.flatMap(only), number === 0 ? RESTING : []);
        frames.push({
          moves: moveStatesOf(moves.all),
          owned,
          copies: [...copies],
          answered: [...answered],
        });
      }
    }
  }

  ownerOf(slot: number): number {
    return this.#owners[slot]!;
  }

  /** The steps of a move, a tick each. `end`: which side acts first on the flip, or when the move is aborted. */
  move(slot: number, to: number, end: "opens first" | "removes first" | "aborts" | "thaws"): void {
    const [source, destination] = [this.sets[this.ownerOf(slot)]!, this.sets[to]!];
    const move = { id: `move ${++this.#moveCount}`, slots: only(slot) };
    const write = (set: typeof source, moves: SlotMove[], copy: number | undefined) => {
      set.moves.set(moves);
      set.copies[slot] = copy;
      this.pass(1);
    };
    const coming = destination.moves.withComing({
      ...move,
      kind: "importing",
      pieces: 0,
      chain: NO_CHAIN,
      versions: [],
    });
    // The second time is a restart of the import.
    write(destination, coming, undefined);
    write(destination, coming, undefined);
    if (end !== "aborts")
      write(source, source.moves.with({ ...move, kind: "frozen" }), source.copies[slot]);
    const copy = source.copies[slot];
    const keep = (set: typeof source) => write(set, set.moves.without(move.id), copy);
    const drop = (set: typeof source) => write(set, set.moves.withLeft(move.id), undefined);
    if (end === "thaws") keep(source);
    if (end === "thaws" || end === "aborts") {
      drop(destination);
      return;
    }
    this.#owners[slot] = to;
    this.pass(1);
    if (end === "removes first") drop(source);
    keep(destination);
    if (end === "opens first") drop(source);
  }

  /** The archive of a set's frames [first, last]. */
  span(number: number, first = 0, last = this.now - 1, flushes: readonly number[] = []): SetSpan {
    const { frames, skewMs } = this.sets[number]!;
    const timed = (index: number) => ({ index, clockMs: index * TICK_MS + skewMs });
    const steps = frames.map(({ moves }, index) => ({ ...timed(index), moves }));
    return {
      set: `${number}`,
      fromMs: timed(first).clockMs,
      untilMs: timed(last).clockMs,
      start: { index: first, ...frames[first]! },
      steps: steps.slice(first + 1, last + 1),
      flushes: flushes.map(timed),
    };
  }

  /** Returns what is wrong with a cut: each slot has one owner, with a whole copy that has every write within any cut. */
  faultsOf({ sets, atMs }: ClusterCut): string[] {
    const ends = sets.map(({ span, before, timeMs, slots }) => {
      const { frames, skewMs } = this.sets[Number(span.set)]!;
      const index =
        before === undefined ? Math.floor((timeMs - skewMs) / TICK_MS) : before.index - 1;
      return { slots, frame: index >= span.start.index ? frames[index] : undefined };
    });
    return MOVING.flatMap((slot) => {
      const copies = ends
        .filter(({ slots }) => hasSlot(slots, slot))
        .map(({ frame }) => frame?.copies[slot]);
      const newest = Math.max(...ends.map(({ frame }) => frame?.answered[slot] ?? 0));
      const isRight = copies.length === 1 && (copies[0] ?? -1) >= newest;
      return isRight
        ? []
        : [`at ${atMs} slot ${slot} has the copies [${copies}], and was written at ${newest}`];
    });
  }
}

function ownersOf(
  cut: ReturnType<ClusterSpans<SetSpan>["at"]> | undefined,
): Record<string, readonly SlotRange[]> {
  if (cut === undefined || !isCut(cut)) throw new Error(`no cut: ${JSON.stringify(cut)}`);
  return Object.fromEntries(cut.sets.map(({ span, slots }) => [span.set, slots]));
}

function randomWorld(random: SimRandom): World {
  const world = new World([0, 1, 2].map(() => random.between(-9, 9) * TICK_MS));
  world.pass(20);
  for (let left = 5; left > 0; left--) {
    const slot = random.pick([0, 0, 1]);
    const end = random.pick([
      "opens first",
      "removes first",
      "opens first",
      "aborts",
      "thaws",
    ] as const);
    world.move(slot, (world.ownerOf(slot) + random.between(1, 2)) % 3, end);
  }
  world.pass(20);
  return world;
}

describe("ClusterSpans.at", () => {
  test.each(["opens first", "removes first", "aborts", "thaws"] as const)(
    "gives each slot one whole copy at every moment of a move that %s, with clocks skewed both ways",
    (end) => {
      for (const skewMs of [-900, -200, 0, 200, 900]) {
        const world = new World([0, skewMs]);
        world.move(1, 1, "opens first");
        world.pass(20);
        world.move(0, 1, end);
        world.pass(20);
        const spans = new ClusterSpans([world.span(0), world.span(1)]);
        for (let tick = 18; tick < world.now - 10; tick++) {
          const cut = spans.at(tick * TICK_MS) as ClusterCut;
          expect(world.faultsOf(cut)).toEqual([]);
          expect(cut.atMs - cut.reachedMs).toBeLessThanOrEqual(Math.abs(skewMs) + TICK_MS);
        }
      }
    },
  );

  test(`finds a cut at every moment of slots that move on and back (seed ${SEED})`, () => {
    const random = new SimRandom(SEED);
    for (let left = 6; left > 0; left--) {
      const world = randomWorld(random);
      const spans = new ClusterSpans([0, 1, 2].map((number) => world.span(number)));
      for (let tick = 10; tick < world.now - 10; tick++)
        expect(world.faultsOf(spans.at(tick * TICK_MS) as ClusterCut)).toEqual([]);
    }
  });

  test(`makes no wrong cut of archives that begin and end within moves (seed ${SEED})`, () => {
    const random = new SimRandom(SEED);
    let cutCount = 0;
    for (let left = 30; left > 0; left--) {
      const world = randomWorld(random);
      const spanOf = (number: number) =>
        world.span(number, random.between(10, 35), random.between(36, world.now - 10));
      const spans = new ClusterSpans([0, 1, 2].map(spanOf));
      for (let tick = 20; tick < world.now - 20; tick += 2) {
        const cut = spans.at(tick * TICK_MS);
        if (!isCut(cut)) continue;
        cutCount++;
        expect(world.faultsOf(cut)).toEqual([]);
      }
    }
    expect(cutCount).toBeGreaterThan(30);
  });

  test("takes an open back whose freeze is not archived yet", () => {
    const world = new World([1000, 0]);
    world.pass(20);
    world.move(0, 1, "opens first");
    world.pass(20);
    const cut = new ClusterSpans([world.span(0, 0, 20), world.span(1)]).at(3000);
    expect(ownersOf(cut)).toEqual({ 0: [{ start: 0, end: SLOT_COUNT - 1 }] });
  });

  test("fails in a gap of a set with slots, and the nearest moments are its edges", () => {
    const world = new World([0, 0]);
    world.move(0, 1, "opens first");
    world.pass(50);
    const spans = new ClusterSpans([world.span(0), world.span(1, 0, 20), world.span(1, 40)]);
    expect(spans.at(3000)).toEqual({ atMs: 3000, problem: "no owner", slots: only(0) });
    expect([spans.newest(3000)?.atMs, spans.nextMs(3000)]).toEqual([2000, 4000]);
  });

  test("fails long after slots have gone to a set that has no archive", () => {
    const world = new World([0, 0]);
    world.move(0, 1, "removes first");
    world.pass(200);
    const spans = new ClusterSpans([world.span(0)]);
    expect(spans.at(20_000)).toMatchObject({ problem: "no owner", slots: only(0) });
    expect(spans.newest()).toMatchObject({
      sets: [{ slots: [{ start: 0, end: SLOT_COUNT - 1 }] }],
    });
    expect(spans.newest()?.reachedMs).toBeWithin(499, 501);
  });
});

describe("ClusterSpans.newest", () => {
  test("is the earliest end of the sets with slots, whatever sets were retired or are new", () => {
    const world = new World([0, 0, 0, 0]);
    world.move(0, 1, "opens first");
    world.move(0, 2, "opens first");
    world.pass(50);
    const all = [
      world.span(0, 0, 60),
      world.span(1, 0, 13),
      world.span(2, 20, 50),
      world.span(3, 30, 35),
    ];
    const cut = new ClusterSpans(all).newest();
    expect([cut?.reachedMs, Object.keys(ownersOf(cut))]).toEqual([5000, ["0", "2"]]);
  });
});

describe("ClusterSpans.ends", () => {
  test(`gives each slot one whole copy, wherever the archives end (seed ${SEED})`, () => {
    const random = new SimRandom(SEED);
    let furtherCount = 0;
    for (let left = 100; left > 0; left--) {
      const world = randomWorld(random);
      const spanOf = (number: number) =>
        world.span(number, random.between(0, 30), random.between(31, world.now - 1));
      const spans = new ClusterSpans([0, 1, 2].map(spanOf));
      const cut = spans.ends(spans.newest());
      if (cut === undefined) continue;
      expect(world.faultsOf(cut)).toEqual([]);
      if (cut.sets.some(({ timeMs }) => timeMs > cut.reachedMs)) furtherCount++;
    }
    expect(furtherCount).toBeGreaterThan(30);
  });

  test("takes a set back to before a move that its stalled source has not archived", () => {
    const world = new World([0, 0]);
    world.move(1, 1, "opens first");
    world.pass(20);
    const stalled = world.span(0);
    world.move(0, 1, "opens first");
    world.pass(500);
    const spans = new ClusterSpans([stalled, world.span(1)]);
    const cut = spans.ends(spans.newest())!;
    expect([world.faultsOf(cut), ownersOf(cut)[1]]).toEqual([[], only(1)]);
  });
});

describe("ClusterSpans.beforeFlush", () => {
  function endsBefore(...flushes: number[][]): (number | undefined)[] {
    const world = new World([0, -3000, 0]);
    world.move(0, 1, "opens first");
    world.move(1, 2, "opens first");
    world.pass(600);
    const cut = new ClusterSpans(
      flushes.map((each, number) => world.span(number, 0, undefined, each)),
    ).beforeFlush() as ClusterCut;
    return cut.sets
      .toSorted((a, b) => a.span.set.localeCompare(b.span.set))
      .map(({ before }) => before?.index);
  }

  test("cuts each set before its own part of the last flush", () => {
    expect(endsBefore([100, 500], [100, 501], [101, 502])).toEqual([500, 501, 502]);
  });

  test("undoes only the last of several flushes of a set", () => {
    expect(endsBefore([400, 500, 501, 503], [500, 502, 503], [501, 502, 504])).toEqual([
      503, 503, 504,
    ]);
  });

  test("cuts a set that the flush has not reached by its time, and not before an older flush", () => {
    expect(endsBefore([100, 500], [100, 500], [100])).toEqual([500, 500, undefined]);
  });
});
