/**
 * Chooses where the log of each replica set ends, so that each slot has one owner. Pure.
 *
 * Each set has its own clock, so cuts by time may split a move: A still serves a slot that B has opened, or A has removed a slot that
 * B has not opened yet. The steps of a move are in both logs (store/slots/slot-data.ts). Cuts go backwards only, until two rules hold:
 *
 *   1. If the destination's open is within its cut, the source's freeze is within the source's.
 *   2. If the source's removal is within its cut, the destination's open is within the destination's.
 *
 * Then a slot belongs to the destination exactly if its open is within the cut.
 *
 * The other side's step may be unknown: older than its first base, not archived yet, or in a set without a span at that time. An old
 * step does no harm. The others show as a slot with two owners or none, and the known step is taken back if it is recent.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import {
  addSlots,
  hasSlot,
  rangesWhere,
  removeSlots,
  type SlotRange,
} from "../../base/slots/slot-ranges.ts";
import type { MoveState } from "../../store/slots/frame-steps.ts";

/** A cut goes back by at most this much for a step whose other side is unknown. More would hide a gap. */
const UNMATCHED_MS_MAX = 10_000;
/** The flushes of one command are this close by the sets' clocks: a set may wait 10 s for a move. */
const FLUSH_SPREAD_MS = 30_000;

export interface TimedFrame {
  readonly index: number;
  readonly clockMs: number;
}

/** An unbroken time in which one set can be restored. */
export interface SetSpan {
  readonly set: string;
  readonly fromMs: number;
  readonly untilMs: number;
  /** The first frame at which a restore may end, with the set's slots by its document and the moves of its log there. */
  readonly start: {
    readonly index: number;
    readonly owned: readonly SlotRange[];
    readonly moves: readonly MoveState[];
  };
  /** In the order of the log. */
  readonly steps: readonly (TimedFrame & { readonly moves: readonly MoveState[] })[];
  readonly flushes: readonly TimedFrame[];
}

export interface SetCut<Span extends SetSpan = SetSpan> {
  readonly span: Span;
  /** The cut ends before this frame. Undefined: it has all frames up to the cluster's moment. */
  readonly before: TimedFrame | undefined;
  /** The set's own moment: the clock of `before`, or the cluster's moment, or the end of the span. */
  readonly timeMs: number;
  readonly slots: readonly SlotRange[];
}

export interface ClusterCut<Span extends SetSpan = SetSpan> {
  /** Infinity if each set is taken to its own end. */
  readonly atMs: number;
  /** The earliest moment at which a set with slots is cut. */
  readonly reachedMs: number;
  /** The sets that own slots, by their first slot. */
  readonly sets: readonly SetCut<Span>[];
}

/** No cut gives each slot one owner. */
export interface NoCut {
  readonly atMs: number;
  readonly problem: "no owner" | "two owners";
  readonly slots: readonly SlotRange[];
}

interface Step extends TimedFrame {
  readonly kind: "freeze" | "thaw" | "remove" | "begin" | "open" | "abort";
  readonly id: string;
  readonly slots: readonly SlotRange[];
  readonly span: SetSpan;
}

/** A frozen slot has its freeze. Undefined: the set does not have the keys of the slot. */
type SlotState = Step | "served" | undefined;

export function isCut<Span extends SetSpan>(
  result: ClusterCut<Span> | NoCut,
): result is ClusterCut<Span> {
  return "sets" in result;
}

/** Returns the flushes that the last FLUSHALL or FLUSHDB has caused, one for each set that it has reached. */
export function lastFlushParts<Flush extends TimedFrame & { readonly set: string }>(
  flushes: readonly Flush[],
): Flush[] {
  const all = flushes.toSorted((a, b) => b.clockMs - a.clockMs || b.index - a.index);
  const recent = all.filter(({ clockMs }) => clockMs >= all[0]!.clockMs - FLUSH_SPREAD_MS);
  return [...Map.groupBy(recent, ({ set }) => set).values()].map((own) => own[0]!);
}

/** Turns the states of a span's moves into steps. Moves that run at its start have their first step there. */
function stepsOf(span: SetSpan): Step[] {
  const { start, fromMs } = span;
  const steps: Step[] = [];
  const first = { index: start.index, clockMs: fromMs, moves: start.moves };
  let before: readonly MoveState[] = [];
  for (const { index, clockMs, moves } of [
    first,
    ...span.steps.filter((step) => step.index >= start.index),
  ]) {
    const add = (kind: Step["kind"], { id, slots }: MoveState) =>
      steps.push({ kind, id, slots, index, clockMs, span });
    const isGone = (slot: number) =>
      moves.some(({ kind, slots }) => kind !== "frozen" && hasSlot(slots, slot));
    for (const move of runningOnlyIn(before, moves)) {
      const removes = isGone(move.slots[0]!.start);
      if (move.kind === "frozen") add(removes ? "remove" : "thaw", move);
      else add(removes ? "abort" : "open", move);
    }
    for (const move of runningOnlyIn(moves, before))
      add(move.kind === "frozen" ? "freeze" : "begin", move);
    before = moves;
  }
  return steps;
}

function runningOnlyIn(moves: readonly MoveState[], others: readonly MoveState[]): MoveState[] {
  return moves.filter(
    ({ kind, id }) => kind !== "left" && !others.some((other) => other.id === id),
  );
}

/** The slots whose keys the set has at the start of the span. Its document may have seen a decision that its log has not. */
function slotsAtStart({ start: { owned, moves } }: SetSpan): SlotRange[] {
  const slotsIn = (isFrozen: boolean) =>
    moves.flatMap(({ kind, slots }) => ((kind === "frozen") === isFrozen ? slots : []));
  return removeSlots(addSlots(owned, slotsIn(true)), slotsIn(false));
}

/** All spans of all sets of one cluster, each set's in the order of its lines. */
export class ClusterSpans<Span extends SetSpan> {
  readonly #steps: ReadonlyMap<Span, readonly Step[]>;

  constructor(spans: readonly Span[]) {
    this.#steps = new Map(spans.map((span) => [span, stepsOf(span)]));
  }

  get all(): Span[] {
    return [...this.#steps.keys()];
  }

  at(atMs: number): ClusterCut<Span> | NoCut {
    return new Cutting(this.#steps, this.#spansAt(atMs), atMs).run();
  }

  /** Returns the cut that reaches furthest, up to `limitMs`; undefined if there is none. */
  newest(limitMs = Number.POSITIVE_INFINITY): ClusterCut<Span> | undefined {
    let best: ClusterCut<Span> | undefined;
    const moments = this.#moments((span) => [span.fromMs - 1, span.untilMs], -1).filter(
      (ms) => ms <= limitMs,
    );
    for (const atMs of moments.reverse()) {
      if (best !== undefined && best.reachedMs >= atMs) break;
      const cut = this.at(atMs);
      if (isCut(cut) && cut.reachedMs > (best?.reachedMs ?? Number.NEGATIVE_INFINITY)) best = cut;
    }
    return best;
  }

  /**
   * Takes each set to its last frame, whatever its clock says, unless a move forbids it. `shared` is the result of newest(): a set
   * that ends before it has been retired. Returns undefined if there is no such cut, or if it reaches less far than `shared`.
   */
  ends(shared: ClusterCut<Span> | undefined): ClusterCut<Span> | undefined {
    const { atMs, reachedMs } = shared ?? { atMs: -Infinity, reachedMs: -Infinity };
    const running = this.all.filter(({ untilMs }) => untilMs >= atMs).map(({ set }) => set);
    const last = new Map(this.all.map((span) => [span.set, span]));
    const spans = [...new Set(running)].map((set) => last.get(set)!);
    const cut = new Cutting(this.#steps, spans, Infinity).run();
    return isCut(cut) && cut.reachedMs >= reachedMs ? cut : undefined;
  }

  /** Returns the first moment after `afterMs` that has a cut; undefined if there is none. */
  nextMs(afterMs: number): number | undefined {
    return this.#moments((span) => [span.fromMs], 0).find(
      (ms) => ms > afterMs && isCut(this.at(ms)),
    );
  }

  /** Cuts each set before its part of the last FLUSHALL or FLUSHDB. Returns undefined if there was none. */
  beforeFlush(): ClusterCut<Span> | NoCut | undefined {
    const firsts = lastFlushParts(
      this.all.flatMap((span) => span.flushes.map((flush) => ({ ...flush, span, set: span.set }))),
    );
    if (firsts.length === 0) return undefined;
    const atMs = Math.min(...firsts.map(({ clockMs }) => clockMs));
    const others = this.#spansAt(atMs).filter(
      ({ set }) => !firsts.some((part) => part.set === set),
    );
    const cutting = new Cutting(this.#steps, [...firsts.map(({ span }) => span), ...others], atMs);
    for (const flush of firsts) cutting.endBefore(flush);
    return cutting.run();
  }

  /**
   * Returns by set the time up to which cuts between two moments need its span. That is later than `untilMs` if its clock is ahead,
   * and it has the other side of a move of that time.
   */
  neededUntil(fromMs: number, untilMs: number): Map<string, number> {
    const needed = new Map<string, number>();
    for (const steps of Map.groupBy([...this.#steps.values()].flat(), ({ id }) => id).values()) {
      const times = steps.map(({ clockMs }) => clockMs);
      if (Math.max(...times) < fromMs || Math.min(...times) > untilMs) continue;
      for (const { span, clockMs } of steps)
        needed.set(span.set, Math.max(needed.get(span.set) ?? untilMs, clockMs));
    }
    return needed;
  }

  /** Takes the later one of two spans of a set. */
  #spansAt(atMs: number): Span[] {
    const covering = this.all.filter(({ fromMs, untilMs }) => fromMs <= atMs && atMs <= untilMs);
    return [...new Map(covering.map((span) => [span.set, span])).values()];
  }

  /** Returns, ascending, the moments at which cuts may begin or end to exist: edges of each span, and each step plus `offsetMs`. */
  #moments(edgesOf: (span: Span) => number[], offsetMs: number): number[] {
    const moments = [...this.#steps].flatMap(([span, steps]) => [
      ...edgesOf(span),
      ...steps.map(({ clockMs }) => clockMs + offsetMs),
    ]);
    return [...new Set(moments)].sort((a, b) => a - b);
  }
}

/** One search for a cut. */
class Cutting<Span extends SetSpan> {
  readonly #all: ReadonlyMap<SetSpan, readonly Step[]>;
  readonly #spans: readonly Span[];
  readonly #atMs: number;
  /** The steps of `#spans`, in the order of each log, and by kind and id. */
  readonly #steps: readonly Step[];
  readonly #named: ReadonlyMap<string, Step>;
  readonly #before = new Map<SetSpan, TimedFrame>();

  constructor(all: ReadonlyMap<SetSpan, readonly Step[]>, spans: readonly Span[], atMs: number) {
    this.#all = all;
    this.#spans = spans;
    this.#atMs = atMs;
    this.#steps = spans.flatMap((span) => all.get(span)!);
    this.#named = new Map(this.#steps.map((step) => [`${step.kind} ${step.id}`, step]));
  }

  endBefore({ span, index, clockMs }: TimedFrame & { readonly span: SetSpan }): void {
    this.#before.set(span, { index, clockMs });
  }

  run(): ClusterCut<Span> | NoCut {
    for (;;) {
      const early = this.#steps.find((step) => this.#isWithin(step) && this.#breaksRule(step));
      if (early !== undefined) {
        this.endBefore(early);
        continue;
      }
      const owners = this.#owners();
      const slot = owners.findIndex((spans) => spans.length !== 1);
      if (slot < 0) return this.#cut(owners);
      const isOrphan = owners[slot]!.length === 0;
      const unmatched = isOrphan
        ? this.#unmatchedRemovals(slot)
        : owners[slot]!.flatMap((span) => this.#unmatchedOpen(span, slot) ?? []);
      const last = unmatched.sort((a, b) => a.clockMs - b.clockMs).at(-1);
      // The ends of the sets are no moment, so there is no gap to hide.
      const earliestMs = this.#atMs === Infinity ? 0 : this.#atMs - UNMATCHED_MS_MAX;
      if (last === undefined || last.clockMs < earliestMs) {
        const slots = rangesWhere((each) =>
          isOrphan ? owners[each]!.length === 0 : owners[each]!.length > 1,
        );
        return { atMs: this.#atMs, problem: isOrphan ? "no owner" : "two owners", slots };
      }
      this.endBefore(last);
    }
  }

  /** False for a span whose cut has gone back beyond its start: it can give nothing. */
  #hasCut(span: SetSpan): boolean {
    return (this.#before.get(span)?.index ?? Number.POSITIVE_INFINITY) > span.start.index;
  }

  #isWithin(step: Step | undefined): boolean {
    if (step === undefined || !this.#hasCut(step.span)) return false;
    const before = this.#before.get(step.span);
    return before === undefined ? step.clockMs <= this.#atMs : step.index < before.index;
  }

  #find(kind: Step["kind"], id: string): Step | undefined {
    return this.#named.get(`${kind} ${id}`);
  }

  #breaksRule({ kind, id }: Step): boolean {
    if (kind === "open")
      return this.#find("freeze", id) !== undefined && !this.#isWithin(this.#find("freeze", id));
    return (
      kind === "remove" &&
      this.#find("begin", id) !== undefined &&
      !this.#isWithin(this.#find("open", id))
    );
  }

  /** Returns for each slot the spans that own it at their cuts. The slots of one owner share a list. */
  #owners(): (readonly Span[])[] {
    const owners = new Array<readonly Span[]>(SLOT_COUNT).fill([]);
    const add = (slot: number, spans: readonly Span[]) => {
      owners[slot] = owners[slot]!.length === 0 ? spans : [...owners[slot]!, ...spans];
    };
    const frozen: (readonly [number, Span])[] = [];
    for (const span of this.#spans.filter((each) => this.#hasCut(each))) {
      const held = this.#heldSlots(span);
      const alone = [span];
      for (let slot = 0; slot < SLOT_COUNT; slot++) {
        const state = held[slot];
        if (state === undefined) continue;
        if (state === "served") add(slot, alone);
        else if (this.#find("begin", state.id) === undefined) frozen.push([slot, span]);
        else if (!this.#isWithin(this.#find("open", state.id))) add(slot, alone);
      }
    }
    // The destination is unknown. If another set serves the slot, that has opened it before its first base.
    const unserved = frozen.filter(([slot]) => owners[slot]!.length === 0);
    for (const [slot, span] of unserved) add(slot, [span]);
    return owners;
  }

  /** Returns the state of each slot at the span's cut. */
  #heldSlots(span: SetSpan): SlotState[] {
    const held = new Array<SlotState>(SLOT_COUNT).fill(undefined);
    const mark = (slots: readonly SlotRange[], state: SlotState) => {
      for (const { start, end } of slots) held.fill(state, start, end + 1);
    };
    mark(slotsAtStart(span), "served");
    for (const step of this.#all.get(span)!.filter((each) => this.#isWithin(each))) {
      if (step.kind === "freeze") mark(step.slots, step);
      else if (step.kind === "open" || step.kind === "thaw") mark(step.slots, "served");
      else mark(step.slots, undefined);
    }
    return held;
  }

  /** Returns the removals of the slot whose destination is in no span at all. One in a span of another time is in a gap now. */
  #unmatchedRemovals(slot: number): Step[] {
    const all = [...this.#all.values()].flat();
    return this.#steps.filter(
      (step) =>
        step.kind === "remove" &&
        this.#isWithin(step) &&
        hasSlot(step.slots, slot) &&
        !all.some(({ kind, id }) => kind === "open" && id === step.id),
    );
  }

  /** Follows the slot back from owner to owner. Returns the open whose freeze is unknown; undefined if that leads to a base. */
  #unmatchedOpen(
    span: SetSpan,
    slot: number,
    lastIndex = Number.POSITIVE_INFINITY,
  ): Step | undefined {
    const open = this.#all
      .get(span)!
      .findLast(
        (step) =>
          step.kind === "open" &&
          step.index <= lastIndex &&
          this.#isWithin(step) &&
          hasSlot(step.slots, slot),
      );
    const freeze = open && this.#find("freeze", open.id);
    return freeze === undefined ? open : this.#unmatchedOpen(freeze.span, slot, freeze.index);
  }

  #cut(owners: readonly (readonly Span[])[]): ClusterCut<Span> {
    const sets = [...new Set(owners.map((spans) => spans[0]!))].map((span) => ({
      span,
      before: this.#before.get(span),
      timeMs: this.#before.get(span)?.clockMs ?? Math.min(this.#atMs, span.untilMs),
      slots: rangesWhere((slot) => owners[slot]![0] === span),
    }));
    const reachedMs = Math.min(...sets.map(({ timeMs }) => timeMs));
    return { atMs: this.#atMs, reachedMs, sets };
  }
}
