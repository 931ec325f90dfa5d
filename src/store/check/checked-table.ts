/**
 * Iterates over a table's records and checks all of it on the way: every block's checksum, that each record is well
 * formed and where its key belongs, ascending order, and that names, index, filter, fingerprints and properties say what
 * the blocks say. A damaged block is reported and passed over.
 *
 * One pass does for the check of the table and for the count of keys, so a directory is read once.
 *
 * Hot: #check runs for every record; it allocates nothing.
 */

import { copyBytes } from "../../base/bytes/bytes.ts";
import { CorruptionError } from "../../base/errors.ts";
import { orderHash } from "../../base/record/order-hash.ts";
import { isHashOfPart } from "../../base/record/part-groups.ts";
import { RecordType } from "../../base/record/record.ts";
import { isWellFormed } from "../../base/record/record-form.ts";
import { hashInSpace, spaceOfSlot, storedSlotOf } from "../../base/slots/database.ts";
import { BlockBuffer } from "../../lsm/keys/block-buffer.ts";
import type { RecordIterator } from "../../lsm/keys/iterator.ts";
import {
  compareRecords,
  emptyQuery,
  FINGERPRINT_LIVE,
  fingerprintOf,
  isLiveType,
  positionOf,
  prefixOf,
  RecordView,
} from "../../lsm/keys/order-key.ts";
import { openBlock, readRecord, recordCountAt } from "../../lsm/table/block.ts";
import { partFilterHash, type TableProperties } from "../../lsm/table/table-format.ts";
import type { TableIndex } from "../../lsm/table/table-index.ts";
import { TableStatistics } from "../../lsm/table/table-statistics.ts";
import { NameCheck } from "./check-names.ts";
import { valueProblem } from "./check-value.ts";
import type { TableContext, TableParts } from "./table-parts.ts";

const READ_AHEAD_BYTES = 1 << 20;
/** A key and a sub-key. */
const SCRATCH_BYTES = 2 * 0x1_0000;

export class CheckedTable implements RecordIterator {
  readonly #context: TableContext;
  readonly #parts: TableParts;
  readonly #index: TableIndex;
  readonly #path: string;
  readonly #names: NameCheck | undefined;
  readonly #buffer = new BlockBuffer();
  readonly #statistics = new TableStatistics();
  /** What has been reported: once per kind, or one broken table would report every record. */
  readonly #faults = new Set<string>();
  /** A block's first record, and the question for it. */
  readonly #first = new RecordView();
  readonly #query = emptyQuery();
  #current = new RecordView();
  #previous = new RecordView();
  #scratch: Uint8Array | undefined = undefined;
  #remnantPosition = -1;
  #hasPrevious = false;
  readonly #readAhead = new Uint8Array(READ_AHEAD_BYTES);
  /** #readAhead holds the stored blocks [readFirst, readEnd). */
  #readFirst = 0;
  #readEnd = 0;
  #block = -1;
  #payloadBytes = 0;
  #record = 0;
  #count = 0;
  #fingerprint = 0;
  #skippedBlocks = 0;
  #isDamaged = false;
  readonly #seedLow: number;
  readonly #seedHigh: number;
  readonly #onEnd: (isDamaged: boolean) => void;

  /** REQUIRES: the index is not damaged. Owns the parts' file; calls onEnd behind the last record. */
  constructor(
    context: TableContext,
    parts: TableParts,
    index: TableIndex,
    onEnd: (isDamaged: boolean) => void,
  ) {
    this.#onEnd = onEnd;
    this.#context = context;
    this.#parts = parts;
    this.#isDamaged = parts.isDamaged;
    this.#index = index;
    this.#path = parts.file.path;
    this.#names = index.names && new NameCheck(parts.file, index, context.findings);
    this.#seedLow = context.seed?.low ?? 0;
    this.#seedHigh = context.seed?.high ?? 0;
  }

  get current(): RecordView {
    return this.#current;
  }

  isValid(): boolean {
    return this.#record < this.#count;
  }

  /** Moves to the first record, whatever the position: a table is checked as a whole, once. */
  seek(): void {
    this.#nextBlock();
  }

  next(): void {
    this.#record++;
    this.#hasPrevious = true;
    if (this.#record === this.#count || !this.#read()) this.#nextBlock();
  }

  /** Reads and checks the record to which #record points; false: the rest of its block makes no sense. */
  #read(): boolean {
    const record = this.#previous;
    const last = this.#current;
    this.#previous = last;
    this.#current = record;
    readRecord(this.#buffer.bytes, this.#buffer.words, 0, this.#record, record);
    // Not `>`: lengths that run out of the block may have decoded to NaN.
    if (!(record.valueEnd <= this.#payloadBytes)) {
      this.#fault("a record does not fit its block");
      this.#skipBlock();
      this.#previous = record;
      this.#current = last;
      return false;
    }
    this.#check(record);
    return true;
  }

  #check(record: RecordView): void {
    const { fingerprints } = this.#parts;
    const { bytes, keyStart, keyEnd, slot, hash } = record;
    if (this.#hasPrevious && compareRecords(this.#previous, record) >= 0) {
      this.#fault("records do not ascend");
    }
    const space = spaceOfSlot(slot);
    if (this.#hasPrevious && spaceOfSlot(this.#previous.slot) !== space) {
      this.#fault("the table holds keys of two databases");
    }
    this.#checkForm(record);
    if (!this.#passesFilter(record)) this.#fault("the filter denies a key");
    if (record.subKeyStart === record.subKeyEnd) {
      if (fingerprints !== undefined) {
        const at = this.#fingerprint;
        const live = isLiveType(record.type) ? FINGERPRINT_LIVE : 0;
        const expected = (fingerprintOf(bytes, keyStart, keyEnd) | live) >>> 0;
        if (fingerprints.at(at) !== expected || fingerprints.lowHashAt(at) !== (hash & 0xff)) {
          this.#fault("a fingerprint differs from its key");
        }
      }
      this.#fingerprint++;
      if (this.#skippedBlocks === 0) this.#names?.compare(record);
    }
    this.#statistics.add(record, positionOf(slot, hash));
  }

  #checkForm(record: RecordView): void {
    if (this.#context.seed !== undefined && !this.#isPlaced(record)) {
      if (this.#noteRemnant(record)) return;
      this.#fault(
        "a key is not where this directory's identity puts it: another directory's table",
      );
    }
    if (
      record.type === RecordType.RANGE_DELETION ||
      record.type === RecordType.RECEIPT ||
      !hasWellFormedHeader(record)
    )
      this.#fault("a record is malformed");
    else if (!hasWholePage(record)) this.#fault("a record has a malformed page");
  }

  /** Returns true if a misplaced record is a remnant. Its pages may be well formed, and follow it at the same position. */
  #noteRemnant(record: RecordView): boolean {
    const position = positionOf(record.slot, record.hash);
    if (position === this.#remnantPosition) return true;
    if (!isRemnant(record)) return false;
    this.#remnantPosition = position;
    this.#context.findings.addRemnant(record.slot, this.#path, this.#index.offsetOf(this.#block));
    return true;
  }

  #isPlaced({ bytes, keyStart, keyEnd, subKeyStart, subKeyEnd, slot, hash }: RecordView): boolean {
    const space = spaceOfSlot(slot);
    const { slotHash } = this.#context.seed!;
    if (storedSlotOf(space, bytes, keyStart, keyEnd, slotHash) !== slot) return false;
    const keyHash = orderHash(bytes, keyStart, keyEnd, this.#seedLow, this.#seedHigh);
    return isHashOfPart(hash, hashInSpace(space, keyHash), bytes, subKeyStart, subKeyEnd);
  }

  #passesFilter({ bytes, subKeyStart, subKeyEnd, slot, hash }: RecordView): boolean {
    const { filter, properties } = this.#parts;
    if (filter === undefined) return true;
    if (!filter.mayContain(slot, hash)) return false;
    if (subKeyStart === subKeyEnd || properties?.filtersParts !== true) return true;
    return filter.mayContain(slot, partFilterHash(hash, bytes, subKeyStart, subKeyEnd));
  }

  #nextBlock(): void {
    this.#keepPrevious();
    while (++this.#block < this.#index.blockCount) {
      const payload = this.#context.findings.attempt(() => this.#openBlock(this.#block));
      this.#context.onRead(this.#index.storedBytesOf(this.#block));
      if (payload === undefined) {
        this.#skipBlock();
        continue;
      }
      this.#buffer.set(payload, 0, payload.length);
      this.#payloadBytes = payload.length;
      this.#count = recordCountAt(this.#buffer.words, 0);
      this.#record = 0;
      this.#beginBlock();
      if (this.#read()) return;
    }
    this.#count = 0;
    this.#record = 0;
    this.#finish();
  }

  #beginBlock(): void {
    const { fingerprints } = this.#parts;
    const { bytes, words } = this.#buffer;
    if (fingerprints !== undefined) {
      const first = fingerprints.firstOf(this.#block);
      if (this.#skippedBlocks === 0 && first !== this.#fingerprint) {
        this.#fault("fingerprints are not aligned with blocks");
      }
      this.#fingerprint = first;
    }
    const record = this.#first;
    readRecord(bytes, words, 0, 0, record);
    const prefix = prefixOf(record.slot, record.hash);
    const query = this.#query;
    query.bytes = bytes;
    query.subBytes = bytes;
    query.keyStart = record.keyStart;
    query.keyEnd = record.keyEnd;
    query.subKeyStart = record.subKeyStart;
    query.subKeyEnd = record.subKeyEnd;
    query.slot = record.slot;
    query.hash = record.hash;
    query.prefix = prefix;
    const isIndexed =
      this.#index.prefixOfBlock(this.#block) === prefix &&
      this.#index.locate(query) === this.#block;
    if (!isIndexed) this.#fault("the index does not lead to a block's first record");
  }

  #openBlock(block: number): Uint8Array {
    if (block < this.#readFirst || block >= this.#readEnd) this.#readFrom(block);
    const index = this.#index;
    const offset = index.offsetOf(block);
    const start = offset - index.offsetOf(this.#readFirst);
    const stored = this.#readAhead.subarray(start, start + index.storedBytesOf(block));
    return openBlock(stored, block, { path: this.#path, offset });
  }

  #readFrom(block: number): void {
    const index = this.#index;
    const start = index.offsetOf(block);
    let end = block + 1;
    let bytes = index.storedBytesOf(block);
    while (end < index.blockCount && bytes + index.storedBytesOf(end) <= READ_AHEAD_BYTES) {
      bytes += index.storedBytesOf(end++);
    }
    this.#readEnd = 0;
    const read = this.#parts.file.read(this.#readAhead.subarray(0, bytes), start);
    if (read !== bytes) {
      const place = { path: this.#path, offset: start + read };
      throw new CorruptionError("table is cut short", place);
    }
    this.#readFirst = block;
    this.#readEnd = end;
  }

  /** The block of the previous record leaves memory before the next record is compared with it. */
  #keepPrevious(): void {
    if (!this.#hasPrevious) return;
    const record = this.#current;
    if (record.bytes !== this.#buffer.bytes) return;
    this.#scratch ??= new Uint8Array(SCRATCH_BYTES);
    copyBytes(record.bytes, record.keyStart, record.subKeyEnd, this.#scratch, 0);
    record.bytes = this.#scratch;
    record.subKeyEnd -= record.keyStart;
    record.subKeyStart -= record.keyStart;
    record.keyEnd -= record.keyStart;
    record.keyStart = 0;
  }

  #skipBlock(): void {
    this.#skippedBlocks++;
    this.#isDamaged = true;
    this.#context.findings.isContentWhole = false;
  }

  #fault(message: string): void {
    if (this.#faults.has(message)) return;
    this.#faults.add(message);
    this.#isDamaged = true;
    const block = Math.min(this.#block, this.#index.blockCount - 1);
    this.#context.findings.addDamage(message, this.#path, this.#index.offsetOf(block));
  }

  /** All blocks have been read. */
  #finish(): void {
    const index = this.#index;
    this.#names?.finish(this.#skippedBlocks === 0);
    this.#context.onRead(index.offsetOf(index.storedBlockCount) - index.offsetOf(index.blockCount));
    this.#parts.file.close();
    if (this.#skippedBlocks === 0) this.#checkSums();
    this.#onEnd(this.#isDamaged || this.#names?.isDamaged === true);
  }

  #checkSums(): void {
    const { properties, fingerprints } = this.#parts;
    if (fingerprints !== undefined && fingerprints.count !== this.#fingerprint) {
      this.#fault("the number of fingerprints differs from that of keys");
    }
    if (properties === undefined) return;
    const index = this.#index;
    const last = index.blockCount - 1;
    const found: Partial<TableProperties> = {
      ...this.#statistics.finish(),
      blockCount: index.blockCount,
      dataBytes: index.offsetOf(last) + index.storedBytesOf(last),
    };
    for (const [name, value] of Object.entries(found)) {
      // Tables of earlier versions lack the optional ones.
      if (!(name in properties)) continue;
      if (Bun.deepEquals(value, properties[name as keyof TableProperties])) continue;
      this.#isDamaged = true;
      this.#context.findings.addDamage(
        `property ${name} differs from the table's content`,
        this.#path,
      );
    }
  }
}

const hasWellFormedHeader = (record: RecordView): boolean =>
  isWellFormed(
    record.type,
    record.flags,
    record.keyEnd - record.keyStart,
    record.subKeyEnd - record.subKeyStart,
    record.valueEnd - record.valueStart,
  );

const hasWholePage = (record: RecordView): boolean => valueProblem(record) === undefined;

/**
 * Whether a record looks like what dkv 0.2.0 has flushed of a key beyond 65,535 bytes: the high bits of the key's length went
 * into the length of the sub-key. No command finds such a record.
 */
export const isRemnant = (record: RecordView): boolean =>
  record.subKeyEnd !== record.subKeyStart && !hasWellFormedHeader(record);
