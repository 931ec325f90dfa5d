/**
 * Fetches the memory of the hashed pages that the commands of a batch are about to use, after Store.warmBatch() has fetched their
 * roots. A page costs two waits for memory, and the processor can wait for those of many commands at once.
 *
 * It takes the argument after the key for a name, and the last one in a sorted set. A wrong guess costs only time.
 *
 * Hot: once a command, if its batch has a large collection.
 */
import { orderHash } from "../../../base/record/order-hash.ts";
import { groupOffsetAt } from "../../../base/record/part-groups.ts";
import {
  CHUNK_SUB_KEY_BYTES,
  hashAt,
  RecordType,
  typeAt,
  VERSION_BYTES,
  valueStartAt,
} from "../../../base/record/record.ts";
import { emptyQuery, indexHashOf } from "../../../lsm/keys/order-key.ts";
import type { Memtable } from "../../../lsm/memtable/memtable.ts";
import { WARMED_MAX } from "../../../lsm/memtable/warmer.ts";
import { hashedPageOf } from "./hashed-pages.ts";
import { PageContent } from "./page.ts";
import { ROOT_CONTENT_OFFSET, ROOT_PAGE_COUNT_OFFSET, ROOT_SEED_OFFSET } from "./root.ts";

/** Fewer pages stay in the processor's cache by themselves. */
const PAGE_COUNT_MIN = 2048;

/** Argument i is bytes[starts[i], ends[i]), unless its start is negative. */
export interface CommandWords {
  readonly bytes: Uint8Array;
  readonly starts: ArrayLike<number>;
  readonly ends: ArrayLike<number>;
  readonly count: number;
}

export class PagesAhead {
  readonly #memtable: Memtable;
  readonly #subKey = Buffer.alloc(CHUNK_SUB_KEY_BYTES);
  readonly #query = emptyQuery();
  readonly #hashes = new Int32Array(WARMED_MAX);
  #count = 0;

  constructor(memtable: Memtable) {
    this.#memtable = memtable;
    this.#query.subBytes = this.#subKey;
    this.#query.subKeyEnd = CHUNK_SUB_KEY_BYTES;
  }

  /** Takes the command whose key was number `key` of the batch. */
  add(key: number, { bytes, starts, ends, count }: CommandWords): void {
    const position = this.#memtable.warmer.warmedAt(key);
    if (position === 0 || count < 3) return;
    const region = this.#memtable.regionAt(position);
    const { words, view } = region;
    const offset = region.offsetOf(position);
    if (typeAt(words, offset) !== RecordType.PAGED) return;
    const root = valueStartAt(words, offset);
    const pageCount = view.getInt32(root + ROOT_PAGE_COUNT_OFFSET, true);
    const isSorted = region.bytes[root + ROOT_CONTENT_OFFSET] === PageContent.SORTED_SET;
    const name = isSorted ? count - 1 : 2;
    if (pageCount < PAGE_COUNT_MIN || starts[name]! < 0) return;
    const seedLow = view.getInt32(root + ROOT_SEED_OFFSET, true);
    const seedHigh = view.getInt32(root + ROOT_SEED_OFFSET + 4, true);
    const hash = orderHash(bytes, starts[name]!, ends[name]!, seedLow, seedHigh) | 0;
    const number = hashedPageOf(hash, pageCount);
    const subKey = this.#subKey;
    for (let i = 0; i < VERSION_BYTES; i++)
      subKey[i] = region.bytes[root + 2 * VERSION_BYTES - 1 - i]!;
    for (let i = 0; i < 4; i++) subKey[VERSION_BYTES + i] = number >>> (24 - 8 * i);
    this.#query.hash =
      (hashAt(words, offset) + groupOffsetAt(subKey, 0, CHUNK_SUB_KEY_BYTES)) >>> 0;
    this.#hashes[this.#count++] = indexHashOf(this.#query);
  }

  finish(): void {
    if (this.#count > 1) this.#memtable.warmer.warm(this.#hashes, this.#count, 0);
    this.#count = 0;
  }
}
