/**
 * Copies an RDB file into a running dkv, in two passes. check() decodes all of it and writes nothing, so a changed file or an
 * obstacle stops the import before its first write. write() sends
 *
 *     a string              SET
 *     a small collection    RESTORE
 *     a large one           its parts to a temporary key of the same slot, then RENAME: no client sees a part of it
 *
 * If the target's keys are to stay, these are SET NX, a script around RESTORE, and RENAMENX.
 */

import type { File } from "../../base/disk/file-system.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { countText } from "../../base/text/figures.ts";
import { BAD_FORMAT, BeyondLimit } from "../../rdb/byte-reader.ts";
import { ImportReport } from "../../rdb/import-report.ts";
import {
  type Obstacle,
  type ObstacleKind,
  Obstacles,
  shownKey,
  UnheldValue,
} from "../../rdb/obstacles.ts";
import { RdbFile, type RdbKey } from "../../rdb/rdb-file.ts";
import type { RdbValue } from "../../rdb/rdb-values.ts";
import type { RdbIndex } from "../../rdb/search-indexes.ts";
import type { SeriesPart } from "../../rdb/series/rdb-series.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { checkPathBytes, pathLengths } from "./document-commands.ts";
import type { ImportPass } from "./import-pass.ts";
import type { ImportRequest } from "./import-request.ts";
import { checkLinks, requireSeries } from "./series-commands.ts";
import type { TargetFacts } from "./target-facts.ts";
import { StreamOutline, temporaryKey, valueCommands } from "./value-commands.ts";

export function indexNote({ name }: RdbIndex): string {
  return `search index ${shownKey(Buffer.from(name, "latin1"))}`;
}

/** The part of ImportTarget that a copy uses. */
export interface CommandSink {
  write(database: number, words: Words): void;
  room(): Promise<void>;
  flush(): Promise<void>;
}

export interface RdbCopyPlan {
  readonly file: File;
  /** An offset that the RDB does not pass. */
  readonly end?: number | undefined;
  readonly facts: TargetFacts;
  readonly request: ImportRequest;
  /** For an RDB that commands follow: they may prolong a key that has expired by now. Default: whether the import follows. */
  readonly keepsExpired?: boolean;
}

/** RESTORE writes each page once, while parts write most pages many times. A payload is in memory whole, here and at the target. */
const PAYLOAD_BYTES_MAX = 64 << 20;
const PAYLOAD_SHARE = 0.25;
/** RESTORE alone answers an existing key with an error, which would stop the import. */
const RESTORE_IF_MISSING =
  "if redis.call('EXISTS', KEYS[1]) == 0 then redis.call('RESTORE', KEYS[1], ARGV[1], ARGV[2], 'ABSTTL') end";
/** A script copies its arguments, and other clients wait for it. */
const SCRIPT_PAYLOAD_BYTES_MAX = 256 << 10;
/** Each page of a collection repeats its key, and a longer key limits the number of pages. */
const FREE_KEY_BYTES_MAX = 2048;
/** A key's length times the bytes of its short elements that fit those pages, about. */
const LONG_KEY_PRODUCT_MAX = 2 ** 33;

const isLua = (code: Buffer) => /^#!lua\s/i.test(code.toString("latin1", 0, 6));
const libraryName = (code: Buffer) =>
  /^.*\sname=["']?(\w+)/i.exec(code.toString("latin1"))?.[1] ?? "";

const kindOf = (error: BeyondLimit | UnheldValue): ObstacleKind =>
  error instanceof UnheldValue ? error.kind : "oversized";

function isMatched({ match }: ImportRequest, key: Uint8Array): boolean {
  return match?.matches(key, 0, key.length) ?? true;
}

/** Passes on the obstacles of the keys that are to be imported. */
class MatchedObstacles extends Obstacles {
  readonly #request: ImportRequest;

  constructor(request: ImportRequest) {
    super([]);
    this.#request = request;
  }

  override skips(kind: ObstacleKind): boolean {
    return this.#request.obstacles.skips(kind);
  }

  override meet(obstacle: Obstacle): void {
    const request = this.#request;
    if (obstacle.key === undefined || isMatched(request, obstacle.key))
      request.obstacles.meet(obstacle);
    else request.counts.unmatchedKeys++;
  }
}

export class RdbCopy {
  readonly #plan: RdbCopyPlan;
  readonly #request: ImportRequest;
  /** Keys that expire up to this time are left out. */
  readonly #expiredMs: number;
  /** The numbers of the keys that check() has left out for their values. */
  readonly #leftOut = new Set<number>();
  readonly #indexes = new Map<string, RdbIndex>();

  constructor(plan: RdbCopyPlan) {
    const { request, keepsExpired = request.isFollowing } = plan;
    this.#plan = plan;
    this.#request = request;
    this.#expiredMs = keepsExpired ? 0 : request.environment.clock.wallMs();
  }

  /** Fills the request's counts. Returns where the RDB ends. Throws RdbError and ObstacleError. */
  async check(pass: ImportPass): Promise<number> {
    const { counts } = this.#request;
    const report = new ImportReport(new MatchedObstacles(this.#request));
    const rdb = this.#open(report);
    let number = 0;
    for (let item = rdb.next(); item !== undefined; item = rdb.next()) {
      if (item.kind === "library") this.#checkLibrary(item.code);
      if (item.kind === "indexes") await this.#checkIndexes(item.indexes, report);
      if (item.kind !== "key") continue;
      number++;
      if (!this.#admits(item)) this.#countAbsent(item, report);
      else if (await this.#checkValue(rdb, item, report, pass)) counts.keys++;
      else this.#leftOut.add(number);
      rdb.recycle();
      if (pass.isDue()) await pass.turn(rdb.offset);
    }
    this.#addNotes(report);
    return rdb.offset;
  }

  /** REQUIRES: check() has returned. */
  async write(sink: CommandSink, pass: ImportPass): Promise<void> {
    const rdb = this.#open(new ImportReport(new Obstacles([], { isListing: true })));
    let number = 0;
    let written = 0;
    const { keptLibraries } = this.#plan.facts;
    pass.detail = () => `${countText(written)} keys`;
    for (let item = rdb.next(); item !== undefined; item = rdb.next()) {
      if (item.kind === "library" && isLua(item.code) && !keptLibraries.has(libraryName(item.code)))
        sink.write(0, ["FUNCTION", "LOAD", "REPLACE", item.code]);
      if (item.kind === "key" && !this.#leftOut.has(++number) && this.#admits(item)) {
        if (!this.#writeWhole(sink, rdb, item)) await this.#writeParts(sink, rdb, item, pass);
        written++;
        await sink.room();
      }
      if (pass.isDue()) await pass.turn(rdb.offset);
    }
    this.#writeIndexes(sink);
  }

  async #checkIndexes(indexes: readonly RdbIndex[], { obstacles }: ImportReport): Promise<void> {
    const { environment, counts } = this.#request;
    if (indexes.length > 0) await environment.checkIndexes(indexes, (each) => obstacles.meet(each));
    for (const index of indexes) {
      this.#indexes.set(index.name, index);
      counts.notes.add(indexNote(index));
    }
  }

  /** Comes after the keys, or each part of a large value would index it again. All shards of a source have the same indexes. */
  #writeIndexes(sink: CommandSink): void {
    const write = (words: readonly string[]) =>
      sink.write(
        0,
        words.map((word) => Buffer.from(word, "latin1")),
      );
    for (const { name, words, aliases } of this.#indexes.values()) {
      write(["FT._CREATEIFNX", name, ...words]);
      for (const alias of aliases) write(["FT._ALIASADDIFNX", alias, name]);
    }
  }

  #open(report: ImportReport): RdbFile {
    const { file, end, facts } = this.#plan;
    return new RdbFile(file, report, { end, textBytesMax: facts.valueBytesMax });
  }

  get #payloadBytesMax(): number {
    const bytesMax = this.#request.keepsExisting ? SCRIPT_PAYLOAD_BYTES_MAX : PAYLOAD_BYTES_MAX;
    return Math.min(bytesMax, this.#plan.facts.valueBytesMax * PAYLOAD_SHARE);
  }

  #hasExpired({ expiresAtMs }: RdbKey): boolean {
    return expiresAtMs !== 0 && expiresAtMs <= this.#expiredMs;
  }

  #admits(item: RdbKey): boolean {
    const { database, key } = item;
    return (
      database < this.#plan.facts.databases &&
      isMatched(this.#request, key) &&
      !this.#hasExpired(item)
    );
  }

  #countAbsent(item: RdbKey, report: ImportReport): void {
    const { database, key } = item;
    if (!isMatched(this.#request, key)) this.#request.counts.unmatchedKeys++;
    else if (this.#hasExpired(item)) report.expiredKeys++;
    else {
      const reason = `dkv's last database is ${this.#plan.facts.databases - 1}`;
      report.obstacles.meet({ kind: "databases", reason, key, database, type: item.type });
    }
  }

  /** Only the target can tell whether a library in Lua compiles. */
  #checkLibrary(code: Buffer): void {
    const { counts, obstacles } = this.#request;
    const reason = `the library that begins with ${shownKey(code)} is not in Lua`;
    if (isLua(code)) counts.libraries++;
    else obstacles.meet({ kind: "libraries", reason });
  }

  /** Returns false if the key has to be left out. */
  async #checkValue(rdb: RdbFile, item: RdbKey, report: ImportReport, pass: ImportPass) {
    const { key, database, type } = item;
    try {
      const start = rdb.offset;
      const value = rdb.value();
      if (value.type === "string") return true;
      const outline = value.type === "stream" ? new StreamOutline() : undefined;
      let count = 0;
      for (const element of this.#checked(rdb, item, value, start)) {
        count++;
        if (outline === undefined) rdb.recycle();
        else outline.add(element as Parameters<StreamOutline["add"]>[0]);
        if (pass.isDue()) await pass.turn(rdb.offset);
      }
      const bytes = rdb.offset - start;
      if (bytes > this.#payloadBytesMax && outline !== undefined) this.#checkGroups(outline);
      if (key.length > FREE_KEY_BYTES_MAX && key.length * bytes > LONG_KEY_PRODUCT_MAX)
        report.warn(`the key ${shownKey(key)} may be too long for a ${type} of this size`);
      if (count === 0) report.warn(`the ${type} ${shownKey(key)} is empty, and is left out`);
      return count > 0;
    } catch (error) {
      if (!(error instanceof BeyondLimit || error instanceof UnheldValue))
        throw error instanceof CommandError ? rdb.explain(BAD_FORMAT) : error;
      report.obstacles.meet({ kind: kindOf(error), reason: error.reason, key, database, type });
      return false;
    }
  }

  #checked(
    rdb: RdbFile,
    item: RdbKey,
    value: Exclude<RdbValue, { type: "string" }>,
    start: number,
  ): Iterable<unknown> {
    if (value.type === "JSON document") return this.#checkDocument(rdb, value.elements, start);
    if (value.type === "time series") return this.#checkSeries(item, value.elements);
    return value.elements;
  }

  /** Yields after each part. */
  *#checkSeries(item: RdbKey, parts: Iterable<SeriesPart>) {
    const { facts } = this.#plan;
    requireSeries(facts);
    for (const part of parts) {
      if (part.kind === "end") checkLinks(item, part.shape, facts, this.#request.obstacles);
      yield;
    }
  }

  /** Yields after each part. A document that fits one RESTORE needs no paths. `start` is the offset of its value. */
  *#checkDocument(rdb: RdbFile, pieces: Iterable<Uint8Array>, start: number): Generator<undefined> {
    let pathBytes = 0;
    for (const length of pathLengths(pieces)) {
      pathBytes = Math.max(pathBytes, length);
      yield;
    }
    if (rdb.offset - start > this.#payloadBytesMax) checkPathBytes(pathBytes);
  }

  #checkGroups(outline: StreamOutline): void {
    const { valueBytesMax } = this.#plan.facts;
    const { length } = outline.payload();
    if (length > valueBytesMax)
      throw new BeyondLimit(
        `ERR groups and pending entries of ${length} bytes, where ${valueBytesMax} are the most`,
      );
  }

  #addNotes(report: ImportReport): void {
    const { notes } = this.#request.counts;
    // The summary counts the keys itself.
    for (const line of report.lines()) if (!line.startsWith("keys:")) notes.add(line);
    if (this.#request.keepsExisting === true)
      notes.add(
        "The count includes the keys and libraries that the target had already, and has kept.",
      );
  }

  /** Returns false if the value is too large for one command. */
  #writeWhole(sink: CommandSink, rdb: RdbFile, item: RdbKey): boolean {
    const { database, key, expiresAtMs } = item;
    const { keepsExisting = false } = this.#request;
    if (item.type === "string") {
      const { text } = rdb.value() as { text: Buffer };
      const expiry = expiresAtMs === 0 ? [] : ["PXAT", `${expiresAtMs}`];
      sink.write(database, ["SET", key, text, ...expiry, ...(keepsExisting ? ["NX"] : [])]);
      return true;
    }
    const payload = rdb.payload(this.#payloadBytesMax);
    if (payload === undefined) return false;
    const rest = [key, `${expiresAtMs}`, payload];
    if (keepsExisting) sink.write(database, ["EVAL", RESTORE_IF_MISSING, "1", ...rest]);
    else sink.write(database, ["RESTORE", ...rest, "REPLACE", "ABSTTL"]);
    return true;
  }

  async #writeParts(sink: CommandSink, rdb: RdbFile, item: RdbKey, pass: ImportPass) {
    const { database, key, expiresAtMs } = item;
    const { temporaryKeys, keepsExisting = false } = this.#request;
    const temporary = { database, key: temporaryKey(key, this.#plan.facts.slotHash) };
    temporaryKeys.add(temporary);
    // An import that was killed may have left it.
    sink.write(database, ["DEL", temporary.key]);
    for (const words of valueCommands(temporary.key, () => rdb.value())) {
      sink.write(database, words);
      await sink.room();
      if (pass.isDue()) await pass.turn(rdb.offset);
    }
    if (expiresAtMs !== 0) sink.write(database, ["PEXPIREAT", temporary.key, `${expiresAtMs}`]);
    // RENAME would drop the links of a series, which do not hold under the temporary name.
    const isCopied = item.type === "time series";
    if (isCopied)
      sink.write(database, ["COPY", temporary.key, key, ...(keepsExisting ? [] : ["REPLACE"])]);
    else sink.write(database, [keepsExisting ? "RENAMENX" : "RENAME", temporary.key, key]);
    if (keepsExisting || isCopied) sink.write(database, ["DEL", temporary.key]);
    await sink.flush();
    temporaryKeys.delete(temporary);
  }
}
