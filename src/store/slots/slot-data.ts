/**
 * What becomes of a slot's keys when it moves between replica sets. Each change is one unit, so one frame of this set's
 * log: replicas, recovery and the next writer see all of it or nothing.
 *
 *     source        freeze ──► end(removes)                destination    begin ──► importPiece … ──► end
 *                          └─► end                                                       └──► end(removes)
 *
 * Every change resolves to the index of its frame: it counts once that is committed.
 *
 * The keys of an importing slot are ordinary records under their own slot. Chunks of a large value need another version
 * here, since a version is a sequence of the log that it was begun in (base/record/record.ts): the first chunk of each gets the
 * sequence that it is written with, and the CHUNKED record keeps what the version was at the source. Until
 * that record comes, the import's state has the pair. If the source gives the value up, another record of the key ends that.
 */

import { assert } from "../../base/assert.ts";
import { type Clock, sleep } from "../../base/clock.ts";
import { groupOffsetAt } from "../../base/record/part-groups.ts";
import {
  expiryAt,
  flagsAt,
  keyBytesAt,
  keyStartAt,
  MOVED_CHUNKED_VALUE_BYTES,
  RecordFlag,
  RecordType,
  SLOT_MOVES_SUB_KEY,
  subKeyBytesAt,
  typeAt,
  VERSION_BYTES,
  valueBytesAt,
} from "../../base/record/record.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import { isInParts, RecordView } from "../../lsm/keys/order-key.ts";
import type { Log } from "../../wal/log.ts";
import type { FeedSources } from "../log/feed-sources.ts";
import {
  encodeSlotMoves,
  type ImportingSlots,
  NO_CHAIN,
  pieceChain,
  type ResumePoint,
  type SlotMove,
  type SlotMoves,
} from "../log/slot-moves.ts";
import type { Values } from "../types/strings/values.ts";
import { SUSPENDED } from "../units/interrupt.ts";
import { type BacklogOptions, type BacklogParts, SlotBacklog } from "./slot-backlog.ts";
import { deletedRange, eachRecord, type RecordBytes } from "./slot-records.ts";
import { type PieceSearch, SlotSnapshot, type SnapshotParts } from "./slot-snapshot.ts";

const NO_BYTES = Buffer.alloc(0);
const ORIGIN_OFFSET = 12;
/** How long to wait for slots whose set is not known. */
const DECISION_MS_MAX = 10_000;
/** A slot that is on its way here may have been frozen just now; then it is complete, and open, within this time. */
const OPENING_MS_MAX = 1000;
/** Nobody tells that time has passed. */
const LOOK_MS = 50;
const LACKS_INDEXES = new Refusal(
  "TRYAGAIN the definitions of search indexes are still on their way",
);
const UNDECIDED = new Refusal("TRYAGAIN slots are on the move, and it is not decided where to");

export interface SlotPiece {
  /** Counts from 0. */
  readonly number: number;
  /** pieceChain() of those before it. */
  readonly before: string;
  readonly records: RecordBytes;
  /** Where the source goes on after it. */
  readonly resume: ResumePoint;
  /** Of the last piece: the source's clock when it froze the slots. */
  readonly sourceClockMs?: number | undefined;
  /** Of the source's log, if the types of the records do not show it. */
  readonly format?: number | undefined;
  readonly search?: PieceSearch | undefined;
}

/** Makes writes to some slots wait, since their move has fallen behind. */
export interface SlotBrake {
  readonly slots: readonly SlotRange[];
  readonly released: Promise<void>;
  /** All scripts that may write wait, too: a script can write keys that it has not declared. */
  holdsScripts: boolean;
}

export interface SlotDataParts extends SnapshotParts, BacklogParts {
  readonly store: SnapshotParts["store"] &
    BacklogParts["store"] & {
      readonly indexes: {
        readonly notedKeys: string[];
        readArrivals(keys: readonly string[], hasWholePages: boolean): Promise<void>;
        noteDeletion(start: number, end: number): void;
        maintain(): void;
      };
    };
  readonly clock: Clock;
  readonly log: Log;
  readonly values: Values;
  readonly moves: SlotMoves;
  readonly feedSources: FeedSources;
}

export class SlotData {
  /** Moves add and remove their brakes; commands look at them before they run. Hot. */
  readonly brakes: SlotBrake[] = [];
  readonly #parts: SlotDataParts;
  readonly #view = new RecordView();
  /** The last version for which the current piece has written a marker. */
  #markedVersion = 0;
  /** The key of each version on its way, by the version here. A new writer lacks the earlier ones, which then stay listed. */
  readonly #stagedKeys = new Map<number, Buffer>();

  constructor(parts: SlotDataParts) {
    this.#parts = parts;
  }

  get moves(): SlotMoves {
    return this.#parts.moves;
  }

  /** From now on the log gets no patches of these slots, so that it can be read for another replica set. */
  keepWhole(slots: readonly SlotRange[]): void {
    this.#parts.records.patches.keepWhole(slots);
  }

  /** Deletes all keys that can be seen, within the open unit. REQUIRES: no slot is frozen. */
  removeVisible(): void {
    const { moves } = this;
    if (moves.isIdle) {
      this.#remove(0, SLOT_COUNT);
      return;
    }
    for (const { start, end } of moves.visibleRuns()) this.#remove(start, end);
    // It lies in a slot, too, and may have been deleted.
    this.#write(moves.all);
  }

  /** Nobody reads or writes these slots from now on. Does nothing if the store is fed when the unit runs. */
  freeze(id: string, slots: readonly SlotRange[]): Promise<number> {
    return this.#run(() => {
      const { moves } = this;
      if (moves.frozen(id) !== undefined || this.#parts.feedSources.areSome) return;
      this.#write(moves.with({ kind: "frozen", id, slots: [...slots] }));
    });
  }

  /** Makes room for keys of these slots, or begins anew. */
  begin(id: string, slots: readonly SlotRange[]): Promise<number> {
    return this.#run(() => {
      for (const { start, end } of slots) this.#remove(start, end + 1);
      const move = { kind: "importing", id, slots: [...slots] } as const;
      this.#write(this.moves.withComing({ ...move, pieces: 0, chain: NO_CHAIN, versions: [] }));
    });
  }

  /** Writes a piece, if it is the next one; undefined: it is not. */
  async importPiece(id: string, piece: SlotPiece): Promise<number | undefined> {
    const { indexes } = this.#parts.store;
    let isNext = false;
    let documents: string[] = [];
    const index = await this.#run(() => {
      const move = this.moves.importing(id);
      isNext =
        move?.pieces === piece.number &&
        move.chain === piece.before &&
        move.sourceClockMs === undefined;
      if (isNext) this.#import(move!, piece);
      documents = indexes.notedKeys;
    });
    if (documents.length > 0)
      await indexes.readArrivals(documents, piece.search?.hasWholePages === true);
    return isNext ? index : undefined;
  }

  /**
   * The move is over: its slots are served as those of any owner, or their keys are gone (`removes`). Keys that came were
   * seen at the source by its clock, so the log's clock is not less.
   */
  end(id: string, removes: boolean): Promise<number> {
    return this.#run(() => {
      const move = this.moves.all.find((other) => other.id === id);
      if (move === undefined) return;
      if (removes) for (const { start, end } of move.slots) this.#remove(start, end + 1);
      const { log } = this.#parts;
      if (!removes && move.kind === "importing") {
        assert(move.sourceClockMs !== undefined, "a slot that opens is complete");
        log.clockMs = Math.max(log.clockMs, move.sourceClockMs);
      }
      this.#write(removes ? this.moves.withLeft(id) : this.moves.without(id));
      this.#parts.store.indexes.maintain();
    });
  }

  /**
   * Waits until it is known of all slots whose they are; not for ever, since a set may have lost its quorum. Who deletes all
   * keys asks every set: a slot that leaves the other one before it is asked must be open here before this one answers.
   */
  async decided(): Promise<void> {
    const { clock, moves, store } = this.#parts;
    const sinceMs = clock.monotonicMs();
    const coming = moves.all.filter(({ kind }) => kind === "importing").map(({ id }) => id);
    // Once this node is no writer nobody tells of a change.
    while (store.replica === undefined && !store.isSuspended) {
      const waitedMs = clock.monotonicMs() - sinceMs;
      const mayOpen = waitedMs < OPENING_MS_MAX && coming.some((id) => moves.importing(id));
      if (!moves.awaitsDecision && !mayOpen) return;
      if (waitedMs >= DECISION_MS_MAX) throw UNDECIDED;
      const later = sleep(clock, LOOK_MS);
      await Promise.race([moves.changed(), later]);
    }
  }

  /**
   * Reads the keys of slots for another replica set; `from` is where an earlier reading had come to. REQUIRES: the frame
   * behind which the log goes on was committed in this turn, or is that of the earlier reading.
   *
   * Chunks of a value that is being staged are shown by no record yet, so none is read here: all of them must be behind
   * that frame. A later reading has no others to care for, since what is staged does not outlast its writer's term.
   */
  snapshot(
    slots: readonly SlotRange[],
    from: { readonly slot: number; readonly cursor: number } | undefined,
  ): SlotSnapshot {
    if (from === undefined)
      for (const { start, end } of slots) this.#parts.values.guards.breakSlots(start, end + 1);
    return new SlotSnapshot(this.#parts, slots, from);
  }

  /** Collects what the log gets of slots for another replica set. The caller closes it. */
  backlog(options: BacklogOptions): SlotBacklog {
    return new SlotBacklog(this.#parts, options);
  }

  /** Runs a unit; resolves to the frame that its effect depends on. */
  async #run(action: () => void): Promise<number> {
    const { records, store } = this.#parts;
    if (store.replica !== undefined) throw SUSPENDED;
    let index = 0;
    await store.runUnit(() => {
      action();
      records.tagNewest();
      index = records.unit.tag;
    });
    return index;
  }

  #remove(startSlot: number, endSlot: number): void {
    const { values, records } = this.#parts;
    values.guards.noteDeletion(startSlot, endSlot);
    records.deletions.append(startSlot, endSlot);
    this.#parts.store.indexes.noteDeletion(startSlot, endSlot);
  }

  #write(moves: readonly SlotMove[]): void {
    const { records } = this.#parts;
    const value = encodeSlotMoves(moves);
    records.select(NO_BYTES, 0, 0);
    records.selectPart(SLOT_MOVES_SUB_KEY, 0, SLOT_MOVES_SUB_KEY.length);
    records.append(RecordType.SLOT_MOVES, 0, value, 0, value.length, 0);
    records.addUndo(this.moves.set(moves));
  }

  #import(move: ImportingSlots, piece: SlotPiece): void {
    if (piece.search !== undefined && piece.search.stamp > this.#parts.store.indexes.stamp)
      throw LACKS_INDEXES;
    if (piece.format !== undefined) this.#parts.log.raiseFormat(piece.format);
    const versions = new Map(move.versions);
    this.#markedVersion = 0;
    this.#forgetKeys();
    eachRecord(piece.records, (offset) =>
      this.#importRecord(move, piece.records, offset, versions),
    );
    this.#write(
      this.moves.with({
        ...move,
        pieces: move.pieces + 1,
        chain: pieceChain(move.chain, piece.records.bytes, piece.resume),
        resume: piece.resume,
        versions: [...versions],
        ...(piece.sourceClockMs === undefined ? {} : { sourceClockMs: piece.sourceClockMs }),
      }),
    );
  }

  #forgetKeys(): void {
    const pairs = this.moves.all.flatMap((move) =>
      move.kind === "importing" ? move.versions : [],
    );
    const listed = new Set(pairs.map(([, version]) => version));
    for (const version of this.#stagedKeys.keys())
      if (!listed.has(version)) this.#stagedKeys.delete(version);
  }

  /** Drops the versions of `key` that were below `end` at the source: a record of the key has hidden their chunks there. */
  #dropVersions(key: Buffer, end: number, versions: Map<number, number>): void {
    for (const [origin, version] of versions)
      if (origin < end && this.#stagedKeys.get(version)?.equals(key)) versions.delete(origin);
  }

  #importRecord(
    move: ImportingSlots,
    source: RecordBytes,
    offset: number,
    versions: Map<number, number>,
  ): void {
    const { records } = this.#parts;
    const { bytes, words } = source;
    const type = typeAt(words, offset);
    if (type === RecordType.RANGE_DELETION) {
      const [start, end] = deletedRange(source, offset);
      for (const range of move.slots)
        this.#removeIn(Math.max(range.start, start), Math.min(range.end + 1, end));
      return;
    }
    const keyStart = keyStartAt(words, offset);
    const keyEnd = keyStart + keyBytesAt(words, offset);
    const valueStart = keyEnd + subKeyBytesAt(words, offset);
    const valueEnd = valueStart + valueBytesAt(words, offset);
    const flags = flagsAt(words, offset) & ~RecordFlag.EXPIRES;
    const expiry = expiryAt(words, offset);
    records.select(bytes, keyStart, keyEnd);
    if (isInParts(type)) {
      const value = Buffer.from(bytes.subarray(valueStart, valueEnd));
      this.#importInParts(type, value, expiry, versions);
    } else if (type === RecordType.CHUNK) {
      this.#importChunk(source, { keyStart, keyEnd, valueStart, valueEnd }, versions);
    } else {
      records.append(type, flags, bytes, valueStart, valueEnd, expiry);
    }
    if (type === RecordType.CHUNK || versions.size === 0) return;
    // A large string hides only older versions; any other record hides all (base/record/record.ts).
    const isString = type === RecordType.CHUNKED;
    const end = isString ? bytes.readUIntLE(valueStart + VERSION_BYTES, VERSION_BYTES) : Infinity;
    this.#dropVersions(bytes.subarray(keyStart, keyEnd), end, versions);
  }

  #removeIn(start: number, end: number): void {
    if (start < end) this.#remove(start, end);
  }

  #importChunk(
    { bytes }: RecordBytes,
    place: Readonly<Record<"keyStart" | "keyEnd" | "valueStart" | "valueEnd", number>>,
    versions: Map<number, number>,
  ): void {
    const { records } = this.#parts;
    const { keyStart, keyEnd, valueStart, valueEnd } = place;
    const origin = bytes.readUIntBE(keyEnd, VERSION_BYTES);
    const version = this.#versionOf(origin, versions);
    if (version === records.nextSequence) {
      versions.set(origin, version);
      this.#stagedKeys.set(version, Buffer.from(bytes.subarray(keyStart, keyEnd)));
    }
    const isFar = groupOffsetAt(bytes, keyEnd, valueStart) !== 0;
    if (isFar && versions.has(origin) && version !== this.#markedVersion) {
      records.parts.writeMarker(version);
      this.#markedVersion = version;
    }
    const number = bytes.readUInt32BE(keyEnd + VERSION_BYTES);
    records.parts.write(version, number, bytes, valueStart, valueEnd);
  }

  /** A record that names the version of its parts; those of a collection have more behind it. */
  #importInParts(type: number, value: Buffer, expiry: number, versions: Map<number, number>): void {
    const { records } = this.#parts;
    const origin = value.readUIntLE(VERSION_BYTES, VERSION_BYTES);
    const version = this.#versionOf(origin, versions);
    versions.delete(origin);
    const moved = Buffer.alloc(Math.max(MOVED_CHUNKED_VALUE_BYTES, value.length));
    value.copy(moved);
    moved.writeUIntLE(version, VERSION_BYTES, VERSION_BYTES);
    moved.writeUIntLE(origin, ORIGIN_OFFSET, VERSION_BYTES);
    records.append(type, 0, moved, 0, moved.length, expiry);
  }

  /** What a version of the source is here, for the selected key: of a value on its way, of the one that is here, or new. */
  #versionOf(origin: number, versions: ReadonlyMap<number, number>): number {
    const { records } = this.#parts;
    const known = versions.get(origin);
    if (known !== undefined) return known;
    const view = this.#view;
    const isMoved =
      records.find(view) &&
      isInParts(view.type) &&
      view.valueEnd - view.valueStart >= MOVED_CHUNKED_VALUE_BYTES;
    if (isMoved) {
      const { bytes, valueStart } = view;
      const value = Buffer.from(bytes.buffer, bytes.byteOffset + valueStart, ORIGIN_OFFSET + 6);
      if (value.readUIntLE(ORIGIN_OFFSET, VERSION_BYTES) === origin)
        return value.readUIntLE(VERSION_BYTES, VERSION_BYTES);
    }
    return records.nextSequence;
  }
}
