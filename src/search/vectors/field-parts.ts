/** The records of one vector field, by number, and the work that their use has cost. */
import { copyBytes, putWord, wordAt } from "../../base/bytes/bytes.ts";
import { Refusal } from "../../base/reply-errors.ts";

/** Any call may throw an Interrupt. The unit is then taken back, and runs again. */
export interface VectorParts {
  /** The result is valid until the next call. */
  read(number: number): Uint8Array | undefined;
  /** Copies `bytes`, which are at most CHUNK_BYTES. */
  write(number: number, bytes: Uint8Array): void;
  remove(number: number): void;
  /** Returns an unused number for a head or a page of a list. Without this, the part COUNTER gives them out. */
  takeNumber?(isHead: boolean): number | undefined;
}

/** Part of the format. The ranges hold only far parts (base/record/part-groups.ts), so tables keep their usual size. */
export const PartNumber = {
  /** stored-vectors.ts */
  EXTENT: 0,
  VECTORS: 0x4000_1000,
  VECTORS_END: 0x8000_0000,
  /** vector-lists.ts */
  HEADER: 1,
  DIRECTORY: 2,
  PLACES: 0x0001_0000,
  /** list-pages.ts */
  COUNTER: 3,
  LISTS: 0x0200_0000,
  LISTS_END: 0x4000_0000,
} as const;

export const DAMAGED_FIELD = new Refusal(
  "ERR a part of a vector field is damaged: drop the index, and create it again",
);

/** Work is counted in bytes, and an access costs so many beside its own. A step takes about 1 ms if its parts are in the page cache. */
const ACCESS_WORK = 4096;
const STEP_WORK = 768 * 1024;
/** Cached bytes are scanned 2³ times as fast as parts are read. Each scan costs something beside its bytes. */
const SCAN_SHIFT = 3;
const SCAN_WORK = 64;
const NO_BYTES = Buffer.alloc(0);

export class FieldParts implements VectorParts {
  readonly #parts: VectorParts;
  #work = 0;
  /** Called before a part is written or removed. */
  onChange: ((number: number) => void) | undefined = undefined;

  constructor(parts: VectorParts) {
    this.#parts = parts;
  }

  beginStep(): void {
    this.#work = 0;
  }

  get isStepOver(): boolean {
    return this.#work >= STEP_WORK;
  }

  /** Counts the work on bytes in the kernels' memory. */
  countScan(bytes: number): void {
    this.#work += SCAN_WORK + (bytes >> SCAN_SHIFT);
  }

  countRead(bytes: number): void {
    this.#work += ACCESS_WORK + bytes;
  }

  takeNumber(isHead: boolean): number | undefined {
    return this.#parts.takeNumber?.(isHead);
  }

  read(number: number): Uint8Array | undefined {
    const bytes = this.#parts.read(number);
    // A patch that cannot be applied leaves an empty part.
    if (bytes?.length === 0) throw DAMAGED_FIELD;
    this.countRead(bytes?.length ?? 0);
    return bytes;
  }

  write(number: number, bytes: Uint8Array): void {
    this.#work += ACCESS_WORK + bytes.length;
    this.onChange?.(number);
    this.#parts.write(number, bytes);
  }

  remove(number: number): void {
    this.onChange?.(number);
    this.#parts.remove(number);
  }

  /** Returns a part as 32-bit numbers; none if it is missing. */
  readWords(number: number): number[] {
    const bytes = this.read(number) ?? NO_BYTES;
    const words = [];
    for (let at = 0; at < bytes.length; at += 4) words.push(wordAt(bytes, at));
    return words;
  }

  writeWords(number: number, words: readonly number[]): void {
    const bytes = resized(undefined, 4 * words.length);
    for (const [index, word] of words.entries()) putWord(bytes, 4 * index, word);
    this.write(number, bytes);
  }
}

/** Returns what another part has linked to. */
export function linked<T>(found: T | undefined): T {
  if (found === undefined) throw DAMAGED_FIELD;
  return found;
}

let draft = NO_BYTES;

/** Returns a copy of a part to change and write, cut or filled with zeros. It is valid until the next call. */
export function resized(bytes: Uint8Array | undefined, length: number): Uint8Array {
  if (draft.length < length) draft = Buffer.alloc(length);
  const keptBytes = Math.min(length, bytes?.length ?? 0);
  copyBytes(bytes ?? NO_BYTES, 0, keptBytes, draft, 0);
  return draft.fill(0, keptBytes, length).subarray(0, length);
}
