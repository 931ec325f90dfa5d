/**
 * The string of the selected key, as commands read and write it. Decides what fits the open unit, and what is staged or copied
 * by a job first. Reads need a find() of the store that was true.
 */

import { chainChecksum } from "../../../base/bytes/checksum.ts";
import { CHUNK_BYTES, RecordType } from "../../../base/record/record.ts";
import type { RecordView } from "../../../lsm/keys/order-key.ts";
import { refuseLongKey } from "../../records/long-keys.ts";
import type { Records } from "../../records/records.ts";
import { admitLarge, type LargeHost, takeLarge } from "../../units/large-hold.ts";
import { type ByteRange, SYNC_BYTES_MAX, type Values } from "./values.ts";

/** The chunks that a job has written for `source`. */
export interface StagedString {
  readonly job: { publishString(length: number, expiry: number): void };
  readonly source: WeakRef<readonly Uint8Array[]>;
  readonly checksum: string;
}

/** What strings need of the store. */
interface StringsHost extends LargeHost {
  readonly found: RecordView;
  readonly unitBytesMax: number;
  readonly jobs: {
    copyString(key: Buffer, range: ByteRange): readonly Buffer[];
    stageString(
      key: Buffer,
      pieces: readonly Uint8Array[],
      isWanted: (staged: StagedString) => boolean,
    ): StagedString;
  };
}

/** Share of a unit's limit up to which it writes large values itself if it must. The rest is for the headers of their chunks. */
const UNSTAGED_SHARE = 0.9;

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

  /** As Values.borrow(), for the found value. */
  borrow(range: ByteRange): Uint8Array {
    return this.#values.borrow(this.#found, range);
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
    return length <= SYNC_BYTES_MAX ? [this.copy()] : this.longRange(0, length);
  }

  /** As pieces(), for bytes [from, to). Needs memory only for those. */
  longRange(from: number, to: number): readonly Buffer[] {
    if (this.#records.hasWrites) takeLarge(this.#store.account, this.#store.work, to - from);
    else admitLarge(this.#store, to - from);
    return this.#store.jobs.copyString(this.#records.copySelectedKey(), { from, to });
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
    return length <= this.#unitValueBytesMax || this.#records.unit.hasDeleted;
  }

  /** Writes a value in pieces for the selected key. A large value is written over several turns before the unit ends. */
  putPieces(pieces: readonly Uint8Array[], expiry: number): void {
    const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
    const staged = this.#fitsUnit(length) ? undefined : this.#stage(pieces, length);
    if (staged === undefined)
      this.#values.put(pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces), 0, length, expiry);
    else staged.job.publishString(length, expiry);
  }

  /** Returns undefined if the next run would have another value, so that the unit has to write it. */
  #stage(pieces: readonly Uint8Array[], length: number): StagedString | undefined {
    const { work, unitBytesMax } = this.#store;
    const hasRoom = this.#records.unitBytes + length <= unitBytesMax * UNSTAGED_SHARE;
    if (hasRoom && work.hasStrayed) return undefined;
    // A copy may differ because of the unit's own writes, such as that of a time.
    const takesAny = hasRoom && this.#records.hasWrites;
    // Pieces from the client are the same objects in every run. Copies are new objects, so their checksum is compared.
    const isSame = ({ source, checksum }: StagedString): boolean =>
      source.deref() === pieces || pieces.reduce(chainChecksum, "0") === checksum;
    const key = this.#records.copySelectedKey();
    refuseLongKey(key.length, length);
    const staged = this.#store.jobs.stageString(key, pieces, (each) => takesAny || isSame(each));
    return takesAny && !isSame(staged) ? undefined : staged;
  }

  /** Gives the found key a value that resembles its present one, and keeps its expiry. Logs only the difference if it can. */
  replace(value: Uint8Array): void {
    const found = this.#found;
    if (this.isInline && this.#records.edits.replace(found, value)) return;
    if (value.length === this.length) this.patch(true, 0, value, 0, value.length);
    else this.put(value, 0, value.length, found.expiry);
  }

  /**
   * Overwrites the selected key's value from `offset` with source[start, end), zeros in a gap; keeps the expiry.
   * `exists` is the result of the last find(). Returns the new length.
   */
  patch(exists: boolean, offset: number, source: Uint8Array, start: number, end: number): number {
    return this.#values.patch(exists ? this.#found : undefined, offset, source, start, end);
  }
}
