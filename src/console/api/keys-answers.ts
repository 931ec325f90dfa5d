/** The JSON of the key browser's routes. */
import type { CutString } from "./answers.ts";

export interface ScanQuestion {
  readonly database: number;
  /** SCAN, or HSCAN, SSCAN or ZSCAN with its key. */
  readonly command: readonly ["SCAN"] | readonly ["HSCAN" | "SSCAN" | "ZSCAN", string];
  readonly cursor: string;
  readonly pattern?: string | undefined;
  readonly type?: string | undefined;
  /** The number of keys or elements after which the answer ends. It may have more or fewer. */
  readonly count: number;
  readonly stringBytesMax: number;
}

/** The matches of one command. The same command finds them again, unless the data has changed. */
export interface ScanBatch {
  readonly command: readonly string[];
  readonly strings: readonly (string | CutString)[];
}

export interface ScanAnswer {
  readonly batches: readonly ScanBatch[];
  /** "0" at the end. */
  readonly cursor: string;
  /** The share of all places that are before the cursor, from 0 to 1. */
  readonly progress: number;
  /** The number of keys that match, and are outside the user's key patterns. */
  readonly hidden: number;
}

/** The keys that `keys-sizes` and `keys-delete` work on. */
export interface WalkedKeys {
  readonly pattern: string;
  readonly type?: string | undefined;
}

/** Where a walk over the keys stands after one call. */
export type WalkAnswer = Omit<ScanAnswer, "batches">;

export interface SizesAnswer extends WalkAnswer {
  readonly keys: readonly string[];
  /** MEMORY USAGE of each key; null if the user may not ask for it. */
  readonly sizes: readonly (number | null)[];
}

export interface DeletionAnswer extends WalkAnswer {
  readonly deleted: number;
  /** False if the outcome for some keys is unknown. */
  readonly isExact: boolean;
  /** The error that has ended the call. The cursor is then before the keys that it concerns. */
  readonly error?: string;
}

/** The number of keys in each database; null if it is not known. */
export type DatabaseCounts = readonly (number | null)[];
