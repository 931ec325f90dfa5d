/**
 * Makes single keys of the target equal to those of the source:
 *
 *     a string              GET with its expiry in one MULTI, then SET
 *     a small collection    DUMP in the same way, then RESTORE
 *     a large one           pages to a temporary key, then RENAME: DUMP of a million fields blocks Redis for about a second
 *     a missing key         DEL
 */
import { assert } from "../../../base/assert.ts";
import { ByteBudget } from "../../../base/memory/byte-budget.ts";
import {
  isDataType,
  SERIES_TYPE,
  SKETCH_PREFIXES,
  SKETCH_TYPES,
  VECTOR_SET_TYPE,
} from "../../../base/record/data-types.ts";
import { KEY_BYTES_MAX } from "../../../base/record/record.ts";
import type { SeriesShape } from "../../../base/record/series-shape.ts";
import { BAD_FORMAT, BeyondLimit } from "../../../rdb/byte-reader.ts";
import { isRedis8Type, type Obstacle, shownKey, UnheldValue } from "../../../rdb/obstacles.ts";
import { readPayload } from "../../../rdb/rdb-values.ts";
import type { Words } from "../../../resp/request-encoder.ts";
import type { KeyPlace, RemoteKeyspace } from "../../remote/remote-keyspace.ts";
import { describeSeries } from "../../remote/remote-series.ts";
import { RemoteValue, ValueChanged } from "../../remote/remote-value.ts";
import { ToolError } from "../../tool-error.ts";
import type { ImportRequest } from "../import-request.ts";
import type { CommandSink } from "../rdb-copy.ts";
import { checkLinks, requireSeries, seriesCommands } from "../series-commands.ts";
import type { TargetFacts } from "../target-facts.ts";
import { temporaryKey } from "../value-commands.ts";
import { beyond, bytesOfText, largeValueCommands, type PagedType } from "./large-values.ts";

/** By MEMORY USAGE, which is an estimate; and of the payload itself. */
const DUMPED_BYTES_MAX = 512 * 1024;
const PAYLOAD_BYTES_MAX = 512 * 1024;
const READING_BYTES = 16 << 20;
const ATTEMPTS_MAX = 20;
const OPEN_BUCKETS =
  "note: the open buckets of rules were computed again, from the samples within the retention.";

export class KeyCopier {
  /** Keys that were written so far, each time counted. */
  copiedKeys = 0;
  /** Databases that a key was written to, and those with streams. */
  readonly databases = new Set<number>();
  readonly streamDatabases = new Set<number>();
  readonly #request: ImportRequest;
  readonly #facts: TargetFacts;
  readonly #sink: CommandSink;
  readonly #budget = new ByteBudget(READING_BYTES);
  /** Hashes of the keys that this run has written, if the target has others. Only these may be deleted. */
  readonly #written: Set<bigint> | undefined;

  constructor(request: ImportRequest, facts: TargetFacts, sink: CommandSink) {
    this.#request = request;
    this.#facts = facts;
    this.#sink = sink;
    this.#written = request.isReplacing ? new Set() : undefined;
  }

  mayDelete(place: KeyPlace): boolean {
    return this.#written?.has(hashOf(place)) ?? true;
  }

  delete(place: KeyPlace): void {
    const { database, key } = place;
    if (database >= this.#facts.databases || key.length > KEY_BYTES_MAX) return;
    if (this.#written?.delete(hashOf(place)) === false) return;
    this.#sink.write(database, ["UNLINK", bytesOfText(key)]);
  }

  /** Copies all but the large keys, and returns those. No write is under way when it returns or throws. */
  async copySmall(source: RemoteKeyspace, places: readonly KeyPlace[]): Promise<KeyPlace[]> {
    const large: KeyPlace[] = [];
    const copy = async (place: KeyPlace) => {
      const type = await this.#attempt(place, (seen) => this.#copyWhole(source, place, seen));
      if (type !== undefined) large.push(place);
    };
    for (const result of await Promise.allSettled(places.map(copy)))
      if (result.status === "rejected") throw result.reason;
    return large;
  }

  /** REQUIRES: one call at a time, since keys of one slot share the temporary name. */
  async copyLarge(source: RemoteKeyspace, place: KeyPlace): Promise<void> {
    await this.#attempt(place, async (seen) => {
      const type = await this.#copyWhole(source, place, seen);
      if (type !== undefined) await this.#copyPages(new RemoteValue(source, place), place, type);
    });
  }

  /** Repeats `copy` while the key changes its type, and turns what dkv cannot hold into an obstacle. */
  async #attempt<T>(place: KeyPlace, copy: (seen: SeenKey) => Promise<T>): Promise<T | undefined> {
    const seen: SeenKey = {};
    for (let attempt = 1; ; attempt++) {
      try {
        return await copy(seen);
      } catch (error) {
        if (error instanceof BeyondLimit)
          return this.#leaveOut(place, "oversized", error.reason, seen);
        if (error instanceof UnheldValue)
          return this.#leaveOut(place, error.kind, error.message, seen);
        const type = deniedType(error, seen);
        if (type !== undefined && this.#request.obstacles.skips("modules"))
          return this.#leaveOut(place, "modules", (error as ToolError).message, { type });
        if (!(error instanceof ValueChanged)) throw error;
        if (attempt === ATTEMPTS_MAX) throw restless(place, error);
      }
    }
  }

  /** Returns the type if the key is too large. */
  async #copyWhole(
    source: RemoteKeyspace,
    place: KeyPlace,
    seen: SeenKey,
  ): Promise<PagedType | undefined> {
    const value = new RemoteValue(source, place);
    const { type, bytes } = await value.weigh();
    seen.type = type;
    if (type === "none") return void this.delete(place);
    const obstacle = this.#obstacleOf(place, type);
    if (obstacle !== undefined) return this.#leaveOut(place, obstacle.kind, obstacle.reason, seen);
    assert(isDataType(type), "any other type is an obstacle");
    if (type === "stream") this.streamDatabases.add(place.database);
    if (type !== "string" && bytes > DUMPED_BYTES_MAX) return type;
    const { valueBytesMax } = this.#facts;
    const length = bytes > valueBytesMax ? Number(await value.read("STRLEN")) : 0;
    if (length > valueBytesMax) throw beyond("a string", length, valueBytesMax);
    await this.#budget.acquire(bytes);
    try {
      const found = await value.whole(type === "string" ? "GET" : "DUMP");
      if (found === undefined) return void this.delete(place);
      const [key, text] = [bytesOfText(place.key), bytesOfText(found.text)];
      const atMs = `${found.expiresAtMs}`;
      if (type === "string") {
        if (text.length > valueBytesMax) throw beyond("a string", text.length, valueBytesMax);
        this.#publish(place, ["SET", key, text, ...(atMs === "0" ? [] : ["PXAT", atMs])]);
      } else {
        if (text.length > PAYLOAD_BYTES_MAX || !this.#isRestorable(place, text)) return type;
        const links = await this.#linkCommands(value, place, text);
        this.#publish(place, ["RESTORE", key, atMs, text, "REPLACE", "ABSTTL"], ...links);
      }
      await this.#sink.room();
      return undefined;
    } finally {
      this.#budget.release(bytes);
    }
  }

  /** Returns the commands that give a restored series its links, which Redis's DUMP leaves out. */
  async #linkCommands(value: RemoteValue, place: KeyPlace, payload: Buffer): Promise<Words[]> {
    const restored = readPayload(payload);
    if (restored.type !== "time series") return [];
    const shape = await this.#checkedShape(value, place);
    if (!hasLinks(shape)) return [];
    for (const part of restored.elements)
      if (part.kind === "end" && hasLinks(part.shape)) return [];
    this.#noteBuckets(shape);
    return [...seriesCommands(bytesOfText(place.key), [{ kind: "end", shape, last: undefined }])];
  }

  async #checkedShape(value: RemoteValue, { key, database }: KeyPlace): Promise<SeriesShape> {
    const { shape } = await describeSeries(value);
    checkLinks({ key: bytesOfText(key), database }, shape, this.#facts, this.#request.obstacles);
    return shape;
  }

  #noteBuckets({ rules }: SeriesShape): void {
    if (rules.length > 0) this.#request.counts.notes.add(OPEN_BUCKETS);
  }

  #obstacleOf({ database, key }: KeyPlace, type: string): Obstacle | undefined {
    const { databases } = this.#facts;
    if (database >= databases)
      return { kind: "databases", reason: `dkv's last database is ${databases - 1}` };
    if (key.length > KEY_BYTES_MAX) throw beyond("a key", key.length, KEY_BYTES_MAX);
    if (type === SERIES_TYPE) requireSeries(this.#facts);
    if (isDataType(type)) return undefined;
    if (type === "array") return { kind: "arrays", reason: "an array" };
    return { kind: "modules", reason: `a value of the module type ${type}` };
  }

  /** Returns false for the format of a later server. Throws BeyondLimit and UnheldValue. */
  #isRestorable({ database }: KeyPlace, payload: Buffer): boolean {
    try {
      const value = readPayload(payload);
      if (value.type === "string") return true;
      // The type may have changed since it was asked for.
      if (value.type === "stream") this.streamDatabases.add(database);
      for (const _ of value.elements);
      return true;
    } catch (error) {
      if (error === BAD_FORMAT) return false;
      throw error;
    }
  }

  async #copyPages(value: RemoteValue, place: KeyPlace, type: PagedType): Promise<void> {
    const { temporaryKeys } = this.#request;
    const { slotHash } = this.#facts;
    const { database } = place;
    const sink = this.#sink;
    const key = bytesOfText(place.key);
    if (type === SERIES_TYPE) this.#noteBuckets(await this.#checkedShape(value, place));
    const temporary = { database, key: temporaryKey(key, slotHash) };
    temporaryKeys.add(temporary);
    // An import that was killed may have left it.
    sink.write(database, ["UNLINK", temporary.key]);
    try {
      let isEmpty = true;
      for await (const words of largeValueCommands(value, type, temporary.key, this.#facts)) {
        sink.write(database, words);
        isEmpty = false;
        await sink.room();
      }
      const { type: typeNow, expiry } = await value.head();
      if (typeNow !== type) throw new ValueChanged();
      // All fields of a hash may have expired.
      if (isEmpty) return this.delete(place);
      if (expiry !== undefined)
        sink.write(database, ["PEXPIREAT", temporary.key, `${expiry.earliestMs}`]);
      // RENAME would drop the links of a series.
      if (type === SERIES_TYPE) this.#publish(place, ["COPY", temporary.key, key, "REPLACE"]);
      else this.#publish(place, ["RENAME", temporary.key, key]);
    } finally {
      sink.write(database, ["UNLINK", temporary.key]);
      await sink.flush();
      temporaryKeys.delete(temporary);
    }
  }

  #publish(place: KeyPlace, ...commands: Words[]): void {
    for (const words of commands) this.#sink.write(place.database, words);
    this.#written?.add(hashOf(place));
    this.databases.add(place.database);
    this.copiedKeys++;
  }

  /** Throws ObstacleError, unless the kind is skipped. An older copy of the key is deleted then. */
  #leaveOut(place: KeyPlace, kind: Obstacle["kind"], reason: string, { type }: SeenKey): undefined {
    const { database, key } = place;
    this.#request.obstacles.meet({ kind, reason, key: bytesOfText(key), database, type });
    this.delete(place);
  }
}

/** The type that a key had at the last attempt. */
interface SeenKey {
  type?: string;
}

/** Returns the key's type if the source's user may not run a command that reads a time series, a sketch or a vector set. */
function deniedType(error: unknown, seen: SeenKey): string | undefined {
  if (!(error instanceof ToolError)) return undefined;
  const prefix = /NOPERM .* run the '(\w+)/.exec(error.message)?.[1]?.toUpperCase();
  if (prefix === undefined) return undefined;
  if (prefix === "TS") return SERIES_TYPE;
  if (isRedis8Type(seen.type)) return seen.type;
  // Without MEMORY USAGE, weigh() fails before it returns the type.
  if (prefix === "VCARD") return VECTOR_SET_TYPE;
  return SKETCH_TYPES.find((type) => SKETCH_PREFIXES[type] === prefix);
}

function hasLinks({ source, rules }: SeriesShape): boolean {
  return source !== undefined || rules.length > 0;
}

function hashOf({ database, key }: KeyPlace): bigint {
  return Bun.hash.wyhash(key, BigInt(database));
}

function restless({ key }: KeyPlace, cause: unknown): ToolError {
  const problem = `the key ${shownKey(bytesOfText(key))} changes its type faster than it can be read`;
  return new ToolError(problem, { hint: "Stop its writes for a moment.", cause });
}
