/**
 * Keeps track of large values that are being moved: staged before a unit writes them, or copied before it reads them. A
 * write of the key in between breaks the move, and the value is moved again. The jobs of large collections are moves, too.
 * They may hold their keys: a unit that writes one is then interrupted, and waits.
 */
import {
  databaseOfQualified,
  keyOfQualified,
  qualifiedKey,
  SYSTEM_DATABASE,
  slotInSpace,
} from "../base/database.ts";
import { slotOf } from "../base/slot.ts";
import { Postponed, Refusal } from "./interrupt.ts";

/** Attempts at moving a large value that other clients keep changing. */
const ATTEMPTS_MAX = 8;

const CHANGED = new Refusal("TRYAGAIN other clients keep changing this large value");

export interface LargeMove {
  readonly space: number;
  /** Qualified by the space. */
  readonly keys: readonly string[];
  /** The move also has all keys of its space that begin with one of these. */
  readonly prefixes: readonly string[];
  isBroken: boolean;
  /** Undefined unless the move holds its keys. */
  hold: PromiseWithResolvers<void> | undefined;
  /** Called once, when the move has been used or broken. */
  onEnd: (() => void) | undefined;
}

/** The keys of a job beside those that it reads by name. */
export interface FurtherKeys {
  readonly prefixes?: readonly Buffer[] | undefined;
  readonly target?: Buffer | undefined;
  /** By default the space of the other keys. */
  readonly targetSpace?: number | undefined;
}

const NO_MOVES: readonly LargeMove[] = [];

export class LargeMoves {
  /** Moves by key, from their begin until a unit has used them. */
  readonly #moving = new Map<string, Set<LargeMove>>();
  readonly #withPrefixes = new Set<LargeMove>();
  /** Keys that the open unit has written, and moves that it has used. They take effect when the unit ends. */
  readonly #written: string[] = [];
  readonly #used: LargeMove[] = [];
  /** Slots [start, end) whose keys the open unit has deleted. */
  readonly #deletedSlots: [number, number][] = [];

  get areSome(): boolean {
    return this.#moving.size > 0;
  }

  begin(keys: readonly Buffer[], space: number, further: FurtherKeys = {}): LargeMove {
    const names = keys.map((key) => qualifiedKey(space, key.toString("latin1")));
    const { target, targetSpace = space } = further;
    if (target !== undefined) names.push(qualifiedKey(targetSpace, target.toString("latin1")));
    const prefixes = further.prefixes?.map((prefix) => prefix.toString("latin1")) ?? [];
    const move = {
      space,
      keys: names,
      prefixes,
      isBroken: false,
      hold: undefined,
      onEnd: undefined,
    };
    for (const name of names) {
      const moves = this.#moving.get(name) ?? new Set();
      this.#moving.set(name, moves.add(move));
    }
    if (prefixes.length > 0) this.#withPrefixes.add(move);
    return move;
  }

  /** Makes writers of the move's keys wait. If another move holds one of them, ends this one and postpones the unit. */
  hold(move: LargeMove): void {
    const others = move.keys.flatMap((name) => [...this.#movesOf(name)]);
    const held = others.find(({ hold }) => hold !== undefined)?.hold;
    if (held !== undefined) {
      this.end(move);
      throw new Postponed(held.promise);
    }
    move.hold = Promise.withResolvers();
  }

  /** Lets the writers go on. */
  letGo(move: LargeMove): void {
    move.hold?.resolve();
    move.hold = undefined;
  }

  /** The open unit takes the result of the move, which ends with the unit. */
  use(move: LargeMove): void {
    this.#used.push(move);
  }

  #movesOf(name: string): Iterable<LargeMove> {
    const named = this.#moving.get(name) ?? NO_MOVES;
    if (this.#withPrefixes.size === 0) return named;
    const key = keyOfQualified(name);
    const hasKey = ({ space, prefixes }: LargeMove): boolean =>
      space === databaseOfQualified(name) && prefixes.some((prefix) => key.startsWith(prefix));
    return [...named, ...[...this.#withPrefixes].filter(hasKey)];
  }

  /** Ends a move that has been used or is no longer wanted. */
  end(move: LargeMove): void {
    for (const key of move.keys) {
      const moves = this.#moving.get(key);
      if (moves?.delete(move) === true && moves.size === 0) this.#moving.delete(key);
    }
    this.#withPrefixes.delete(move);
    this.letGo(move);
    move.onEnd?.();
    move.onEnd = undefined;
  }

  /** The first result of `attempt` that no write has broken, and that is what the unit wants now. */
  unbroken<T extends { readonly move: LargeMove; onBroken?(): void }>(
    attempt: () => T,
    isWanted: (result: T) => boolean = () => true,
  ): T {
    for (let attempts = 0; attempts < ATTEMPTS_MAX; attempts++) {
      const result = attempt();
      // Each attempt may have left hundreds of megabytes, all in one table.
      if (result.move.isBroken) result.onBroken?.();
      if (!result.move.isBroken && isWanted(result)) {
        this.#used.push(result.move);
        return result;
      }
    }
    throw CHANGED;
  }

  /** A key was written: moves of its value are broken, unless the unit is aborted. Postpones the unit if the key is held. */
  noteWrite(bytes: Uint8Array, start: number, end: number, space: number): void {
    if (!this.areSome) return;
    const name = qualifiedKey(space, Buffer.from(bytes.subarray(start, end)).toString("latin1"));
    for (const move of this.#movesOf(name))
      if (move.hold !== undefined && !this.#used.includes(move))
        throw new Postponed(move.hold.promise);
    this.#written.push(name);
  }

  /** A replica has applied a write of a key: it is there at once. */
  noteApplied(bytes: Uint8Array, start: number, end: number): void {
    if (!this.areSome) return;
    const key = Buffer.from(bytes.subarray(start, end)).toString("latin1");
    // A cluster has these two spaces.
    for (const space of [0, SYSTEM_DATABASE])
      for (const move of this.#moving.get(qualifiedKey(space, key)) ?? []) this.break(move);
  }

  /** The keys of slots [startSlot, endSlot) were deleted: their moves are broken, unless the unit is aborted. */
  noteDeletion(startSlot: number, endSlot: number): void {
    if (this.areSome) this.#deletedSlots.push([startSlot, endSlot]);
  }

  /** Called when the unit has ended: breaks the moves of keys that it wrote, and ends those that it used. */
  endUnit(): void {
    for (const move of this.#used) this.end(move);
    for (const key of this.#written) {
      for (const move of this.#movesOf(key)) this.break(move);
    }
    for (const [startSlot, endSlot] of this.#deletedSlots) this.breakSlots(startSlot, endSlot);
    this.abortUnit();
  }

  abortUnit(): void {
    this.#used.length = 0;
    this.#written.length = 0;
    this.#deletedSlots.length = 0;
  }

  /** Breaks all moves. */
  breakAll(): void {
    for (const moves of this.#moving.values()) for (const move of moves) this.break(move);
  }

  /** Breaks all moves of keys in slots [startSlot, endSlot). */
  breakSlots(startSlot: number, endSlot: number): void {
    for (const [name, moves] of this.#moving) {
      const key = Buffer.from(keyOfQualified(name), "latin1");
      const slot = slotInSpace(databaseOfQualified(name), slotOf(key, 0, key.length));
      if (slot < startSlot || slot >= endSlot) continue;
      for (const move of moves) this.break(move);
    }
  }

  break(move: LargeMove): void {
    move.isBroken = true;
    this.end(move);
  }
}
