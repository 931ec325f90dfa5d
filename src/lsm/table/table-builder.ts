/**
 * Writes one table (table-format.ts) from records that arrive in order.
 *
 * Memory: the write buffer, one block, the name blocks, and per record 4 bytes of filter input and 5 of fingerprint. Data blocks go
 * to the file as the write buffer fills; nothing of the table is valid before finish() has returned.
 */

import { assert } from "../../base/assert.ts";
import { copyBytes, copyFewBytes, copyOf, equalBytes } from "../../base/bytes/bytes.ts";
import type { File } from "../../base/disk/file-system.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { Uint32List } from "../../base/memory/uint32-list.ts";
import { NAMES_FORMAT } from "../../base/record/formats.ts";
import { partNumberOf, STRING_CHUNKS_MAX } from "../../base/record/part-groups.ts";
import { CHUNK_SUB_KEY_BYTES, RecordType } from "../../base/record/record.ts";
import { mayBeUnswept } from "../../base/record/unswept-roots.ts";
import {
  compareRecords,
  copyView,
  FINGERPRINT_LIVE,
  fingerprintOf,
  isLiveType,
  positionOf,
  prefixOf,
  RecordView,
} from "../keys/order-key.ts";
import { BlockBuilder, bodyBytes } from "./block.ts";
import { BlockPacker } from "./block-packer.ts";
import { FarPartCounter } from "./far-part-list.ts";
import { buildFilter, filterMix, probesFor } from "./filter.ts";
import { NameBlocks } from "./name-blocks.ts";
import type { ReplacedList } from "./replaced-bytes.ts";
import {
  BLOCK_BYTES_MAX,
  BLOCK_BYTES_MIN,
  encodeFooter,
  encodeProperties,
  FOOTER_BYTES,
  type Footer,
  partFilterHash,
  TABLE_BYTES_MAX,
  type TableOptions,
  type TableProperties,
} from "./table-format.ts";
import { TableStatistics } from "./table-statistics.ts";

const WRITE_BUFFER_BYTES = 256 * 1024;
/**
 * Written since the last sync. A whole table at once keeps the disk busy for as long as 60 ms, and the log's syncs, whose
 * clients wait, come after it; with these steps it was 20 ms at most.
 */
const UNSYNCED_BYTES_MAX = 1024 * 1024;
const TIE_HEADER_BYTES = 12;
/** The index repeats the key for each block of parts. Such a block grows to this many times the key, so that the index stays small. */
const BLOCK_KEYS_MIN = 16;

/** The index entry of a block that begins with the prefix that the one before it ends with. */
interface Tie {
  readonly block: number;
  readonly hash: number;
  readonly key: Uint8Array;
  readonly subKey: Uint8Array;
}

export type TableOutput = Pick<File, "write" | "sync">;

export class TableBuilder {
  readonly #file: TableOutput;
  readonly #options: TableOptions;
  readonly #block: BlockBuilder;
  readonly #packer: BlockPacker;
  /** Undefined if the format has none. */
  readonly #names: NameBlocks | undefined;
  readonly #statistics = new TableStatistics();
  /** Blocks not yet written to the file: output[0, outputEnd) belongs at fileEnd. */
  #output = new Uint8Array(WRITE_BUFFER_BYTES);
  #outputEnd = 0;
  #fileEnd = 0;
  #syncedEnd = 0;
  readonly #firstPrefixes = new Uint32List();
  readonly #blockOffsets = new Uint32List();
  readonly #unsweptBlocks = new Set<number>();
  readonly #firstFingerprints = new Uint32List();
  readonly #fingerprints = new Uint32List(4096);
  /** The order hashes that go with the fingerprints; the file keeps their low bytes. */
  readonly #fingerprintHashes = new Uint32List(4096);
  readonly #mixes = new Uint32List(4096);
  readonly #ties: Tie[] = [];
  /** The last record; its key and sub-key in memory of this builder, to check the order. */
  readonly #last = new RecordView();
  #lastBytes = new Uint8Array(1024);
  #lastPosition = -1;
  readonly #farParts = new FarPartCounter();
  readonly #partMixes = new Uint32List();
  /** Whether a record belongs to a large collection. Chunks of strings are few, and need no entries in the filter. */
  #hasPages = false;
  #bodyBytes = 0;
  #recordCount = 0;
  #finished = false;

  /** `file` is empty and stays open: the caller closes it. */
  constructor(file: TableOutput, options: TableOptions) {
    assert(options.blockBytes >= BLOCK_BYTES_MIN, "block size is too small");
    assert(options.blockBytes <= BLOCK_BYTES_MAX, "block size is too large");
    assert(options.filterBitsPerKey >= 0, "filter bits per key are negative");
    this.#file = file;
    this.#options = options;
    this.#block = new BlockBuilder(BLOCK_BYTES_MAX);
    this.#packer = new BlockPacker(options);
    this.#names = (options.format ?? 1) >= NAMES_FORMAT ? new NameBlocks(options) : undefined;
  }

  /** Size of the file so far, without names and before compression: memory and work grow with that. */
  get estimatedBytes(): number {
    const perRecord = 5 + this.#options.filterBitsPerKey / 8;
    return (
      this.#dataEnd +
      this.#packer.savedBytes +
      this.#block.storedBytes +
      this.#fingerprints.length * perRecord +
      (this.#firstPrefixes.length + 1) * 12 +
      FOOTER_BYTES
    );
  }

  /**
   * Copies the record; its fingerprint field is not used (the builder computes it from the key).
   * REQUIRES: behind all records before it in (slot, hash, key, sub-key); flags has EXPIRES if and only if it expires.
   */
  add(record: RecordView): void {
    const position = positionOf(record.slot, record.hash);
    const samePosition = position === this.#lastPosition;
    assert(position >= this.#lastPosition, "records of a table must ascend");
    if (samePosition) {
      assert(compareRecords(record, this.#last) > 0, "records of a table must ascend strictly");
    } else {
      this.#mixes.push(filterMix(record.slot, record.hash));
    }
    const bytes = bodyBytes(record);
    const tieBytes = samePosition ? record.keyEnd - record.keyStart : 0;
    const leastBytes = Math.min(BLOCK_BYTES_MAX, BLOCK_KEYS_MIN * tieBytes);
    if (!this.#block.fits(bytes, position, Math.max(leastBytes, this.#options.blockBytes)))
      this.#closeBlock();
    if (this.#block.count === 0) this.#beginBlock(record);
    this.#block.add(record, bytes, position);
    if (record.subKeyStart === record.subKeyEnd) {
      const live = isLiveType(record.type) ? FINGERPRINT_LIVE : 0;
      const fingerprint = fingerprintOf(record.bytes, record.keyStart, record.keyEnd);
      this.#fingerprints.push(fingerprint | live);
      this.#fingerprintHashes.push(record.hash);
      this.#names?.add(record, position, this.#bodyBytes);
      if (record.type === RecordType.PAGED) this.#hasPages = true;
      if (mayBeUnswept(record.type, record.bytes, record.valueStart))
        this.#unsweptBlocks.add(this.#firstFingerprints.length - 1);
    } else this.#notePart(record, bytes);
    this.#bodyBytes += bytes;
    this.#statistics.add(record, position);
    this.#remember(record, position);
    this.#recordCount++;
  }

  #notePart(record: RecordView, bytes: number): void {
    const hash = partFilterHash(record.hash, record.bytes, record.subKeyStart, record.subKeyEnd);
    this.#partMixes.push(filterMix(record.slot, hash));
    const isNumbered = record.subKeyEnd - record.subKeyStart === CHUNK_SUB_KEY_BYTES;
    if (isNumbered && partNumberOf(record.bytes, record.subKeyStart) >= STRING_CHUNKS_MAX)
      this.#hasPages = true;
    this.#farParts.add(record, bytes);
  }

  /** Writes what is left, the metadata and the footer, and syncs the file. REQUIRES: at least one record. */
  finish(replaced?: ReplacedList): TableProperties {
    assert(!this.#finished, "a table is finished once");
    assert(this.#recordCount > 0, "a table holds a record");
    this.#finished = true;
    this.#closeBlock();
    const dataBytes = this.#dataEnd;
    this.#writeNames();
    this.#writeOutput();
    if (this.#hasPages) for (const mix of this.#partMixes.view()) this.#mixes.push(mix);
    const filter = buildFilter(
      this.#mixes.view(),
      this.#mixes.length,
      this.#options.filterBitsPerKey,
    );
    const farParts = this.#farParts.finish(dataBytes / this.#bodyBytes);
    const properties = {
      ...this.#statistics.finish(),
      blockCount: this.#firstFingerprints.length,
      dataBytes,
      ...this.#layoutProperties(),
      level: this.#options.level,
      createdMs: this.#options.createdMs,
      ...(replaced !== undefined && { replaced }),
      ...(this.#hasPages && { farParts, filtersParts: true }),
      ...(this.#unsweptBlocks.size > 0 && { unsweptBlocks: [...this.#unsweptBlocks] }),
    };
    const sections = [
      this.#fingerprintSection(),
      new Uint8Array(filter.buffer),
      this.#indexSection(),
      encodeProperties(properties),
    ];
    const fileBytes = this.#writeSections(sections);
    this.#file.sync();
    for (const section of sections) freeBuffer(section);
    this.#free();
    return { ...properties, fileBytes };
  }

  /** A plain table of the first format stays as older versions write it. */
  #layoutProperties(): Pick<
    TableProperties,
    "format" | "compression" | "savedBytes" | "wouldShrink"
  > {
    const { format = 1, compression } = this.#options;
    if (format < NAMES_FORMAT && compression === "none") return {};
    const { savedBytes, wouldShrink } = this.#packer;
    return { format, compression, savedBytes, wouldShrink };
  }

  /** Gives the table up. The caller closes and removes the file. */
  abandon(): void {
    this.#finished = true;
    this.#outputEnd = 0;
    this.#free();
  }

  /** Tables follow each other faster than the collector would find out. */
  #free(): void {
    freeBuffer(this.#output);
    this.#names?.free();
    for (const list of [this.#fingerprints, this.#fingerprintHashes, this.#mixes, this.#partMixes])
      list.free();
  }

  get #dataEnd(): number {
    return this.#fileEnd + this.#outputEnd;
  }

  #beginBlock(record: RecordView): void {
    const block = this.#firstPrefixes.length;
    const prefix = prefixOf(record.slot, record.hash);
    const tie = block > 0 && prefixOf(this.#last.slot, this.#last.hash) === prefix;
    if (tie) this.#ties.push(tieOf(block, record, this.#ties.at(-1)?.key));
    this.#firstPrefixes.push(prefix);
    this.#firstFingerprints.push(this.#fingerprints.length);
  }

  #closeBlock(): void {
    const target = this.#placeBlock(this.#block.storedBytes);
    this.#block.finish(target);
    this.#outputEnd += this.#packer.store(target, this.#blockOffsets.length - 1);
  }

  #writeNames(): void {
    const packer = new BlockPacker(this.#options);
    for (const { firstPrefix, bytes } of this.#names?.finish(this.#bodyBytes) ?? []) {
      this.#firstPrefixes.push(firstPrefix);
      const target = this.#placeBlock(bytes.length);
      target.set(bytes);
      this.#outputEnd += packer.store(target, this.#blockOffsets.length - 1);
    }
  }

  /** Returns the memory for the next block of the file. */
  #placeBlock(needed: number): Uint8Array {
    if (this.#outputEnd + needed > this.#output.length) {
      this.#writeOutput();
      if (needed > this.#output.length) this.#output = new Uint8Array(needed);
    }
    assert(this.#dataEnd + needed < TABLE_BYTES_MAX, "a table stays below 4 GiB");
    this.#blockOffsets.push(this.#dataEnd);
    return this.#output.subarray(this.#outputEnd, this.#outputEnd + needed);
  }

  #writeOutput(): void {
    if (this.#outputEnd === 0) return;
    this.#file.write(this.#output.subarray(0, this.#outputEnd), this.#fileEnd);
    this.#fileEnd += this.#outputEnd;
    this.#outputEnd = 0;
    if (this.#fileEnd - this.#syncedEnd < (this.#options.unsyncedBytesMax ?? UNSYNCED_BYTES_MAX))
      return;
    this.#file.sync();
    this.#syncedEnd = this.#fileEnd;
  }

  #remember(record: RecordView, position: number): void {
    const last = this.#last;
    copyView(record, last);
    const keyBytes = record.keyEnd - record.keyStart;
    const subKeyBytes = record.subKeyEnd - record.subKeyStart;
    if (keyBytes + subKeyBytes > this.#lastBytes.length) {
      this.#lastBytes = new Uint8Array((keyBytes + subKeyBytes) * 2);
    }
    copyFewBytes(record.bytes, record.keyStart, record.keyEnd, this.#lastBytes, 0);
    if (subKeyBytes !== 0) {
      copyBytes(record.bytes, record.subKeyStart, record.subKeyEnd, this.#lastBytes, keyBytes);
    }
    last.bytes = this.#lastBytes;
    last.keyStart = 0;
    last.keyEnd = keyBytes;
    last.subKeyStart = keyBytes;
    last.subKeyEnd = keyBytes + subKeyBytes;
    this.#lastPosition = position;
  }

  #fingerprintSection(): Uint8Array {
    const blocks = this.#firstFingerprints.length;
    const count = this.#fingerprints.length;
    const words = new Uint32Array(blocks + 1 + count);
    words.set(this.#firstFingerprints.view());
    words[blocks] = count;
    words.set(this.#fingerprints.view(), blocks + 1);
    const section = new Uint8Array(words.byteLength + count);
    section.set(new Uint8Array(words.buffer));
    for (let i = 0; i < count; i++) {
      section[words.byteLength + i] = this.#fingerprintHashes.at(i);
    }
    freeBuffer(words);
    return section;
  }

  #indexSection(): Uint8Array {
    const blocks = this.#firstPrefixes.length;
    let tieBytes = 0;
    for (const tie of this.#ties) tieBytes += TIE_HEADER_BYTES + tie.key.length + tie.subKey.length;
    const words = new Uint32Array(2 * blocks + 1);
    words.set(this.#firstPrefixes.view());
    words.set(this.#blockOffsets.view(), blocks);
    words[2 * blocks] = this.#ties.length;
    const section = new Uint8Array(words.byteLength + tieBytes);
    section.set(new Uint8Array(words.buffer));
    let at = words.byteLength;
    const view = new DataView(section.buffer);
    for (const { block, hash, key, subKey } of this.#ties) {
      view.setUint32(at, block, true);
      view.setUint32(at + 4, hash, true);
      view.setUint16(at + 8, key.length, true);
      view.setUint16(at + 10, subKey.length, true);
      section.set(key, at + TIE_HEADER_BYTES);
      section.set(subKey, at + TIE_HEADER_BYTES + key.length);
      at += TIE_HEADER_BYTES + key.length + subKey.length;
    }
    return section;
  }

  #writeSections(sections: readonly Uint8Array[]): number {
    let at = this.#fileEnd;
    const places = sections.map((section) => {
      const place = { offset: at, bytes: section.length };
      at += section.length;
      return place;
    });
    const fileBytes = at + FOOTER_BYTES;
    assert(fileBytes <= TABLE_BYTES_MAX, "a table stays below 4 GiB");
    const footer: Footer = {
      version: this.#names === undefined ? 1 : 2,
      blockCount: this.#firstFingerprints.length,
      nameBlockCount: this.#firstPrefixes.length - this.#firstFingerprints.length,
      fileBytes,
      filterProbes: probesFor(this.#options.filterBitsPerKey),
      fingerprints: places[0]!,
      filter: places[1]!,
      index: places[2]!,
      properties: places[3]!,
    };
    sections.forEach((section, i) => {
      if (section.length > 0) this.#file.write(section, places[i]!.offset);
    });
    this.#file.write(encodeFooter(footer, sections), at);
    return fileBytes;
  }
}

/** The ties of one key share its copy. */
function tieOf(block: number, record: RecordView, lastKey: Uint8Array | undefined): Tie {
  const { bytes, hash, keyStart, keyEnd } = record;
  const isSameKey =
    lastKey?.length === keyEnd - keyStart &&
    equalBytes(bytes, keyStart, lastKey, 0, lastKey.length);
  const key = isSameKey ? lastKey : copyOf(bytes.subarray(keyStart, keyEnd));
  return { block, hash, key, subKey: copyOf(bytes.subarray(record.subKeyStart, record.subKeyEnd)) };
}
