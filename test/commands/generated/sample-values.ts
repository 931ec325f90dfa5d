/**
 * The values that generated requests work on: one of each type in each size. A test copies them to the keys of a request.
 * Elements are named m1, m2, …; streams have the group g, whose consumer c has read half of the entries.
 */

import type { CommandSpec } from "../../../src/execution/table/command-table.ts";
import { VECTOR_SET_COMMANDS } from "../../../src/execution/table/module-commands.ts";
import { askEach, askValue, RawConnection, type ReplyValue } from "../../support/raw-connection.ts";
import {
  FIRST_KEY,
  LIBRARIES,
  LIBRARY,
  OTHER_KEY,
  PAYLOAD,
  READING_SCRIPT,
  SCRIPT,
  type Word,
} from "./command-forms.ts";

export type Words = readonly string[];

/** Elements of a value: in one record, in pages, and so many that commands become jobs. */
export const SIZES = { small: 4, paged: 600, large: 4200 } as const;
export type Size = keyof typeof SIZES;

/** All keys have one slot. */
export const TAG = "{t}";
const STRING_ELEMENT = "0123456789".repeat(10);

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);

export const vectorAddition = (key: string, at: number): Words =>
  `VADD ${key} VALUES 2 ${Math.sin(at)} ${Math.cos(at)} m${at} SETATTR {"n":${at}}`.split(" ");

/** The requests that make a value, by the ACL category of the type's commands. */
const MAKERS: Readonly<Record<string, (key: string, count: number) => Words[]>> = {
  string: (key, count) => [["SET", key, count < 10 ? "12" : STRING_ELEMENT.repeat(count)]],
  hyperloglog: (key, count) => [["PFADD", key, ...numbers(count).map(String)]],
  hash: (key, count) => [
    ["HSET", key, ...numbers(count).flatMap((at) => [`m${at}`, `${at}`])],
    ["HEXPIRE", key, "100000", "FIELDS", "2", "m1", "m2"],
  ],
  list: (key, count) => [
    ["RPUSH", key, ...numbers(count).map((at) => (count < 10 ? `m${at}` : `m${at % 300}`))],
  ],
  set: (key, count) => [["SADD", key, ...numbers(count).map((at) => `m${at}`)]],
  sortedset: (key, count) => [
    ["ZADD", key, ...numbers(count).flatMap((at) => [`${at}`, `m${at}`])],
  ],
  geo: (key, count) => [
    ["GEOADD", key, ...numbers(count).flatMap((at) => [`${1 + at / 1e5}`, "1", `m${at}`])],
  ],
  json: (key, count) => {
    const list = numbers(count).map((at) => `element ${at}`);
    const document = { list, text: "m1", number: 2, flag: true, object: { m1: 1 } };
    return [["JSON.SET", key, "$", JSON.stringify(document)]];
  },
  bloom: (key, count) => [["BF.INSERT", key, "CAPACITY", `${50 * count}`, "ITEMS", "m1", "m2"]],
  timeseries: (key, count) => [
    ["TS.CREATE", key, "LABELS", "m1", "m1"],
    ["TS.MADD", ...numbers(count).flatMap((at) => [key, `${at}`, `${at / 4}`])],
  ],
  // Tests dump the samples very often, and each DUMP builds a graph. The large one has lists.
  vectorset: (key, count) =>
    numbers(Math.max(SIZES.small, count / 25)).map((at) => vectorAddition(key, at)),
  cuckoo: (key, count) => [["CF.INSERT", key, "CAPACITY", `${50 * count}`, "ITEMS", "m1", "m2"]],
  cms: (key, count) => [
    ["CMS.INITBYDIM", key, `${10 * count}`, "2"],
    ["CMS.INCRBY", key, "m1", "1", "m2", "2"],
  ],
  // A decay of 1 leaves nothing to chance.
  topk: (key, count) => [
    ["TOPK.RESERVE", key, "3", `${5 * count}`, "2", "1"],
    ["TOPK.ADD", key, "m1", "m2"],
  ],
  tdigest: (key, count) => [
    ["TDIGEST.CREATE", key, "COMPRESSION", `${Math.min(count, 100)}`],
    ["TDIGEST.ADD", key, ...numbers(count).map(String)],
  ],
  stream: (key, count) => [
    ...numbers(count).map((at) => ["XADD", key, `${at}-0`, "m1", `${at}`]),
    ["XGROUP", "CREATE", key, "g", "0"],
    ["XREADGROUP", "GROUP", "g", "c", "COUNT", `${count / 2}`, "STREAMS", key, ">"],
  ],
};

/** Returns the types that a command works on; those of Redis 7.0 if it has no category of a type. */
export function typesOf({ name, aclCategories }: CommandSpec): string[] {
  if (VECTOR_SET_COMMANDS.some(({ info }) => info.name === name)) return ["vectorset"];
  if (aclCategories.includes("bitmap") || aclCategories.includes("scripting")) return ["string"];
  const own = aclCategories.filter((category) => category in MAKERS);
  return own.length > 0 ? own : ["string", "hash", "list", "set", "sortedset", "stream"];
}

export const sampleKey = (type: string, size: Size): string => `${TAG}sample:${type}:${size}`;

/** Returns the requests that make the samples of one size. */
export const samplesOf = (size: Size, types = Object.keys(MAKERS)): Words[] =>
  types.flatMap((type) => MAKERS[type]!(sampleKey(type, size), SIZES[size]));

export function isError(reply: ReplyValue | undefined): boolean {
  return typeof reply === "string" && /^-[A-Z]+ /.test(reply);
}

export class SampleValues {
  readonly #words: ReadonlyMap<string, string>;

  constructor(payload: string, libraries: string) {
    this.#words = new Map([
      [PAYLOAD, payload],
      [LIBRARIES, libraries],
    ]);
  }

  /** Writes the values, the scripts and the library. Values that exist are kept: no request changes a sample in place. */
  static async write(port: number, sizes: readonly Size[]): Promise<SampleValues> {
    const connection = await RawConnection.open(port);
    const values: Words[] = [];
    for (const [type, make] of Object.entries(MAKERS))
      for (const size of sizes) {
        const key = sampleKey(type, size);
        if ((await askValue(connection, "EXISTS", key)) !== 1)
          values.push(...make(key, SIZES[size]));
      }
    const replies = await askEach(connection, [
      ...values,
      ["SCRIPT", "LOAD", SCRIPT],
      ["SCRIPT", "LOAD", READING_SCRIPT],
      ["FUNCTION", "LOAD", "REPLACE", LIBRARY],
      ["DUMP", sampleKey("sortedset", sizes.at(-1)!)],
      ["FUNCTION", "DUMP"],
    ]);
    connection.close();
    const error = replies.find(isError);
    if (error !== undefined) throw new Error(`the samples are refused: ${error}`);
    return new SampleValues(replies.at(-2) as string, replies.at(-1) as string);
  }

  /** Returns the words of a request for the keys `key` and `otherKey`. */
  textsOf(words: readonly Word[], key: string, otherKey: string): string[] {
    const keys: Readonly<Record<string, string>> = { [FIRST_KEY]: key, [OTHER_KEY]: otherKey };
    return words.map(({ text }) => keys[text] ?? this.#words.get(text) ?? text);
  }
}

/** Returns the requests that give `key` a sample. `otherKey` gets one too, but beside a small one it does not exist. */
export function copiesOf(type: string, size: Size, key: string, otherKey?: string): Words[] {
  const copy = (target: string) => ["COPY", sampleKey(type, size), target, "REPLACE"];
  if (otherKey === undefined) return [copy(key)];
  return [copy(key), size === "small" ? ["DEL", otherKey] : copy(otherKey)];
}

/** Returns the requests that follow copiesOf() for a write of a series. Most get a rule with an open bucket, since COPY copies none. */
export function seriesSetupOf(spec: CommandSpec, key: string, otherKey: string): Words[] {
  if (!spec.mayWrite || !spec.aclCategories.includes("timeseries")) return [];
  if (spec.name === "ts.create") return [["DEL", key]];
  const destination = [
    ["DEL", otherKey],
    ["TS.CREATE", otherKey],
  ];
  if (spec.name === "ts.createrule") return destination;
  return [
    ...destination,
    ["TS.CREATERULE", key, otherKey, "AGGREGATION", "avg", "10"],
    ["TS.ADD", key, "9000", "1"],
  ];
}
