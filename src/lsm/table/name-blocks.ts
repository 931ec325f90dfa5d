/**
 * Name blocks repeat the records of a table's keys, tombstones too, without values and parts. A scan reads them in place of the
 * data blocks. They have the format of those (block.ts). A table has them only if they are small beside its data.
 */
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { RecordType } from "../../base/record/record.ts";
import { copyView, prefixOf, RecordView } from "../keys/order-key.ts";
import { BlockBuilder, bodyBytes } from "./block.ts";
import type { TableOptions } from "./table-format.ts";

/** The most that names may add to the data, both before compression. */
const SHARE_MAX = 1 / 8;
/** Gathering ends when names exceed their share by so much. A flush gives up sooner, since writers may wait for it. */
const EXCESS_BYTES_MAX = 512 * 1024;
const FLUSH_EXCESS_BYTES_MAX = 16 * 1024;
/** Blocks share pieces of memory that are large enough for freeBuffer(). */
const PIECE_BYTES = 64 * 1024;
/** A collection keeps its value up to the byte that tells its type. */
const PAGE_HEAD_BYTES = 1;
const ROOT_HEAD_BYTES = 19;

/** Returns the end of the part of a record's value that its name keeps. */
export function nameEndOf({ type, valueStart, valueEnd }: RecordView): number {
  if (type === RecordType.PACKED) return Math.min(valueEnd, valueStart + PAGE_HEAD_BYTES);
  return type === RecordType.PAGED ? Math.min(valueEnd, valueStart + ROOT_HEAD_BYTES) : valueStart;
}

interface NameBlock {
  readonly firstPrefix: number;
  /** The payload, and room for the trailer. */
  readonly bytes: Uint8Array;
}

/** Holds the name blocks of a table until its data blocks are written. */
export class NameBlocks {
  readonly #blockBytes: number;
  readonly #excessBytesMax: number;
  readonly #builder: BlockBuilder;
  readonly #name = new RecordView();
  readonly #blocks: NameBlock[] = [];
  readonly #pieces: Uint8Array[] = [];
  #rest = new Uint8Array(0);
  #firstPrefix = 0;
  #bytes = 0;
  #hasGivenUp = false;

  constructor({ blockBytes, level }: TableOptions) {
    this.#blockBytes = blockBytes;
    this.#excessBytesMax = level === 0 ? FLUSH_EXCESS_BYTES_MAX : EXCESS_BYTES_MAX;
    this.#builder = new BlockBuilder(blockBytes);
  }

  /** `dataBytes` is the size of the table's records so far. REQUIRES: the record has no sub-key. */
  add(record: RecordView, position: number, dataBytes: number): void {
    if (this.#hasGivenUp) return;
    const name = this.#name;
    copyView(record, name);
    name.valueEnd = nameEndOf(record);
    const bytes = bodyBytes(name);
    if (!this.#builder.fits(bytes, position, this.#blockBytes)) this.#closeBlock();
    if (this.#builder.count === 0) this.#firstPrefix = prefixOf(name.slot, name.hash);
    this.#builder.add(name, bytes, position);
    this.#hasGivenUp = this.#bytes > dataBytes * SHARE_MAX + this.#excessBytesMax;
  }

  /** Returns all blocks, or none if they do not pay. They are valid until free(). */
  finish(dataBytes: number): readonly NameBlock[] {
    if (this.#builder.count > 0) this.#closeBlock();
    return this.#hasGivenUp || this.#bytes > dataBytes * SHARE_MAX ? [] : this.#blocks;
  }

  free(): void {
    for (const piece of this.#pieces.splice(0)) freeBuffer(piece);
  }

  #closeBlock(): void {
    const { storedBytes } = this.#builder;
    if (storedBytes > this.#rest.length) {
      this.#rest = new Uint8Array(Math.max(storedBytes, PIECE_BYTES));
      this.#pieces.push(this.#rest);
    }
    const bytes = this.#rest.subarray(0, storedBytes);
    this.#rest = this.#rest.subarray(storedBytes);
    this.#builder.finish(bytes);
    this.#blocks.push({ firstPrefix: this.#firstPrefix, bytes });
    this.#bytes += bytes.length;
  }
}
