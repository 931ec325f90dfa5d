/**
 * The order in which keys are evicted: the lowest rank goes first. The event loop and the Worker compute the same ranks.
 *
 * Use is recorded in a sketch, without an entry per key. A key's order hash picks two cells of one cache line, which other keys
 * share. The lower of their values counts, so a key can look more used than it is, but never less.
 *
 * Hot: cellOf and otherCellOf.
 */
import type { RecordView } from "./order-key.ts";

const MIX = 0x9e3779b1;
/** Leaves the 6 bits of an offset within a cache line. */
const LINE_SHIFT = 26;

export interface UseSketch {
  /** Shared memory, a power of two long. */
  readonly cells: Uint8Array;
  /** The meaning of each byte in a cell: the second of the last use, or a frequency. */
  readonly values: Float64Array;
}

export interface Ranking {
  readonly by: UseSketch | "expiry" | "chance";
  /** Whether keys without an expiry stay. */
  readonly isVolatile: boolean;
  /** Orders the keys of equal value. */
  readonly salt: number;
}

export const cellOf = (cells: Uint8Array, hash: number): number => hash & (cells.length - 1);

export const otherCellOf = (cell: number, hash: number): number =>
  cell ^ ((Math.imul(hash, MIX) >>> LINE_SHIFT) | 1);

export const useOf = ({ cells, values }: UseSketch, hash: number): number => {
  const cell = cellOf(cells, hash);
  return Math.min(values[cells[cell]!]!, values[cells[otherCellOf(cell, hash)]!]!);
};

/** A number in [0, 1) that looks random. */
export const scatter = (value: number, salt: number): number => {
  const mix = Math.imul(value ^ Math.imul(salt, MIX), 0x85ebca6b);
  return (Math.imul(mix ^ (mix >>> 15), 0xc2b2ae35) >>> 0) / 2 ** 32;
};

/** Returns infinity for a key that must stay. */
export const rankOf = ({ by, isVolatile, salt }: Ranking, { hash, expiry }: RecordView): number => {
  if (isVolatile && expiry === 0) return Number.POSITIVE_INFINITY;
  const fraction = scatter(hash, salt);
  if (by === "chance") return fraction;
  return (by === "expiry" ? expiry : useOf(by, hash)) + fraction;
};
