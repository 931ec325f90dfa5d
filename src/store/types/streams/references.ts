/**
 * The groups' references to the entries of the open stream. A group refers to an entry that is pending in it, and to each one that
 * it has not delivered yet. DELREF removes pending entries with their entry, and ACKED keeps the entries that a group refers to.
 *
 * These functions look at every group, so `stream.group` shows another one afterwards.
 *
 * Hot: only AckedRuns allocates.
 */
import { GREATEST_ID, StreamId } from "./keys.ts";
import type { Stream } from "./stream.ts";

const first = new StreamId();
const last = new StreamId();

export const isReferenced = ({ group }: Stream, id: StreamId): boolean => {
  for (let isThere = group.first(); isThere; isThere = group.next())
    if (id.compare(group.lastId) > 0 || group.pending.find(id)) return true;
  return false;
};

/** Acknowledges `id` in all groups. Returns true if one had it. */
export const dropReferences = ({ group }: Stream, id: StreamId): boolean => {
  let hasDropped = false;
  for (let isThere = group.first(); isThere; isThere = group.next()) {
    if (!group.pending.find(id)) continue;
    group.acknowledge();
    group.save();
    hasDropped = true;
  }
  return hasDropped;
};

/** Acknowledges the oldest `count` entries in all groups. Pending entries whose entry is already gone stay, as in Redis. */
export const dropOldestReferences = ({ group, entries, root }: Stream, count: number): void => {
  const { pending } = group;
  entries.goTo(count - 1);
  last.set(entries.id);
  for (let hasGroup = group.first(); hasGroup; hasGroup = group.next()) {
    const { pendingCount } = group;
    let isThere = pending.seek(root.firstId);
    for (; isThere && pending.id.compare(last) <= 0; isThere = pending.next())
      if (entries.find(pending.id)) group.acknowledge();
    if (group.pendingCount < pendingCount) group.save();
  }
};

/**
 * Finds the oldest entries that no group refers to, as runs of neighbours. A step passes one pending entry or one run, however long.
 * The stream may only grow at its end meanwhile.
 */
export class AckedRuns {
  readonly #runs: { readonly rank: number; readonly count: number }[] = [];
  /** The next entry to look at. */
  #rank = 0;
  /** Number of entries in all runs. */
  count = 0;

  /**
   * Looks for up to `countMax` entries in all, below `endRank`. Returns false, and changes nothing, if there are no more.
   * May be called again after an interrupt.
   */
  step({ entries, group }: Stream, countMax: number, endRank: number): boolean {
    const rank = this.#rank;
    if (this.count >= countMax || rank >= Math.min(endRank, entries.count)) return false;
    entries.goTo(rank);
    first.set(entries.id);
    last.set(GREATEST_ID);
    let isPending = false;
    for (let isThere = group.first(); isThere; isThere = group.next()) {
      const { pending, lastId } = group;
      if (lastId.compare(first) < 0) return false;
      if (lastId.compare(last) < 0) last.set(lastId);
      if (isPending || !pending.seek(first) || pending.id.compare(last) > 0) continue;
      isPending = pending.id.compare(first) === 0;
      last.set(pending.id).step(-1);
    }
    if (isPending) {
      this.#rank++;
      return true;
    }
    entries.seekBack(last);
    const count = Math.min(entries.rank + 1 - rank, endRank - rank, countMax - this.count);
    this.#runs.push({ rank, count });
    this.count += count;
    this.#rank += count;
    return true;
  }

  /** Returns a copy for a unit, which may run again. */
  copy(): AckedRuns {
    const copy = new AckedRuns();
    for (const run of this.#runs) copy.#runs.push(run);
    copy.#rank = this.#rank;
    copy.count = this.count;
    return copy;
  }

  remove({ entries }: Stream): void {
    for (const { rank, count } of this.#runs.toReversed()) entries.trim(count, rank);
  }
}
