/**
 * The result of FT.AGGREGATE WITHCURSOR. It is computed at once, so it holds nothing of the index, and later writes do not change it.
 *
 * A row is one line of JSON, and lines are joined to chunks. That takes about as many bytes as the reply.
 */

import { numberText, type RowValue, ShownValue, type ValueRow } from "../expressions/row-values.ts";
import type { ShownRow } from "../plans/query-plan.ts";
import type { SearchArguments } from "../plans/search-arguments.ts";

const CHUNK_BYTES = 32 * 1024;
/** A page is made in one step. It ends with the row that reaches either limit. */
const PAGE_BYTES_MAX = 4 << 20;
const PAGE_ROWS_MAX = 10_000;
/** Libraries pass the greatest integer of their language. */
const NUMBER_MAX = 2 ** 64;

export interface CursorSettings {
  count: number;
  idleMs: number;
}

/** Takes the number after COUNT. Returns `usual` for 0. */
export function takePageCount(words: SearchArguments, usual: number): number {
  return Math.min(PAGE_ROWS_MAX, words.integer(0, NUMBER_MAX) || usual);
}

/** Takes the arguments of WITHCURSOR. */
export function takeCursorSettings(words: SearchArguments, idleMsMax: number): CursorSettings {
  const settings = { count: 1000, idleMs: idleMsMax };
  for (;;)
    if (words.take("COUNT")) settings.count = takePageCount(words, settings.count);
    else if (words.take("MAXIDLE"))
      settings.idleMs = Math.min(idleMsMax, words.integer(0, NUMBER_MAX) || idleMsMax);
    else return settings;
}

type StoredValue = string | null | StoredValue[];

function storedOf(value: RowValue): StoredValue {
  if (value instanceof ShownValue) return value.text;
  if (typeof value === "object") return value.map(storedOf);
  return typeof value === "number" ? numberText(value) : (value ?? null);
}

function restoredOf(value: StoredValue): RowValue {
  return Array.isArray(value) ? value.map(restoredOf) : (value ?? undefined);
}

export interface CursorPage {
  readonly rows: readonly ShownRow[];
  readonly bytes: number;
}

export class CursorRows {
  /** The length of the rows that have not been dropped. */
  bytes = 0;
  addedCount = 0;
  readonly #chunks: string[] = [];
  /** Offset of the next row in the first chunk. */
  #start = 0;
  #lines: string[] = [];
  #linesBytes = 0;

  /** Returns the bytes that the row takes. */
  add(row: ValueRow): number {
    const line = `${JSON.stringify([...row].map(([name, value]) => [name, storedOf(value)]))}\n`;
    this.addedCount++;
    this.#lines.push(line);
    this.bytes += line.length;
    this.#linesBytes += line.length;
    if (this.#linesBytes >= CHUNK_BYTES) this.#endChunk();
    return line.length;
  }

  #endChunk(): void {
    this.#chunks.push(this.#lines.join(""));
    this.#lines = [];
    this.#linesBytes = 0;
  }

  /** Returns the same rows until drop() is called: the writing of a reply may be interrupted. */
  page(count: number): CursorPage {
    if (this.#linesBytes > 0) this.#endChunk();
    const rows: ShownRow[] = [];
    const bytesMax = Math.min(this.bytes, PAGE_BYTES_MAX);
    let bytes = 0;
    for (let at = 0, start = this.#start; rows.length < count && bytes < bytesMax;) {
      const chunk = this.#chunks[at]!;
      const end = chunk.indexOf("\n", start) + 1;
      const pairs: [string, StoredValue][] = JSON.parse(chunk.slice(start, end));
      rows.push({ values: new Map(pairs.map(([name, value]) => [name, restoredOf(value)])) });
      bytes += end - start;
      start = end % chunk.length;
      if (start === 0) at++;
    }
    return { rows, bytes };
  }

  drop({ bytes }: CursorPage): void {
    this.bytes -= bytes;
    this.#start += bytes;
    while (this.#start >= (this.#chunks[0]?.length ?? Infinity))
      this.#start -= this.#chunks.shift()!.length;
  }

  /** The bytes in memory once the page is dropped, at most. */
  heldAfter(page: CursorPage): number {
    const droppedBytes = Math.min(CHUNK_BYTES, this.#start + page.bytes);
    return this.bytes - page.bytes + droppedBytes;
  }
}

export interface CursorResult extends CursorSettings {
  readonly rows: CursorRows;
  /** The first number of each page. */
  readonly total: number;
}
