/**
 * The store: keys and values with expiry, on top of log, memtable and tables. Nothing else writes data.
 *
 *   select(key) → find() / strings.put(value) / remove()       within beginUnit() … endUnit() or abortUnit()
 *
 * A unit is indivisible: it either ends, or abortUnit() takes back all that it did. If a unit cannot go on now, the
 * store throws an Interrupt (interrupt.ts). resolve() then says what to wait for before the unit runs again.
 *
 * A unit ends within its turn of the event loop, unless the store is held for it (held-slices.ts).
 *
 * Replies of a batch may leave once `committed` has reached the batch's `tag`.
 */

import { assert } from "../base/assert.ts";
import { bufferOf, latin1Of } from "../base/bytes/bytes.ts";
import { StoreFault } from "../base/errors.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import { RecordType } from "../base/record/record.ts";
import { EXPIRY_UNDECLARED, type Refusal } from "../base/reply-errors.ts";
import { type Scheduler, WorkGroup } from "../base/scheduler.ts";
import type { SlotHash } from "../base/slots/slot.ts";
import { isLiveType, RecordView } from "../lsm/keys/order-key.ts";
import { ColdReadError } from "../lsm/table/table-iterator.ts";
import type { Log } from "../wal/log.ts";
import { ColdReads } from "./cold-reads.ts";
import { ArchiveAccess } from "./directory/archive-access.ts";
import { type SnapshotFile, snapshotFilesOf } from "./directory/snapshot.ts";
import { HeldSlices } from "./held-slices.ts";
import { Jobs } from "./jobs/jobs.ts";
import { Databases } from "./keyspace/databases.ts";
import { Feeds } from "./keyspace/feeds.ts";
import { Keyspace } from "./keyspace/keyspace.ts";
import { KeyScan } from "./keyspace/scan.ts";
import type { CommitPipeline } from "./log/commit-pipeline.ts";
import type { ReplicaLog } from "./log/replica-log.ts";
import { OwnUnits } from "./own-units.ts";
import type { KeyBatch } from "./records/key-batch.ts";
import type { KeyUses } from "./records/key-uses.ts";
import { writePadding } from "./records/padding.ts";
import { ReceiptWriter } from "./records/receipt-writer.ts";
import { Records } from "./records/records.ts";
import { SlotData } from "./slots/slot-data.ts";
import type { StoreParts } from "./store-parts.ts";
import { StoreStatistics } from "./store-statistics.ts";
import { BloomFilter } from "./types/bloom/bloom-filter.ts";
import { wrongTypeOf } from "./types/collections/collection.ts";
import { Collections } from "./types/collections/collections.ts";
import { PagesAhead } from "./types/collections/pages-ahead.ts";
import { contentOf, LOST_CONTENT } from "./types/collections/root.ts";
import { JsonDocument } from "./types/json/document.ts";
import { Series } from "./types/series/series.ts";
import { SketchKeys } from "./types/sketches/sketch.ts";
import { Stream } from "./types/streams/stream.ts";
import { Strings } from "./types/strings/strings.ts";
import { Values } from "./types/strings/values.ts";
import type { TreeHost } from "./types/trees/page-sweeps.ts";
import { VectorSet } from "./types/vector-sets/vector-set.ts";
import { UnitWaits } from "./unit-waits.ts";
import { Boundary } from "./units/boundary.ts";
import type { Hold } from "./units/hold.ts";
import type { IndexHook } from "./units/index-hook.ts";
import { Interrupt, UnitWork } from "./units/interrupt.ts";
import { Rest } from "./units/rest.ts";
import { Housekeeping } from "./upkeep/housekeeping.ts";
import { cachesOf, type StoreCaches } from "./upkeep/store-caches.ts";
import { type StoreEvent, WriteHooks } from "./write-hooks.ts";

const NO_BYTES = Buffer.alloc(0);
/** Each wait for prepared work costs a held unit a whole run. */
const HELD_PREPARED_MAX = 4;

/** The log as other folders see it: how far it is, and its frames. */
export type LogView = Readonly<
  Pick<
    Log,
    | "clockMs"
    | "durableIndex"
    | "epoch"
    | "epochRuns"
    | "firstIndex"
    | "format"
    | "hasOpenRecords"
    | "newestIndex"
    | "nextSequence"
    | "openIndex"
    | "readFrames"
    | "unitBytesMax"
    | "writtenBytes"
    | "writtenIndex"
  >
> &
  Pick<Log, "refusalOfFormat">;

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
  readonly held: HeldSlices;
  readonly waits: UnitWaits;
  readonly hooks: WriteHooks;
  readonly ownUnits: OwnUnits;
  readonly receipts: ReceiptWriter;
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
  readonly sketches: SketchKeys;
  /** Hashes, lists, sets and sorted sets. */
  readonly collections: Collections;
  readonly pagesAhead: PagesAhead;
  readonly stream: Stream;
  readonly json: JsonDocument;
  readonly series: Series;
  readonly vectorSet: VectorSet;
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

  constructor(parts: StoreParts, openIndexes: OpenIndexes) {
    this.#parts = parts;
    this.#scheduler = parts.options.clock.scheduler;
    this.#replica = parts.replica;
    this.slotHash = parts.slotHash;
    this.boundary = parts.options.boundary ?? new Boundary();
    this.hold = parts.pipeline.hold;
    this.#records = new Records(parts);
    this.#records.salt = () => this.work.overflowSequence || this.#records.nextSequence;
    this.#records.work = () => this.work;
    this.receipts = new ReceiptWriter(parts, this.#records);
    this.#values = new Values(this.#records, {
      hookWrites: () => this.hooks.install(),
      runAside: (...work) => this.housekeeping.runAside(...work),
    });
    this.#cold = new ColdReads(parts.lsm, this.#records, this.#rest);
    const { guards } = this.#values;
    this.hooks = new WriteHooks(this, this.#records, guards, parts.replica);
    this.waits = new UnitWaits(this, parts, this.#records, this.#cold);
    this.ownUnits = new OwnUnits(this, this.#rest, this.hooks);
    this.held = new HeldSlices(this, {
      ...parts,
      records: this.#records,
      guards,
      cold: this.#cold,
      rest: this.#rest,
    });
    this.collections = new Collections({
      records: this.#records,
      found: this.found,
      find: () => this.findAny(),
      expiryMs: () => this.expiryMs,
      noteExpired: (expiry) => this.keyspace.noteExpired(expiry),
      announce: (event, fields) => this.hooks.announce(event, fields),
      wantsFields: () => this.hooks.wantsFields,
      runAside: (...work) => this.housekeeping.runAside(...work),
    });
    this.filter = new BloomFilter(this.#records, this);
    this.sketches = new SketchKeys(this.#records, this);
    this.pagesAhead = new PagesAhead(parts.memtable);
    const host: TreeHost = {
      found: this.found,
      findAny: () => this.findAny(),
      runAside: (...work) => this.housekeeping.runAside(...work),
    };
    this.stream = new Stream(this.#records, host);
    this.json = new JsonDocument(this.#records, host);
    this.series = new Series(this.#records, host);
    this.vectorSet = new VectorSet(this.#records, host);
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
    this.indexes = openIndexes(this, parts, this.#records, () => this.hooks.install());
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

  /** Makes this node the writer. Returns false if it stays a replica, since it waits for a base. REQUIRES: its log begins the epoch. */
  lead(): boolean {
    assert(this.#replica !== undefined, "a primary that becomes the primary");
    this.#parts.pipeline.hold.revoke?.();
    this.#replica.commitDeferred();
    const uncommitted = this.#replica.lead();
    if (uncommitted === undefined) return false;
    this.#replica = undefined;
    this.#parts.pipeline.beginOwn(uncommitted);
    this.indexes.reset();
    return true;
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
    return this.#records.unit.tag;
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

  /** Returns how many more bytes the open unit can write, by its limit and by the disk. */
  measureUnitRoom(): number {
    return this.#parts.wideUnits.measureRoom() - this.unitBytes;
  }

  /** Longest value in bytes. */
  get valueBytesMax(): number {
    return this.#parts.options.valueBytesMax;
  }

  announce(event: StoreEvent): void {
    this.hooks.announce(event);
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
   * Whether the running command should do slow work at once where it can, instead of calling prepare(): its unit is held and has
   * waited often, or its script would not come back for the result.
   */
  get hasWaitedEnough(): boolean {
    return (this.work.next >= HELD_PREPARED_MAX && this.hold.isTaken) || this.work.hasStrayed;
  }

  /** `work` holds the results of prepare() from earlier runs of this unit. */
  beginUnit(work: UnitWork, isWriteCommand = false): void {
    this.#records.isWriteCommand = this.#records.replacesStrings = isWriteCommand;
    this.#records.refusal = undefined;
    this.work = work;
    work.rewind();
    if (work.coldWaits > 0) this.#cold.beginRun(work);
    this.#records.mayCache = work.coldWaits === 0;
    this.collections.release();
    this.#records.unit.begin();
  }

  endUnit(): void {
    try {
      this.#records.unit.end();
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
        this.series.pages.forget();
        this.vectorSet.pages.forget();
        this.json.forget();
      }
      this.#records.unit.abort();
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
    return this.waits.prepare(start, kind, before);
  }

  /** Makes the next lookup of the running step throw `refusal`. May be called at any moment. */
  refuseStep(refusal: Refusal): void {
    this.#records.refusal = refusal;
  }

  /** Makes the replies of the batch wait for all records written so far, which prepare() may have read. */
  tagNewest(): void {
    this.#records.tagNewest();
  }

  /** Returns what an interrupted unit waits for; undefined if it can run again now. REQUIRES: the unit was aborted. */
  resolve(interrupt: unknown): Promise<void> | undefined {
    return this.waits.resolve(interrupt);
  }

  /** Loads the blocks that `keys` will need, all together. */
  prefetch(keys: readonly Buffer[]): Promise<void> {
    return this.#cold.load(keys);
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
    return this.ownUnits.run(action);
  }

  /** Puts the bytes into the log in a unit of their own, and changes no key. */
  logPadding(padding: Uint8Array): Promise<void> {
    return this.runUnit(() => writePadding(this.#records, padding));
  }

  /** Fetches the memory that lookups of these keys need, so that they wait less. */
  warm(keys: KeyBatch): void {
    this.#records.hashes.warm(keys, this.space);
  }

  /** As warm(), for the requests of the running batch: their lookups then save the hashes, too. Returns true if `pagesAhead` has work. */
  warmBatch(keys: KeyBatch): boolean {
    return this.#records.hashes.warmBatch(keys, this.space);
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
    if (this.found.type >= RecordType.PACKED) throw wrongTypeOf(this.found);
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

  /** Throws if the found key is lost (log/patch-replay.ts). Its type, size and expiry are unknown then. */
  refuseLost(): void {
    if (contentOf(this.found) === LOST_CONTENT) throw wrongTypeOf(this.found);
  }

  /** Copies the found collection, which is one page, with its expiry to a key of a space, and selects both. */
  copyPacked(key: Buffer, space: number): void {
    const { type, expiry, bytes, valueStart, valueEnd } = this.found;
    const value = bufferOf(bytes, valueStart, valueEnd);
    this.space = space;
    this.select(key, 0, key.length);
    this.#records.append(type, 0, value, 0, value.length, expiry);
  }

  /** Changes the expiry of the found key; 0 removes it. REQUIRES: find() or findAny() was true. */
  setExpiry(expiry: number): void {
    if (this.found.type === RecordType.PACKED) this.collections.noteNewExpiry();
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
    this.#records.deletions.onCommitted();
    this.housekeeping.onCommitted();
  }

  /** Called after a range deletion whose frame may not be committed and durable yet. */
  noteDeletion(deletion: { sequence: number; index: number }): void {
    this.#records.deletions.noteApplied(deletion);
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
}
