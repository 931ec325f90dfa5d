/**
 * The writer's work on indexes between commands, in short units. All its state is in the index, so the next writer continues it.
 *
 *   - releases dead documents
 *   - marks expired documents as dead: a merge may drop their keys without a write
 *   - settles the documents of emptied slots, and those that have come unread with a slot
 *   - settles the keys that are older than the index or one of its fields: the backfill
 *   - keeps the lists of vectors in shape
 */

import { WorkGroup } from "../../base/scheduler.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { SLOT_POSITIONS } from "../../lsm/keys/order-key.ts";
import type { Keyspace } from "../../store/keyspace/keyspace.ts";
import type { SlotMoves } from "../../store/log/slot-moves.ts";
import { FILLED } from "../../store/types/trees/index-root.ts";
import type { Boundary } from "../../store/units/boundary.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import { coversKey } from "./catalog.ts";
import type { IndexTable } from "./index-table.ts";
import { nameInSlot } from "./index-trees.ts";
import { type ReadArrivals, type SearchIndex, SWEEP_SHARE } from "./search-index.ts";
import { EMPTIED, exactRange, numberRange, TermKind } from "./terms.ts";

/** A unit ends with its quota, or after so many steps. */
const UNIT_STEPS = 256;

const SCANNED_KEYS = 64;

interface SweptStore {
  database: number;
  readonly nowMs: number;
  readonly keepsExpired: boolean;
  readonly unitBytes: number;
  readonly log: { readonly unitBytesMax: number };
  readonly keyspace: Keyspace;
  readonly boundary: Boundary;
  readonly slots: { readonly moves: SlotMoves };
  readonly housekeeping: {
    readonly mayWrite: boolean;
    readonly refusal: string | undefined;
    readonly changeRefusal: string | undefined;
    readonly throttled: Promise<void> | undefined;
  };
  runUnit(action: () => void): Promise<void>;
  shouldYield(): boolean;
  nextTurn(group: WorkGroup): Promise<void>;
}

interface SweptIndexes {
  readonly table: IndexTable;
  asStored(action: () => void): void;
}

export function mayWriteIndexes({ housekeeping, keepsExpired }: SweptStore): boolean {
  return housekeeping.mayWrite && housekeeping.changeRefusal === undefined && !keepsExpired;
}

export class IndexSweeps {
  readonly #store: SweptStore;
  readonly #indexes: SweptIndexes;
  /** The indexes that may have work. They take turns. */
  readonly #due = new Set<SearchIndex>();
  #mustLookAtAll = false;
  #isRunning = false;
  #steps = 0;

  constructor(store: SweptStore, indexes: SweptIndexes) {
    this.#store = store;
    this.#indexes = indexes;
  }

  /** Begins in a later turn, and ends when no index has work. Rejects only with an error that ends the process. */
  async run(index?: SearchIndex): Promise<void> {
    const store = this.#store;
    if (index === undefined) this.#mustLookAtAll = true;
    else this.#due.add(index);
    if (this.#isRunning) return;
    this.#isRunning = true;
    while (this.#mustLookAtAll || this.#due.size > 0) {
      await this.#nextTurn(WorkGroup.UPKEEP);
      if (!mayWriteIndexes(store)) break;
      await store
        .runUnit(() => mayWriteIndexes(store) && this.#sweepFirst())
        .catch((error) => {
          const [failed] = this.#due;
          this.#due.delete(failed!);
          this.#mustLookAtAll = false;
          store.boundary.refusalOf(error, { work: "index" });
        });
    }
    this.#due.clear();
    this.#isRunning = false;
  }

  #sweepFirst(): void {
    const { table } = this.#indexes;
    if (this.#mustLookAtAll)
      for (const index of table.byName.values())
        if (index.sweepDueMs <= this.#store.nowMs) this.#due.add(index);
    this.#mustLookAtAll = false;
    const [index] = this.#due;
    if (index === undefined) return;
    this.#indexes.asStored(() => {
      const hasMore = table.has(index) && this.#sweep(index);
      this.#due.delete(index);
      if (hasMore) this.#due.add(index);
    });
  }

  /** Stops at a refusal: the remaining keys stay unread until their slot opens. */
  async settleAll(keys: readonly string[], arrivals: ReadArrivals): Promise<void> {
    const store = this.#store;
    let first = 0;
    let next = 0;
    const settleSome = (): void => {
      this.#steps = 0;
      for (next = first; next < keys.length && (next === first || !this.#isUnitFull); next++)
        for (const index of this.#indexes.table.covering(keys[next]!))
          index.settle(keys[next]!, arrivals);
    };
    try {
      for (; first < keys.length; first = next) {
        await this.#nextTurn(WorkGroup.LONG);
        await store.runUnit(() => {
          if (!store.housekeeping.mayWrite) throw SUSPENDED;
          this.#indexes.asStored(settleSome);
        });
      }
    } catch (error) {
      store.boundary.refusalOf(error, { work: "index" });
    }
  }

  async #nextTurn(group: WorkGroup): Promise<void> {
    const { throttled } = this.#store.housekeeping;
    if (throttled !== undefined) await throttled;
    await this.#store.nextTurn(group);
  }

  get #isUnitFull(): boolean {
    const { unitBytes, log } = this.#store;
    if (this.#steps >= UNIT_STEPS || unitBytes > log.unitBytesMax * SWEEP_SHARE) return true;
    return this.#store.shouldYield();
  }

  /** Each kind of work gets a step in each round, so none starves. Returns false if there was none. */
  #sweep(index: SearchIndex): boolean {
    const mayGrow = this.#store.housekeeping.refusal === undefined;
    let chores = [
      () => releaseDead(index),
      () => markExpired(index, this.#store.nowMs),
      () => settleEmptied(index),
      () => settleUnread(index),
      () => mayGrow && this.#backfill(index),
      () => mayGrow && index.sweepVectors(),
    ];
    this.#steps = 0;
    do {
      chores = chores.filter((step) => step());
      this.#steps++;
    } while (chores.length > 0 && !this.#isUnitFull);
    if (chores.length > 0 || this.#steps > 1) return true;
    const isWaiting = !mayGrow || index.open().root.fillCursor !== FILLED || index.hasUnread;
    if (!isWaiting) index.sweepDueMs = index.firstExpiry("expiry");
    return false;
  }

  /** Returns false if it has nothing to do now, as the other steps do. */
  #backfill(index: SearchIndex): boolean {
    const cursor = index.open().root.fillCursor;
    if (cursor === FILLED) return false;
    const limit = this.#firstImporting(cursor);
    if (limit !== undefined && limit <= cursor) return false;
    this.#store.database = 0;
    const page = this.#store.keyspace.scan(cursor, SCANNED_KEYS, limit);
    let next = page.next === 0 ? (limit ?? FILLED) : page.next;
    for (const [at, { key, position }] of page.keys.entries()) {
      // A cursor cannot point between two keys of one position.
      if (at > 0 && position > page.keys[at - 1]!.position && this.#isUnitFull) {
        next = position;
        break;
      }
      const name = key.toString("latin1");
      if (coversKey(index.definition, name)) index.settle(name);
    }
    index.change(() => {
      index.root.fillCursor = next;
    });
    return true;
  }

  /** A scan passes over slots that are on their way here. So the backfill waits at the position of the next one. */
  #firstImporting(cursor: number): number | undefined {
    const { moves } = this.#store.slots;
    if (!moves.areSomeMoving) return undefined;
    for (let slot = Math.floor(cursor / SLOT_POSITIONS); slot < SLOT_COUNT; slot++)
      if (moves.isImporting(slot)) return slot * SLOT_POSITIONS;
    return undefined;
  }
}

function releaseDead(index: SearchIndex): boolean {
  if (index.open().root.deadCount === 0) return false;
  index.release();
  return true;
}

function markExpired(index: SearchIndex, nowMs: number): boolean {
  const document = index.open().postings.first(numberRange(TermKind.EXPIRY, 0, 0, nowMs));
  if (document !== undefined) index.markDead(document);
  return document !== undefined;
}

function settleUnread(index: SearchIndex): boolean {
  const document = index.open().firstUnread();
  if (document !== undefined) index.settle(index.headOf(document)!.key);
  return document !== undefined;
}

function settleEmptied(index: SearchIndex): boolean {
  const { root, names, postings } = index.open();
  const slot = postings.first(exactRange(EMPTIED));
  if (slot === undefined) return false;
  const { documents, next } = names.scan(
    root.sweptName || nameInSlot(slot),
    nameInSlot(slot + 1),
    1,
  );
  for (const document of documents) index.settle(index.headOf(document)!.key);
  index.change(() => {
    root.sweptName = next ?? "";
    if (next === undefined) postings.remove(EMPTIED, slot);
  });
  return true;
}
