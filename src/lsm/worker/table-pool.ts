/**
 * The tables that the storage thread has open, for lookups that flushes make; merges open their own readers.
 */
import type { FileSystem } from "../../base/disk/file-system.ts";
import type { TableMeta } from "../manifest/version-edit.ts";
import { BlockCache } from "../table/block-cache.ts";
import type { FingerprintColumn } from "../table/fingerprint-column.ts";
import { OpenFiles } from "../table/open-files.ts";
import { PATIENT_PACE } from "../table/read-pace.ts";
import { TableMemory } from "../table/table-memory.ts";
import { TableReader } from "../table/table-reader.ts";
import { tablePath } from "../table/table-writer.ts";
import { DEFAULT_TUNING } from "../tuning.ts";

/** Lookups here want single blocks now and then: the columns of fingerprints answer nearly all. */
const CACHE_BYTES = 2 * 1024 * 1024;

export class TablePool {
  readonly fileSystem: FileSystem;
  readonly files: OpenFiles;
  readonly memory = new TableMemory(DEFAULT_TUNING.tableMemoryBytes);
  /** By table id: see sweep-job.ts. */
  readonly timetables = new Map<number, Float64Array>();
  #cache = new BlockCache(CACHE_BYTES);
  readonly #readers = new Map<number, TableReader>();

  constructor(fileSystem: FileSystem) {
    this.fileSystem = fileSystem;
    this.files = new OpenFiles(fileSystem, DEFAULT_TUNING.openTablesMax);
  }

  /** Owned by the pool until forget(). */
  reader(directory: string, table: TableMeta): TableReader {
    let reader = this.#readers.get(table.id);
    if (reader === undefined) {
      reader = this.open(directory, table);
      this.#readers.set(table.id, reader);
    }
    reader.needFilter();
    return reader;
  }

  fingerprints(directory: string, table: TableMeta): FingerprintColumn {
    return this.reader(directory, table).fingerprints();
  }

  /** Owned by the caller. */
  open(directory: string, table: TableMeta): TableReader {
    return TableReader.open(this.files, tablePath(directory, table.id), table.id, {
      cache: this.#cache,
      pace: PATIENT_PACE,
      memory: this.memory,
      dropsFilters: true,
      // The scrub reports it.
      onDamage: () => undefined,
    });
  }

  forget(id: number): void {
    this.#readers.get(id)?.close();
    this.#readers.delete(id);
    this.timetables.delete(id);
  }

  /** Also blocks, which are known by their tables' ids. */
  forgetAll(): void {
    this.close();
    this.#cache = new BlockCache(CACHE_BYTES);
  }

  close(): void {
    for (const id of [...this.#readers.keys()]) this.forget(id);
  }
}
