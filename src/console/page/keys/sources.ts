/** The commands by which the key browser reads keys, and the elements of each type, a page at a time. */
import {
  BLOOM_TYPE,
  type DataType,
  isDataType,
  JSON_TYPE,
  SERIES_TYPE,
  SKETCH_PREFIXES,
  sketchRows,
  VECTOR_SET_TYPE,
} from "../../../base/record/data-types.ts";
import type { ConsoleReply } from "../../api/answers.ts";
import type { ScanAnswer, ScanQuestion } from "../../api/keys-answers.ts";
import {
  type BrowsedDatabase,
  cellOf,
  errorOf,
  isWhole,
  PREVIEW_BYTES,
  type StringCell,
} from "./database.ts";
import type { ElementsType } from "./location.ts";
import type { RowSource, RowStep } from "./pager.ts";
import { searchOf } from "./spelling.ts";

/** A range asks for no more elements than are likely to have this many bytes: the node holds the whole reply. */
const RANGE_BYTES = 4 * 1024 * 1024;
/** One call asks about names of this many bytes. Each is sent three times, and a byte may take six in JSON. */
const NAMES_BYTES = 256 * 1024;
/** The elements that are read first, to learn their size. */
const SAMPLE_COUNT = 2;
const LENGTH_COMMANDS: Readonly<Record<DataType, string>> = {
  string: "STRLEN",
  hash: "HLEN",
  list: "LLEN",
  set: "SCARD",
  zset: "ZCARD",
  stream: "XLEN",
  [JSON_TYPE]: "JSON.DEBUG MEMORY",
  [BLOOM_TYPE]: "BF.CARD",
  [SERIES_TYPE]: "TS.INFO",
  [VECTOR_SET_TYPE]: "VCARD",
  ...sketchRows((type) => `${SKETCH_PREFIXES[type]}.INFO`),
};
/** The length has one of these names if its command answers with figures. */
const LENGTH_FIGURES: readonly unknown[] = [
  "totalSamples",
  "Number of items inserted",
  "count",
  "k",
  "Observations",
];

export interface BrowsedKey {
  readonly database: BrowsedDatabase;
  readonly key: string;
}

export interface KeyRow {
  readonly key: string;
  /** Undefined if the user may not ask for it. */
  readonly type: DataType | undefined;
  readonly ttlMs: number | undefined;
  readonly storedBytes: number | undefined;
}

export interface KeyFacts extends KeyRow {
  readonly type: DataType;
  /** Bytes of a string or document, or elements. */
  readonly length: number | undefined;
}

export interface ElementRow {
  /** The index in a list, the rank in a sorted set, or the ID in a stream. */
  readonly place?: string;
  /** A field or a member. */
  readonly name?: StringCell;
  readonly value?: StringCell;
  readonly score?: string;
  readonly ttlMs?: number | undefined;
  /** The fields and values of a stream's entry, in turn. */
  readonly fields?: readonly StringCell[];
}

const countOf = (reply: ConsoleReply | undefined) =>
  typeof reply === "number" && reply >= 0 ? reply : undefined;

export function pairsOf<T>(all: readonly T[]): [T, T][] {
  return Array.from({ length: all.length / 2 }, (_, at) => [all[2 * at]!, all[2 * at + 1]!]);
}

/** Returns undefined if the key does not exist. */
export async function factsOf(
  { database, key }: BrowsedKey,
  signal?: AbortSignal,
): Promise<KeyFacts | undefined> {
  const type = await database.read(["TYPE", key], signal);
  if (!isDataType(type)) return undefined;
  const commands = [["PTTL"], LENGTH_COMMANDS[type].split(" "), ["MEMORY", "USAGE"]];
  const [ttl, length, stored] = await database.run(
    commands.map((words) => [...words, key]),
    signal,
  );
  // -1 stays, since "no expiry" differs from "not known".
  const ttlMs = ttl === -1 ? ttl : countOf(ttl);
  const count = Array.isArray(length)
    ? pairsOf(length).find(([name]) => LENGTH_FIGURES.includes(name))?.[1]
    : length;
  return { key, type, ttlMs, length: countOf(count), storedBytes: countOf(stored) };
}

async function scan(
  database: BrowsedDatabase,
  question: Omit<ScanQuestion, "database" | "stringBytesMax">,
  signal: AbortSignal,
): Promise<RowStep<StringCell>> {
  const body = { ...question, stringBytesMax: PREVIEW_BYTES };
  const { batches, cursor, ...rest } = await database.call<ScanAnswer>("keys-scan", body, signal);
  const rows = batches.flatMap(({ command, strings }) =>
    strings.map((string, at) => cellOf(string, command, [1, at])),
  );
  const byteCount = rows.reduce((sum, { bytes }) => sum + bytes.length, 0);
  return { ...rest, rows, byteCount, next: cursor === "0" ? undefined : cursor };
}

/** Leaves out the keys that do not exist. */
export async function keyRows(
  database: BrowsedDatabase,
  keys: readonly string[],
  signal: AbortSignal,
) {
  const replies: ConsoleReply[] = [];
  for (let at = 0; at < keys.length;) {
    const commands: string[][] = [];
    for (let byteCount = 0; at < keys.length && byteCount < NAMES_BYTES; at++) {
      const key = keys[at]!;
      commands.push(["TYPE", key], ["PTTL", key], ["MEMORY", "USAGE", key]);
      byteCount += key.length;
    }
    replies.push(...(await database.run(commands, signal)));
  }
  return keys.flatMap((key, at) => {
    const [type, ttl, stored] = replies.slice(3 * at, 3 * at + 3);
    const row = { key, type: isDataType(type) ? type : undefined, ttlMs: countOf(ttl) };
    return type === "none" ? [] : [{ ...row, storedBytes: countOf(stored), error: errorOf(type) }];
  });
}

/** A key whose name is the very search comes first, before the scan begins. Without a wildcard there is no scan. */
export function keySource(
  database: BrowsedDatabase,
  typed: string,
  type: DataType | undefined,
): RowSource<KeyRow> {
  const { pattern, names } = typed === "" ? { pattern: "*", names: [] } : searchOf(typed);
  const named = new Set<string>();
  async function lookUp(signal: AbortSignal): Promise<RowStep<KeyRow>> {
    const all = await keyRows(database, names, signal);
    const rows = all.filter((row) => row.type !== undefined && row.type === (type ?? row.type));
    for (const { key } of rows) named.add(key);
    if (pattern !== undefined) return { rows, next: "0", progress: 0 };
    const error = all.find((row) => row.error !== undefined)?.error;
    if (rows.length === 0 && error !== undefined) throw new Error(error);
    return { rows, next: undefined };
  }
  return {
    first: names.length > 0 ? "names" : "0",
    async step(cursor, count, signal) {
      if (cursor === "names") return lookUp(signal);
      const step = await scan(
        database,
        { command: ["SCAN"], cursor, pattern, type, count },
        signal,
      );
      const keys = step.rows.map(({ bytes }) => bytes).filter((key) => !named.has(key));
      return { ...step, rows: await keyRows(database, keys, signal) };
    },
  };
}

const SCANNED = {
  hash: { scan: "HSCAN", one: "HGET" },
  set: { scan: "SSCAN", one: "SISMEMBER" },
  zset: { scan: "ZSCAN", one: "ZSCORE" },
} as const;

/** Adds the expiry of each field, if the user may ask for it. A value is then read again by its field, not by its place in a scan. */
async function completeFields(
  { database, key }: BrowsedKey,
  rows: readonly ElementRow[],
  signal: AbortSignal,
): Promise<ElementRow[]> {
  if (rows.length === 0) return [];
  const names = rows.map(({ name }) => name!.bytes);
  const command = ["HPTTL", key, "FIELDS", `${names.length}`, ...names];
  const [ttls] = await database.run([command], signal);
  return rows.map((row, at) => {
    if (!isWhole(row.name!)) return row;
    const value = { ...row.value!, command: ["HGET", key, names[at]!], path: [] };
    return { ...row, value, ttlMs: Array.isArray(ttls) ? countOf(ttls[at]) : undefined };
  });
}

/** The elements of a hash, set or sorted set that match a search, in the order of a scan. */
function scannedSource(
  target: BrowsedKey,
  type: keyof typeof SCANNED,
  typed: string,
): RowSource<ElementRow> {
  const { database, key } = target;
  const { pattern, names } = typed === "" ? { pattern: "*", names: [] } : searchOf(typed);
  const rowOf = ([name, value]: [StringCell, StringCell]): ElementRow =>
    type === "hash" ? { name, value } : { name, score: value.bytes };
  async function lookUp(name: string, signal: AbortSignal): Promise<ElementRow[]> {
    const command = [SCANNED[type].one, key, name];
    const reply = await database.read(command, signal);
    if (reply === null || reply === 0) return [];
    const cell = cellOf(name, command, []);
    return [type === "set" ? { name: cell } : rowOf([cell, cellOf(reply, command, [])])];
  }
  async function find(cursor: string, count: number, signal: AbortSignal) {
    if (pattern === undefined) {
      const found = await Promise.all(names.map((name) => lookUp(name, signal)));
      return { rows: found.flat(), next: undefined };
    }
    const command = [SCANNED[type].scan, key] as const;
    const step = await scan(database, { command, cursor, pattern, count }, signal);
    const rows =
      type === "set" ? step.rows.map((name) => ({ name })) : pairsOf(step.rows).map(rowOf);
    return { ...step, rows };
  }
  return {
    first: "0",
    async step(cursor, count, signal) {
      const step = await find(cursor, count, signal);
      if (type !== "hash") return step;
      return { ...step, rows: await completeFields(target, step.rows, signal) };
    },
  };
}

type ReadRange = (start: string, count: number, signal: AbortSignal) => Promise<ElementRow[]>;

function bytesOfRow({ name, value, fields = [] }: ElementRow): number {
  return fields.reduce((sum, { length }) => sum + length + 16, (name ?? value)?.length ?? 0);
}

/** Reads ranges that are as long as the size of the elements allows. */
class SizedRanges {
  readonly #read: ReadRange;
  /** The average of the last range; undefined before the first. */
  #rowBytes: number | undefined = undefined;

  constructor(read: ReadRange) {
    this.#read = read;
  }

  countFor(wanted: number): number {
    const fitting = Math.floor(RANGE_BYTES / ((this.#rowBytes ?? 0) + 1));
    return Math.max(1, Math.min(wanted, fitting));
  }

  async step(start: string, wanted: number, signal: AbortSignal): Promise<RowStep<ElementRow>> {
    if (this.#rowBytes === undefined) await this.#measured(start, SAMPLE_COUNT, signal);
    for (let count = this.countFor(wanted); ; count >>= 2) {
      try {
        // One more row tells where the next page begins.
        const rows = await this.#measured(start, Math.max(count, 1) + 1, signal);
        const next = rows.length > Math.max(count, 1) ? rows.pop()!.place : undefined;
        return { rows, next };
      } catch (error) {
        const isTooLong = /^OOM|longer than|too (long|large|big)/.test((error as Error).message);
        if (count <= 1 || !isTooLong) throw error;
      }
    }
  }

  async #measured(start: string, count: number, signal: AbortSignal): Promise<ElementRow[]> {
    const rows = await this.#read(start, count, signal);
    this.#rowBytes = rows.reduce((sum, row) => sum + bytesOfRow(row), 0) / (rows.length || 1);
    return rows;
  }
}

/** A list by index, or a sorted set by rank. */
function rankedSource(
  { database, key }: BrowsedKey,
  type: "list" | "zset",
  isReversed = false,
): RowSource<ElementRow> {
  const name = type === "list" ? "LRANGE" : "ZRANGE";
  const order = isReversed ? ["REV"] : [];
  const ranges = new SizedRanges(async (start, count, signal) => {
    const first = Number(start);
    const scores = type === "zset" ? ["WITHSCORES"] : [];
    const command = [name, key, start, `${first + count - 1}`, ...order, ...scores];
    const reply = (await database.read(command, signal)) as ConsoleReply[];
    const cellAt = (string: ConsoleReply, place: string) =>
      cellOf(string, [name, key, place, place, ...order], [0]);
    const rankOf = (at: number) => `${first + at}`;
    if (type === "list")
      return reply.map((each, at) => ({ place: rankOf(at), value: cellAt(each, rankOf(at)) }));
    return pairsOf(reply).map(([member, score], at) => ({
      place: rankOf(at),
      name: cellAt(member, rankOf(at)),
      score: score as string,
    }));
  });
  return {
    first: "0",
    step: (start, count, signal) => ranges.step(start, count, signal),
    before: (start, count) =>
      Promise.resolve(`${Math.max(0, Number(start) - ranges.countFor(count))}`),
  };
}

function streamSource({ database, key }: BrowsedKey, isReversed: boolean): RowSource<ElementRow> {
  const [forwards, backwards] = isReversed ? ["XREVRANGE", "XRANGE"] : ["XRANGE", "XREVRANGE"];
  const [first, last] = isReversed ? ["+", "-"] : ["-", "+"];
  const entries = async (command: string[], count: number, signal: AbortSignal) =>
    (await database.read([...command, "COUNT", `${count}`], signal)) as [string, ConsoleReply[]][];
  const ranges = new SizedRanges(async (start, count, signal) =>
    (await entries([forwards, key, start, last], count, signal)).map(([id, fields]) => ({
      place: id,
      fields: fields.map((each, at) => cellOf(each, ["XRANGE", key, id, id], [0, 1, at])),
    })),
  );
  return {
    first,
    step: (start, count, signal) => ranges.step(start, count, signal),
    async before(start, wanted, signal) {
      const count = ranges.countFor(wanted);
      const earlier = await entries([backwards, key, `(${start}`, first], count + 1, signal);
      return earlier.length > count ? earlier[count - 1]![0] : first;
    },
  };
}

/** A reply of XINFO as its names and values. */
export type InfoRecord = Readonly<Record<string, ConsoleReply>>;

/** The groups of a stream, or the consumers of one group. XINFO has no ranges, so each page reads all of them. */
export function infoSource(
  { database, key }: BrowsedKey,
  group: string | undefined,
): RowSource<InfoRecord> {
  const command =
    group === undefined ? ["XINFO", "GROUPS", key] : ["XINFO", "CONSUMERS", key, group];
  return {
    first: "0",
    async step(start, count, signal) {
      const all = (await database.read(command, signal)) as ConsoleReply[][];
      const end = Number(start) + count;
      const rows = all.slice(Number(start), end).map((each) => Object.fromEntries(pairsOf(each)));
      return { rows, next: end < all.length ? `${end}` : undefined };
    },
  };
}

/** The entries that a group has delivered, and that are not acknowledged. */
export function pendingSource({ database, key }: BrowsedKey, group: string): RowSource<InfoRecord> {
  return {
    first: "-",
    async step(start, count, signal) {
      const command = ["XPENDING", key, group, start, "+", `${count + 1}`];
      const all = (await database.read(command, signal)) as [string, string, number, number][];
      const rows = all.map(([id, consumer, idle, deliveries]) => ({
        id,
        consumer,
        idle,
        deliveries,
      }));
      return { rows: rows.slice(0, count), next: rows[count]?.id };
    },
  };
}

/** How the elements of a key are listed. */
export interface ElementView {
  readonly type: ElementsType;
  /** The bytes of the filter's box. */
  readonly filter: string;
  readonly isReversed: boolean;
}

export function elementSource(target: BrowsedKey, view: ElementView): RowSource<ElementRow> {
  const { type, filter, isReversed } = view;
  if (type === "stream") return streamSource(target, isReversed);
  if (type === "list") return rankedSource(target, type);
  if (type === "zset" && filter === "") return rankedSource(target, type, isReversed);
  return scannedSource(target, type, filter);
}

/** Returns where the page begins that has a typed index, score, ID or time first. */
export async function placeOf(
  { database, key }: BrowsedKey,
  { type, isReversed }: ElementView,
  typed: string,
  signal: AbortSignal,
): Promise<string> {
  if (type === "stream") {
    if (!isReversed && /^0(-0)?$/.test(typed)) return "-";
    if (/^\d+-\d+$/.test(typed)) return typed;
    const ms = /^\d+$/.test(typed) ? typed : Date.parse(typed);
    if (Number(ms) >= 0) return `${ms}-${isReversed ? 2n ** 64n - 1n : 0}`;
    throw new Error("Write an ID such as 1700000000000-0, or a time such as 2030-01-31 12:00.");
  }
  if (type === "zset") {
    const before = isReversed ? [`(${typed}`, "+inf"] : ["-inf", `(${typed}`];
    return `${await database.read(["ZCOUNT", key, ...before], signal)}`;
  }
  if (!/^-?\d{1,15}$/.test(typed))
    throw new Error("Write an index, such as 500, or -1 for the last.");
  const index = Number(typed);
  const length = index < 0 ? ((await database.read(["LLEN", key], signal)) as number) : 0;
  return `${Math.max(0, length + index)}`;
}
