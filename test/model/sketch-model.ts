/** Random writes to one sketch of each kind, with the exact data that bounds their estimates. */
import { expect } from "bun:test";
import type { SimRandom } from "../sim/random.ts";
import { askAll } from "../support/dkv-cluster.ts";

export const SKETCH_KEYS = ["{s}cf", "{s}cms", "{s}topk", "{s}tdigest"];
const DEPTH = 3;
const PLACES = 20;

/** Returns the replies, and fails at an error. */
export async function askLines(port: number, ...lines: string[]): Promise<unknown[]> {
  const replies = await askAll(
    port,
    lines.map((line) => line.split(" ")),
  );
  expect(replies.length).toBe(lines.length);
  expect(replies.flat().filter((reply) => /^-[A-Z]/.test(`${reply}`))).toEqual([]);
  return replies;
}

export class SketchModel {
  readonly #random: SimRandom;
  readonly #width: number;
  readonly #members: string[] = [];
  readonly #counts = new Map<string, number>();
  readonly #counters = new Map<number, number>();
  readonly #samples: number[] = [];
  readonly #pending: string[];

  constructor(random: SimRandom, width: number) {
    this.#random = random;
    this.#width = width;
    this.#pending = [
      `CF.RESERVE {s}cf ${16 * width} BUCKETSIZE 3 EXPANSION 4`,
      `CMS.INITBYDIM {s}cms ${width} ${DEPTH}`,
      `TOPK.RESERVE {s}topk ${PLACES} ${width} ${DEPTH} 0.9`,
      `TDIGEST.CREATE {s}tdigest COMPRESSION ${Math.min(width, 100)}`,
    ];
  }

  #cellsOf(item: string): number[] {
    return Array.from(
      { length: DEPTH },
      (_, row) => row * this.#width + (Bun.hash.murmur32v2(item, row) % this.#width),
    );
  }

  /** Sends one transaction. */
  async write(port: number, count: number): Promise<void> {
    const lines = this.#pending.splice(0);
    for (let done = 0; done < count; done++) {
      let sample = 1;
      for (let bit = 0; bit < 16; bit++) if (this.#random.chance(0.5)) sample += 2 ** bit;
      const rank = Math.floor(2 ** 16 / sample);
      const item = `${rank}`.padEnd(rank % 90, "x");
      this.#members.push(`m${this.#samples.push(sample)}`);
      this.#counts.set(item, (this.#counts.get(item) ?? 0) + 2);
      for (const cell of this.#cellsOf(item))
        this.#counters.set(cell, (this.#counters.get(cell) ?? 0) + 2);
      lines.push(
        `CF.ADD {s}cf ${this.#members.at(-1)}`,
        `CMS.INCRBY {s}cms ${item} 2`,
        `TOPK.INCRBY {s}topk ${item} 2`,
        `TDIGEST.ADD {s}tdigest ${sample}`,
      );
      if (this.#random.chance(0.2)) lines.push(`CF.DEL {s}cf ${this.#members.shift()}`);
    }
    await askLines(port, "MULTI", ...lines, "EXEC");
  }

  /** REQUIRES: some hundred writes. */
  async check(port: number): Promise<void> {
    const items = [...this.#counts.keys()];
    const sorted = this.#samples.toSorted((a, b) => a - b);
    const [found, counts, top, quantiles, rank] = (await askLines(
      port,
      `CF.MEXISTS {s}cf ${this.#members.join(" ")}`,
      `CMS.QUERY {s}cms ${items.join(" ")}`,
      "TOPK.LIST {s}topk WITHCOUNT",
      "TDIGEST.QUANTILE {s}tdigest 0 0.5 1",
      "TDIGEST.RANK {s}tdigest inf",
    )) as unknown[][];
    expect(found).not.toContain(0);
    expect(counts).toEqual(
      items.map((item) =>
        Math.min(...this.#cellsOf(item).map((cell) => this.#counters.get(cell)!)),
      ),
    );
    expect([top![0], top!.length]).toEqual(["1", 2 * PLACES]);
    for (let at = 0; at < top!.length; at += 2)
      expect(top![at + 1]).toBeLessThanOrEqual(this.#counts.get(`${top![at]}`)!);
    const [min, median, max] = quantiles!.map(Number);
    expect([min, max, rank]).toEqual([sorted[0], sorted.at(-1), [sorted.length]]);
    expect(sorted.findIndex((sample) => sample >= median!) / sorted.length).toBeCloseTo(0.5, 1);
  }
}
