/**
 * Guards the keys of a job that takes turns. A write of a key in between breaks the guard, and the job starts again. A guard
 * may hold its keys: a unit that writes one is then interrupted, and waits.
 */

import { counted, countWork } from "../../base/progress.ts";
import {
  databaseOfQualified,
  keyOfQualified,
  qualifiedKey,
  storedSlotOf,
} from "../../base/slots/database.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import { Postponed, type UnitWork } from "./interrupt.ts";

export interface KeyGuard {
  readonly space: number;
  /** Qualified by the space. */
  readonly keys: readonly string[];
  /** The guard also has all keys of its space that begin with one of these. */
  readonly prefixes: readonly string[];
  isBroken: boolean;
  /** Undefined unless the guard holds its keys. */
  hold: (PromiseWithResolvers<void> & { readonly owner: UnitWork }) | undefined;
  /** Called once, when the guard has been used or broken. */
  onEnd: (() => void) | undefined;
}

/** The keys of a job beside those that it reads by name. */
export interface FurtherKeys {
  readonly prefixes?: readonly Buffer[] | undefined;
  readonly target?: Buffer | undefined;
  /** By default the space of the other keys. */
  readonly targetSpace?: number | undefined;
}

const NO_GUARDS: readonly KeyGuard[] = [];

export class KeyGuards {
  /** Guards by key, from their begin until a unit has used them. */
  readonly #byKey = new Map<string, Set<KeyGuard>>();
  readonly #withPrefixes = new Set<KeyGuard>();
  /** Keys that the open unit has written, and guards that it has used. They take effect when the unit ends. */
  #written: string[] = [];
  #used: KeyGuard[] = [];
  /** Slots [start, end) whose keys the open unit has deleted. */
  #deletedSlots: [number, number][] = [];
  readonly #slotHash: SlotHash;

  constructor(slotHash: SlotHash) {
    this.#slotHash = slotHash;
  }

  get areSome(): boolean {
    return this.#byKey.size > 0;
  }

  begin(keys: readonly Buffer[], space: number, further: FurtherKeys = {}): KeyGuard {
    const names = Array.from(counted(keys), (key) => qualifiedKey(space, key.toString("latin1")));
    const { target, targetSpace = space } = further;
    if (target !== undefined) names.push(qualifiedKey(targetSpace, target.toString("latin1")));
    const prefixes = further.prefixes?.map((prefix) => prefix.toString("latin1")) ?? [];
    const guard = {
      space,
      keys: names,
      prefixes,
      isBroken: false,
      hold: undefined,
      onEnd: undefined,
    };
    for (const name of names) {
      countWork(1);
      const guards = this.#byKey.get(name) ?? new Set();
      this.#byKey.set(name, guards.add(guard));
    }
    if (prefixes.length > 0) this.#withPrefixes.add(guard);
    return guard;
  }

  /** Makes other units than `owner` wait with writes of the guard's keys. If one of those holds one of them, ends this one and postpones the unit. */
  hold(guard: KeyGuard, owner: UnitWork): void {
    const others = guard.keys.flatMap((name) => [...this.#guardsOf(name)]);
    const held = others.find(({ hold }) => hold !== undefined && hold.owner !== owner)?.hold;
    if (held !== undefined) {
      this.end(guard);
      throw new Postponed(held.promise);
    }
    guard.hold = { ...Promise.withResolvers<void>(), owner };
  }

  /** Lets the writers go on. */
  letGo(guard: KeyGuard): void {
    guard.hold?.resolve();
    guard.hold = undefined;
  }

  /** The open unit takes the result of the guard, which ends with the unit. */
  use(guard: KeyGuard): void {
    this.#used.push(guard);
  }

  #guardsOf(name: string): Iterable<KeyGuard> {
    countWork(1);
    const named = this.#byKey.get(name) ?? NO_GUARDS;
    if (this.#withPrefixes.size === 0) return named;
    const key = keyOfQualified(name);
    const hasKey = ({ space, prefixes }: KeyGuard): boolean =>
      space === databaseOfQualified(name) && prefixes.some((prefix) => key.startsWith(prefix));
    return [...named, ...[...this.#withPrefixes].filter(hasKey)];
  }

  /** Ends a guard that has been used or is no longer wanted. */
  end(guard: KeyGuard): void {
    for (const key of guard.keys) {
      countWork(1);
      const guards = this.#byKey.get(key);
      if (guards?.delete(guard) === true && guards.size === 0) this.#byKey.delete(key);
    }
    this.#withPrefixes.delete(guard);
    this.letGo(guard);
    guard.onEnd?.();
    guard.onEnd = undefined;
  }

  /** A key was written: guards of its value are broken, unless the unit is aborted. Postpones the unit if the key is held. */
  noteWrite(bytes: Uint8Array, start: number, end: number, space: number, work: UnitWork): void {
    if (!this.areSome) return;
    const name = qualifiedKey(space, Buffer.from(bytes.subarray(start, end)).toString("latin1"));
    for (const guard of this.#guardsOf(name))
      if (guard.hold !== undefined && guard.hold.owner !== work)
        throw new Postponed(guard.hold.promise);
    this.#written.push(name);
  }

  /** A replica has applied a write of a key: it is there at once. */
  noteApplied(bytes: Uint8Array, start: number, end: number, space: number): void {
    if (!this.areSome) return;
    const name = qualifiedKey(space, Buffer.from(bytes.subarray(start, end)).toString("latin1"));
    for (const guard of this.#guardsOf(name)) this.break(guard);
  }

  /** The keys of slots [startSlot, endSlot) were deleted: their guards are broken, unless the unit is aborted. */
  noteDeletion(startSlot: number, endSlot: number): void {
    if (this.areSome) this.#deletedSlots.push([startSlot, endSlot]);
  }

  /** Called when the unit has ended: breaks the guards of keys that it wrote, and ends those that it used. */
  endUnit(): void {
    for (const guard of this.#used) this.end(guard);
    for (const key of this.#written) {
      for (const guard of this.#guardsOf(key)) this.break(guard);
    }
    for (const [startSlot, endSlot] of this.#deletedSlots) this.breakSlots(startSlot, endSlot);
    this.abortUnit();
  }

  abortUnit(): void {
    this.#used.length = 0;
    this.#written.length = 0;
    this.#deletedSlots.length = 0;
  }

  /** Hides a held unit from the units that run between its slices. Returns what brings it back. */
  setAside(): () => void {
    const unit = [this.#written, this.#used, this.#deletedSlots] as const;
    [this.#written, this.#used, this.#deletedSlots] = [[], [], []];
    return () => {
      [this.#written, this.#used, this.#deletedSlots] = unit;
    };
  }

  /** Breaks all guards. */
  breakAll(): void {
    for (const guards of this.#byKey.values()) for (const guard of guards) this.break(guard);
  }

  /** Breaks all guards of keys in slots [startSlot, endSlot). */
  breakSlots(startSlot: number, endSlot: number): void {
    for (const [name, guards] of this.#byKey) {
      const key = Buffer.from(keyOfQualified(name), "latin1");
      const slot = storedSlotOf(databaseOfQualified(name), key, 0, key.length, this.#slotHash);
      if (slot < startSlot || slot >= endSlot) continue;
      for (const guard of guards) this.break(guard);
    }
  }

  break(guard: KeyGuard): void {
    guard.isBroken = true;
    this.end(guard);
  }
}
