/**
 * Finds the pending entries that XREADGROUP … CLAIM takes. They are stored by ID and not by time, so a search has to look at each.
 * To stay short, it looks at two windows:
 *
 *     pending entries   [ the lowest IDs ] · · · · [ from the group's cursor on ] · · · ·
 *
 * The first has those that were delivered first. The second goes round the others, from one search to the next. Cursors are only
 * hints, and are not stored.
 *
 * A cursor stays while its window has an idle entry that was delivered before the cursor arrived. So entries that keep becoming
 * idle do not hold it, and a command that runs again finds the same window.
 */
import type { ConsumerGroup } from "./groups.ts";
import { ID_BYTES, LEAST_ID, StreamId } from "./keys.ts";

export const WINDOW_ENTRIES = 4096;
const CURSORS_MAX = 4096;

/** The IDs that one search has found. An object for each would cost more than the search. */
const foundIds = new DataView(new ArrayBuffer(2 * WINDOW_ENTRIES * ID_BYTES));
const takenId = new StreamId();

interface WindowCursor {
  id: StreamId;
  arrivedMs: number;
}

interface EntryClaimer {
  /** Returns a hash that tells the group from all others. */
  name(): bigint;
  /** Returns false if the entry is deleted. */
  take(id: StreamId): boolean;
  hasEnough(): boolean;
}

export class IdleEntries {
  /** By a hash of key, group and idle time; the oldest first. */
  readonly #cursors = new Map<bigint, WindowCursor>();
  /** The time of delivery for each of `foundIds`. */
  #foundMs: number[] = [];
  /** After claim(): the earliest delivery among the entries that are not idle yet; 0 if some were not looked at. */
  earliestMs = 0;

  /** Offers the entries that have been idle for `idleMs`, the earliest first, until the claimer has enough. */
  claim(group: ConsumerGroup, nowMs: number, idleMs: number, claimer: EntryClaimer): void {
    this.#foundMs = [];
    this.earliestMs = Number.POSITIVE_INFINITY;
    const times = this.#foundMs;
    const isLarge = group.pendingCount > 2 * WINDOW_ENTRIES;
    const cursor = isLarge ? this.#cursorOf(claimer, nowMs, idleMs) : undefined;
    let next = this.#search(group, LEAST_ID, nowMs - idleMs);
    const firstCount = times.length;
    if (next !== undefined) {
      if (cursor !== undefined && cursor.id.compare(next) > 0) next = cursor.id;
      next = this.#search(group, next, nowMs - idleMs);
    }
    let secondEarliestMs = Number.POSITIVE_INFINITY;
    for (const at of times.map((_, at) => at).sort((a, b) => times[a]! - times[b]!)) {
      const mayExist =
        claimer.hasEnough() || claimer.take(takenId.readFrom(foundIds, at * ID_BYTES));
      if (mayExist && at >= firstCount) secondEarliestMs = Math.min(secondEarliestMs, times[at]!);
    }
    if (cursor === undefined) return;
    this.earliestMs = 0;
    if (secondEarliestMs < cursor.arrivedMs) return;
    cursor.id = next ?? LEAST_ID;
    cursor.arrivedMs = nowMs;
  }

  /** Idle times share a cursor within a factor of two. A much longer one would move it past entries that are idle for the others. */
  #cursorOf(claimer: EntryClaimer, nowMs: number, idleMs: number): WindowCursor {
    const name = claimer.name() + BigInt(Math.floor(Math.log2(idleMs + 1)));
    const cursor = this.#cursors.get(name) ?? { id: LEAST_ID, arrivedMs: nowMs };
    this.#cursors.delete(name);
    this.#cursors.set(name, cursor);
    if (this.#cursors.size > CURSORS_MAX) this.#cursors.delete(this.#cursors.keys().next().value!);
    return cursor;
  }

  /** Searches one window. Returns the ID after it; undefined at the end. */
  #search({ pending }: ConsumerGroup, from: StreamId, latestMs: number): StreamId | undefined {
    let isThere = pending.seek(from);
    for (let left = WINDOW_ENTRIES; isThere && left > 0; left--) {
      const { id, deliveredMs } = pending;
      if (deliveredMs <= latestMs)
        id.writeTo(foundIds, (this.#foundMs.push(deliveredMs) - 1) * ID_BYTES);
      else this.earliestMs = Math.min(this.earliestMs, deliveredMs);
      isThere = pending.nextUnchanged();
    }
    return isThere ? new StreamId().set(pending.id) : undefined;
  }
}
