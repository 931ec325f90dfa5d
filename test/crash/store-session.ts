/**
 * A Store driven unit by unit, with a history of what it was told: what the crash tests write and read with.
 *
 * Every unit's reads are compared with the history as it goes.
 */

import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { Refusal } from "../../src/base/reply-errors.ts";
import { SYSTEM_DATABASE } from "../../src/base/slots/database.ts";
import { slotOf } from "../../src/base/slots/slot.ts";
import type { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { openIndexes } from "../../src/search/index/indexes.ts";
import type { SyncPolicy } from "../../src/store/log/commit-pipeline.ts";
import { decodeSlotMoves, encodeSlotMoves } from "../../src/store/log/slot-moves.ts";
import type { OpeningOptions } from "../../src/store/open-store.ts";
import type { Store } from "../../src/store/store.ts";
import { PageContent } from "../../src/store/types/collections/page.ts";
import { PREPARING, UnitWork } from "../../src/store/units/interrupt.ts";
import type { SimulatedClock } from "../support/simulated-clock.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { putPending, readPending } from "../support/stored-streams.ts";
import type { TracedFileSystem } from "../support/traced-file-system.ts";
import { applyUnit, contentsAfter, digestOf, type Entry, MOVES_KEY, type Unit } from "./history.ts";

export const DIRECTORY = "/data";
const KIB = 1024;
/** A unit may write as much as so many segments hold. */
const WIDE_SEGMENTS = 4;
const LIST_BYTES_MAX = 6 * KIB;
const PIECE_BYTES = 100;
const SLICE_BYTES = 512 * KIB;

export interface SessionOptions {
  readonly fileSystem: TracedFileSystem<unknown>;
  readonly clock: SimulatedClock;
  readonly policy: SyncPolicy;
  readonly segmentBytes: number;
  /** Segments that memory holds; 4 unless told. */
  readonly segmentCount?: number;
  readonly executor: InlineExecutor;
  /** Opens the store; openStore() unless told. */
  readonly open?: (options: OpeningOptions) => Promise<Store>;
}

async function openAlone(options: OpeningOptions): Promise<Store> {
  return (await openStore(options)).store;
}

type Changes = [string, Entry | undefined][];

export class StoreSession {
  /** Units of all sessions that were longer than a segment. */
  static wideUnits = 0;
  /** Held units of all sessions that have ended. */
  static heldUnits = 0;
  readonly units: Unit[];
  /** The history's contents after all units. */
  readonly contents: Map<string, Entry>;
  /** Units whose replies have left; units whose frames are synced. */
  acknowledged: number;
  synced: number;
  failure: Error | undefined = undefined;
  /** Set once open() is over. */
  store!: Store;

  private constructor(units: readonly Unit[]) {
    this.units = [...units];
    this.contents = contentsAfter(units, units.length);
    this.acknowledged = units.length;
    this.synced = units.length;
  }

  /** Opens the store, which is expected to hold what `units` wrote. */
  static async open(options: SessionOptions, units: readonly Unit[]): Promise<StoreSession> {
    const { fileSystem, clock, policy, segmentBytes } = options;
    const session = new StoreSession(units);
    session.store = await (options.open ?? openAlone)({
      fileSystem,
      directory: DIRECTORY,
      clock,
      executor: options.executor,
      random: new Uint8Array(24).fill(7),
      syncPolicy: policy,
      segmentBytes,
      segmentPoolBytes: (options.segmentCount ?? 4) * segmentBytes,
      unitBytesMax: WIDE_SEGMENTS * segmentBytes,
      tuning: {
        blockBytes: KIB,
        targetTableBytes: 32 * KIB,
        levelBaseBytes: 64 * KIB,
        levelMultiplier: 3,
        level0Trigger: 2,
        level0DepthMax: 3,
        manifestBytes: 4 * KIB,
        cacheBytes: 256 * KIB,
      },
      minFreeDiskBytes: () => 0,
      valueBytesMax: 16 * 1024 * KIB,
      account: new MemoryAccount(512 * 1024 * KIB),
      onFatal: (error) => {
        session.failure ??= error;
      },
      onCommitted: () => session.onCommitted(),
      openIndexes,
      onRecovering: () => undefined,
    });
    return session;
  }

  /** Only the first `count` units are there. */
  truncate(count: number): void {
    this.units.length = count;
    this.contents.clear();
    for (const unit of this.units) applyUnit(this.contents, unit);
    this.acknowledged = count;
    this.synced = count;
  }

  onCommitted(): void {
    const committed = this.store.committed;
    const { units } = this;
    while (this.acknowledged < units.length && units[this.acknowledged]!.tag <= committed)
      this.acknowledged++;
  }

  noteSynced(): void {
    const durable = this.store.log.durableIndex;
    while (this.synced < this.units.length && this.units[this.synced]!.tag <= durable)
      this.synced++;
  }

  /** Runs `action` as a unit, as often as interrupts demand; what it answers becomes history. */
  async run(action: () => Changes | "all"): Promise<void> {
    const { store } = this;
    const work = new UnitWork();
    for (;;) {
      store.beginBatch();
      this.#beginUnit(work);
      try {
        const changes = action();
        if (store.unitBytes > store.log.unitBytesMax) StoreSession.wideUnits++;
        store.endUnit();
        this.note({ changes, tag: store.tag });
        return;
      } catch (error) {
        store.abortUnit();
        if (error instanceof Refusal) return;
        if (error === PREPARING) {
          await work.finish();
        } else if (store.isInterrupt(error)) {
          await store.resolve(error);
        } else {
          throw error;
        }
      }
    }
  }

  /** As run(), in a held unit with a slice for each action. Without `isKept` it is taken back at its end, as a killed script is. */
  async runHeld(actions: readonly (() => Changes)[], isKept: boolean): Promise<void> {
    const { store } = this;
    const work = new UnitWork();
    for (;;) {
      store.beginBatch();
      store.held.take();
      this.#beginUnit(work);
      try {
        const changes = await this.#runSlices(actions);
        if (!isKept) throw new Refusal("ERR killed");
        store.held.endUnit();
        store.held.release();
        StoreSession.heldUnits++;
        this.note({ changes, tag: store.tag });
        return;
      } catch (error) {
        store.abortUnit();
        store.held.release();
        if (error instanceof Refusal) return;
        if (!store.isInterrupt(error)) throw error;
        await (error === PREPARING ? work.finish() : store.resolve(error));
      }
    }
  }

  #beginUnit(work: UnitWork): void {
    // A sweep of indexes leaves its database selected. In a server the dispatcher selects the client's.
    if (this.store.space === SYSTEM_DATABASE) this.store.database = 0;
    this.store.beginUnit(work);
  }

  /** Between two slices syncs and flushes end, and whatever would close a frame is tried. */
  async #runSlices(actions: readonly (() => Changes)[]): Promise<Changes> {
    const { store } = this;
    const changes: Changes = [];
    for (const action of actions) {
      store.held.beginCommand(false);
      changes.push(...action());
      const takeUp = store.held.setUnitAside();
      store.pipeline.sync();
      store.housekeeping.maintain();
      await new Promise((resolve) => setImmediate(resolve));
      takeUp();
    }
    return changes;
  }

  /** A unit has run: it is history. */
  note(unit: Unit): void {
    if (unit.changes !== "all" && unit.changes.length === 0) return;
    this.units.push(unit);
    applyUnit(this.contents, unit);
  }

  select(key: string): void {
    const bytes = Buffer.from(key);
    this.store.select(bytes, 0, bytes.length);
  }

  /** Some values become a list or a stream of pieces: what holds for strings holds for collections. */
  put(key: string, value: Uint8Array, expiry: number): Changes[number] {
    this.select(key);
    if (value.length % 3 === 1 && value.length <= LIST_BYTES_MAX) this.#putList(key, value, expiry);
    else if (value.length % 3 === 2 && value.length <= LIST_BYTES_MAX)
      this.#putStream(value, expiry);
    else this.store.strings.put(value, 0, value.length, expiry);
    return [key, { digest: digestOf(value), expiry }];
  }

  #putList(key: string, value: Uint8Array, expiry: number): void {
    const list = this.store.collections.newList();
    for (let at = 0; at < value.length; at += PIECE_BYTES)
      list.add(list.count, value, at, Math.min(value.length, at + PIECE_BYTES));
    list.save();
    if (expiry === 0) return;
    this.select(key);
    this.store.findAny();
    this.store.setExpiry(expiry);
  }

  #putStream(value: Uint8Array, expiry: number): void {
    const { store } = this;
    const pieces = Array.from({ length: Math.ceil(value.length / PIECE_BYTES) }, (_, index) =>
      value.subarray(index * PIECE_BYTES, (index + 1) * PIECE_BYTES),
    );
    store.stream.tryOpen();
    putPending(store.stream, pieces);
    if (store.findAny() && store.found.expiry !== expiry) store.setExpiry(expiry);
  }

  #readList(): Buffer {
    const list = this.store.collections.list();
    const pieces = Array.from({ length: list.count }, (_, index) => {
      list.show(index);
      return Buffer.from(list.bytes.subarray(list.from, list.to));
    });
    return Buffer.concat(pieces);
  }

  /** REQUIRES: within a unit. */
  read(key: string): { bytes: Buffer; expiry: number } | undefined {
    this.select(key);
    if (!this.store.findAny()) return undefined;
    if (this.store.collectionContent === PageContent.STREAM)
      return { expiry: this.store.found.expiry, bytes: readPending(this.store.stream.open()) };
    if (this.store.collectionContent !== 0)
      return { expiry: this.store.found.expiry, bytes: this.#readList() };
    const { expiry } = this.store.found;
    const bytes = Buffer.alloc(this.store.strings.length);
    for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
      this.select(key);
      this.store.find();
      this.store.strings.read(at, Math.min(bytes.length, at + SLICE_BYTES), bytes, at);
    }
    return { bytes, expiry };
  }

  /** The slots on the move as an entry of the history; undefined: nothing moves, and nothing has left. */
  get movesEntry(): Entry | undefined {
    const { moves } = this.store.slots;
    if (moves.isIdle) return undefined;
    // Fields in one order, whoever made them.
    const written = encodeSlotMoves(decodeSlotMoves(encodeSlotMoves(moves.all), "moves"));
    return { digest: digestOf(written), expiry: 0 };
  }

  /** Whether nobody may read or write the key now: its slot is on the move, or has left. */
  isHeld(key: string): boolean {
    return this.store.slots.moves.isHeld(slotOfKey(key));
  }

  /** Every key of `keys` that exists and can be seen, and MOVES_KEY. Removes those that have expired. */
  async readAll(keys: Iterable<string>): Promise<Map<string, Entry>> {
    const contents = new Map<string, Entry>();
    const { movesEntry } = this;
    if (movesEntry !== undefined) contents.set(MOVES_KEY, movesEntry);
    for (const key of keys) {
      if (key === MOVES_KEY || this.store.slots.moves.isImporting(slotOfKey(key))) continue;
      await this.run(() => {
        contents.delete(key);
        const found = this.read(key);
        if (found !== undefined) {
          contents.set(key, { digest: digestOf(found.bytes), expiry: found.expiry });
        }
        return [];
      });
    }
    return contents;
  }

  async size(): Promise<number> {
    let size = -1;
    await this.run(() => {
      size = this.store.keyspace.size();
      return [];
    });
    return size;
  }

  async scanAll(): Promise<string[]> {
    const keys: string[] = [];
    let cursor = 0;
    do {
      await this.run(() => {
        const page = this.store.keyspace.scan(cursor, 1000);
        keys.push(...page.keys.map(({ key }) => key.toString()));
        cursor = page.next;
        return [];
      });
    } while (cursor !== 0);
    return keys;
  }

  /** Freezes the active segment and writes all that is frozen as tables. */
  async flush(): Promise<void> {
    const { pipeline, segments } = partsOf(this.store);
    pipeline.endTurn();
    if (!segments.roll()) return;
    await segments.flush();
  }
}

/** Returns values that together fill more than a segment, and now and then more than a unit may. */
export function wideValues(random: () => number, segmentBytes: number): Buffer[] {
  const valueBytes = 24 * KIB;
  const count = Math.ceil(((1 + random() * (WIDE_SEGMENTS - 0.5)) * segmentBytes) / valueBytes);
  return Array.from({ length: count }, () => Buffer.alloc(valueBytes, `${random()} `));
}

export function slotOfKey(key: string): number {
  const bytes = Buffer.from(key);
  return slotOf(bytes, 0, bytes.length, "crc32");
}
