/**
 * The string of the selected key, as commands read and write it. Decides what fits the open unit, and what is staged or copied
 * over several turns first (values.ts). Reads need a find() of the store that was true.
 */
import type { ByteBudget } from "../../base/byte-budget.ts";
import { CHUNK_BYTES, RecordType } from "../../base/record.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import type { Records } from "../records/records.ts";
import type { UnitWork } from "../units/interrupt.ts";
import { forceLarge, holdLarge } from "../units/large-hold.ts";
import { PiecesFold } from "./pieces-fold.ts";
import { type Fold, SYNC_BYTES_MAX, type Values } from "./values.ts";

/** What strings need of the store. */
interface StringsHost {
  readonly found: RecordView;
  readonly work: UnitWork;
  readonly largeBytes: ByteBudget;
  readonly hasWaitedEnough: boolean;
  prepare<T>(start: () => Promise<T>, kind: string): T;
}

export class Strings {
  readonly #store: StringsHost;
  readonly #records: Records;
  readonly #values: Values;
  readonly #found: RecordView;
  /** Longest value that is written within a unit: its chunks with the longest keys fit a segment of any size. */
  readonly #unitValueBytesMax: number;

  constructor(store: StringsHost, records: Records, values: Values, segmentBytes: number) {
    this.#store = store;
    this.#records = records;
    this.#values = values;
    this.#found = store.found;
    this.#unitValueBytesMax = Math.max(CHUNK_BYTES, Math.min(SYNC_BYTES_MAX, segmentBytes >> 2));
  }

  get length(): number {
    return this.#values.length(this.#found);
  }

  /** Whether the found value lies in one piece at found.bytes[valueStart, valueEnd). */
  get isInline(): boolean {
    return this.#found.type === RecordType.VALUE;
  }

  /** Copies bytes [from, to) of the found value to target at `at`. REQUIRES: to <= length. */
  read(from: number, to: number, target: Buffer, at: number): void {
    this.#values.read(this.#found, { from, to }, target, at);
  }

  /** Returns a copy of the found value. For values that are known to be small. */
  copy(): Buffer {
    const bytes = Buffer.allocUnsafe(this.length);
    this.read(0, bytes.length, bytes, 0);
    return bytes;
  }

  /**
   * Returns a copy of the found value, in pieces. A large value is copied over several turns: the unit is interrupted, runs
   * again, and must then call this in the same state.
   */
  pieces(): readonly Buffer[] {
    const length = this.length;
    if (length <= SYNC_BYTES_MAX) return [this.copy()];
    const { slabs } = this.#store.largeBytes;
    const key = this.#records.copySelectedKey();
    this.#admit(length);
    const isPrepared = !this.#isAtOnce;
    const fold = this.fold([key], { from: 0, to: length }, () => new PiecesFold(slabs));
    this.#store.work.own(fold.giveAway(), isPrepared);
    return fold.pieces;
  }

  /** Whether the unit cannot wait for a value: it has written, or it is held and has waited often. */
  get #isAtOnce(): boolean {
    return this.#records.hasWrites || this.#store.hasWaitedEnough;
  }

  /** Waits until `length` bytes of memory are free for a copy of a large value. */
  #admit(length: number): void {
    const work = this.#store.work;
    if (this.#isAtOnce) forceLarge(this.#store.largeBytes, work, length);
    else
      this.#store.prepare(() => holdLarge(this.#store.largeBytes, work, length), `admit ${length}`);
  }

  /**
   * Passes bytes [from, to) of the keys' values to a fold, slice by slice over several turns, and returns the fold. Starts
   * again if one of the values is written meanwhile. Selects another key.
   *
   * A unit that has written already, as EXEC may, folds within one turn: its own writes are visible to no other unit.
   */
  fold<T extends Fold>(
    keys: readonly Buffer[],
    range: { from: number; to: number },
    begin: () => T,
  ): T {
    if (this.#isAtOnce) {
      const fold = begin();
      this.#values.foldNow(keys, range, fold);
      return fold;
    }
    const kind = `fold ${this.#records.space} ${keys.map((key) => key.toString("latin1")).join(" ")}`;
    const start = () => this.#values.fold(keys, range, begin());
    return this.#values.guards.unbroken(() => this.#store.prepare(start, kind)).fold;
  }

  /** Writes value[start, end) for the selected key. `expiry` is in milliseconds since the epoch; 0 means never. Hot. */
  put(value: Uint8Array, start: number, end: number, expiry: number): void {
    const length = end - start;
    if (this.#fitsUnit(length)) {
      this.#values.put(value, start, end, expiry);
      return;
    }
    const piece = value.subarray(start, end);
    // Staging goes on after this call, but a value that is not large is only borrowed for the call.
    this.putPieces([length <= SYNC_BYTES_MAX ? Buffer.from(piece) : piece], expiry);
  }

  /** Whether a value is written within the unit. A deletion in the unit would hide a value that was staged before it. */
  #fitsUnit(length: number): boolean {
    return length <= this.#unitValueBytesMax || this.#records.hasDeleted;
  }

  /** Writes a value in pieces for the selected key. A large value is written over several turns before the unit ends. */
  putPieces(pieces: readonly Uint8Array[], expiry: number): void {
    const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
    if (this.#fitsUnit(length)) {
      const bytes = Buffer.concat(pieces);
      this.#values.put(bytes, 0, bytes.length, expiry);
      return;
    }
    const key = this.#records.copySelectedKey();
    const kind = `stage ${this.#records.space} ${key.toString("latin1")}`;
    const stage = () => this.#values.stage(key, pieces);
    const staged = this.#values.guards.unbroken(
      () => this.#store.prepare(stage, kind),
      (earlier) => earlier.isOf(pieces),
    );
    this.#values.putStaged(staged.version, length, expiry);
  }

  /**
   * Overwrites the selected key's value from `offset` with source[start, end), zeros in a gap; keeps the expiry.
   * `exists` is the result of the last find(). Returns the new length.
   */
  patch(exists: boolean, offset: number, source: Uint8Array, start: number, end: number): number {
    return this.#values.patch(exists ? this.#found : undefined, offset, source, start, end);
  }
}
