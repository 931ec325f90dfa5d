/** One key of a running server, read in pages of bounded size. Each read sees the key as it is at that moment. */
import {
  BLOOM_TYPE,
  type DataType,
  isDataType,
  isModuleType,
  isSketchType,
  type ModuleType,
  SERIES_TYPE,
  SKETCH_PREFIXES,
  VECTOR_SET_TYPE,
} from "../../base/record/data-types.ts";
import { EXPIRY_MAX } from "../../base/record/record.ts";
import { CELL_BYTES } from "../../base/record/sketch-shape.ts";
import { isUnknownCommand, itemsOf, mapOf, type ReplyValue } from "../client/reply-value.ts";
import type { ByteWords } from "./node-link.ts";
import type { KeyPlace, RemoteKeyspace } from "./remote-keyspace.ts";

export const PAGE_BYTES = 256 * 1024;
const PAGE_ELEMENTS_MAX = 1000;
/** Assumed for an element if the server refuses MEMORY USAGE. */
const UNMEASURED_BYTES = 2048;
const LENGTH_COMMANDS: Readonly<Record<Exclude<DataType, ModuleType>, string>> = {
  string: "STRLEN",
  list: "LLEN",
  set: "SCARD",
  hash: "HLEN",
  zset: "ZCARD",
  stream: "XLEN",
};
const CHANGED =
  /^((ERR )?WRONGTYPE|NOGROUP|ERR no such key|ERR not found|Existing key has wrong|ERR TSDB: the key )/;
const SEQUENCE_MAX = 2n ** 64n - 1n;

/** The key has another type now, or has lost the group that was being read. */
export class ValueChanged extends Error {
  override readonly name = "ValueChanged";
}

/** A time in milliseconds since the epoch that is known only within bounds. */
export interface TimeSpan {
  readonly earliestMs: number;
  readonly latestMs: number;
}

export interface ValueHead {
  /** As TYPE says it: "none" if the key is missing. */
  readonly type: string;
  /** Undefined: never. */
  readonly expiry: TimeSpan | undefined;
}

export interface ValueSize {
  readonly length: number;
  /** The number of elements to ask for at a time, and an estimate of their size. */
  readonly pageLength: number;
  readonly pageBytes: number;
}

export type StreamEntryReply = readonly [id: string, strings: readonly string[]];

export interface PendingReply {
  readonly id: string;
  readonly consumer: string;
  readonly deliveries: number;
  /** Undefined if XNACK has released the entry. */
  readonly delivered: TimeSpan | undefined;
}

export function scoreOf(text: string | undefined): number {
  return Number(text?.replace("inf", "Infinity"));
}

/** Returns the reply of TIME as milliseconds. */
export function timeMsOf(reply: ReplyValue | undefined): number {
  const [seconds, micros] = itemsOf(reply);
  return Number(seconds) * 1000 + Math.floor(Number(micros) / 1000);
}

/** Returns the lowest ID above `id`, or undefined if there is none. Redis 6.0 has no exclusive ranges. */
function idAfter(id: string): string | undefined {
  const [ms, sequence] = id.split("-").map(BigInt) as [bigint, bigint];
  if (sequence < SEQUENCE_MAX) return `${ms}-${sequence + 1n}`;
  return ms < SEQUENCE_MAX ? `${ms + 1n}-0` : undefined;
}

export class RemoteValue {
  readonly key: string;
  readonly #server: RemoteKeyspace;
  readonly #place: KeyPlace;

  constructor(server: RemoteKeyspace, place: KeyPlace) {
    this.key = place.key;
    this.#server = server;
    this.#place = place;
  }

  /** False before Redis 7.0, which tells only the time that is left. Known after head(). */
  get hasExactTimes(): boolean {
    return !this.#server.lacking.has("PEXPIRETIME");
  }

  /** Throws ValueChanged, or ToolError for any other error reply. */
  async ask(...commands: ByteWords[]): Promise<ReplyValue[]> {
    return this.#checked(commands, await this.#server.ask(this.#place, commands));
  }

  /** Returns the reply of `command` with the key and `words`. */
  async read(command: string, ...words: string[]): Promise<ReplyValue> {
    return (await this.ask([command, this.key, ...words]))[0]!;
  }

  async head(): Promise<ValueHead> {
    const type = ["TYPE", this.key];
    const exact = await this.askIfKnown(["PEXPIRETIME", this.key], type);
    if (exact !== undefined) {
      const atMs = exact[0] as number;
      return { type: exact[1] as string, expiry: atMs < 0 ? undefined : spanOf(atMs, atMs) };
    }
    const [before, left, after, name] = await this.ask(
      ["TIME"],
      ["PTTL", this.key],
      ["TIME"],
      type,
    );
    const leftMs = left as number;
    const expiry = spanOf(timeMsOf(before) + leftMs, timeMsOf(after) + leftMs);
    return { type: name as string, expiry: leftMs < 0 ? undefined : expiry };
  }

  /** Returns the type and about the number of bytes in the server's memory. */
  async weigh(): Promise<{ readonly type: string; readonly bytes: number }> {
    const [type, usage] = await this.#withUsage<string>(["TYPE", this.key]);
    if (usage !== undefined) return { type, bytes: usage };
    if (!isDataType(type)) return { type, bytes: 0 };
    if (isModuleType(type)) return { type, bytes: await this.#moduleBytes(type) };
    const length = Number(await this.read(LENGTH_COMMANDS[type]));
    return { type, bytes: type === "string" ? length : length * UNMEASURED_BYTES };
  }

  async #moduleBytes(type: ModuleType): Promise<number> {
    if (isSketchType(type)) {
      const info = mapOf<number>(await this.read(`${SKETCH_PREFIXES[type]}.INFO`));
      return (
        info.get("Size") ??
        info.get("Memory usage") ??
        info.get("width")! * info.get("depth")! * CELL_BYTES
      );
    }
    if (type === BLOOM_TYPE) return Number(mapOf(await this.read("BF.INFO")).get("Size"));
    if (type === SERIES_TYPE) return Number(mapOf(await this.read("TS.INFO")).get("memoryUsage"));
    if (type === VECTOR_SET_TYPE) return Number(await this.read("VCARD")) * UNMEASURED_BYTES;
    return Number((await this.ask(["JSON.DEBUG", "MEMORY", this.key]))[0]);
  }

  /** Returns the text of a JSON document; undefined if the server has no memory for that reply. */
  async document(): Promise<string | undefined> {
    const commands = [["JSON.GET", this.key]];
    const replies = await this.#server.ask(this.#place, commands);
    if (replies[0] instanceof Error && replies[0].message.startsWith("OOM")) return undefined;
    const [text] = this.#checked(commands, replies);
    if (text === null) throw new ValueChanged();
    return text as string;
  }

  /** Returns the shape of a Bloom filter (base/record/bloom-shape.ts), or the header of a cuckoo filter. */
  async filterShape(prefix = "BF"): Promise<string> {
    return itemsOf<string>(await this.read(`${prefix}.SCANDUMP`, "0"))[1] ?? "";
  }

  /** Returns bits of one layer from byte `offset` of a filter on, as many as the server chooses; "" after the last layer. */
  async filterBits(offset: number, prefix = "BF"): Promise<string> {
    return itemsOf<string | null>(await this.read(`${prefix}.SCANDUMP`, `${offset + 1}`))[1] ?? "";
  }

  /** Returns the reply of GET or DUMP with the expiry of the same moment (0: never), or undefined if the key is missing. */
  async whole(command: "GET" | "DUMP"): Promise<{ text: string; expiresAtMs: number } | undefined> {
    const isExact = this.hasExactTimes;
    const expiry = isExact ? [["PEXPIRETIME", this.key]] : [["PTTL", this.key], ["TIME"]];
    const inner = [[command, this.key], ...expiry];
    const commands = [["MULTI"], ...inner, ["EXEC"]];
    const replies = await this.#server.ask(this.#place, commands);
    if (isExact && isUnknownCommand(replies[2])) {
      this.#server.lacking.add("PEXPIRETIME");
      return this.whole(command);
    }
    const results = [...itemsOf(this.#checked(commands, replies).at(-1))];
    const [text, time, now] = this.#checked(inner, results);
    if (text === null) return undefined;
    const atMs = Math.min((time as number) + (isExact ? 0 : timeMsOf(now)), EXPIRY_MAX);
    return { text: text as string, expiresAtMs: (time as number) < 0 ? 0 : atMs };
  }

  async size(type: Exclude<DataType, ModuleType>): Promise<ValueSize> {
    const [length, usage] = await this.#withUsage<number>([LENGTH_COMMANDS[type], this.key]);
    const elementBytes = usage === undefined ? UNMEASURED_BYTES : usage / (length || 1);
    const pageLength = Math.min(PAGE_ELEMENTS_MAX, Math.ceil(PAGE_BYTES / elementBytes));
    return { length, pageLength, pageBytes: Math.min(length, pageLength) * elementBytes };
  }

  async bytes(start: number, count: number): Promise<string> {
    return (await this.read("GETRANGE", `${start}`, `${start + count - 1}`)) as string;
  }

  /** Returns a page of a list, or of a sorted set with a score after each member. */
  async range(type: "list" | "zset", start: number, count: number): Promise<readonly string[]> {
    const bounds = [`${start}`, `${start + count - 1}`];
    if (type === "list") return itemsOf(await this.read("LRANGE", ...bounds));
    return itemsOf(await this.read("ZRANGE", ...bounds, "WITHSCORES"));
  }

  /** Yields the pages of HSCAN, SSCAN or ZSCAN that are not empty. An element may come twice. */
  async *scan(command: string, count: number): AsyncGenerator<readonly string[]> {
    let cursor = "0";
    do {
      const [next, page] = itemsOf(await this.read(command, cursor, "COUNT", `${count}`));
      cursor = `${next}`;
      if (itemsOf(page).length > 0) yield itemsOf<string>(page);
    } while (cursor !== "0");
  }

  /** Returns 1 for each of `members` that the set has, and 0 for the others. */
  async memberships(members: readonly string[]): Promise<readonly ReplyValue[]> {
    const all = await this.askIfKnown(["SMISMEMBER", this.key, ...members]);
    if (all !== undefined) return itemsOf(all[0]);
    return this.ask(...members.map((member) => ["SISMEMBER", this.key, member]));
  }

  /** Returns the time at which each field expires; a negative number if it does not, or is missing. */
  async fieldExpiries(fields: readonly string[]): Promise<readonly number[]> {
    const words = ["HPEXPIRETIME", this.key, "FIELDS", `${fields.length}`, ...fields];
    const times = itemsOf<number>((await this.askIfKnown(words))?.[0]);
    return fields.map((_, at) => Math.min(times[at] ?? -1, EXPIRY_MAX));
  }

  /** Yields a stream's entries. Only the last page has fewer than `count`. */
  async *entries(count: number, lastId = "+"): AsyncGenerator<readonly StreamEntryReply[]> {
    for (let from: string | undefined = "-"; from !== undefined;) {
      const reply = await this.read("XRANGE", from, lastId, "COUNT", `${count}`);
      const page = itemsOf<StreamEntryReply>(reply);
      yield page;
      from = page.length < count ? undefined : idAfter(page.at(-1)![0]);
    }
  }

  /** Yields a group's pending entries. Only the last page has fewer than `count`. */
  async *pending(group: string, count: number): AsyncGenerator<readonly PendingReply[]> {
    for (let from: string | undefined = "-"; from !== undefined;) {
      const words = ["XPENDING", this.key, group, from, "+", `${count}`];
      const [before, reply, after] = await this.ask(["TIME"], words, ["TIME"]);
      const page = itemsOf<readonly [string, string, number, number]>(reply);
      yield page.map(([id, consumer, idleMs, deliveries]) => {
        const delivered = spanOf(timeMsOf(before) - idleMs, timeMsOf(after) - idleMs);
        return { id, consumer, deliveries, delivered: idleMs < 0 ? undefined : delivered };
      });
      from = page.length < count ? undefined : idAfter(page.at(-1)![0]);
    }
  }

  /** Returns the reply of `words`, and that of MEMORY USAGE unless the server refuses it. */
  async #withUsage<T>(words: ByteWords): Promise<[T, number | undefined]> {
    const { lacking } = this.#server;
    const commands = lacking.has("MEMORY") ? [words] : [words, ["MEMORY", "USAGE", this.key]];
    const [reply, usage] = await this.#server.ask(this.#place, commands);
    const checked = this.#checked(commands, [reply!])[0] as T;
    if (usage instanceof Error) lacking.add("MEMORY");
    return [checked, typeof usage === "number" ? usage : undefined];
  }

  /** Returns undefined if the server does not have the first command. */
  async askIfKnown(...commands: ByteWords[]): Promise<ReplyValue[] | undefined> {
    const name = commands[0]![0]!;
    if (this.#server.lacking.has(name)) return undefined;
    const replies = await this.#server.ask(this.#place, commands);
    if (!isUnknownCommand(replies[0])) return this.#checked(commands, replies);
    this.#server.lacking.add(name);
    return undefined;
  }

  #checked(commands: readonly ByteWords[], replies: ReplyValue[]): ReplyValue[] {
    const at = replies.findIndex((reply) => reply instanceof Error);
    if (at < 0) return replies;
    const refusal = replies[at] as Error;
    if (CHANGED.test(refusal.message)) throw new ValueChanged(refusal.message);
    throw this.#server.nodeOf(this.key).failure(commands[at]!, refusal);
  }
}

/** dkv keeps later times as EXPIRY_MAX, in the year 10889. */
function spanOf(earliestMs: number, latestMs: number): TimeSpan {
  return { earliestMs: Math.min(earliestMs, EXPIRY_MAX), latestMs: Math.min(latestMs, EXPIRY_MAX) };
}
