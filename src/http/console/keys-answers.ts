/** The JSON of the key browser's routes. */
import type { ConsoleReply, CutString } from "./answers.ts";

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

/** A read, without its key, and the reply that it must have. Integers count as their digits. */
export interface EditCheck {
  readonly read: readonly string[];
  readonly expected: string | CutString | null;
}

/** Writes to one key, which run only if all checks hold. Commands are given without the key. */
export interface CheckedEdit {
  readonly checks: readonly EditCheck[];
  readonly writes: readonly (readonly string[])[];
}

/** 0 if the edit was made, the number of the first check that failed (from 1), or an error. */
export type EditAnswer = ConsoleReply;
