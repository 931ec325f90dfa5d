/** The JSON of the route `keys-scan`. */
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
