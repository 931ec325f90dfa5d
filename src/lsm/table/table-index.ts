/**
 * The index of a table in memory: which block holds a key. 8 bytes per block.
 *
 * First prefixes are uniform in most tables, so a guess by interpolation is a few blocks off; a gallop and a
 * binary search finish from there, which is also fast when they are not uniform (hash tags, chunks). Blocks that begin
 * with the prefix that the block before them ends with (ties) have their first key here, so that every lookup has
 * exactly one candidate.
 *
 * Hot: locate.
 */

import { compareBytes, copyBytes, equalBytes } from "../../base/bytes/bytes.ts";
import { CorruptionError } from "../../base/errors.ts";
import { partNumberOf } from "../../base/record/part-groups.ts";
import { CHUNK_SUB_KEY_BYTES } from "../../base/record/record.ts";
import { type KeyQuery, prefixOf, slotOfPosition } from "../keys/order-key.ts";
import { BLOCK_TRAILER_BYTES } from "./block.ts";
import type { Footer } from "./table-format.ts";

const TIE_HEADER_BYTES = 12;
/** In memory: hash, offset and length of the key, length of the sub-key, which follows. */
const HELD_TIE_BYTES = 12;
/** A block larger than the target holds one record: key and sub-key below 64 KiB each, a value of a chunk. */
const STORED_BYTES_MAX = 256 * 1024;
/** So many steps of a search among ties may guess by the numbers of parts, if these are at most so far apart. */
const GUESSES_MAX = 4;
const GUESSED_PARTS_MAX = 1 << 20;

/** The data blocks of a table, or its name blocks. */
export interface BlockRange {
  /** The number after that of the last block. */
  readonly endBlock: number;
  /** The block in which the first record at or behind `position` stands, or the one before it. */
  blockBefore(position: number): number;
  /** See TableIndex. Name blocks have no lookups. */
  locate?(query: KeyQuery): number;
}

export class TableIndex implements BlockRange {
  /** Counts the data blocks. */
  readonly blockCount: number;
  /** Counts the name blocks, too. */
  readonly storedBlockCount: number;
  /** Undefined if the table has no name blocks. */
  readonly names: BlockRange | undefined;
  readonly memoryBytes: number;
  readonly #prefixes: Uint32Array;
  /** File offset of each block, and behind the last one the end of the data. */
  readonly #offsets: Uint32Array;
  readonly #firstPrefix: number;
  readonly #lastPrefix: number;
  readonly #scale: number;
  /**
   * Block numbers of the ties, ascending, and where their entries lie in #tieBytes. Chunks of a value are in many blocks: their
   * key is there once.
   */
  readonly #tieBlocks: Uint32Array;
  readonly #tieOffsets: Uint32Array;
  readonly #tieBytes: Uint8Array;
  readonly #tieView: DataView;

  /** Throws CorruptionError when the section contradicts itself. Copies what it keeps. */
  constructor(
    section: Uint8Array,
    { blockCount, nameBlockCount, fingerprints }: Footer,
    place: { readonly path: string; readonly offset: number },
  ) {
    const fail = (message: string): never => {
      throw new CorruptionError(message, place);
    };
    const count = blockCount + nameBlockCount;
    const wordBytes = 8 * count + 4;
    if (blockCount === 0 || section.length < wordBytes) fail("table index is too short");
    const words = new Uint32Array(section.slice(0, wordBytes).buffer);
    const prefixes = words.slice(0, count);
    const offsets = new Uint32Array(count + 1);
    offsets.set(words.subarray(count, 2 * count));
    offsets[count] = fingerprints.offset;
    const fault = faultOfBlocks(offsets, prefixes, blockCount);
    if (fault !== undefined) fail(fault);
    this.blockCount = blockCount;
    this.storedBlockCount = count;
    this.names = nameBlockCount === 0 ? undefined : rangeOf(prefixes, blockCount, count);
    this.#prefixes = prefixes;
    this.#offsets = offsets;
    this.#firstPrefix = prefixes[0]!;
    this.#lastPrefix = prefixes[blockCount - 1]!;
    const span = this.#lastPrefix - this.#firstPrefix;
    this.#scale = span === 0 ? 0 : (blockCount - 1) / span;
    const tieCount = words[2 * count]!;
    const ties = section.subarray(wordBytes);
    if (tieCount > ties.length / TIE_HEADER_BYTES) fail("table index ties are cut short");
    this.#tieBlocks = new Uint32Array(tieCount);
    this.#tieOffsets = new Uint32Array(tieCount);
    const heldBytes = this.#readTies(ties);
    if (heldBytes < 0) fail("table index ties are malformed");
    this.#tieBytes = new Uint8Array(heldBytes);
    this.#tieView = new DataView(this.#tieBytes.buffer);
    this.#holdTies(ties);
    this.memoryBytes =
      prefixes.byteLength + offsets.byteLength + this.#tieBytes.length + 8 * tieCount;
  }

  get endBlock(): number {
    return this.blockCount;
  }

  offsetOf(block: number): number {
    return this.#offsets[block]!;
  }

  /** Returns the data block in which `share` of the bytes of all data blocks is reached. */
  blockAtShare(share: number): number {
    const offset = share * this.offsetOf(this.blockCount);
    let [low, high] = [0, this.blockCount - 1];
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.offsetOf(middle) <= offset) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Bytes of the block in the file, trailer included. */
  storedBytesOf(block: number): number {
    return this.#offsets[block + 1]! - this.#offsets[block]!;
  }

  /** Returns the bytes of the blocks after `block` that begin with `prefix`: about those of one key's parts. */
  partBytesAfter(block: number, prefix: number): number {
    let end = block + 1;
    while (end < this.blockCount && this.prefixOfBlock(end) === prefix) end++;
    return end === block + 1 ? 0 : this.offsetOf(end) - this.offsetOf(block + 1);
  }

  prefixOfBlock(block: number): number {
    return this.#prefixes[block]!;
  }

  /** The only block that can hold the query's record; −1 when it would stand before the first block. */
  locate(query: KeyQuery): number {
    const prefix = query.prefix;
    const block = this.#lastNotBehind(prefix);
    if (block < 0 || this.#tieBlocks.length === 0) return block;
    return this.#prefixes[block] === prefix ? this.#locateTie(query, block) : block;
  }

  blockBefore(position: number): number {
    return blockBefore(this.#prefixes, 0, this.blockCount, position);
  }

  /** The last block whose first prefix is ≤ `prefix`, −1 if none. */
  #lastNotBehind(prefix: number): number {
    const prefixes = this.#prefixes;
    const count = this.blockCount;
    if (prefix < this.#firstPrefix) return -1;
    if (prefix >= this.#lastPrefix) return count - 1;
    // Invariant: prefixes[low] <= prefix < prefixes[high].
    let low = ((prefix - this.#firstPrefix) * this.#scale) | 0;
    let high = low + 1;
    let step = 1;
    if (prefixes[low]! <= prefix) {
      while (high < count && prefixes[high]! <= prefix) {
        low = high;
        step += step;
        high = low + step;
      }
      if (high > count - 1) high = count - 1;
    } else {
      high = low;
      low = high - 1;
      while (low > 0 && prefixes[low]! > prefix) {
        high = low;
        step += step;
        low = high - step;
      }
      if (low < 0) low = 0;
    }
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if (prefixes[middle]! <= prefix) low = middle;
      else high = middle;
    }
    return low;
  }

  /** Several blocks may hold the query's prefix; `block` is the last of them. */
  #locateTie(query: KeyQuery, block: number): number {
    const low = this.#countTies(query, block);
    // Ties [0, low) are not behind the query, and the others are.
    const prefix = query.prefix;
    const before = low > 0 ? this.#tieBlocks[low - 1]! : -1;
    if (before >= 0 && this.#prefixes[before] === prefix) return before;
    const after = low < this.#tieBlocks.length ? this.#tieBlocks[low]! : -1;
    if (after >= 0 && this.#prefixes[after] === prefix) return after - 1;
    return block;
  }

  /** Returns the number of ties that are not behind the query. Those behind `block` are. */
  #countTies(query: KeyQuery, block: number): number {
    const blocks = this.#tieBlocks;
    let high = blocks.length;
    for (let low = Math.max(0, high - (this.blockCount - block)); low < high;) {
      const middle = (low + high) >>> 1;
      if (blocks[middle]! <= block) low = middle + 1;
      else high = middle;
    }
    let low = 0;
    for (let end = high; low < end;) {
      const middle = (low + end) >>> 1;
      if (this.#prefixes[blocks[middle]!]! < query.prefix) low = middle + 1;
      else end = middle;
    }
    for (let guesses = 0; low < high;) {
      const guess = guesses < GUESSES_MAX ? this.#guessTie(query, low, high - 1) : -1;
      if (guess >= 0) guesses++;
      const middle = guess < 0 ? (low + high) >>> 1 : guess;
      if (this.#compareTie(query, middle) >= 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * Guesses the query's place among the ties [first, last], or returns −1. As a rule they are parts of one key, numbered without
   * gaps, behind the record of the key itself: `bench cpu --only reads`.
   */
  #guessTie(query: KeyQuery, first: number, last: number): number {
    if (query.subKeyEnd - query.subKeyStart !== CHUNK_SUB_KEY_BYTES) return first;
    const least = this.#partNumberAt(first);
    const span = this.#partNumberAt(last) - least;
    if (span <= 0 || span > GUESSED_PARTS_MAX) return -1;
    const share = (partNumberOf(query.subBytes, query.subKeyStart) - least) / span;
    return first + ((Math.max(0, Math.min(1, share)) * (last - first)) | 0);
  }

  #partNumberAt(tie: number): number {
    const at = this.#tieOffsets[tie]!;
    const isPart = this.#tieView.getUint16(at + 10, true) === CHUNK_SUB_KEY_BYTES;
    return isPart ? partNumberOf(this.#tieBytes, at + HELD_TIE_BYTES) : 0;
  }

  /** Order of the query and the first record of tie `tie`. */
  #compareTie(query: KeyQuery, tie: number): number {
    const prefixOrder = query.prefix - this.#prefixes[this.#tieBlocks[tie]!]!;
    if (prefixOrder !== 0) return prefixOrder;
    const at = this.#tieOffsets[tie]!;
    const hashOrder = query.hash - this.#tieView.getUint32(at, true);
    if (hashOrder !== 0) return hashOrder;
    const keyAt = this.#tieView.getUint32(at + 4, true);
    const tieKeyBytes = this.#tieView.getUint16(at + 8, true);
    const keyBytes = query.keyEnd - query.keyStart;
    const order = compareBytes(
      query.bytes,
      query.keyStart,
      this.#tieBytes,
      keyAt,
      Math.min(keyBytes, tieKeyBytes),
    );
    if (order !== 0) return order;
    if (keyBytes !== tieKeyBytes) return keyBytes - tieKeyBytes;
    const tieSubKeyBytes = this.#tieView.getUint16(at + 10, true);
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const subOrder = compareBytes(
      query.subBytes,
      query.subKeyStart,
      this.#tieBytes,
      at + HELD_TIE_BYTES,
      Math.min(subKeyBytes, tieSubKeyBytes),
    );
    return subOrder !== 0 ? subOrder : subKeyBytes - tieSubKeyBytes;
  }

  /** Finds the entries in the section; the bytes that they take here, −1 when they contradict themselves. */
  #readTies(section: Uint8Array): number {
    const view = new DataView(section.buffer, section.byteOffset, section.length);
    let at = 0;
    let previous = 0;
    let heldBytes = 0;
    for (let tie = 0; tie < this.#tieBlocks.length; tie++) {
      if (at + TIE_HEADER_BYTES > section.length) return -1;
      const block = view.getUint32(at, true);
      if (block <= previous || block >= this.blockCount) return -1;
      previous = block;
      this.#tieBlocks[tie] = block;
      this.#tieOffsets[tie] = at;
      const keyBytes = view.getUint16(at + 8, true);
      const subKeyBytes = view.getUint16(at + 10, true);
      if (!this.#sharesKey(section, tie)) heldBytes += keyBytes;
      heldBytes += HELD_TIE_BYTES + subKeyBytes;
      at += TIE_HEADER_BYTES + keyBytes + subKeyBytes;
    }
    return at === section.length ? heldBytes : -1;
  }

  /** Whether the tie's key is that of the one before. REQUIRES: #tieOffsets are those of the section. */
  #sharesKey(section: Uint8Array, tie: number): boolean {
    if (tie === 0) return false;
    const before = this.#tieOffsets[tie - 1]!;
    const at = this.#tieOffsets[tie]!;
    // Without views: each block of a large collection is a tie, and the event loop opens all tables of a merge at once.
    if (!equalBytes(section, before + 8, section, at + 8, 2)) return false;
    const keyBytes = section[at + 8]! + section[at + 9]! * 256;
    return equalBytes(section, before + TIE_HEADER_BYTES, section, at + TIE_HEADER_BYTES, keyBytes);
  }

  /** Copies the entries; #tieOffsets are those of the copies then. */
  #holdTies(section: Uint8Array): void {
    const view = new DataView(section.buffer, section.byteOffset, section.length);
    const shared = new Uint8Array(this.#tieBlocks.length);
    for (let tie = 1; tie < shared.length; tie++)
      if (this.#sharesKey(section, tie)) shared[tie] = 1;
    let end = 0;
    let keyAt = 0;
    for (let tie = 0; tie < shared.length; tie++) {
      const from = this.#tieOffsets[tie]!;
      const keyBytes = view.getUint16(from + 8, true);
      const subKeyBytes = view.getUint16(from + 10, true);
      const subKeyAt = from + TIE_HEADER_BYTES + keyBytes;
      if (!shared[tie]) {
        keyAt = end;
        copyBytes(section, from + TIE_HEADER_BYTES, subKeyAt, this.#tieBytes, keyAt);
        end += keyBytes;
      }
      this.#tieOffsets[tie] = end;
      this.#tieView.setUint32(end, view.getUint32(from + 4, true), true);
      this.#tieView.setUint32(end + 4, keyAt, true);
      this.#tieView.setUint16(end + 8, keyBytes, true);
      this.#tieView.setUint16(end + 10, subKeyBytes, true);
      copyBytes(section, subKeyAt, subKeyAt + subKeyBytes, this.#tieBytes, end + HELD_TIE_BYTES);
      end += HELD_TIE_BYTES + subKeyBytes;
    }
  }
}

const rangeOf = (prefixes: Uint32Array, first: number, endBlock: number): BlockRange => {
  return { endBlock, blockBefore: (position) => blockBefore(prefixes, first, endBlock, position) };
};

const blockBefore = (
  prefixes: Uint32Array,
  first: number,
  end: number,
  position: number,
): number => {
  const prefix = prefixOf(slotOfPosition(position), position >>> 0);
  let low = first;
  let high = end;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (prefixes[middle]! < prefix) low = middle + 1;
    else high = middle;
  }
  return Math.max(first, low - 1);
};

/** Returns what is wrong with the blocks' entries. In the constructor, this loop would have all of that compiled (`bench tables`). */
const faultOfBlocks = (
  offsets: Uint32Array,
  prefixes: Uint32Array,
  blockCount: number,
): string | undefined => {
  if (offsets[0] !== 0) return "the first block is not at the start of the table";
  for (let i = 0; i < prefixes.length; i++) {
    if (offsets[i]! + BLOCK_TRAILER_BYTES > offsets[i + 1]!) return "block offsets do not ascend";
    if (offsets[i + 1]! - offsets[i]! > STORED_BYTES_MAX) return "a block is impossibly large";
    if (i > 0 && i !== blockCount && prefixes[i - 1]! > prefixes[i]!)
      return "block prefixes do not ascend";
  }
  return undefined;
};
