/**
 * Applies PATCH records (base/record/patch.ts) to images of this node: at recovery, and in a replica.
 *
 * The base of an entry is the newest record in memory, or else that of the tables. It is read at once, whatever the disk is like;
 * `isSlow` then asks the caller to load the next ones ahead.
 *
 *     the base is missing, and a later range deletion is in force ──► the entry is skipped: that has freed the base's table
 *     it is missing otherwise, or not the writer's ─────────────────► the record is lost, and its key says so
 *     two reads of it fail ─────────────────────────────────────────► a member of a set waits (unread-base.ts). At the start of
 *                                                                     another store a wrong checksum loses the record
 *
 * A collection's lost page becomes a tombstone, a string's lost chunk one of LOST_CHUNK_BYTES, any other lost part an empty one, and
 * the key's own record `lostRoot`. So the change is never dropped in silence.
 *
 * Hot: allocates nothing.
 */
import { copyBytes, copyFewBytes, latin1Of } from "../../base/bytes/bytes.ts";
import { isReadError, type ReadError } from "../../base/errors.ts";
import { applyEdit, editedLength, isEdit } from "../../base/record/byte-edit.ts";
import { groupOffsetAt } from "../../base/record/part-groups.ts";
import {
  type ApplyEntry,
  KEY_TARGET,
  PAGE_ENTRY,
  PatchEntries,
  partOfTarget,
} from "../../base/record/patch.ts";
import {
  CHUNK_BYTES,
  CHUNK_SUB_KEY_BYTES,
  expiryAt,
  flagsAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  LOST_CHUNK_BYTES,
  RecordType,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  VERSION_BYTES,
  valueBytesAt,
  valueStartAt,
} from "../../base/record/record.ts";
import { isWellFormed } from "../../base/record/record-form.ts";
import {
  emptyQuery,
  indexHashOf,
  isLiveType,
  type KeyQuery,
  ownQuery,
  prefixOf,
  RecordView,
} from "../../lsm/keys/order-key.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import { ImageEditor } from "../../lsm/memtable/image-editor.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import { FindStatus } from "../../lsm/table/table-reader.ts";
import type { ArenaViews } from "../../wal/frame.ts";
import type { KeyCounts } from "./key-counts.ts";
import { UnreadBase } from "./unread-base.ts";

/** Bases that one wait loads, and records that it looks through for them. */
const LOADED_MAX = 256;
const SEARCHED_MAX = 16_384;
const SHOWN_KEY_BYTES = 80;
/** Keys whose loss is reported. Later ones are not, until the next start. */
const REPORTED_MAX = 100;

export interface PatchReplayParts {
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly counts: KeyCounts;
  readonly applyEntry: ApplyEntry;
  /** The value of a PAGED record that no command takes for a collection. */
  readonly lostRoot: Uint8Array;
  /** Decides about a base of which two reads have failed. Returns true to lose the record, and false to wait. May throw. */
  givesUp(error: ReadError): boolean;
  onLost(message: string): void;
}

/** The records arena[start, end). */
export interface RecordRun {
  readonly segment: Pick<ArenaViews, "bytes" | "words">;
  readonly start: number;
  readonly end: number;
}

/** Goes through the entries of a PATCH record, with a query for the record that each one changes. */
export class PatchTargets {
  readonly entry = new PatchEntries();
  readonly query = emptyQuery();
  readonly #subKey = Buffer.alloc(CHUNK_SUB_KEY_BYTES);
  #keyHash = 0;
  /** Those of the record. Without flags the key keeps its expiry. */
  flags = 0;
  expiry = 0;

  /** REQUIRES: the record is well formed. */
  open({ bytes, words }: RecordRun["segment"], offset: number): void {
    const { query } = this;
    const start = valueStartAt(words, offset);
    query.bytes = bytes;
    query.keyStart = keyStartAt(words, offset);
    query.keyEnd = query.keyStart + keyBytesAt(words, offset);
    query.subBytes = this.#subKey;
    query.slot = slotAt(words, offset);
    this.#keyHash = hashAt(words, offset);
    this.flags = flagsAt(words, offset);
    this.expiry = expiryAt(words, offset);
    if (subKeyBytesAt(words, offset) === 0)
      for (let i = 0; i < VERSION_BYTES; i++) this.#subKey[i] = 0;
    else copyFewBytes(bytes, query.keyEnd, start, this.#subKey, 0);
    this.entry.open(bytes, start, start + valueBytesAt(words, offset));
  }

  /** Returns false after the last entry. */
  next(): boolean {
    const { entry, query } = this;
    if (!entry.next()) return false;
    query.hash = this.#keyHash;
    query.subKeyEnd = 0;
    if (entry.target !== KEY_TARGET) {
      const number = partOfTarget(entry.target);
      for (let i = 0; i < 4; i++) this.#subKey[VERSION_BYTES + i] = number >>> (24 - 8 * i);
      query.subKeyEnd = CHUNK_SUB_KEY_BYTES;
      query.hash = (query.hash + groupOffsetAt(this.#subKey, 0, CHUNK_SUB_KEY_BYTES)) >>> 0;
    }
    query.prefix = prefixOf(query.slot, query.hash);
    return true;
  }
}

/** Returns `length` if the record `base` is well formed with a value of that length; else −1. */
const checkLength = (base: RecordView, length: number): number => {
  const keyBytes = base.keyEnd - base.keyStart;
  const subKeyBytes = base.subKeyEnd - base.subKeyStart;
  return length >= 0 && isWellFormed(base.type, base.flags, keyBytes, subKeyBytes, length)
    ? length
    : -1;
};

const lengthAfterEdit = (entry: PatchEntries, base: RecordView): number =>
  base.type === RecordType.TOMBSTONE ? -1 : checkLength(base, editedLength(entry, base));

/** Applies an entry to the record `base`. Returns the length of the new value in `into`; −1 if that is not the entry's base. */
export const patchRecord = (
  applyEntry: ApplyEntry,
  entry: PatchEntries,
  base: RecordView,
  into: Buffer,
): number => {
  const { type, bytes, valueStart, valueEnd } = base;
  if (isEdit(entry)) {
    const length = lengthAfterEdit(entry, base);
    if (length < 0) return -1;
    copyBytes(bytes, valueStart, valueEnd, into, 0);
    applyEdit(entry, into, 0, valueEnd - valueStart);
    return length;
  }
  if (type !== RecordType.PACKED && type !== RecordType.PAGED && type !== RecordType.CHUNK)
    return -1;
  return checkLength(base, applyEntry(entry, base, into));
};

const shownKeyOf = ({ bytes, keyStart, keyEnd }: KeyQuery): string =>
  latin1Of(bytes, keyStart, Math.min(keyEnd, keyStart + SHOWN_KEY_BYTES));

export class PatchReplay {
  readonly #parts: PatchReplayParts;
  readonly #targets = new PatchTargets();
  readonly #base = new RecordView();
  readonly #value = Buffer.alloc(CHUNK_BYTES);
  readonly #editor: ImageEditor;
  readonly #reported = new Set<string>();
  /** Whether the last base could not be read. */
  #isDamaged = false;
  /** True if a base had to be read from a disk that is slow now. load() ends that. */
  isSlow = false;
  /** Once this is set, no more patches may be applied. */
  unreadBase: UnreadBase | undefined = undefined;
  /** Called after the key's own record has changed. */
  onKey: (key: KeyQuery, record: RecordView) => void = () => undefined;

  constructor(parts: PatchReplayParts) {
    this.#parts = parts;
    this.#editor = new ImageEditor(parts.memtable);
  }

  /** Applies and counts the PATCH record at `offset` of the active segment. */
  apply(segment: RecordRun["segment"], offset: number, sequence: number): void {
    const { memtable, lsm } = this.#parts;
    const targets = this.#targets;
    const { query } = targets;
    let isFirst = false;
    for (targets.open(segment, offset); targets.next();) {
      const isKey = query.subKeyEnd === 0;
      const indexHash = indexHashOf(query);
      const position = memtable.find(query, indexHash);
      if (position === 0 && lsm.hides(query.slot, sequence)) continue;
      const isFound = position !== 0 || this.#findInTables();
      if (this.unreadBase !== undefined) break;
      if (isKey && !memtable.isActive(position)) isFirst = true;
      const image = this.#applyEntry(isFound, position, indexHash, offset);
      if (!isKey) continue;
      memtable.view(image, this.#base);
      this.onKey(query, this.#base);
    }
    memtable.insertPatch(offset, isFirst);
  }

  /** Returns the position of the image. */
  #applyEntry(isFound: boolean, position: number, indexHash: number, patchOffset: number): number {
    const { memtable, applyEntry } = this.#parts;
    const { entry, query } = this.#targets;
    const base = this.#base;
    if (position !== 0) memtable.view(position, base);
    const edited = isFound && isEdit(entry) ? lengthAfterEdit(entry, base) : -1;
    // A lost chunk stays so. Another image for each of its edits would have no bound.
    const isLost = position !== 0 && base.valueEnd - base.valueStart === LOST_CHUNK_BYTES;
    if (isLost && base.type === RecordType.CHUNK) return position;
    if (edited >= 0) return this.#edit(position, indexHash, patchOffset, edited);
    let length = isFound ? patchRecord(applyEntry, entry, base, this.#value) : -1;
    const isInPlace =
      length >= 0 && position !== 0 && memtable.imageWriter.hasRoomAt(position, length);
    if (length < 0) length = this.#lose(isFound, position === 0 && this.#isDamaged);
    const image = isInPlace
      ? position
      : memtable.imageWriter.addDirty(query, indexHash, base, length, position);
    const region = memtable.regionAt(image);
    const start = valueStartAt(region.words, region.offsetOf(image));
    if (length === LOST_CHUNK_BYTES) region.bytes.fill(0, start, start + length);
    else copyBytes(this.#value, 0, length, region.bytes, start);
    memtable.imageWriter.stamp(image, length, patchOffset);
    return image;
  }

  #edit(position: number, indexHash: number, patchOffset: number, length: number): number {
    const { entry, query, flags, expiry } = this.#targets;
    const editor = this.#editor;
    const isKey = query.subKeyEnd === 0;
    editor.open(this.#base, position, length, isKey ? flags : 0);
    if (!editor.fits) editor.copy(query, indexHash);
    return editor.apply(entry, patchOffset, isKey ? expiry : 0);
  }

  #findInTables(): boolean {
    const { lsm } = this.#parts;
    const { pace, cache } = lsm;
    const { allowanceMicros } = pace;
    const { misses } = cache;
    this.#isDamaged = false;
    pace.allowanceMicros = Number.POSITIVE_INFINITY;
    try {
      return lsm.find(this.#targets.query, this.#base) === FindStatus.FOUND;
    } catch (error) {
      if (!isReadError(error)) throw error;
      lsm.corruption.dropCached(error.path);
      return this.#findAgain();
    } finally {
      pace.allowanceMicros = allowanceMicros;
      if (cache.misses !== misses && pace.isAsync) this.isSlow = true;
    }
  }

  #findAgain(): boolean {
    const { lsm, givesUp } = this.#parts;
    const { query } = this.#targets;
    try {
      return lsm.find(query, this.#base) === FindStatus.FOUND;
    } catch (error) {
      if (!isReadError(error)) throw error;
      if (givesUp(error)) this.#isDamaged = true;
      else this.unreadBase = new UnreadBase(lsm, ownQuery(query), shownKeyOf(query), error);
      return false;
    }
  }

  /** Makes `#base` and `#value` those of a lost record, and returns the length of that. */
  #lose(isFound: boolean, isDamaged: boolean): number {
    const { counts, lostRoot } = this.#parts;
    const { query } = this.#targets;
    const base = this.#base;
    const existed = isFound ? isLiveType(base.type) : isDamaged;
    this.#report(query, isDamaged);
    base.flags = base.expiry = 0;
    if (query.subKeyEnd !== 0) {
      // A merge drops a tombstone, and a filter takes a part without a record for zeros.
      const isPage = this.#targets.entry.guard >= PAGE_ENTRY;
      base.type = isPage ? RecordType.TOMBSTONE : RecordType.CHUNK;
      return !isPage && isEdit(this.#targets.entry) ? LOST_CHUNK_BYTES : 0;
    }
    if (!existed) counts.add(query.slot, 1);
    base.type = RecordType.PAGED;
    this.#value.set(lostRoot);
    return lostRoot.length;
  }

  #report(query: KeyQuery, isDamaged: boolean): void {
    const key = shownKeyOf(query);
    if (this.#reported.has(key) || this.#reported.size === REPORTED_MAX) return;
    this.#reported.add(key);
    const cause = isDamaged ? "its table is damaged" : "it is not what the log expects";
    this.#parts.onLost(
      `a change of the key ${JSON.stringify(key)} cannot be applied, since ${cause}: commands fail for that key until it is deleted or restored`,
    );
  }

  /** Loads the bases of the first patches in `runs` together. Reads the runs before it returns. */
  async load(runs: Iterable<RecordRun>): Promise<void> {
    const { lsm } = this.#parts;
    this.isSlow = false;
    try {
      await lsm.prefetch(this.#basesIn(runs));
    } catch (error) {
      // The patch reads its base again.
      if (!isReadError(error)) throw error;
    }
    lsm.unpin();
  }

  #basesIn(runs: Iterable<RecordRun>): KeyQuery[] {
    const targets = this.#targets;
    const { query } = targets;
    const queries: KeyQuery[] = [];
    let searched = 0;
    for (const { segment, start, end } of runs)
      for (let offset = start; offset < end; offset += recordBytesAt(segment.words, offset)) {
        if (queries.length >= LOADED_MAX || searched++ === SEARCHED_MAX) return queries;
        if (typeAt(segment.words, offset) !== RecordType.PATCH) continue;
        for (targets.open(segment, offset); targets.next();)
          if (this.#parts.memtable.find(query, indexHashOf(query)) === 0)
            queries.push(ownQuery(query));
      }
    return queries;
  }
}
