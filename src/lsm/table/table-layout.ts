/**
 * The layout that new tables get, and the test for tables that have another one.
 *
 *   setting   level 0   levels between   last level
 *   none      plain     plain            plain
 *   lz4       plain     LZ4              LZ4
 *   zstd      plain     plain            zstd
 *
 * Writers wait for flushes, and much of level 0 is soon overwritten. LZ4 and name blocks need a log of NAMES_FORMAT.
 */
import { NAMES_FORMAT } from "../../base/record/formats.ts";
import { LEVEL_COUNT } from "../manifest/version-edit.ts";
import type { Compression, TableProperties } from "./table-format.ts";

/** A plain block has at least so much for a record beside its key and value. */
const RECORD_OVERHEAD_BYTES_MIN = 10;

export class TableLayout {
  #format: number;
  readonly #setting: () => Compression;

  constructor(setting: () => Compression, tables: readonly TableProperties[]) {
    this.#setting = setting;
    this.#format = tables.reduce((latest, { format = 1 }) => Math.max(latest, format), 1);
  }

  /** The latest format (base/record/formats.ts) that a table may have. */
  get format(): number {
    return this.#format;
  }

  /** Changes whenever isOutdated() may change for a table. */
  get settings(): string {
    return `${this.#format} ${this.#setting()}`;
  }

  /** REQUIRES: the directory's identity has `logFormat`. */
  follow(logFormat: number): void {
    if (logFormat >= NAMES_FORMAT) this.#format = NAMES_FORMAT;
  }

  compressionOf(level: number): Compression {
    const setting = this.#setting();
    if (setting === "zstd") return level === LEVEL_COUNT - 1 ? setting : "none";
    return level > 0 && this.#format >= NAMES_FORMAT ? setting : "none";
  }

  /** Returns true if the table should be written again for `level`. The result of that is never outdated. */
  isOutdated(table: TableProperties, level: number): boolean {
    if ((table.format ?? 1) < this.#format) return true;
    const wanted = this.compressionOf(level);
    const { dataBytes, keyBytes, valueBytes, recordCount, savedBytes } = table;
    const plainBytesMin = keyBytes + valueBytes + recordCount * RECORD_OVERHEAD_BYTES_MIN;
    const isCompressed = (savedBytes ?? plainBytesMin - dataBytes) > 0;
    if ((table.compression ?? (isCompressed ? "zstd" : "none")) === wanted) return false;
    // Tables stay compressed while LZ4 waits for its format.
    if (wanted === "none") return isCompressed && this.#setting() === "none";
    return wanted === "zstd" || isCompressed || table.wouldShrink === true;
  }
}
