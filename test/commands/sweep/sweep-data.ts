/** The data of the sweep: for each type one large value and many small ones, and a search index. Names are as in sample-values.ts. */
import { askAll } from "../../support/dkv-cluster.ts";
import { LIBRARY, READING_SCRIPT, SCRIPT } from "../generated/command-forms.ts";
import { isError, vectorAddition, type Words } from "../generated/sample-values.ts";

export interface Scale {
  /** Of one request. */
  readonly arguments: number;
  /** Small values of each type. */
  readonly keys: number;
  /** Of a large collection. */
  readonly elements: number;
  /** Of a long value. */
  readonly bytes: number;
}

const BATCH = 2000;
const SMALL_ELEMENTS = 4;

export const times = <T>(count: number, make: (at: number) => T): T[] =>
  Array.from({ length: count }, (_, at) => make(at + 1));

/** Requests that add the elements with these numbers. */
const ADDERS: Readonly<Record<string, (key: string, numbers: number[]) => Words[]>> = {
  string: (key) => [["SET", key, "12"]],
  hyperloglog: (key, all) => [["PFADD", key, ...all.map(String)]],
  hash: (key, all) => [["HSET", key, ...all.flatMap((at) => [`m${at}`, `${at}`])]],
  list: (key, all) => [["RPUSH", key, ...all.map((at) => `m${at % 2 === 0 ? at : 1}`)]],
  set: (key, all) => [["SADD", key, ...all.map((at) => `m${at}`)]],
  sortedset: (key, all) => [["ZADD", key, ...all.flatMap((at) => [`${at}`, `m${at}`])]],
  geo: (key, all) => [["GEOADD", key, ...all.flatMap((at) => [`${1 + at / 1e6}`, "1", `m${at}`])]],
  json: (key, all) => [
    [
      "JSON.SET",
      key,
      "$",
      '{"list":[],"text":"m1","number":2,"flag":true,"object":{"m1":1}}',
      "NX",
    ],
    ["JSON.ARRAPPEND", key, "$.list", ...all.map(String)],
  ],
  bloom: (key, all) => [["BF.MADD", key, ...all.map((at) => `m${at}`)]],
  timeseries: (key, all) => [
    ["TS.ADD", key, "0", "0", "ON_DUPLICATE", "LAST", "LABELS", "m1", "m1"],
    ["TS.MADD", ...all.flatMap((at) => [key, `${at}`, `${at / 4}`])],
  ],
  cuckoo: (key, all) => [
    ...(all[0] === 1 ? [["CF.RESERVE", key, "1024", "EXPANSION", "4", "BUCKETSIZE", "4"]] : []),
    ["CF.INSERT", key, "ITEMS", ...all.map((at) => `m${at}`)],
  ],
  cms: (key, all) => [
    ...(all[0] === 1 ? [["CMS.INITBYDIM", key, `${10 * all.length}`, "4"]] : []),
    ["CMS.INCRBY", key, ...all.flatMap((at) => [`m${at}`, "1"])],
  ],
  topk: (key, all) => [
    ...(all[0] === 1 ? [["TOPK.RESERVE", key, "20", `${all.length}`, "4", "0.9"]] : []),
    ["TOPK.ADD", key, ...all.map((at) => `m${at}`)],
  ],
  tdigest: (key, all) => [
    ...(all[0] === 1 ? [["TDIGEST.CREATE", key]] : []),
    ["TDIGEST.ADD", key, ...all.map(String)],
  ],
  vectorset: (key, all) => all.map((at) => vectorAddition(key, at)),
  stream: (key, all) => [
    ...(all[0] === 1 ? [["XGROUP", "CREATE", key, "g", "0", "MKSTREAM"]] : []),
    ...all.map((at) => ["XADD", key, `${at}-0`, "m1", `${at}`]),
    ["XREADGROUP", "GROUP", "g", "c", "COUNT", `${all.length >> 1}`, "STREAMS", key, ">"],
  ],
};

export const TYPES = Object.keys(ADDERS);
const COPY_MANY = "for at=ARGV[2],ARGV[3] do redis.call('COPY',KEYS[1],ARGV[1]..at,'REPLACE') end";

export class SweepData {
  readonly #port: number;
  readonly #scale: Scale;
  /** Samples that exist, and keys that no request has written since they were copied. */
  readonly #fresh = new Set<string>();

  constructor(port: number, scale: Scale) {
    this.#port = port;
    this.#scale = scale;
  }

  async ask(...requests: Words[]) {
    const replies = await askAll(this.#port, requests);
    const error = replies.length < requests.length ? "no reply" : replies.find(isError);
    if (error !== undefined) throw new Error(`${requests[0]!.slice(0, 3).join(" ")}: ${error}`);
    return replies.at(-1);
  }

  async loadScripts(): Promise<void> {
    const scripts = [SCRIPT, READING_SCRIPT].map((text) => ["SCRIPT", "LOAD", text]);
    await this.ask(...scripts, ["FUNCTION", "LOAD", "REPLACE", LIBRARY]);
  }

  async #sample(type: string, count: number): Promise<string> {
    const key = `sample:${type}:${count}`;
    if (this.#fresh.has(key)) return key;
    this.#fresh.add(key);
    for (let done = 0; done < count; done += BATCH)
      await this.ask(
        ...ADDERS[type]!(
          key,
          times(Math.min(BATCH, count - done), (at) => done + at),
        ),
      );
    if (type === "string" && count > SMALL_ELEMENTS)
      await this.ask(["SET", key, "7".repeat(this.#scale.bytes)]);
    return key;
  }

  /** Makes the value that a key's name asks for: `large:<type>`, `other:<type>`, `small:<type>`, or all of `many:<type>:<number>`. */
  async provide(name: string): Promise<void> {
    if (this.#fresh.has(name)) return;
    const { keys, elements } = this.#scale;
    const [kind, type] = name.split(":");
    const isLarge = kind === "large" || kind === "other";
    const sample = await this.#sample(type!, isLarge ? elements : SMALL_ELEMENTS);
    if (kind !== "many") await this.ask(["COPY", sample, name, "REPLACE"]);
    for (let at = 0; kind === "many" && at < keys; at += BATCH)
      await this.ask([
        "EVAL",
        COPY_MANY,
        "1",
        sample,
        `${name}:`,
        `${at}`,
        `${Math.min(keys, at + BATCH)}`,
      ]);
    this.#fresh.add(name);
  }

  /** Called after a write of these values, or of all. */
  spoil(names: Iterable<string> = this.#fresh): void {
    for (const name of names) this.#fresh.delete(name);
  }
}
