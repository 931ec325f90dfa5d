/** A vector set as a map of doubles, with random writes. It shares no code with dkv, and test/peers runs it against Redis, too. */
import { expect } from "bun:test";
import type { SimRandom } from "../sim/random.ts";
import { askAll } from "../support/dkv-cluster.ts";
import type { ReplyValue } from "../support/raw-connection.ts";

/** The greatest error of a score. */
const TOLERANCES = { NOQUANT: 1e-5, Q8: 0.005, BIN: 1e-5 };
export const QUANTIZATIONS = ["NOQUANT", "Q8", "BIN"] as const;
const NEIGHBOURS = 10;
const QUERIES = 12;

type Exchange = [request: string[], reply: ReplyValue];

interface PlainElement {
  readonly values: readonly number[];
  readonly attributes: string | null;
}

export const blobOf = (values: readonly number[]): string =>
  Buffer.from(new Float32Array(values).buffer).toString("latin1");

async function expectReplies(port: number, exchanges: readonly Exchange[]): Promise<void> {
  const replies = await askAll(
    port,
    exchanges.map(([request]) => request),
  );
  expect(replies).toEqual(exchanges.map(([, reply]) => reply));
}

export class VectorSetModel {
  key = "vectors";
  replacedShare = 0.1;
  elements = new Map<string, PlainElement>();
  readonly #random: SimRandom;
  readonly #quantization: keyof typeof TOLERANCES;
  readonly #dimensions: number;

  constructor(random: SimRandom, quantization: keyof typeof TOLERANCES = "Q8", dimensions = 24) {
    this.#random = random;
    this.#quantization = quantization;
    this.#dimensions = dimensions;
  }

  /** Returns a vector near one of 20 centres. */
  vector(): number[] {
    const centre = 1 + this.#random.below(20);
    return Array.from(
      { length: this.#dimensions },
      (_, at) => Math.sin(centre * (at + 1) ** 2) + this.#random.below(2000) / 1000 - 1,
    );
  }

  #attributes(): string {
    const padding = "p".repeat(this.#random.chance(0.004) ? 70_000 : this.#random.below(30));
    return JSON.stringify({ padding, group: this.#random.below(10) });
  }

  #add(name: string): Exchange {
    const old = this.elements.get(name);
    const values = this.vector();
    const option = this.#random.chance(0.7) ? ["SETATTR", this.#attributes()] : [];
    this.elements.set(name, { values, attributes: option[1] ?? old?.attributes ?? null });
    return [
      ["VADD", this.key, "FP32", blobOf(values), name, this.#quantization, ...option],
      Number(old === undefined),
    ];
  }

  #nextWrite(removalShare: number): Exchange {
    const random = this.#random;
    const fresh = `${random.below(1e9)}\xff`.padEnd(random.chance(0.01) ? 4096 : 0, "n");
    const name =
      this.elements.size === 0 || random.chance(0.02)
        ? fresh
        : random.pick([...this.elements.keys()]);
    if (random.chance(removalShare))
      return [["VREM", this.key, name], Number(this.elements.delete(name))];
    if (random.chance(0.9)) return this.#add(random.chance(1 - this.replacedShare) ? fresh : name);
    const old = this.elements.get(name);
    const attributes = random.chance(0.3) ? null : this.#attributes();
    if (old !== undefined) this.elements.set(name, { ...old, attributes });
    return [["VSETATTR", this.key, name, attributes ?? ""], Number(old !== undefined)];
  }

  /** Some of the writes are in transactions and scripts. */
  write(port: number, count: number, removalShare = 0.05): Promise<void> {
    const exchanges = Array.from({ length: count }, (): Exchange[] => {
      const [request, reply] = this.#nextWrite(removalShare);
      if (this.#random.chance(0.95)) return [[request, reply]];
      return [
        [["MULTI"], "OK"],
        [["EVAL", "return redis.call(unpack(ARGV))", "1", this.key, ...request], "QUEUED"],
        [["VCARD", this.key], "QUEUED"],
        [["EXEC"], [reply, this.elements.size]],
      ];
    });
    return expectReplies(port, exchanges.flat());
  }

  #scoreOf(a: readonly number[], b: readonly number[]): number {
    if (this.#quantization === "BIN")
      return a.filter((value, at) => value > 0 === b[at]! > 0).length / a.length;
    return (
      (1 +
        a.reduce((sum, value, at) => sum + value * b[at]!, 0) /
          Math.hypot(...a) /
          Math.hypot(...b)) /
      2
    );
  }

  /** Checks the scores of one search. Returns the share of its hits that are among the nearest. */
  async #search(port: number, options: readonly string[]): Promise<number> {
    const query = this.vector();
    const allowed = [...this.elements].filter(
      ([, { attributes }]) => !options.includes("FILTER") || attributes?.endsWith(":3}"),
    );
    const scores = new Map(
      allowed.map(([name, { values }]) => [name, this.#scoreOf(query, values)]),
    );
    const best = [...scores.values()].sort((a, b) => b - a).slice(0, NEIGHBOURS);
    const [reply] = (await askAll(port, [
      ["VSIM", this.key, "FP32", blobOf(query), "WITHSCORES", ...options],
    ])) as [string[]];
    const names = reply.filter((_, at) => at % 2 === 0);
    const shown = reply.filter((_, at) => at % 2 === 1).map(Number);
    const tolerance = TOLERANCES[this.#quantization];
    expect(new Set(names).size).toBe(best.length);
    expect(shown).toEqual(shown.toSorted((a, b) => b - a));
    for (const [at, name] of names.entries())
      expect(Math.abs(shown[at]! - scores.get(name)!)).toBeLessThan(tolerance);
    return 1 - shown.filter((score) => score < best.at(-1)! - tolerance).length / NEIGHBOURS;
  }

  async check(port: number): Promise<void> {
    const { key, elements } = this;
    const names = [...elements.keys()].sort();
    await expectReplies(port, [
      [["EXISTS", key], Number(names.length > 0)],
      [["VCARD", key], names.length],
      [["VRANGE", key, "-", "+"], names],
      [
        ["VRANGE", key, `(${names[3] ?? "a"}`, "[5", "70"],
        names.slice(4, 74).filter((name) => name <= "5"),
      ],
      ...names.map((name): Exchange => [["VGETATTR", key, name], elements.get(name)!.attributes]),
    ]);
    const [drawn] = (await askAll(port, [["VRANDMEMBER", key, "9"]])) as [string[]];
    expect(new Set(drawn).intersection(elements).size).toBe(Math.min(9, names.length));
    expect(await this.#search(port, ["TRUTH"])).toBe(1);
    let sum = 0;
    for (let at = 0; at < QUERIES; at++)
      sum += await this.#search(port, at % 3 === 0 ? ["FILTER", ".group == 3"] : []);
    expect(sum / QUERIES).toBeGreaterThan(0.93);
  }

  /** Lets the set grow until its lists split, shrink until they join, grow again, and vanish. */
  async live(port: number): Promise<void> {
    for (const [count, removalShare] of [
      [185, 0.05],
      [60, 0.5],
      [1700, 0.05],
      [1500, 0.95],
      [1400, 0.02],
      [1700, 1],
    ] as const) {
      await this.write(port, count, removalShare);
      await this.check(port);
    }
    expect(this.elements.size).toBe(0);
  }
}

const FILTER_WORDS = `1 0 -2 2.5 1e2 "a" 'ab' "" "3" null .n .s .a .z .t [1,"a"] []`.split(" ");
const FILTER_SIGNS = "+ - * / % ** < <= > >= == != and or && || in".split(" ");
const ATTRIBUTES =
  '{"o":{"n":[1,"]}"]}, "n":-3.5e0,"s":"a\\"b","a":[1,"ab",null,[2]],"z":null,"t":true}';

function expressionOf(random: SimRandom, depth: number): string {
  if (depth === 0 || random.chance(0.2)) return random.pick(FILTER_WORDS);
  const [left, right] = [expressionOf(random, depth - 1), expressionOf(random, depth - 1)];
  const text = [left, random.pick(FILTER_SIGNS), right].join(random.pick([" ", " ", ""]));
  return random.pick([text, text, `(${text})`, `not ${text}`, `!(${text})`]);
}

/** Returns requests with filters and attributes, some of them malformed. */
export function filterRequests(random: SimRandom, count: number): string[][] {
  const spoil = (text: string): string => {
    if (random.chance(0.7)) return text;
    const at = random.below(text.length);
    return (
      text.slice(0, at) +
      random.pick(["", ..."\"'\\[]{}(),:.-+e1x \0\xff"]) +
      text.slice(at + random.below(3))
    );
  };
  return Array.from({ length: count }).flatMap(() => [
    ["VADD", "filtered", "VALUES", "1", "1", "a", "SETATTR", spoil(ATTRIBUTES)],
    ["VSIM", "filtered", "ELE", "a", "FILTER", spoil(expressionOf(random, 2))],
  ]);
}
