/**
 * Writes a sorted stream of records as one or more tables: `000042.table` each.
 *
 * A table is closed when it has reached its target size, at given positions, and, if there are partitions, where the slot
 * passes into the next one; never between records of one position, so that tables of a level share no position.
 * Each key space begins a table of its own.
 * Nothing counts until finish() has returned: files and their names are synced then.
 */

import type { File, FileSystem } from "../../base/disk/file-system.ts";
import { DiskFullError } from "../../base/errors.ts";
import { spaceOfSlot } from "../../base/slots/database.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { positionOf, type RecordView } from "../keys/order-key.ts";
import type { TableMeta } from "../manifest/version-edit.ts";
import { ReplacedBytes } from "./replaced-bytes.ts";
import { TableBuilder, type TableOutput } from "./table-builder.ts";
import type { Compression, TableProperties } from "./table-format.ts";

/** Where and how a job writes tables. */
export interface OutputOptions {
  readonly directory: string;
  /** Ids firstTableId … firstTableId + tableIdCount − 1 are the job's own, and one more for each key space but the first. */
  readonly firstTableId: number;
  readonly tableIdCount: number;
  readonly targetTableBytes: number;
  /** Tables are also cut where slots pass a multiple of SLOT_COUNT / partitions. */
  readonly partitions: number;
  /** … and at these positions, ascending. */
  readonly cuts: readonly number[];
  readonly blockBytes: number;
  readonly filterBitsPerKey: number;
  readonly compression: Compression;
  /** See TableOptions. */
  readonly format?: number | undefined;
  readonly unsyncedBytesMax?: number | undefined;
  readonly level: number;
  readonly clockMs: number;
}

/**
 * Disk space that tables never take, even for a moment: a log that finds the disk full ends the process. It is a little more than
 * deletions need. Where little is free, it is a share of that, so that deletions still reach the tables.
 */
const LOG_ROOM_BYTES = 1088 * 1024;
const LOG_SHARE = 0.375;
const TABLE_PATTERN = /^(\d{6,15})\.table$/;

export function tablePath(directory: string, id: number): string {
  return `${directory}/${String(id).padStart(6, "0")}.table`;
}

/** The id in a table's file name; undefined for other files. */
export function tableIdOf(name: string): number | undefined {
  const match = TABLE_PATTERN.exec(name);
  return match === null ? undefined : Number(match[1]);
}

export class TableWriter {
  readonly #fileSystem: FileSystem;
  readonly #options: OutputOptions;
  readonly #cleanSequence: number;
  readonly #slotsPerPartition: number;
  readonly #replaced: ReplacedBytes;
  readonly #tables: TableMeta[] = [];
  #nextId: number;
  readonly #endId: number;
  readonly #spareBytes: number;
  #builder: TableBuilder | undefined = undefined;
  #file: File | undefined = undefined;
  #slot = -1;
  #hash = -1;
  #partition = -1;
  /** Cuts that are behind. */
  #cutCount = 0;
  /** Copied from the options. The shapes in a job's message vary, and each new one discards compiled code (`bench tables`). */
  readonly #cuts: Float64Array;
  readonly #targetBytes: number;

  /** `cleanSequence`: see TableMeta. `replaced`: what the records that are added replace. */
  constructor(
    fileSystem: FileSystem,
    options: OutputOptions,
    cleanSequence: number,
    replaced = new ReplacedBytes(),
  ) {
    this.#replaced = replaced;
    this.#fileSystem = fileSystem;
    this.#options = options;
    this.#cuts = Float64Array.from([...options.cuts, Number.POSITIVE_INFINITY]);
    this.#targetBytes = options.targetTableBytes;
    this.#cleanSequence = cleanSequence;
    this.#slotsPerPartition = SLOT_COUNT / options.partitions;
    this.#spareBytes = Math.min(
      LOG_ROOM_BYTES,
      fileSystem.freeBytes(options.directory) * LOG_SHARE,
    );
    this.#nextId = options.firstTableId;
    this.#endId = options.firstTableId + options.tableIdCount;
  }

  /** Copies the record. REQUIRES: in order. */
  add(record: RecordView): void {
    if (record.hash !== this.#hash || record.slot !== this.#slot) this.#passPosition(record);
    this.#builder!.add(record);
  }

  /** Closes and syncs the last table. */
  finish(): TableMeta[] {
    this.#finishTable(Number.POSITIVE_INFINITY);
    if (this.#tables.length > 0) this.#fileSystem.syncDirectory(this.#options.directory);
    return this.#tables;
  }

  /** Removes all that was written. */
  abandon(): void {
    this.#builder?.abandon();
    this.#file?.close();
    for (let id = this.#options.firstTableId; id < this.#nextId; id++) {
      const path = tablePath(this.#options.directory, id);
      if (this.#fileSystem.exists(path)) this.#fileSystem.remove(path);
    }
  }

  #passPosition(record: RecordView): void {
    const isFirstOfSpace = this.#slot < 0 || spaceOfSlot(record.slot) !== spaceOfSlot(this.#slot);
    this.#slot = record.slot;
    this.#hash = record.hash;
    const partition = Math.floor(record.slot / this.#slotsPerPartition);
    const isDue =
      this.#passCuts(record) ||
      partition !== this.#partition ||
      (this.#builder?.estimatedBytes ?? 0) >= this.#targetBytes;
    this.#partition = partition;
    // When the ids run out the last table grows beyond its target instead.
    if (isFirstOfSpace || (isDue && this.#nextId < this.#endId)) this.#startTable();
  }

  /** Whether a cut lies between the last record and this one. */
  #passCuts({ slot, hash }: RecordView): boolean {
    const before = this.#cutCount;
    while (this.#cuts[this.#cutCount]! <= positionOf(slot, hash)) this.#cutCount++;
    return this.#cutCount > before;
  }

  #startTable(): void {
    this.#finishTable(positionOf(this.#slot, this.#hash));
    const { directory, blockBytes, filterBitsPerKey, compression, level, clockMs } = this.#options;
    this.#file = this.#fileSystem.open(tablePath(directory, this.#nextId++), "create");
    const options = { blockBytes, filterBitsPerKey, compression, level, createdMs: clockMs };
    const { format, unsyncedBytesMax } = this.#options;
    this.#builder = new TableBuilder(this.#sparing(this.#file), {
      ...options,
      format,
      unsyncedBytesMax,
    });
  }

  #sparing(file: File): TableOutput {
    return {
      write: (bytes, position) => {
        if (this.#fileSystem.freeBytes(this.#options.directory) - bytes.length < this.#spareBytes)
          throw new DiskFullError("no room for a table beside the log", { path: file.path });
        file.write(bytes, position);
      },
      sync: () => file.sync(),
    };
  }

  /** `end`: where the next table begins. */
  #finishTable(end: number): void {
    if (this.#builder === undefined) return;
    const properties = this.#builder.finish(this.#replaced.take(end));
    this.#builder = undefined;
    this.#file!.close();
    this.#file = undefined;
    this.#tables.push(metaOf(this.#nextId - 1, properties, this.#cleanSequence));
  }
}

export function metaOf(id: number, properties: TableProperties, cleanSequence: number): TableMeta {
  return {
    id,
    bytes: properties.fileBytes,
    recordCount: properties.recordCount,
    tombstoneCount: properties.tombstoneCount,
    minPosition: properties.minPosition,
    maxPosition: properties.maxPosition,
    minSequence: properties.minSequence,
    maxSequence: properties.maxSequence,
    cleanSequence,
    expiringCount: properties.expiringCount,
    expiryQuantiles: [...properties.expiryQuantilesMs],
  };
}
