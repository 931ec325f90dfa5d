/**
 * Keeps the data within its limit on disk. Tables count, and the unflushed log twice, since its flush writes it once more.
 *
 *   share of the limit
 *   0.86          a round begins: flush, free dead space, delete victims (lsm/worker/victim-job.ts), flush, free their space
 *   0.80          its goal
 *   0.87 … 0.90   writers are slowed, and at last wait; if nothing can be evicted, writes are refused from 0.90 on
 *   the rest      room for the merge that runs
 *
 * Victims go by logged deletions of the writer. A replica only frees their space.
 */

import { sleep } from "../../base/clock.ts";
import type { EvictionPolicy } from "../../base/eviction-policy.ts";
import { releasePages } from "../../base/memory/memory-pages.ts";
import { firstSlotOf, spaceOfSlot } from "../../base/slots/database.ts";
import { type Ranking, rankOf } from "../../lsm/keys/key-rank.ts";
import { positionOf, type RecordView, slotOfPosition } from "../../lsm/keys/order-key.ts";
import { totalBytes } from "../../lsm/manifest/version-edit.ts";
import type { VictimSearch, Victims } from "../../lsm/worker/storage-job.ts";
import { VICTIMS_END } from "../../lsm/worker/victim-job.ts";
import { positionsOf } from "../keyspace/scan.ts";
import { FrequentUses, type KeyUses, RecentUses } from "../records/key-uses.ts";
import type { EvictionSettings } from "../store-options.ts";
import type { StoreParts } from "../store-parts.ts";
import type { KeyRemover } from "./key-remover.ts";

export const DATA_FULL =
  "OOM the data has reached max-data, and maxmemory-policy leaves no key to evict. Delete keys, or change one of the two";

const NEAR = 0.75;
const GOAL = 0.8;
const START = 0.86;
const SLOW = 0.87;
const STOP = 0.9;
/** Dead share of a table at which writing it anew is better than evicting, and that suffices after evicting. */
const DEAD_BEFORE = 0.15;
const DEAD_AFTER = 0.02;
/** Victims are among the lowest 1 / (samples + 1) of the keys, but no fewer than this: freeing a byte rewrites 1 / share. */
const SHARE_MIN = 0.08;
/** Laps of a round that go by a sample. One is the rule. */
const SAMPLED_LAPS_MAX = 3;
/** Parts into which the tables of a large database are cut. Above GRID_BYTES_MAX, merges are small enough without. */
const GRID_PARTS = 16;
const GRID_BYTES_MAX = 32 * 2 ** 30;
/** Each part costs a flush one more sync. */
const PART_BYTES_MIN = 4 * 2 ** 20;
/** While tables are being written, each look at the disk lowers the limit to this share at most. */
const DISK_KEPT = 0.99;
const POLL_MS = 2;

export interface EvictingStore {
  readonly replica: unknown;
  readonly isSuspended: boolean;
  readonly found: RecordView;
  uses: KeyUses | undefined;
  findAny(): boolean;
  evict(): void;
}

export class Eviction {
  readonly #parts: StoreParts;
  readonly #store: EvictingStore;
  readonly #remover: KeyRemover;
  readonly #mayWrite: () => boolean;
  #settings: EvictionSettings | undefined = undefined;
  /** Infinite if there is neither a policy nor `max-data`. */
  limitBytes = Number.POSITIVE_INFINITY;
  /** What the disk had for the data at the last look. */
  #diskBytes = 0;
  #isRunning = false;
  /** The log's next sequence when a round last found nothing to evict; undefined if it found something. */
  #exhaustedAt: number | undefined = undefined;
  /** Set after a round in vain, until the next tick(). */
  #isResting = false;
  /** The position at which the search for victims goes on. */
  #hand = 0;
  #rounds = 0;

  constructor(
    parts: StoreParts,
    store: EvictingStore,
    remover: KeyRemover,
    mayWrite: () => boolean,
  ) {
    this.#parts = parts;
    this.#store = store;
    this.#remover = remover;
    this.#mayWrite = mayWrite;
  }

  /** Bytes of the tables and of the log that is not in them. */
  get dataBytes(): number {
    return this.#parts.lsm.bytes + this.#parts.segments.unflushedBytes;
  }

  /** Bytes by which the data may grow before evictions start. */
  get calmBytes(): number {
    return this.limitBytes * START - this.dataBytes;
  }

  /** Bytes of tables at which writes are refused if no key can be evicted. */
  get fullBytes(): number {
    return this.limitBytes * STOP;
  }

  /** Whether writes need not be refused for lack of space, since keys will go. */
  get canEvict(): boolean {
    return this.#hasPolicy && this.#exhaustedAt === undefined;
  }

  get isFull(): boolean {
    return !this.canEvict && this.#store.replica === undefined && this.#load >= STOP;
  }

  /** From 0 to 1: how much writers have to be slowed. */
  get pressure(): number {
    return this.canEvict ? Math.max(0, Math.min(1, (this.#load - SLOW) / (STOP - SLOW))) : 0;
  }

  /** Whether the limit leaves no room for a merge of everything. */
  get isNearLimit(): boolean {
    return this.#load >= NEAR;
  }

  get isDue(): boolean {
    if (this.#isRunning || this.#isResting || this.#load < START) return false;
    return !this.#store.isSuspended && this.#exhaustedAt !== this.#parts.log.nextSequence;
  }

  get #hasPolicy(): boolean {
    if (this.#parts.feedSources.areSome) return false;
    return this.#settings !== undefined && this.#settings.policy !== "noeviction";
  }

  get #load(): number {
    if (this.limitBytes === Number.POSITIVE_INFINITY) return 0;
    return (this.#parts.lsm.bytes + 2 * this.#parts.segments.unflushedBytes) / this.limitBytes;
  }

  get #second(): number {
    return Math.floor(this.#parts.options.clock.monotonicMs() / 1000);
  }

  /** Takes the current settings. `roomBytes` is the free space of the disk beyond `min-free-disk`. */
  configure(roomBytes: number): void {
    const settings = this.#parts.options.eviction?.();
    if (settings === undefined) return;
    const isNew = settings.policy !== this.#settings?.policy;
    this.#settings = settings;
    // The files of a flush or merge that runs take room for a moment. Keys must not go for that.
    const { lsm, segments } = this.#parts;
    const isWriting = segments.isFlushing || lsm.info.isCompacting;
    // Nor for spill files. They cannot give way, so they count as free only while as much is really free.
    const spilledBytes = Math.min(
      this.#parts.options.spilledBytes?.() ?? 0,
      Math.max(0, roomBytes),
    );
    const diskBytes = Math.max(
      1,
      this.dataBytes + Math.floor((roomBytes + spilledBytes) / (settings.diskSharers ?? 1)),
      isWriting ? this.#diskBytes * DISK_KEPT : 0,
    );
    this.#diskBytes = diskBytes;
    const wanted = settings.limitBytes(diskBytes) || Number.POSITIVE_INFINITY;
    this.limitBytes = this.#hasPolicy ? Math.min(wanted, diskBytes) : wanted;
    if (isNew || this.#load < START) this.#exhaustedAt = undefined;
    this.#store.uses = this.#usesFor(settings);
    this.#parts.lsm.fixedCuts = this.limitBytes < GRID_BYTES_MAX ? this.#grid() : [];
  }

  /** Called once a second. */
  tick(): void {
    this.#isResting = false;
    this.#store.uses?.tick(this.#second);
  }

  #usesFor({
    policy,
    sketchBytes,
    logFactor,
    decayMinutes,
  }: EvictionSettings): KeyUses | undefined {
    let { uses } = this.#store;
    if (uses !== undefined && uses.sketch.cells.length !== sketchBytes) {
      // Shared memory would wait for the collectors of both threads.
      releasePages(uses.sketch.cells);
      uses = undefined;
    }
    if (!this.#hasPolicy) return undefined;
    if (!policy.endsWith("lfu"))
      return Object.assign(
        uses instanceof RecentUses ? uses : new RecentUses(sketchBytes, this.#second),
        { countsReads: !policy.endsWith("lrm") },
      );
    return Object.assign(uses instanceof FrequentUses ? uses : new FrequentUses(sketchBytes), {
      logFactor,
      decayMinutes,
    });
  }

  #grid(): number[] {
    const sized = 2 ** Math.floor(Math.log2(Math.max(1, this.limitBytes / PART_BYTES_MIN)));
    // Fewer parts make larger merges, for which the disk must have room beyond the limit.
    const parts = this.#diskBytes < 2 * this.limitBytes ? GRID_PARTS : Math.min(GRID_PARTS, sized);
    const bySpace = Map.groupBy(this.#parts.lsm.tables, (table) =>
      spaceOfSlot(slotOfPosition(table.minPosition)),
    );
    const large = [...bySpace].filter(
      ([, tables]) => totalBytes(tables) > this.limitBytes / parts / 2,
    );
    return [...new Set([0, ...large.map(([space]) => space)])].flatMap((space) =>
      Array.from(
        { length: parts },
        (_, part) => positionOf(firstSlotOf(space), 0) + (positionsOf(space) / parts) * part,
      ),
    );
  }

  /** Runs one round. REQUIRES: isDue. */
  async run(): Promise<void> {
    this.#isRunning = true;
    try {
      this.#isResting = !(await this.#round());
    } finally {
      this.#isRunning = false;
    }
  }

  /** Returns false if it was in vain. */
  async #round(): Promise<boolean> {
    const { lsm, log } = this.#parts;
    // The caller may be in the middle of a commit.
    await this.#pause();
    const { nextSequence } = log;
    await this.#free(
      this.#hasPolicy && this.#store.replica === undefined ? DEAD_BEFORE : DEAD_AFTER,
    );
    const excess = lsm.bytes - GOAL * this.limitBytes;
    if (excess <= 0 && this.#load < START) return true;
    if (!this.#hasPolicy || !this.#remover.isAllowed()) return false;
    if (excess <= 0) {
      // With no room at all, even the empty log is too much.
      if (log.nextSequence === nextSequence) this.#exhaustedAt = nextSequence;
      return true;
    }
    const { policy } = this.#settings!;
    const hasEvicted = await this.#evict(excess);
    const isExhausted = !hasEvicted && this.#goesOn(policy) && !this.#parts.slotMoves.areSomeMoving;
    this.#exhaustedAt = isExhausted ? nextSequence : undefined;
    await this.#free(DEAD_AFTER);
    return hasEvicted;
  }

  /** Whether an eviction by `policy` goes on. The settings or the node's role may have changed since it began. */
  #goesOn(policy: EvictionPolicy): boolean {
    return (
      policy === this.#settings!.policy &&
      this.#remover.isAllowed() &&
      this.#parts.lsm.bytes > GOAL * this.limitBytes
    );
  }

  /** Flushes all that has been written, and writes tables anew without what that has replaced. */
  async #free(deadShare: number): Promise<void> {
    const { lsm, segments } = this.#parts;
    await this.#flushWritten();
    // A replica cannot end its active segment, but need not wait until a whole group is full.
    if (this.#store.replica !== undefined && !this.#store.isSuspended) await segments.flush();
    const goal = { bytes: GOAL * this.limitBytes, deadShare, jobShareMax: 1 - STOP };
    if (!this.#store.isSuspended) await lsm.reclaim(goal);
  }

  async #flushWritten(): Promise<void> {
    const { log, segments } = this.#parts;
    const end = log.nextSequence;
    // A store that is fed may remove no key, and a flush is its only way to make room.
    while (this.#mayWrite()) {
      const last = segments.unflushed.findLast(
        ({ memory }) => memory.recordCount > 0 && memory.firstSequence < end,
      );
      if (last === undefined) break;
      if (last.phase === "active") segments.flushAll();
      await Promise.all([segments.flush(), this.#pause()]);
    }
  }

  /** Deletes keys of about `bytes`. Returns false if it found none. */
  async #evict(bytes: number): Promise<boolean> {
    const { lsm } = this.#parts;
    const { policy, samples } = this.#settings!;
    const isVolatile = policy.startsWith("volatile");
    if (isVolatile && lsm.tables.every((table) => table.expiringCount === 0)) return false;
    const unranked = policy === "volatile-ttl" ? "expiry" : "chance";
    const by = /-(lru|lfu|lrm)$/.test(policy) ? this.#store.uses!.sketch : unranked;
    const ranking: Ranking = { by, isVolatile, salt: ++this.#rounds };
    const share = Math.max(SHARE_MIN, 1 / (Math.max(1, samples) + 1));
    let evicted = 0;
    let rankPassed: number | undefined;
    // The sample may have misled, or its keys may have been used since. The next lap then takes the ranks that follow.
    for (let lap = 0; lap < SAMPLED_LAPS_MAX; lap++) {
      const search = { ranking, share, rankPassed, rankMax: undefined };
      const done = await this.#lap(policy, { ...search, bytesWanted: bytes - evicted });
      evicted += done.bytes;
      rankPassed = done.rankMax;
      if (evicted >= bytes / 2 || rankPassed === Number.MAX_VALUE) return evicted > 0;
    }
    if (evicted > 0) return true;
    // Keys are used faster than a lap reaches them, so no rank holds.
    const search = { ranking, share, rankMax: Number.MAX_VALUE, bytesWanted: bytes };
    return (await this.#lap(policy, search)).bytes > 0;
  }

  /**
   * Moves the hand on until keys of `bytesWanted` are deleted, at most once around. Returns about how many bytes were deleted, and
   * up to which rank.
   */
  async #lap(
    policy: EvictionPolicy,
    search: Omit<VictimSearch, "from" | "to">,
  ): Promise<{ bytes: number; rankMax: number | undefined }> {
    const store = this.#store;
    const { ranking } = search;
    let { rankMax, bytesWanted } = search;
    let evictedCount = 0;
    const evict = () => {
      // The key may have been used, or have lost its expiry, since the Worker saw it.
      if (!this.#goesOn(policy) || !store.findAny() || rankOf(ranking, store.found) > rankMax!)
        return;
      store.evict();
      evictedCount++;
    };
    for (let left = VICTIMS_END; left > 0 && bytesWanted > 0 && this.#goesOn(policy);) {
      const from = this.#hand;
      const to = Math.min(VICTIMS_END, from + left);
      const victims: Victims = await this.#parts.lsm.sweeps.victims({
        ...search,
        rankMax,
        from,
        to,
        bytesWanted,
      });
      rankMax = victims.rankMax;
      // Otherwise live keys would go for the space of deleted ones.
      if (this.#parts.lsm.hasDeferredDeletions) await this.#flushWritten();
      evictedCount = 0;
      await this.#remover.each(victims.keys, evict);
      // A unit that runs again counts its keys twice.
      if (evictedCount > 0)
        bytesWanted -= victims.bytes * Math.min(1, evictedCount / victims.keys.slots.length);
      left -= victims.next - from;
      this.#hand = victims.next % VICTIMS_END;
    }
    return { bytes: search.bytesWanted - bytesWanted, rankMax };
  }

  #pause(): Promise<void> {
    return sleep(this.#parts.options.clock, POLL_MS);
  }
}
