/**
 * Finds the pending entries that XREADGROUP … CLAIM takes. They are stored by ID and not by time, so a search has to look at each.
 * To stay short, it looks at two windows:
 *
 *     pending entries   [ the lowest IDs ] · · · · [ from the group's cursor on ] · · · ·
 *
 * The first has those that were delivered first. The second goes round the others, from one search to the next. Cursors are only
 * hints, and are not stored.
 */
import type { ConsumerGroup } from "./groups.ts";
import { ID_BYTES, LEAST_ID, StreamId } from "./keys.ts";

export const WINDOW_ENTRIES = 4096;
const CURSORS_MAX = 4096;

/** The IDs that one search has found. An object for each would cost more than the search. */
const foundIds = new DataView(new ArrayBuffer(2 * WINDOW_ENTRIES * ID_BYTES));
const takenId = new StreamId();

export class IdleEntries {
  /** By a hash of key and group; the oldest first. */
  readonly #cursors = new Map<bigint, StreamId>();
  /** The time of delivery for each of `foundIds`. */
  #foundMs: number[] = [];
  /** After claim(): the earliest delivery among the entries that are not idle yet; 0 if some were not looked at. */
  earliestMs = 0;

  /**
   * Calls `take` with the entries that were delivered at `latestMs` or before, the earliest first, until it returns false.
   * `nameOf` returns a hash that tells the group from all others.
   */
  claim(
    group: ConsumerGroup,
    latestMs: number,
    nameOf: () => bigint,
    take: (id: StreamId) => boolean,
  ): void {
    this.#foundMs = [];
    this.earliestMs = Number.POSITIVE_INFINITY;
    const name = group.pendingCount > 2 * WINDOW_ENTRIES ? nameOf() : undefined;
    const cursor = name === undefined ? undefined : this.#cursors.get(name);
    let next = this.#search(group, LEAST_ID, latestMs);
    if (next !== undefined)
      next = this.#search(
        group,
        cursor !== undefined && cursor.compare(next) > 0 ? cursor : next,
        latestMs,
      );
    const times = this.#foundMs;
    const order = times.map((_, at) => at).sort((a, b) => times[a]! - times[b]!);
    const hasTakenAll = order.every((at) => take(takenId.readFrom(foundIds, at * ID_BYTES)));
    if (name === undefined || !hasTakenAll) return;
    this.earliestMs = 0;
    this.#cursors.delete(name);
    if (next !== undefined) this.#cursors.set(name, next);
    if (this.#cursors.size > CURSORS_MAX) this.#cursors.delete(this.#cursors.keys().next().value!);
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
