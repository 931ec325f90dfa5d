/**
 * Loads an RDB file into the store of a writer, over many turns of the event loop.
 *
 *     short strings ──► many in a unit
 *     any other key ──► a unit of its own; a large value is staged first, as for SET or RESTORE
 *
 * Memory holds one window of the file and one string, so a collection may be larger than `maxmemory`. The checksum comes last:
 * the caller keeps clients from the keys until the load has ended, and deletes them if it fails.
 *
 * A dry run meets the same obstacles, and changes no key. It reads each value whole. One that may be beyond a limit of the store
 * gets a trial: it is loaded under another key, and its last unit is taken back.
 */

import { assert } from "../../base/assert.ts";
import { sleep } from "../../base/clock.ts";
import type { File } from "../../base/disk/file-system.ts";
import { StoreFault } from "../../base/errors.ts";
import { CommandError, OUT_OF_MEMORY, Refusal } from "../../base/reply-errors.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import {
  admitterOf,
  type CollectionValue,
  isCollection,
  saveShortCollection,
  TOO_MANY_ELEMENTS,
} from "../../commands/dump/collection-restore.ts";
import { type BuiltValue, inputOf } from "../../commands/dump/value-codecs.ts";
import { LibraryChange, mergeLibraries } from "../../commands/scripts/library-change.ts";
import { lengthMax } from "../../commands/shared/string-length.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { encodeVersions, type LibraryVersion } from "../../execution/scripts/function-libraries.ts";
import { BeyondLimit } from "../../rdb/byte-reader.ts";
import type { ImportReport } from "../../rdb/import-report.ts";
import { type Obstacle, shownKey, UnheldValue } from "../../rdb/obstacles.ts";
import { RdbFile, type RdbKey, StringBatch } from "../../rdb/rdb-file.ts";
import type { RdbIndex } from "../../rdb/search-indexes.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import { KeyBatch } from "../../store/records/key-batch.ts";
import { KEY_TOO_LONG, refuseLongKey } from "../../store/records/long-keys.ts";
import type { Store } from "../../store/store.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import { takeLarge } from "../../store/units/large-hold.ts";
import { type CopySurvey, ValueSurvey } from "./copy-survey.ts";
import { indexEntries, STAMP_STEP } from "./index-entries.ts";

const BATCH_STRINGS_MAX = 256;
const BATCH_BYTES_MAX = 64 * 1024;
/** An import gives up if the store refuses writes for so long. A flush or a merge may make room meanwhile. */
export const PATIENCE_MS = 60_000;
const ROOM_POLL_MS = 20;
/** A value with more bytes in the file is read over several turns. */
const SHORT_BYTES_MAX = 16 * 1024;
/** The sort of a larger collection reads from tables, which merges have to keep few. */
const BULK_VALUE_BYTES_MAX = 32 * 1024 * 1024;
/** Elements that are passed between two looks at the clock. */
const PASSED_PER_LOOK = 64;
const FILE_BYTES_PER_FILTER_BYTE = 4;
const AUX_FIELDS_MAX = 64;
/** Takes the place of an error of the file on its way through a job, which would log it as a bug. */
const JOB_FAILED = new Refusal("ERR the value cannot be loaded");
/** Takes back a unit of a dry run. */
const TRIED = new Refusal("ERR the unit was only a trial");

export interface LoadProgress {
  readonly bytes: number;
  readonly totalBytes: number;
  readonly keys: number;
}

export interface LoadPlan {
  readonly server: ServerContext;
  readonly file: File;
  /** The offset at which the RDB begins, and one that it does not pass. By default the whole file. */
  readonly start?: number;
  readonly end?: number;
  /** Decides on what dkv cannot hold, and gets the counts. */
  readonly report: ImportReport;
  /** For an RDB that commands follow: they may prolong a key or a field that has expired by now. */
  readonly keepsExpired: boolean;
  /** Makes it a dry run, and gets the sizes of the values. */
  readonly survey?: CopySurvey;
  readonly signal?: AbortSignal | undefined;
  /** Called every few milliseconds. */
  onProgress?(progress: LoadProgress): void;
}

export interface LoadedRdb {
  /** The offset after the RDB. */
  readonly end: number;
  /** The auxiliary fields, such as `redis-ver`. */
  readonly aux: ReadonlyMap<string, string>;
}

type ElementCounts = Omit<BuiltValue, "save">;

const reasonOf = ({ reply }: CommandError | Refusal): string => reply.replace(/^[A-Z]+ /, "");

const obstacleOf = (error: CommandError | Refusal): Obstacle =>
  error instanceof UnheldValue
    ? { kind: error.kind, reason: error.reason }
    : { kind: "oversized", reason: reasonOf(error) };

const isBeyondLimit = (error: unknown): error is CommandError | Refusal =>
  error instanceof CommandError || error === KEY_TOO_LONG || error === OUT_OF_MEMORY;

/**
 * Resolves when all keys are in the log; they may not be committed yet. Rejects with an RdbError, an ObstacleError, the signal's
 * reason, or a Refusal: the disk is full, or this node is no longer the writer.
 */
export async function loadRdb(plan: LoadPlan): Promise<LoadedRdb> {
  return await new RdbLoad(plan).run();
}

class RdbLoad {
  readonly #plan: LoadPlan;
  readonly #store: Store;
  readonly #report: ImportReport;
  readonly #rdb: RdbFile;
  readonly #totalBytes: number;
  readonly #strings = new StringBatch(BATCH_STRINGS_MAX, BATCH_BYTES_MAX);
  readonly #warmed = new KeyBatch();
  #shownBytes = 0;
  /** The error for which JOB_FAILED stands. */
  #jobError: unknown = undefined;
  /** In a dry run: the libraries that the store would have by now. */
  #libraries: readonly LibraryVersion[] | undefined = undefined;

  constructor(plan: LoadPlan) {
    const { server, file, report, start = 0, end = file.size() } = plan;
    const textBytesMax = lengthMax({ server, store: server.store });
    this.#plan = plan;
    this.#store = server.store;
    this.#report = report;
    this.#rdb = new RdbFile(file, report, { start, end, textBytesMax });
    this.#totalBytes = end - start;
    this.#warmed.bytes = this.#strings.bytes;
  }

  run(): Promise<LoadedRdb> {
    this.#checkRole();
    const filterBytes = this.#totalBytes / FILE_BYTES_PER_FILTER_BYTE;
    return this.#store.databases.whileFilling(filterBytes, () => this.#loadItems());
  }

  async #loadItems(): Promise<LoadedRdb> {
    const rdb = this.#rdb;
    const aux = new Map<string, string>();
    await this.#nextTurn();
    for (;;) {
      if (this.#store.shouldYield()) await this.#nextTurn();
      rdb.recycle();
      rdb.nextStrings(this.#strings);
      if (this.#strings.count > 0) {
        await this.#loadStrings();
        continue;
      }
      const item = rdb.next();
      if (item === undefined) break;
      if (item.kind === "key") await this.#loadKey(item);
      else if (item.kind === "library") await this.#loadLibrary(item.code);
      else if (item.kind === "indexes") await this.#loadIndexes(item.indexes);
      else if (aux.size < AUX_FIELDS_MAX) aux.set(item.name, item.value);
    }
    this.#checkRole();
    this.#showProgress();
    return { end: rdb.offset, aux };
  }

  async #nextTurn(): Promise<void> {
    this.#showProgress();
    await this.#store.housekeeping.throttled;
    await this.#store.nextTurn();
    if (this.#plan.survey === undefined) await this.#awaitRoom();
    this.#checkRole();
  }

  async #awaitRoom(): Promise<void> {
    const { server } = this.#plan;
    const { housekeeping } = this.#store;
    const deadlineMs = server.clock.monotonicMs() + PATIENCE_MS;
    while (housekeeping.refusal !== undefined) {
      if (server.clock.monotonicMs() >= deadlineMs) throw new Refusal(housekeeping.refusal);
      await sleep(server.clock, ROOM_POLL_MS);
      this.#checkRole();
    }
  }

  #showProgress(): void {
    // A value may be read again.
    const bytes = Math.max(this.#shownBytes, this.#rdb.offset - (this.#plan.start ?? 0));
    this.#shownBytes = bytes;
    this.#plan.onProgress?.({ bytes, totalBytes: this.#totalBytes, keys: this.#report.keys });
  }

  #checkRole(): void {
    const store = this.#store;
    this.#plan.signal?.throwIfAborted();
    if (store.replica !== undefined || store.isSuspended || this.#plan.server.store !== store)
      throw SUSPENDED;
  }

  /** Keys and fields that expire up to this time are left out. */
  get #expiredMs(): number {
    return this.#plan.keepsExpired ? 0 : this.#store.nowMs;
  }

  #expiryOf(systemMs: number): number {
    return this.#store.pipeline.time.imported(systemMs);
  }

  async #runUnit(action: () => void): Promise<void> {
    try {
      await this.#store.ownUnits.runPreparing(() => {
        this.#checkRole();
        action();
        if (this.#plan.survey !== undefined) throw TRIED;
      });
    } catch (error) {
      if (error !== TRIED) throw error;
    }
  }

  get #databaseCount(): number {
    return Math.min(Math.max(1, this.#plan.server.config.get("databases")), DATABASE_COUNT_MAX);
  }

  #meetDatabase(database: number, key: Buffer, type = "string"): void {
    const reason = `the server has ${this.#databaseCount} databases (directive databases)`;
    this.#report.obstacles.meet({ kind: "databases", reason, key, database, type });
  }

  async #loadStrings(): Promise<void> {
    const { bytes, starts, ends, count, database } = this.#strings;
    if (database >= this.#databaseCount) {
      for (let index = 0; index < count; index++)
        this.#meetDatabase(database, bytes.subarray(starts[index], ends[index]));
      return;
    }
    const { survey } = this.#plan;
    if (survey !== undefined) {
      for (let index = 0; index < count; index++)
        survey.addString(ends[index]! - starts[index]!, starts[index + 1]! - ends[index]!);
      this.#report.keys += count;
      return;
    }
    let written = 0;
    await this.#runUnit(() => {
      this.#store.database = database;
      written = 0;
      for (let first = 0; first < count; first += this.#warmed.count)
        written += this.#putStrings(first);
    });
    this.#report.keys += written;
    this.#report.expiredKeys += count - written;
  }

  /** Writes as many strings from `first` on as the store looks up together. Returns the number of those that have not expired. */
  #putStrings(first: number): number {
    const store = this.#store;
    const warmed = this.#warmed;
    const { bytes, starts, ends, expiries, count } = this.#strings;
    const expiredMs = this.#expiredMs;
    warmed.count = 0;
    for (let index = first; index < count && !warmed.isFull; index++)
      warmed.add(starts[index]!, ends[index]!);
    store.warmBatch(warmed);
    let written = 0;
    for (let index = first; index < first + warmed.count; index++) {
      const expiry = this.#expiryOf(expiries[index]!);
      if (expiry !== 0 && expiry <= expiredMs) continue;
      store.select(bytes, starts[index]!, ends[index]!);
      store.strings.put(bytes, ends[index]!, starts[index + 1]!, expiry);
      written++;
    }
    return written;
  }

  async #loadKey(item: RdbKey): Promise<void> {
    const { database, key, expiresAtMs, type } = item;
    const { survey } = this.#plan;
    try {
      if (database >= this.#databaseCount) this.#meetDatabase(database, key, type);
      else if (expiresAtMs !== 0 && this.#expiryOf(expiresAtMs) <= this.#expiredMs)
        this.#report.expiredKeys++;
      else if (survey !== undefined) return await this.#surveyKey(item, survey);
      else return await (type === "string" ? this.#loadString(item) : this.#loadElements(item));
    } catch (thrown) {
      const error = thrown === JOB_FAILED ? this.#jobError : thrown;
      if (!isBeyondLimit(error)) throw error;
      this.#report.obstacles.meet({ ...obstacleOf(error), key, database, type });
    } finally {
      this.#rdb.onLongText = undefined;
    }
    if (type !== "string" && !this.#rdb.isValueWithin(SHORT_BYTES_MAX)) await this.#passElements();
  }

  /** Passes a large value that is left out, which next() would do within one turn. */
  async #passElements(): Promise<void> {
    const { elements } = this.#rdb.value() as { elements: Iterable<unknown> };
    try {
      await this.#walk(elements);
    } catch (error) {
      if (!(error instanceof BeyondLimit || error instanceof UnheldValue)) throw error;
    }
  }

  async #walk(elements: Iterable<unknown>): Promise<void> {
    let count = 0;
    for (const _ of elements) {
      this.#rdb.recycle();
      if (++count % PASSED_PER_LOOK === 0 && this.#store.shouldYield()) await this.#nextTurn();
    }
  }

  async #surveyKey(item: RdbKey, survey: CopySurvey): Promise<void> {
    const keyBytes = item.key.length;
    const seen = new ValueSurvey(this.#store, keyBytes);
    this.#rdb.onLongText = (bytes) => seen.noteLength(bytes);
    const value = this.#rdb.value();
    if (value.type === "string") {
      refuseLongKey(keyBytes, value.text.length);
      survey.addString(keyBytes, value.text.length);
      this.#report.keys++;
      return;
    }
    await this.#walk(seen.read(value));
    if (seen.needsTrial) {
      // Staged parts beside a large value would stay as long as that does.
      const key = Buffer.from(`dkv-trial:${this.#plan.server.runId}`.padEnd(keyBytes));
      await this.#loadElements({ ...item, key });
    } else if (!seen.isEmpty) this.#report.keys++;
    survey.addValue(seen);
  }

  #select({ database, key }: RdbKey): void {
    this.#store.database = database;
    this.#store.select(key, 0, key.length);
  }

  async #loadString(item: RdbKey): Promise<void> {
    const { text } = this.#rdb.value() as { text: Buffer };
    const pieces = [text];
    const store = this.#store;
    await this.#runUnit(() => {
      takeLarge(store.account, store.work, text.length);
      this.#select(item);
      store.strings.putPieces(pieces, this.#expiryOf(item.expiresAtMs));
    });
    this.#report.keys++;
  }

  async #loadElements(item: RdbKey): Promise<void> {
    const isShort = this.#rdb.isValueWithin(SHORT_BYTES_MAX);
    const savesAtOnce = isCollection(item.type);
    let counts = isShort && savesAtOnce ? await this.#saveAtOnce(item) : undefined;
    counts ??= await this.#saveByJob(item, isShort && !savesAtOnce);
    if (counts.count !== 0) this.#report.keys++;
    else if (counts.readCount !== 0) this.#report.expiredKeys++;
    else this.#report.warn(`the ${item.type} ${shownKey(item.key)} is empty, and is left out`);
  }

  /** Returns undefined, and writes nothing, if the collection is too large for that. */
  async #saveAtOnce(item: RdbKey): Promise<ElementCounts | undefined> {
    const { collections } = this.#store;
    let counts: ElementCounts | undefined;
    try {
      await this.#runUnit(() => {
        this.#select(item);
        const value = this.#rdb.value() as CollectionValue;
        counts = saveShortCollection(
          collections,
          value,
          this.#expiryOf(item.expiresAtMs),
          this.#expiredMs,
          this.#store.pipeline.time,
        );
      });
    } catch (error) {
      if (error !== TOO_MANY_ELEMENTS) throw this.#rdb.explain(error);
    }
    return counts;
  }

  async #saveByJob(item: RdbKey, isShort: boolean): Promise<ElementCounts> {
    const plan = {
      sources: [],
      target: item.key,
      size: isShort ? 0 : LONG_ELEMENTS,
      steps: (job: Job) => this.#watched(this.#build(job), isShort),
    };
    const caller = { name: () => "import", isGone: () => this.#plan.signal?.aborted === true };
    let built: BuiltValue | undefined;
    await this.#runUnit(() => {
      this.#select(item);
      built = this.#store.jobs.run(plan, caller);
      built.save(this.#expiryOf(item.expiresAtMs));
    });
    return built!;
  }

  *#build(job: Job): Steps<BuiltValue> {
    this.#rdb.onLongText = admitterOf(job, () => undefined);
    const value = this.#rdb.value();
    assert(value.type !== "string", "a string needs no job");
    const parts = { store: this.#store, job, expiryMs: this.#expiredMs };
    return yield* inputOf(value).build(parts, value);
  }

  /** Adds progress, waits for room, and the reuse of the file's windows to the steps of a job. A short job cannot wait. */
  *#watched(steps: Steps<BuiltValue>, isShort: boolean): Steps<BuiltValue> {
    const start = this.#rdb.offset;
    try {
      for (let step = steps.next(); ; step = steps.next()) {
        if (step.done) return step.value;
        if (!isShort && this.#store.housekeeping.refusal !== undefined) {
          let failure: unknown;
          yield this.#awaitRoom().catch((error) => {
            failure = error;
          });
          if (failure !== undefined) throw failure;
        }
        yield step.value;
        this.#rdb.recycle();
        this.#showProgress();
        if (this.#rdb.offset - start > BULK_VALUE_BYTES_MAX) this.#store.databases.noteFillReads();
      }
    } catch (error) {
      if (error instanceof StoreFault) throw error;
      this.#jobError = this.#rdb.explain(error);
      throw JOB_FAILED;
    }
  }

  /** Redis writes the indexes before the keys, so each key is indexed as it is loaded. */
  async #loadIndexes(indexes: readonly RdbIndex[]): Promise<void> {
    const store = this.#store;
    if (this.#plan.survey !== undefined) return void indexEntries(indexes, store.nowMs);
    await this.#runUnit(() => {
      const stamp = Math.max(store.indexes.stamp + STAMP_STEP, Math.floor(store.nowMs));
      indexesOf(store).merge(indexEntries(indexes, stamp));
    });
  }

  async #loadLibrary(code: Buffer): Promise<void> {
    const context = { server: this.#plan.server, store: this.#store };
    try {
      await this.#runUnit(() => {
        if (this.#plan.survey !== undefined) return this.#tryLibrary(code);
        const known = context.server.scripts.functions.read(context.store);
        const change = new LibraryChange(context, known);
        change.load(Buffer.from(code), undefined);
        mergeLibraries(context, change.versions);
      });
      this.#report.libraries++;
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      const start = shownKey(code);
      const reason = `the library that begins with ${start}: ${reasonOf(error)}`;
      this.#report.obstacles.meet({ kind: "libraries", reason });
    }
  }

  /** The libraries of the store do not count: they are deleted before the load. */
  #tryLibrary(code: Buffer): void {
    const context = { server: this.#plan.server, store: this.#store };
    const change = new LibraryChange(context, this.#libraries ?? []);
    if (this.#libraries === undefined) change.flush();
    change.load(Buffer.from(code), undefined);
    encodeVersions(change.versions);
    this.#libraries = change.versions;
  }
}
