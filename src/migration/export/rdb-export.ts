/**
 * Writes the data of stores as one RDB file, a piece at a time, whatever the size of a key.
 *
 *     magic, fa name value …                      auxiliary fields
 *     fe database, then for each key: [fc expiry (8)] type key value (commands/dump/value-writer.ts)
 *     f5 code …                                   libraries, last: those of several replica sets are merged
 *     fa dkv-indexes …                            search indexes, likewise (rdb/search-indexes.ts)
 *     ff, CRC-64 of all before (8)
 *     [SELECT, HPEXPIREAT …]                      in an AOF: the expiries of fields
 *
 * All keys are judged by one time, that of the start. The magic names the version, so without a given one a first pass over the
 * streams and the paged hashes finds the oldest that holds them.
 */

import type { File } from "../../base/disk/file-system.ts";
import { RecordType } from "../../base/record/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { factsOf } from "../../commands/dump/value-codecs.ts";
import { featuresOf, type ValueFacts, ValueWriter } from "../../commands/dump/value-writer.ts";
import {
  FunctionLibraries,
  type LibraryVersion,
  newestVersions,
} from "../../execution/scripts/function-libraries.ts";
import { slotOfPosition } from "../../lsm/keys/order-key.ts";
import { type Crc64, checksumBytes, crc64 } from "../../rdb/crc64.ts";
import {
  DIALECTS,
  holdsAll,
  oldestDialect,
  RDB_FEATURES,
  type RdbDialect,
  type RdbFeature,
  REDIS_70,
} from "../../rdb/rdb-dialects.ts";
import { RdbWriter } from "../../rdb/rdb-writer.ts";
import { INDEXES_FIELD } from "../../rdb/search-indexes.ts";
import { quoteBytes } from "../../resp/reply-text.ts";
import { creationsOf, type IndexCatalog, newestEntries } from "../../search/index/catalog.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { inUnit, type JobStep, type Outlet, type Steps } from "../../store/jobs/job.ts";
import type { RecordTest } from "../../store/keyspace/scan.ts";
import type { ScannedKey } from "../../store/keyspace/scanned-key.ts";
import type { ReadOnlyStore } from "../../store/open-read-only.ts";
import type { Store } from "../../store/store.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { contentOf, hasSparseParts } from "../../store/types/collections/root.ts";
import { ORIGIN_FIELD } from "../files/known-files.ts";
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

export interface ExportOptions {
  /** Undefined: the oldest that holds all data. */
  readonly dialect: RdbDialect | undefined;
  /** The file may lack these parts of values. */
  readonly dropped: readonly RdbFeature[];
  /** If given, the output is an AOF. Its commands wait in this empty file until the RDB has ended. */
  readonly commandSpool: File | undefined;
  /** Whether keys are left out. */
  readonly isFunctionsOnly: boolean;
  /** If given, libraries are left out, too: an import would put older ones in the place of a whole cluster's. */
  readonly selection?: KeySelection | undefined;
  readonly nowMs: number;
  /** Borrows the bytes until it resolves. */
  write(bytes: Buffer): Promise<void>;
  /** Called often, with the share of the work that is done. May throw. */
  onProgress(share: number, keyCount: number, memoryBytes: number): void;
  /** Called with each thing that the file does not have as dkv has it. */
  note(text: string): void;
}

/** Turns the share of one source into that of all work. */
type Scale = (share: number) => number;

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
  const work = new RdbExport(options);
  return work.run(sources).finally(() => work.close());
}

interface SourcePage {
  readonly source: ExportSource;
  readonly database: number;
  readonly keys: readonly ScannedKey[];
}

const mayHaveFeatures = (content: number): boolean =>
  content === PageContent.HASH || content === PageContent.STREAM;

/** A hash whose fields expire is never packed. */
const needsSurvey: RecordTest = (view) => {
  const content = contentOf(view);
  return content === PageContent.HASH ? view.type === RecordType.PAGED : mayHaveFeatures(content);
};

function checkFeatures(dialect: RdbDialect, features: readonly RdbFeature[], key: string): void {
  const lacking = features.find((feature) => !dialect.features.includes(feature));
  if (lacking === undefined) return;
  const names = DIALECTS.filter((each) => holdsAll(each, features)).map(({ name }) => name);
  const other = lacking === "field-expiries" ? "use --aof in its place" : `add --drop ${lacking}`;
  throw new ExportError(
    `${key} has ${RDB_FEATURES[lacking]}, and the format of ${dialect.name} has no place for that. Give --for one of ${names.join(", ")}, or ${other}`,
  );
}

class RdbExport {
  readonly #options: ExportOptions;
  readonly #writer = new RdbWriter(undefined, Number.POSITIVE_INFINITY);
  readonly #commands: ExpiryCommands | undefined;
  readonly #outlet: Outlet;
  /** The store that was read last. The survey ends with the first source, so that one's log is replayed once. */
  #opened: { readonly source: ExportSource; readonly store: ReadOnlyStore } | undefined = undefined;
  #crc: Crc64 | undefined = undefined;
  #bytes = 0;
  #keyCount = 0;
  #unselectedCount = 0;
  #dialect = REDIS_70;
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
    this.#dialect = dialect ?? (await this.#findDialect(sources));
    writer.raw(Buffer.from(this.#dialect.magic));
    this.#writeAux("ctime", `${Math.floor(nowMs / 1000)}`);
    const totalBytes = sources.reduce((sum, { bytes }) => sum + bytes + 1, 0);
    const isWhole = selection === undefined && !this.#options.isFunctionsOnly;
    let doneBytes = 0;
    for (const source of sources) {
      const shareOfAll = (share: number) => (doneBytes + share * source.bytes) / totalBytes;
      const stepsOf = (store: Store): Steps => {
        if (isWhole && sources.length === 1 && source.directoryId !== undefined)
          this.#writeAux(ORIGIN_FIELD, `${source.directoryId} ${store.log.nextSequence}`);
        return this.#storeSteps(store, source);
      };
      await this.#read(source, stepsOf, shareOfAll);
      doneBytes += source.bytes + 1;
    }
    const codes = selection === undefined ? this.#libraries.flatMap(({ code }) => code ?? []) : [];
    for (const code of codes) {
      writer.byte(Opcode.LIBRARY);
      writer.text(Buffer.from(code, "latin1"));
    }
    const indexes = isWhole ? creationsOf(this.#catalog) : [];
    if (indexes.length > 0) this.#writeAux(INDEXES_FIELD, JSON.stringify(indexes));
    writer.byte(Opcode.END);
    await this.#writePiece();
    await this.#write(checksumBytes(this.#crc!));
    for (const piece of this.#commands?.pieces() ?? []) await this.#write(piece);
    this.#noteChanges();
    return { keyCount: this.#keyCount, libraryCount: codes.length, bytes: this.#bytes };
  }

  #writeAux(name: string, value: string): void {
    this.#writer.byte(Opcode.AUX);
    for (const text of [name, value]) this.#writer.text(Buffer.from(text, "latin1"));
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

  async #findDialect(sources: readonly ExportSource[]): Promise<RdbDialect> {
    const needed = new Set<RdbFeature>();
    for (const source of this.#options.isFunctionsOnly ? [] : sources.toReversed())
      await this.#read(
        source,
        (store) => this.#surveySteps(store, needed),
        () => 0,
      );
    return oldestDialect([...needed]);
  }

  async #read(source: ExportSource, stepsOf: (store: Store) => Steps, scale: Scale) {
    if (this.#opened?.source !== source) await this.close();
    this.#opened ??= { source, store: await source.open() };
    const opened = this.#opened.store;
    await this.#runSteps(opened, stepsOf(opened.store), scale);
  }

  async close(): Promise<void> {
    const opened = this.#opened;
    this.#opened = undefined;
    await opened?.store.close();
  }

  /** Runs the steps of one store, many in a unit. A step that is interrupted runs again. */
  async #runSteps(opened: ReadOnlyStore, steps: Steps, scale: Scale) {
    const { store } = opened;
    if (store.feeds.sources.isLoading) throw new ExportError(PARTIAL_COPY);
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

  *#eachPage(
    store: Store,
    database: number,
    visit: (keys: readonly ScannedKey[]) => Steps,
    accepts?: RecordTest,
  ): Steps {
    let cursor = 0;
    do {
      const { keys, next } = yield* inUnit(() => {
        store.database = database;
        return store.keyspace.scan(cursor, PAGE_KEYS, undefined, undefined, accepts);
      });
      yield* visit(keys);
      cursor = next;
    } while (cursor !== 0);
  }

  #isSelected(store: Store, key: Buffer): boolean {
    return this.#options.selection?.hasKey(key, store.archive.facts.slotHash) !== false;
  }

  *#surveySteps(store: Store, needed: Set<RdbFeature>): Steps {
    for (let database = 0; database < DATABASE_COUNT_MAX; database++)
      yield* this.#eachPage(
        store,
        database,
        (keys) => this.#survey(store, database, keys, needed),
        needsSurvey,
      );
  }

  *#survey(
    store: Store,
    database: number,
    keys: readonly ScannedKey[],
    needed: Set<RdbFeature>,
  ): Steps {
    for (const scanned of keys) {
      if (!this.#isSelected(store, scanned.key)) continue;
      const facts = yield* inUnit(() => this.#factsOf(store, scanned.key, database));
      for (const feature of facts ? yield* this.#needsOf(store, facts) : []) needed.add(feature);
    }
  }

  /** Returns the features that the version of the file must have for this value. */
  *#needsOf(store: Store, facts: ValueFacts): Steps<RdbFeature[]> {
    const features = yield* featuresOf(store, store.jobs.detached(), facts);
    return features.filter((feature) =>
      feature === "field-expiries"
        ? this.#commands === undefined
        : !this.#options.dropped.includes(feature),
    );
  }

  *#databaseSteps(store: Store, source: ExportSource, database: number): Steps {
    let values: ValueWriter | undefined;
    const begin = (): ValueWriter => (values ??= this.#beginDatabase(store, database));
    yield* this.#eachPage(store, database, (keys) =>
      this.#pageSteps(store, { source, database, keys }, begin),
    );
  }

  *#pageSteps(
    store: Store,
    { source, database, keys }: SourcePage,
    begin: () => ValueWriter,
  ): Steps {
    for (const { key, position } of keys) {
      if (database === 0) this.#claimSlot(slotOfPosition(position), source);
      if (!this.#isSelected(store, key)) {
        this.#unselectedCount++;
        continue;
      }
      let facts: ValueFacts | undefined;
      yield () => {
        facts = this.#factsOf(store, key, database);
        begin();
      };
      if (facts === undefined) continue;
      if (this.#options.dialect !== undefined && mayHaveFeatures(facts.content))
        checkFeatures(
          this.#dialect,
          yield* this.#needsOf(store, facts),
          describeKey(key, database),
        );
      yield* this.#keySteps(begin(), facts);
    }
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
      dialect: this.#dialect,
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
    let facts: ValueFacts | undefined;
    store.database = database;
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

  #noteChanges(): void {
    const { note } = this.#options;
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
    const commands = creationsOf(this.#catalog).flatMap(({ name, words, aliases }) => [
      ["FT.CREATE", name, ...words],
      ...aliases.map((alias) => ["FT.ALIASADD", alias, name]),
    ]);
    for (const words of commands) {
      const line = words.map((word) => quoteBytes(Buffer.from(word, "latin1"))).join(" ");
      note(`Redis makes no search indexes from the file: after it is loaded there, send ${line}`);
    }
    if (this.#highestDatabase >= DEFAULT_DATABASES)
      note(`the server that loads the file needs 'databases ${this.#highestDatabase + 1}' or more`);
  }
}
