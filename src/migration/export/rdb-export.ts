/**
 * Writes the data of stores as one RDB file, a piece at a time, whatever the size of a key.
 *
 *     magic, fa name value …                      auxiliary fields
 *     fe database, then for each key: [fc expiry (8)] type key value (commands/dump/value-writer.ts)
 *     f5 code …                                   libraries, last: those of several replica sets are merged
 *     ff, CRC-64 of all before (8)
 *     [SELECT, HPEXPIREAT …]                      in an AOF: the expiries of fields
 *
 * All keys are judged by one time, that of the start.
 */

import type { File } from "../../base/disk/file-system.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { rangesWhere, rangeText, slotCount } from "../../base/slots/slot-ranges.ts";
import { RELEASED_CONSUMER } from "../../commands/dump/stream-writer.ts";
import { factsOf } from "../../commands/dump/value-codecs.ts";
import { type ValueFacts, ValueWriter } from "../../commands/dump/value-writer.ts";
import {
  FunctionLibraries,
  type LibraryVersion,
  newestVersions,
} from "../../execution/scripts/function-libraries.ts";
import { slotOfPosition } from "../../lsm/keys/order-key.ts";
import { type Crc64, checksumBytes, crc64 } from "../../rdb/crc64.ts";
import type { RdbDialect } from "../../rdb/rdb-dialects.ts";
import { RdbWriter } from "../../rdb/rdb-writer.ts";
import { quoteBytes } from "../../resp/reply-text.ts";
import { commandsOf, type IndexCatalog, newestEntries } from "../../search/index/catalog.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import type { JobStep, Outlet, Steps } from "../../store/jobs/job.ts";
import type { ScanPage } from "../../store/keyspace/scan.ts";
import type { ReadOnlyStore } from "../../store/open-read-only.ts";
import type { Store } from "../../store/store.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { hasSparseParts } from "../../store/types/collections/root.ts";
import { ExpiryCommands } from "./expiry-commands.ts";
import { describeKey, ExportError } from "./export-error.ts";
import type { ExportSource } from "./export-source.ts";
import type { KeySelection } from "./key-selection.ts";

const PARTIAL_COPY =
  "the copy of REPLICAOF's master is loaded only in part: let the server finish it first";
const Opcode = { LIBRARY: 0xf5, AUX: 0xfa, EXPIRY: 0xfc, DATABASE: 0xfe, END: 0xff };
const PIECE_BYTES = 256 * 1024;
const UNIT_STEPS_MAX = 2048;
const PAGE_KEYS = 512;
/** The account's limit from the first vector set on. Its shares hold the links of a graph, and cache the lists. */
const VECTOR_ACCOUNT_BYTES_MIN = 256 << 20;
/** The databases that Redis has by default. */
const DEFAULT_DATABASES = 16;
/** An empty range is no accident if so many of its slots should have keys: the chance is about e^−20. */
const EXPECTED_SLOTS_MIN = 20;

export interface ExportOptions {
  readonly dialect: RdbDialect;
  /** If given, the output is an AOF. Its commands wait in this empty file until the RDB has ended. */
  readonly commandSpool: File | undefined;
  /** Whether keys are left out. */
  readonly isFunctionsOnly: boolean;
  /** If given, libraries are left out, too: an import would put older ones in the place of a whole cluster's. */
  readonly selection?: KeySelection | undefined;
  readonly nowMs: number;
  /** What to do about a field that expires, as a sentence. */
  readonly expiryAdvice: string;
  /** Borrows the bytes until it resolves. */
  write(bytes: Buffer): Promise<void>;
  /** Called often, with the share of the work that is done. May throw. */
  onProgress(share: number, keyCount: number, memoryBytes: number): void;
  /** Called with each thing that the file does not have as dkv has it. */
  note(text: string): void;
}

export interface ExportSummary {
  readonly keyCount: number;
  readonly libraryCount: number;
  readonly bytes: number;
}

/** Throws ExportError, and the errors of the sources and of `write`. */
export function exportRdb(
  sources: readonly ExportSource[],
  options: ExportOptions,
): Promise<ExportSummary> {
  return new RdbExport(options).run(sources);
}

class RdbExport {
  readonly #options: ExportOptions;
  readonly #writer = new RdbWriter(undefined, Number.POSITIVE_INFINITY);
  readonly #commands: ExpiryCommands | undefined;
  readonly #outlet: Outlet;
  #crc: Crc64 | undefined = undefined;
  #bytes = 0;
  #keyCount = 0;
  #unselectedCount = 0;
  #releasedCount = 0;
  #consumerCount = 0;
  #withoutProducersCount = 0;
  #hasVectorSets = false;
  #hasDocuments = false;
  #hasFilters = false;
  #hasSeries = false;
  #highestDatabase = 0;
  #libraries: LibraryVersion[] = [];
  #catalog: IndexCatalog = [];
  /** The source that has keys in each slot of database 0. */
  readonly #slotSources = new Array<ExportSource | undefined>(SLOT_COUNT);
  /** Returns the share of the current value that is written. */
  #valueShare = (): number => 0;

  constructor(options: ExportOptions) {
    this.#options = options;
    this.#commands = options.commandSpool && new ExpiryCommands(options.commandSpool);
    const writer = this.#writer;
    this.#outlet = {
      get isFull() {
        return writer.byteLength >= PIECE_BYTES;
      },
      // #runSteps() ends its unit here, and writes the piece.
      *flush() {
        yield;
      },
    };
  }

  async run(sources: readonly ExportSource[]): Promise<ExportSummary> {
    const { dialect, nowMs, selection } = this.#options;
    const writer = this.#writer;
    writer.raw(Buffer.from(dialect.magic));
    writer.byte(Opcode.AUX);
    for (const text of ["ctime", `${Math.floor(nowMs / 1000)}`]) writer.text(Buffer.from(text));
    const totalBytes = sources.reduce((sum, { bytes }) => sum + bytes + 1, 0);
    let doneBytes = 0;
    for (const source of sources) {
      const opened = await source.open();
      const shareOfAll = (share: number) => (doneBytes + share * source.bytes) / totalBytes;
      await this.#runSteps(opened, source, shareOfAll).finally(() => opened.close());
      doneBytes += source.bytes + 1;
    }
    const codes = selection === undefined ? this.#libraries.flatMap(({ code }) => code ?? []) : [];
    for (const code of codes) {
      writer.byte(Opcode.LIBRARY);
      writer.text(Buffer.from(code, "latin1"));
    }
    writer.byte(Opcode.END);
    await this.#writePiece();
    await this.#write(checksumBytes(this.#crc!));
    for (const piece of this.#commands?.pieces() ?? []) await this.#write(piece);
    this.#noteChanges();
    if (sources[0]?.setId !== undefined && selection?.wish.set === undefined)
      this.#noteEmptySlots();
    return { keyCount: this.#keyCount, libraryCount: codes.length, bytes: this.#bytes };
  }

  #write(bytes: Buffer): Promise<void> {
    this.#bytes += bytes.length;
    return this.#options.write(bytes);
  }

  #writePiece(): Promise<void> {
    const piece = this.#writer.take();
    this.#crc = crc64(piece, this.#crc);
    return this.#write(piece);
  }

  /** Runs the steps of one store, many in a unit. A step that is interrupted runs again. */
  async #runSteps(opened: ReadOnlyStore, source: ExportSource, scale: (share: number) => number) {
    const { store } = opened;
    if (store.feeds.sources.isLoading) throw new ExportError(PARTIAL_COPY);
    const steps = this.#storeSteps(store, source);
    const nowMs = Math.max(this.#options.nowMs, store.log.clockMs);
    const countKeys = () => this.#keyCount + this.#unselectedCount;
    const [keysBefore, keysInStore] = [countKeys(), store.keyspace.approximateSize];
    let step: JobStep;
    let isDone = false;
    const runSome = (): void => {
      store.nowMs = nowMs;
      store.work.findsExpired = false;
      for (let count = 0; count < UNIT_STEPS_MAX && !isDone && !this.#outlet.isFull; count++) {
        store.collections.release();
        if (typeof step === "function") step();
        step = undefined;
        const next = steps.next();
        if (next.done) isDone = true;
        else step = next.value;
        if (store.shouldYield()) return;
      }
    };
    while (!isDone) {
      await store.runUnit(runSome);
      opened.check();
      if (this.#outlet.isFull) await this.#writePiece();
      const share = (countKeys() - keysBefore + this.#valueShare()) / (keysInStore || 1);
      this.#options.onProgress(scale(Math.min(1, share)), this.#keyCount, opened.memoryBytes);
      await store.nextTurn();
    }
  }

  *#storeSteps(store: Store, source: ExportSource): Steps {
    this.#noteFeeds(store, source);
    yield () => {
      const versions = new FunctionLibraries(() => undefined).read(store);
      this.#libraries = newestVersions([...this.#libraries, ...versions]);
      this.#catalog = newestEntries([...this.#catalog, ...indexesOf(store).catalog]);
    };
    if (this.#options.isFunctionsOnly) return;
    if (store.slots.moves.awaitsDecision)
      throw new ExportError(
        `${source.name} is from a moment at which slots changed their replica set: let the cluster end that move, and export again`,
      );
    for (let database = 0; database < DATABASE_COUNT_MAX; database++)
      yield* this.#databaseSteps(store, source, database);
  }

  #noteFeeds({ feeds: { sources } }: Store, { name }: ExportSource): void {
    if (!sources.areSome) return;
    const names = sources.all.map((each) => `'${each.name}'`).join(", ");
    this.#options.note(`${name} is still fed by ${names}: the file has only what has arrived`);
  }

  *#databaseSteps(store: Store, source: ExportSource, database: number): Steps {
    const { slotHash } = store.archive.facts;
    let values: ValueWriter | undefined;
    let page: ScanPage = { next: 0, keys: [] };
    do {
      yield () => {
        store.database = database;
        page = store.keyspace.scan(page.next, PAGE_KEYS);
      };
      for (const { key, position } of page.keys) {
        if (database === 0) this.#claimSlot(slotOfPosition(position), source);
        if (this.#options.selection?.hasKey(key, slotHash) === false) {
          this.#unselectedCount++;
          continue;
        }
        let facts: ValueFacts | undefined;
        yield () => {
          store.database = database;
          facts = this.#factsOf(store, key, database);
          values ??= this.#beginDatabase(store, database);
        };
        if (facts !== undefined) yield* this.#keySteps(values!, facts);
      }
    } while (page.next !== 0);
    this.#releasedCount += values?.streams.releasedCount ?? 0;
    this.#consumerCount += values?.streams.consumerCount ?? 0;
    this.#withoutProducersCount += values?.streams.withoutProducersCount ?? 0;
  }

  /** REQUIRES: the database is selected. */
  #beginDatabase(store: Store, database: number): ValueWriter {
    const writer = this.#writer;
    writer.byte(Opcode.DATABASE);
    writer.length(database);
    this.#highestDatabase = Math.max(this.#highestDatabase, database);
    return new ValueWriter({
      store,
      writer,
      job: store.jobs.detached(),
      outlet: this.#outlet,
      dialect: this.#options.dialect,
      onFieldExpiry: (key, { bytes, from, to, expiry }) =>
        this.#commands!.add(
          database,
          key,
          bytes.subarray(from, to),
          store.pipeline.time.exported(expiry),
        ),
    });
  }

  /** Redis would refuse a file that has a key twice. */
  #claimSlot(slot: number, source: ExportSource): void {
    this.#slotSources[slot] ??= source;
    const first = this.#slotSources[slot];
    if (first !== source)
      throw new ExportError(
        `${first.name} and ${source.name} both have keys of slot ${slot}, so one of them is out of date: name the directories of all nodes`,
      );
  }

  #factsOf(store: Store, key: Buffer, database: number): ValueFacts | undefined {
    const { dialect, expiryAdvice } = this.#options;
    let facts: ValueFacts | undefined;
    try {
      facts = factsOf(store, key);
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      throw new ExportError(`${describeKey(key, database)} cannot be read: ${error.reply}`, {
        cause: error,
      });
    }
    if (facts?.content === PageContent.VECTOR_SET) {
      this.#hasVectorSets = true;
      store.account.resize(Math.max(store.account.limitBytes, VECTOR_ACCOUNT_BYTES_MIN));
    }
    this.#hasDocuments ||= facts?.content === PageContent.JSON;
    this.#hasFilters ||= hasSparseParts(facts?.content ?? 0);
    this.#hasSeries ||= facts?.content === PageContent.SERIES;
    const keepsExpiries = dialect.fieldExpiries !== undefined || this.#commands !== undefined;
    if (facts !== undefined && facts.fieldExpiry !== 0 && !keepsExpiries)
      throw new ExportError(
        `${describeKey(key, database)} has fields that expire, and the format of Redis 7.0 has no place for that. ${expiryAdvice}`,
      );
    return facts && { ...facts, expiry: store.pipeline.time.exported(facts.expiry) };
  }

  *#keySteps(values: ValueWriter, facts: ValueFacts): Steps {
    const writer = this.#writer;
    if (facts.expiry !== 0) {
      writer.byte(Opcode.EXPIRY);
      writer.time(facts.expiry);
    }
    writer.byte(values.typeOf(facts));
    writer.text(facts.key);
    this.#valueShare = () => values.doneCountOf(facts) / (facts.count || 1);
    yield* values.write(facts);
    this.#keyCount++;
  }

  /** No directory knows the other replica sets of its cluster. But keys spread evenly, so a missing set leaves a gap. */
  #noteEmptySlots(): void {
    const empty = rangesWhere((slot) => this.#slotSources[slot] === undefined);
    const usedShare = 1 - slotCount(empty) / SLOT_COUNT;
    const gaps = empty.filter((range) => slotCount([range]) * usedShare >= EXPECTED_SLOTS_MIN);
    if (gaps.length === 0) return;
    this.#options.note(
      `slots ${gaps.map(rangeText).join(", ")} have no keys, so a replica set seems to be missing: name the directories of all nodes`,
    );
  }

  #noteChanges(): void {
    const { dialect, note } = this.#options;
    if (this.#releasedCount > 0)
      note(
        `${this.#releasedCount} pending entries had no consumer, and now belong to '${RELEASED_CONSUMER}': XAUTOCLAIM takes them`,
      );
    if (this.#withoutProducersCount > 0)
      note(
        `${this.#withoutProducersCount} streams lose the IDs and settings of XADD IDMP: --for redis-8.6 keeps them`,
      );
    if (this.#consumerCount > 0 && !dialect.hasActiveTimes)
      note(
        `${this.#consumerCount} consumers of streams lose the time at which they last got an entry: the format of Redis 7.0 has no place for it`,
      );
    if (this.#hasVectorSets)
      note("the file has vector sets: the server that loads it has to be Redis 8 or later");
    if (this.#hasDocuments)
      note("the file has JSON documents: the server that loads it needs a module for JSON");
    if (this.#hasFilters)
      note(
        "the file has Bloom filters or sketches: the server that loads it needs Redis's module for them",
      );
    if (this.#hasSeries)
      note(
        "the file has time series: the server that loads it needs RedisTimeSeries 1.12 or later, and 8.6 for NaN",
      );
    for (const words of commandsOf(this.#catalog)) {
      const line = words.map((word) => quoteBytes(Buffer.from(word, "latin1"))).join(" ");
      note(`the file has no search indexes: after it is loaded, send ${line}`);
    }
    if (this.#highestDatabase >= DEFAULT_DATABASES)
      note(`the server that loads the file needs 'databases ${this.#highestDatabase + 1}' or more`);
  }
}
