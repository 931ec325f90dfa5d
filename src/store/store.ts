/**
 * The store: keys and values with expiry, on top of log, memtable and tables. Nothing else writes data.
 *
 *   select(key) → find() / strings.put(value) / remove()       within beginUnit() … endUnit() or abortUnit()
 *
 * A unit is indivisible: it either ends, or abortUnit() takes back all that it did. If a unit cannot go on now, the
 * store throws an Interrupt (interrupt.ts). resolve() then says what to wait for before the unit runs again.
 *
 * A unit ends within its turn of the event loop, unless the store is held for it (units/hold.ts).
 *
 * Replies of a batch may leave once `committed` has reached the batch's `tag`.
 */

import { assert } from "../base/assert.ts";
import { latin1Of } from "../base/bytes/bytes.ts";
import { StoreFault } from "../base/errors.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import { RecordType } from "../base/record/record.ts";
import { EXPIRY_UNDECLARED, Refusal } from "../base/reply-errors.ts";
import { type Scheduler, WorkGroup } from "../base/scheduler.ts";
import { SYSTEM_DATABASE, spaceOfSlot } from "../base/slots/database.ts";
import type { SlotHash } from "../base/slots/slot.ts";
import { isLiveType, RecordView } from "../lsm/keys/order-key.ts";
import { ColdReadError } from "../lsm/table/table-iterator.ts";
import type { Log } from "../wal/log.ts";
import { ColdReads } from "./cold-reads.ts";
import { ArchiveAccess } from "./directory/archive-access.ts";
import { type SnapshotFile, snapshotFilesOf } from "./directory/snapshot.ts";
import { Jobs } from "./jobs/jobs.ts";
import { Databases } from "./keyspace/databases.ts";
import { Feeds } from "./keyspace/feeds.ts";
import { Keyspace } from "./keyspace/keyspace.ts";
import { KeyScan } from "./keyspace/scan.ts";
import type { CommitPipeline } from "./log/commit-pipeline.ts";
import type { ReplicaLog } from "./log/replica-log.ts";
import type { LookAhead } from "./look-ahead.ts";
import type { KeyBatch } from "./records/key-batch.ts";
import type { KeyUses } from "./records/key-uses.ts";
import { Records } from "./records/records.ts";
import { SlotData } from "./slots/slot-data.ts";
import type { StoreParts } from "./store-parts.ts";
import { StoreStatistics } from "./store-statistics.ts";
import { BloomFilter } from "./types/bloom/bloom-filter.ts";
import { WRONG_TYPE } from "./types/collections/collection.ts";
import { Collections } from "./types/collections/collections.ts";
import { PagesAhead } from "./types/collections/pages-ahead.ts";
import { contentOf } from "./types/collections/root.ts";
import { JsonDocument } from "./types/json/document.ts";
import { Stream, type StreamHost } from "./types/streams/stream.ts";
import { Strings } from "./types/strings/strings.ts";
import { Values } from "./types/strings/values.ts";
import { Boundary } from "./units/boundary.ts";
import type { Hold, RevokeHold } from "./units/hold.ts";
import type { IndexHook } from "./units/index-hook.ts";
import {
  COLD_READ,
  Interrupt,
  Postponed,
  PREPARING,
  SEGMENT_FULL,
  SEGMENT_NARROW,
  UnitWork,
} from "./units/interrupt.ts";
import { Rest } from "./units/rest.ts";
import { Housekeeping } from "./upkeep/housekeeping.ts";
import { cachesOf, type StoreCaches } from "./upkeep/store-caches.ts";

const NO_BYTES = Buffer.alloc(0);
/** Each wait for prepared work costs a held unit a whole run. */
const HELD_PREPARED_MAX = 4;

/** The log as other folders see it: how far it is, and its frames. */
export type LogView = Readonly<
  Pick<
    Log,
    | "clockMs"
    | "durableIndex"
    | "format"
    | "newestIndex"
    | "nextSequence"
    | "readFrames"
    | "unitBytesMax"
    | "writtenBytes"
    | "writtenIndex"
  >
> &
  Pick<Log, "refusalOfFormat">;

/** Gets the key bytes[start, end) of a write. */
export type WriteWatcher = (
  bytes: Uint8Array,
  start: number,
  end: number,
  database: number,
) => void;

/** Something that happens to a key besides the writes of commands. */
export type StoreEvent = "expired" | "evicted" | "hexpired" | "del";

/** Follows the changes of keys, for key events and tracking. Keys have one character per byte. */
export interface StoreObserver {
  onWrite(key: string): void;
  onEvent(event: StoreEvent, key: string, database: number): void;
  /** Called after a unit outside of commands has ended, or was taken back. */
  onOwnUnit(hasEnded: boolean): void;
}

/** Makes the hook of a store. The hook calls `onWatching` when it begins to need the writes. */
export type OpenIndexes = (
  store: Store,
  parts: StoreParts,
  records: Records,
  onWatching: () => void,
) => IndexHook;

/** A wait costs a client more than it gains for a key and its page: `bench disk --only alone`. */
const LONE_READS = 2;

export class Store {
  readonly #parts: StoreParts;
  readonly #records: Records;
  readonly #values: Values;
  /** Work that the store does without being asked. */
  readonly housekeeping: Housekeeping;
  readonly statistics: StoreStatistics;
  readonly archive: ArchiveAccess;
  readonly boundary: Boundary;
  readonly hold: Readonly<Pick<Hold, "isTaken" | "released">>;
  /** Slots that move between replica sets. */
  readonly slots: SlotData;
  readonly databases: Databases;
  readonly feeds: Feeds;
  #replica: ReplicaLog | undefined;
  /** The slow work of the open unit. */
  work = new UnitWork();
  readonly #cold: ColdReads;
  readonly keyspace: Keyspace;
  readonly strings: Strings;
  readonly filter: BloomFilter;
  /** Hashes, lists, sets and sorted sets. */
  readonly collections: Collections;
  readonly pagesAhead: PagesAhead;
  readonly stream: Stream;
  readonly json: JsonDocument;
  readonly indexes: IndexHook;
  /** Work on many elements, over several turns. */
  readonly jobs: Jobs;
  /** The newest record of the selected key after a find() that was true. Valid until the next call. */
  readonly found = new RecordView();
  /** The batch's time: milliseconds since the epoch, never less than the log's clock. */
  nowMs = 0;
  /** When the batch has spent too long in steps (execution/command-steps.ts), on the monotonic clock; 0 before the first one. */
  stepsEndMs = 0;
  expiredKeys = 0;
  evictedKeys = 0;
  /** CLIENT PAUSE: expired keys are hidden, and removed once it has ended. */
  keepsExpired = false;
  /** A read at a replica goes to the writer if it finds an expired key: as in Redis, a read removes it and announces that. */
  forwardsExpired = false;
  readonly slotHash: SlotHash;
  readonly #rest = new Rest();
  readonly #scheduler: Scheduler;
  /** The tag of a held unit's commands before the current one, and whether that one may wait for a block. */
  #heldTag = 0;
  #mayHeldWait = false;
  /** The number of prepared results that those commands have taken. */
  #heldResults = 0;
  #watcher: WriteWatcher | undefined = undefined;
  #observer: StoreObserver | undefined = undefined;

  constructor(parts: StoreParts, openIndexes: OpenIndexes) {
    this.#parts = parts;
    this.#scheduler = parts.options.clock.scheduler;
    this.#replica = parts.replica;
    this.slotHash = parts.slotHash;
    this.boundary = parts.options.boundary ?? new Boundary();
    this.hold = parts.pipeline.hold;
    this.#records = new Records(parts);
    this.#values = new Values(this.#records, {
      runUnit: (action) => this.runUnit(action),
      nextTurn: () => this.nextTurn(),
      logRoom: (bytes) => this.housekeeping.logRoom(bytes),
      hookWrites: () => this.#hookWrites(),
      runAside: (space, key, action) => this.housekeeping.runAside(space, key, action),
    });
    this.#cold = new ColdReads(parts.lsm, this.#records, this.#rest);
    this.collections = new Collections({
      records: this.#records,
      found: this.found,
      find: () => this.findAny(),
      expiryMs: () => this.expiryMs,
      noteExpired: (expiry) => this.keyspace.noteExpired(expiry),
      announce: (event) => this.announce(event),
      runAside: (space, key, action) => this.housekeeping.runAside(space, key, action),
    });
    this.filter = new BloomFilter(this.#records, this);
    this.pagesAhead = new PagesAhead(parts.memtable);
    const host: StreamHost = {
      found: this.found,
      findAny: () => this.findAny(),
      runAside: (space, key, action) => this.housekeeping.runAside(space, key, action),
    };
    this.stream = new Stream(this.#records, host);
    this.json = new JsonDocument(this.#records, host);
    const scan = new KeyScan(parts, this.#records);
    this.keyspace = new Keyspace(this, parts, this.#records, scan);
    this.databases = new Databases(parts, this.#records, this.#values.guards);
    const { log, slotMoves: moves, options } = parts;
    const { feedSources } = parts;
    this.feeds = new Feeds(feedSources, this.#records, moves);
    const { clock, segmentBytes, fileSystem, directory } = options;
    const access = { records: this.#records, values: this.#values, scan, fileSystem, directory };
    this.slots = new SlotData({ ...access, log, moves, feedSources, clock, store: this });
    this.jobs = new Jobs({
      records: this.#records,
      values: this.#values,
      collections: this.collections,
      account: options.account,
      clock,
      slotMoves: moves,
      work: () => this.work,
      store: this,
    });
    this.strings = new Strings(this, this.#records, this.#values, segmentBytes);
    this.indexes = openIndexes(this, parts, this.#records, () => this.#hookWrites());
    this.indexes.reset();
    this.nowMs = clock.wallMs();
    this.housekeeping = new Housekeeping(parts, this, this.#values);
    this.statistics = new StoreStatistics(parts);
    this.archive = new ArchiveAccess(parts, this.housekeeping);
  }

  /** Keys and fields have expired if their expiry is not after this time. For a feed none has. */
  get expiryMs(): number {
    return this.work.findsExpired ? 0 : this.nowMs;
  }

  /** Highest frame index whose writes are as durable as configured. */
  get committed(): number {
    return this.#parts.pipeline.committed;
  }

  /** Takes the frames of the writer; undefined if this node is the writer. A replica writes nothing. */
  get replica(): ReplicaLog | undefined {
    return this.#replica;
  }

  /** Makes this node the writer. REQUIRES: its log begins the epoch. */
  lead(): void {
    assert(this.#replica !== undefined, "a writer that becomes the writer");
    this.#parts.pipeline.hold.revoke?.();
    this.#replica.commitDeferred();
    const uncommitted = this.#replica.lead();
    this.#replica = undefined;
    this.#parts.pipeline.beginOwn(uncommitted);
    this.indexes.reset();
  }

  /**
   * Makes a writer a replica again. Returns false, and changes nothing, if records are indexed that are not committed.
   */
  follow(): boolean {
    const { log, pipeline, replica } = this.#parts;
    if (log.hasOpenRecords || pipeline.committed !== log.openIndex - 1) return false;
    replica!.follow();
    this.#replica = replica;
    // Keys now come by the frames of another node.
    this.#records.writtenKeys = undefined;
    this.indexes.reset();
    this.#values.guards.breakAll();
    return true;
  }

  /** Highest frame index that the replies of the current batch depend on; 0 if none. */
  get tag(): number {
    return this.#records.tag;
  }

  get pipeline(): CommitPipeline {
    return this.#parts.pipeline;
  }

  get log(): LogView {
    return this.#parts.log;
  }

  /** Bytes that the open unit has written. */
  get unitBytes(): number {
    return this.#records.unitBytes;
  }

  /** Most bytes that one unit can write now. */
  get unitBytesMax(): number {
    return this.#parts.wideUnits.bytesMax;
  }

  /** Longest value in bytes. */
  get valueBytesMax(): number {
    return this.#parts.options.valueBytesMax;
  }

  /** Called with each key that is written; undefined if no key is watched. */
  set watcher(watcher: WriteWatcher | undefined) {
    this.#watcher = watcher;
    this.#hookWrites();
  }

  set observer(observer: StoreObserver | undefined) {
    this.#observer = observer;
    this.#hookWrites();
  }

  /** Tells the observer of an event of the selected key. A removal is announced right after its record was written. */
  announce(event: StoreEvent): void {
    if (this.#observer === undefined || this.space === SYSTEM_DATABASE) return;
    this.#observer.onEvent(event, this.selectedKey, this.database);
  }

  /** One character per byte. */
  get selectedKey(): string {
    const { bytes, keyStart, keyEnd } = this.#records.query;
    return latin1Of(bytes, keyStart, keyEnd);
  }

  /** The database of the keys that are selected from now on. Hot. */
  get database(): number {
    return this.databases.selected;
  }

  set database(database: number) {
    this.databases.select(database);
  }

  /** The key space of that database. Work over several turns keeps this, since SWAPDB does not change the space of a key. */
  get space(): number {
    return this.#records.space;
  }

  set space(space: number) {
    this.#records.space = space;
  }

  /** Runs `action` in another database. No key is selected afterwards. */
  inDatabase<T>(database: number, action: () => T): T {
    const before = this.database;
    this.database = database;
    try {
      return action();
    } finally {
      this.database = before;
    }
  }

  /** Records the use of keys; undefined unless there is an eviction policy. */
  get uses(): KeyUses | undefined {
    return this.#records.uses;
  }

  set uses(uses: KeyUses | undefined) {
    this.#records.uses = uses;
  }

  /** Starts a batch of units, for which the time is the same. `isAlone`: no other client is active. */
  beginBatch(isAlone = false): void {
    this.#parts.lsm.pace.loneReads = isAlone ? LONE_READS : 0;
    this.#records.beginBatch();
    this.stepsEndMs = 0;
    this.nowMs = this.#replica?.clockMs ?? this.#parts.pipeline.time.nowMs();
  }

  /**
   * Keeps other work from the store until releaseHold(). `revoke` is called if the store cannot wait for that. Without it,
   * suspend() waits. REQUIRES: the store is not held, and no unit is open.
   */
  takeHold(revoke?: RevokeHold): void {
    const { pipeline, options } = this.#parts;
    if (this.#replica === undefined) pipeline.endTurn();
    // This comes before all that waits for the hold, so that they see the frames.
    const caughtUp = pipeline.hold.take(revoke).then(() => this.#replica?.commitDeferred());
    this.#rest.during(caughtUp).catch((error: Error) => options.onFatal(error));
  }

  /** Throws a Refusal if the disk has lost the room for the held unit while that ran. REQUIRES: a slice is under way. */
  checkHeldUnit(): void {
    this.#parts.wideUnits.checkDisk(this.unitBytes);
  }

  /** Ends the held unit. The replies of the current batch then wait for all that it has written and read. */
  endHeldUnit(): void {
    this.#records.tagAtLeast(this.#heldTag);
    this.endUnit();
  }

  /** REQUIRES: the holder's unit has ended, or was taken back. */
  releaseHold(): void {
    const { pipeline } = this.#parts;
    this.#parts.lsm.pace.isUrgent = undefined;
    this.#heldTag = 0;
    pipeline.hold.release();
    if (this.#replica === undefined) pipeline.schedule();
  }

  /** Ends a slice of the held unit. Units that need no data may run until the result is called, which begins the next slice. */
  setUnitAside(): () => void {
    const { work, nowMs } = this;
    const records = this.#records;
    const tag = Math.max(this.#heldTag, records.tag);
    const takeUpRecords = records.setAside();
    const takeUpGuards = this.#values.guards.setAside();
    this.#heldTag = 0;
    this.#parts.lsm.pace.isUrgent = undefined;
    if (this.#cold.hasPins) this.#cold.unpin();
    return () => {
      takeUpRecords();
      takeUpGuards();
      this.work = work;
      this.nowMs = nowMs;
      this.#heldTag = tag;
    };
  }

  /** Called when a command of the held unit pauses. The result selects its key again, and continues with its document. */
  setSelectionAside(): () => void {
    const key = this.#records.copySelectedKey();
    const takeUpDocument = this.json.setAside();
    return () => {
      this.select(key, 0, key.length);
      takeUpDocument();
    };
  }

  /** Called before each command of the held unit. Unless `mayWait`, it reads all blocks synchronously. */
  beginHeldCommand(mayWait: boolean): void {
    this.#heldTag = Math.max(this.#heldTag, this.#records.tag);
    this.#records.tag = 0;
    this.#mayHeldWait = mayWait;
    this.#heldResults = this.work.next;
    this.#parts.lsm.pace.isUrgent = this.#isHeldReadUrgent;
  }

  /**
   * Whether that command can run again after a wait for a block. Any write would have raised its tag to the open frame. After a
   * prepared result it would ask for a second one, which a later command might get in the next run.
   */
  get mayHeldCommandWait(): boolean {
    const isUnchanged = this.#records.tag < this.#parts.log.openIndex;
    return this.#mayHeldWait && isUnchanged && this.work.next === this.#heldResults;
  }

  readonly #isHeldReadUrgent = (): boolean => !this.mayHeldCommandWait;

  /** Whether the running command is one beside a hold, and so must not use data. */
  get isHeldByOther(): boolean {
    return this.hold.isTaken && this.#parts.lsm.pace.isUrgent === undefined;
  }

  /**
   * Whether the running command should do slow work at once where it can, instead of calling prepare(): its unit is held and has
   * waited often, or its script would not come back for the result.
   */
  get hasWaitedEnough(): boolean {
    return (this.work.next >= HELD_PREPARED_MAX && this.hold.isTaken) || this.work.hasStrayed;
  }

  /** `work` holds the results of prepare() from earlier runs of this unit. */
  beginUnit(work: UnitWork, isWriteCommand = false): void {
    this.#records.isWriteCommand = isWriteCommand;
    this.work = work;
    work.rewind();
    if (work.coldWaits > 0) this.#cold.beginRun(work);
    this.#records.mayCache = work.coldWaits === 0;
    this.collections.release();
    this.#records.beginUnit();
  }

  endUnit(): void {
    try {
      this.#records.endUnit();
      if (this.#cold.hasPins) this.#cold.unpin();
      if (this.work.coldWaits > 0) this.#cold.endRun();
      if (this.#values.guards.areSome) this.#values.guards.endUnit();
    } catch (error) {
      throw StoreFault.of(error);
    }
  }

  /** Takes back everything since beginUnit(). Throws `reason` instead if that is a fault of the core, which cannot be undone. */
  abortUnit(reason?: unknown): void {
    if (reason instanceof StoreFault) throw reason;
    try {
      if (this.#records.hasWrites) {
        this.stream.pages.forget();
        this.json.forget();
      }
      this.#records.abortUnit();
      this.#values.guards.abortUnit();
      this.work.takeBack(this.account);
      if (this.work.coldWaits > 0) this.#cold.endRun();
    } catch (error) {
      throw StoreFault.of(error);
    }
  }

  /**
   * Returns the result of slow work without blocking other clients. The first run of the unit starts the work and is
   * interrupted; the next run gets the result. The work may see data of any moment between the two runs.
   *
   * Only a command with the same arguments gets the result. It may find other data in a later run, and ask for other work: `kind`
   * has to tell that apart. `before` is called if the work is to start, while the data is still as this run has seen it.
   */
  prepare<T>(start: () => Promise<T>, kind = "", before?: () => void): T {
    const work = this.work;
    if (work.hasPrepared(kind)) {
      const value = work.take();
      if (value instanceof Refusal) throw value;
      return value as T;
    }
    work.expectResult();
    before?.();
    const { space, nowMs } = this;
    const { call } = work;
    // Start later: the work runs units of its own, and this unit has not been taken back yet.
    work.pending = Promise.resolve()
      .then(() => {
        this.space = space;
        // A confirmed read at a replica is ahead of the log's clock.
        this.nowMs = Math.max(this.nowMs, nowMs);
        return start();
      })
      .catch((error) => this.boundary.refusalOf(error, work.source))
      .then((value) => ({ call, kind, value }));
    throw PREPARING;
  }

  /** Makes the replies of the batch wait for all records written so far, which prepare() may have read. */
  tagNewest(): void {
    this.#records.tagNewest();
  }

  /** Returns what an interrupted unit waits for; undefined if it can run again now. REQUIRES: the unit was aborted. */
  resolve(interrupt: unknown): Promise<void> | undefined {
    try {
      return this.#resolve(interrupt);
    } catch (error) {
      throw StoreFault.of(error);
    }
  }

  #resolve(interrupt: unknown): Promise<void> | undefined {
    const isFreeing = this.#records.isFreeing;
    this.#records.isFreeing = false;
    if (interrupt === SEGMENT_NARROW) return this.#parts.segments.nextWide();
    if (interrupt === SEGMENT_FULL) {
      this.#parts.pipeline.endTurn();
      return this.#parts.segments.next(isFreeing);
    }
    if (interrupt instanceof Postponed) return interrupt.until;
    if (interrupt === COLD_READ) return this.resolveCold(() => []);
    assert(interrupt instanceof ColdReadError, "an interrupt that the store does not know");
    return this.#cold.loadBlock(interrupt, this.work);
  }

  /** Resolves COLD_READ for a command that looks up a few keys. Returns undefined if resolveCold() has to do it. */
  resolvePoints(isByName: boolean, guess: (ahead: LookAhead) => void): Promise<void> | undefined {
    return this.#cold.loadPoints(this.work, isByName, guess);
  }

  /** Resolves COLD_READ. Loads the key that was missed together with `keysAfter`, the keys that the unit reads next, and the pages of `namesIn`. */
  resolveCold(
    keysAfter: (missed: Buffer) => readonly Buffer[],
    namesIn?: (missed: Buffer) => Iterable<Uint8Array>,
  ): Promise<void> {
    const missed = this.#records.copySelectedKey();
    return this.#cold.loadSelected(keysAfter(missed), this.work, namesIn?.(missed));
  }

  /** Loads the blocks that `keys` will need, all together. */
  prefetch(keys: readonly Buffer[]): Promise<void> {
    return this.#cold.load(keys);
  }

  /** Whether this interrupt only waits for blocks. */
  isColdRead(error: unknown): boolean {
    return error === COLD_READ || error instanceof ColdReadError;
  }

  /** Whether resolve() understands this error. */
  isInterrupt(error: unknown): boolean {
    return error instanceof Interrupt || error instanceof ColdReadError;
  }

  /**
   * Stops all units until resume(). Waits for an arena end, and units outside of commands end as SUSPENDED. Resolves when
   * the store is at rest, so that another store can take its place.
   */
  suspend(): Promise<void> {
    const isAtRest = this.#rest.suspend();
    this.#parts.pipeline.hold.revoke?.();
    this.#parts.segments.letGo();
    this.slots.moves.letGo();
    return isAtRest;
  }

  resume(): void {
    this.#rest.isSuspended = false;
  }

  get isSuspended(): boolean {
    return this.#rest.isSuspended;
  }

  /** Runs `action` as a unit outside of any command, in database 0. Repeats it after each interrupt. */
  runUnit(action: () => void): Promise<void> {
    return this.#rest.during(this.#repeatUnit(action, new UnitWork()));
  }

  /** As runUnit(), for an action that may call prepare() or run a job, as a command does. */
  async runPreparingUnit(action: () => void): Promise<void> {
    const work = new UnitWork();
    try {
      for (;;) {
        try {
          return await this.#rest.during(this.#repeatUnit(action, work));
        } catch (error) {
          if (error !== PREPARING) throw error;
          await work.finish();
        }
      }
    } finally {
      work.abandon();
      this.account.slabs.giveAll(work.slabs);
      this.account.give(work, work.heldBytes);
    }
  }

  async #repeatUnit(action: () => void, work: UnitWork): Promise<void> {
    for (;;) {
      while (this.hold.isTaken) await this.hold.released;
      work.findsExpired = this.feeds.sources.areSome;
      this.#rest.check();
      this.beginBatch();
      this.beginUnit(work);
      this.database = 0;
      this.uses?.begin(false);
      try {
        action();
        if (this.indexes.hasNotes) this.indexes.settle();
        this.endUnit();
        break;
      } catch (error) {
        this.abortUnit(error);
        this.#observer?.onOwnUnit(false);
        if (!this.isInterrupt(error) || error === PREPARING) throw error;
        await this.resolve(error);
      }
    }
    this.#observer?.onOwnUnit(true);
  }

  /** Fetches the memory that lookups of these keys need, so that they wait less. */
  warm(keys: KeyBatch): void {
    this.#records.warm(keys);
  }

  /** As warm(), for the requests of the running batch: their lookups then save the hashes, too. Returns true if `pagesAhead` has work. */
  warmBatch(keys: KeyBatch): boolean {
    return this.#records.warmBatch(keys);
  }

  /** Selects the key bytes[start, end) for the calls that follow. Borrows the bytes. Hot. */
  select(bytes: Uint8Array, start: number, end: number): void {
    this.#records.select(bytes, start, end);
  }

  get selectedSlot(): number {
    return this.#records.slot;
  }

  /** As findAny(), but throws WRONG_TYPE if the key is not a string. Hot. */
  find(): boolean {
    if (!this.findAny()) return false;
    if (this.found.type >= RecordType.PACKED) throw WRONG_TYPE;
    return true;
  }

  /** Returns whether the selected key exists now. If so, `found` shows its newest record. Hot. */
  findAny(): boolean {
    const found = this.found;
    if (!this.#records.find(found) || !isLiveType(found.type)) return false;
    this.#records.uses?.noteRead(found.hash);
    if (found.expiry === 0 || found.expiry > this.expiryMs) return true;
    if (this.#replica !== undefined) {
      if (this.forwardsExpired || found.expiry > this.#replica.clockMs) throw EXPIRY_UNDECLARED;
      return false;
    }
    // A read must not wait for room on the disk. A writer writes nothing during CLIENT PAUSE.
    if (this.#parts.segments.isDiskFull || this.keepsExpired) return false;
    if (this.feeds.sources.areSome) return false;
    this.#records.removeExpired();
    this.announce("expired");
    this.expiredKeys++;
    // The unit may run again.
    this.#records.addUndo(() => this.expiredKeys--);
    return false;
  }

  /** They may be resized between two commands. */
  get caches(): StoreCaches {
    return cachesOf(this.#parts);
  }

  /** The owner of a unit's work gives back the bytes that the unit takes from it. */
  get account(): MemoryAccount {
    return this.#parts.options.account;
  }

  /** The kind of collection that the found key holds, a PageContent; 0 for a string. */
  get collectionContent(): number {
    return contentOf(this.found);
  }

  /** Copies the found collection, which is one page, with its expiry to a key of a space, and selects both. */
  copyPacked(key: Buffer, space: number): void {
    const { type, expiry, bytes, valueStart, valueEnd } = this.found;
    const value = Buffer.from(bytes.subarray(valueStart, valueEnd));
    this.space = space;
    this.select(key, 0, key.length);
    this.#records.append(type, 0, value, 0, value.length, expiry);
  }

  /** Changes the expiry of the found key; 0 removes it. REQUIRES: find() or findAny() was true. */
  setExpiry(expiry: number): void {
    this.#values.setExpiry(this.found, expiry);
  }

  /** Deletes the selected key. Returns whether it existed. */
  remove(): boolean {
    if (!this.findAny()) return false;
    this.#records.isFreeing = true;
    this.#records.append(RecordType.TOMBSTONE, 0, NO_BYTES, 0, 0, 0);
    this.#records.isFreeing = false;
    return true;
  }

  /** Deletes the selected key to make room. REQUIRES: findAny() was true. */
  evict(): void {
    this.#records.append(RecordType.TOMBSTONE, 0, NO_BYTES, 0, 0, 0);
    this.announce("evicted");
    this.evictedKeys++;
    this.#records.addUndo(() => this.evictedKeys--);
  }

  /** Lists the files that hold all committed data. They are valid for this turn. */
  snapshotFiles(): SnapshotFile[] {
    return snapshotFilesOf(this.#parts);
  }

  /** Returns true if the running work should continue after nextTurn(). */
  shouldYield(): boolean {
    return this.#scheduler.shouldYield();
  }

  /** Resolves in a later turn of the event loop. */
  nextTurn(group: WorkGroup = WorkGroup.LONG): Promise<void> {
    return this.#scheduler.nextTurn(group);
  }

  /** Called after the commit index has grown. */
  onCommitted(): void {
    this.#records.onCommitted();
    this.housekeeping.onCommitted();
  }

  /** Called after a range deletion whose frame may not be committed and durable yet. */
  noteDeletion(deletion: { sequence: number; index: number }): void {
    this.#records.noteDeletion(deletion);
    this.#values.guards.breakAll();
  }

  /** Called after a flush. `hadRoom` is false if the disk had no room for its tables. */
  onFlushed(hadRoom: boolean): void {
    if (hadRoom) this.#records.tablesMayHoldKeys = true;
    else this.housekeeping.checkDisk();
  }

  /** Syncs everything and closes the files. Ends units outside of commands. REQUIRES: no command runs. */
  async close(): Promise<void> {
    await this.suspend();
    await this.housekeeping.close();
    await this.#parts.pipeline.finish();
    await this.#parts.segments.close();
    await this.#parts.replay.settle();
    await this.#parts.lsm.close();
    this.#parts.log.close();
    this.#parts.memtable.releaseImages();
    this.#parts.derived.clear();
  }

  #hookWrites(): void {
    this.#records.onWrite = (bytes, start, end) => {
      this.#values.guards.noteWrite(bytes, start, end, this.space);
      if (this.space !== SYSTEM_DATABASE && !this.housekeeping.isAside) {
        this.#watcher?.(bytes, start, end, this.database);
        this.#observer?.onWrite(latin1Of(bytes, start, end));
        if (this.indexes.isWatching && this.database === 0)
          this.indexes.noteWrite(bytes, start, end);
      }
      if (
        this.#watcher === undefined &&
        this.#observer === undefined &&
        !this.indexes.isWatching &&
        !this.#values.guards.areSome
      )
        this.#records.onWrite = undefined;
    };
    const { replica } = this.#parts;
    if (replica === undefined) return;
    replica.onApplied = ({ bytes, keyStart, keyEnd, slot }) => {
      this.#values.guards.noteApplied(bytes, keyStart, keyEnd, spaceOfSlot(slot));
      if (!this.#values.guards.areSome) replica.onApplied = undefined;
    };
  }
}
