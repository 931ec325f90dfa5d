/**
 * What a generator sends: a stream of operations over numbered keys. Pure: all chance comes from a seed.
 *
 *     fill         every key once, in the order of a permutation          (load, overwrite)
 *     uniform      GET of uniform keys
 *     write        SET of uniform keys
 *     zipfian      GET of keys by popularity, scrambled over the key space
 *     mixed        GET or SET of uniform keys, half and half, so many operations in all
 */

import { Permutation, Random } from "./random.ts";
import { Zipfian } from "./zipfian.ts";

export const READ = 0;
export const WRITE = 1;

export type WorkloadSpec =
  | { kind: "fill" | "uniform" | "write" | "zipfian"; keys: number; seed: number }
  | { kind: "mixed"; keys: number; operations: number; seed: number };

export interface Workload {
  /** Of the operation that `advance` chose. */
  readonly action: number;
  readonly key: number;
  /** Chooses the next operation; false when there is none left. */
  advance(): boolean;
}

export function createWorkload(spec: WorkloadSpec): Workload {
  switch (spec.kind) {
    case "fill":
      return new FillWorkload(spec.keys, spec.seed);
    case "uniform":
      return new UniformWorkload(READ, spec.keys, spec.seed);
    case "write":
      return new UniformWorkload(WRITE, spec.keys, spec.seed);
    case "zipfian":
      return new ZipfianWorkload(spec.keys, spec.seed);
    case "mixed":
      return new MixedWorkload(spec.keys, spec.operations, spec.seed);
  }
}

class FillWorkload implements Workload {
  readonly action = WRITE;
  key = 0;
  readonly #count: number;
  readonly #order: Permutation;
  #next = 0;

  constructor(count: number, seed: number) {
    this.#count = count;
    this.#order = new Permutation(count, seed);
  }

  advance(): boolean {
    if (this.#next === this.#count) return false;
    this.key = this.#order.at(this.#next++);
    return true;
  }
}

class UniformWorkload implements Workload {
  readonly action: number;
  key = 0;
  readonly #count: number;
  readonly #random: Random;

  constructor(action: number, count: number, seed: number) {
    this.action = action;
    this.#count = count;
    this.#random = new Random(seed);
  }

  advance(): boolean {
    this.key = this.#random.below(this.#count);
    return true;
  }
}

class ZipfianWorkload implements Workload {
  readonly action = READ;
  key = 0;
  readonly #random: Random;
  readonly #scramble: Permutation;
  readonly #zipfian: Zipfian;

  constructor(count: number, seed: number) {
    this.#random = new Random(seed);
    this.#scramble = new Permutation(count, seed);
    this.#zipfian = new Zipfian(count);
  }

  advance(): boolean {
    this.key = this.#scramble.at(this.#zipfian.next(this.#random));
    return true;
  }
}

class MixedWorkload implements Workload {
  action = READ;
  key = 0;
  readonly #keys: number;
  readonly #random: Random;
  #left: number;

  constructor(keys: number, operations: number, seed: number) {
    this.#keys = keys;
    this.#random = new Random(seed);
    this.#left = operations;
  }

  advance(): boolean {
    if (this.#left === 0) return false;
    this.#left--;
    this.action = this.#random.unit() < 0.5 ? READ : WRITE;
    this.key = this.#random.below(this.#keys);
    return true;
  }
}
