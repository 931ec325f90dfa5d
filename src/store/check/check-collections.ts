/**
 * The check of large hashes, lists, sets and sorted sets: their pages are there and well formed, the counts of root and nodes add
 * up, keys ascend, hashed and ordered pages hold the same elements, and each piece belongs to one long string or is free.
 * Each page that continues a hashed one is in the chain of its names. A leaf that shares a long member agrees with its string.
 * Members whose leaves hold the same start are not compared: their pieces are not kept.
 *
 * Parts come in any order, so each version has a tally until its root and all its parts have been seen. A tally keeps sums of the
 * hashed pages, and an outline of each ordered page and each piece.
 */

import { missingCase } from "../../base/assert.ts";
import { latin1Of, wordAt } from "../../base/bytes/bytes.ts";
import {
  BLOOM_TYPE,
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  DIGEST_TYPE,
  JSON_TYPE,
  SERIES_TYPE,
  TOP_K_TYPE,
  VECTOR_SET_TYPE,
} from "../../base/record/data-types.ts";
import { orderHash } from "../../base/record/order-hash.ts";
import { groupOffsetAt, MARKER_NUMBER } from "../../base/record/part-groups.ts";
import {
  CHUNK_SUB_KEY_BYTES,
  LOST_CHUNK_BYTES,
  RecordType,
  VERSION_BYTES,
} from "../../base/record/record.ts";
import { qualifiedKey, SYSTEM_DATABASE, spaceOfSlot } from "../../base/slots/database.ts";
import { hasSlot, type SlotRange } from "../../base/slots/slot-ranges.ts";
import { namedVersion } from "../../lsm/keys/chunk-filter.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import { dataTypeOf } from "../keyspace/value-types.ts";
import { decodeSlotMoves } from "../log/slot-moves.ts";
import { PART_BYTES } from "../types/bloom/bloom-record.ts";
import { TIME_BYTES } from "../types/collections/field-expiries.ts";
import { hashedPageOf, NAME_BYTES_MAX } from "../types/collections/hashed-pages.ts";
import {
  LINK_BYTES,
  referredLength,
  referredPiece,
  STRINGS_BASE,
  type StringsState,
  sweptFrom,
} from "../types/collections/long-strings.ts";
import { childAt, countAt, ENTRY_BYTES, ORDERED_BASE } from "../types/collections/ordered-pages.ts";
import {
  fieldExpiryAt,
  fieldValueAt,
  isCutAt,
  MARK_BYTES,
  nameHash,
  Page,
  PageContent,
  pageProblem,
  SCORE_BYTES,
  scoreAt,
} from "../types/collections/page.ts";
import {
  decodeRoot,
  hasSparseParts,
  LOST_CONTENT,
  partCount,
  type Root,
} from "../types/collections/root.ts";
import { keyScoreAt } from "../types/collections/sorted-set.ts";
import { DocumentTally } from "./check-json.ts";
import { SeriesTally } from "./check-series.ts";
import { IndexTally, StreamTally } from "./check-stream.ts";
import { VectorSetTally } from "./check-vector-set.ts";
import type { Findings } from "./findings.ts";

/** Keys of different pages are compared by so many bytes. */
const PREFIX_BYTES = 24;
const FREE_BYTES = 4;
const HASHED_CONTENTS: readonly number[] = [
  PageContent.SET,
  PageContent.SORTED_SET,
  PageContent.HASH,
];
const LOST_CHANGE = "lost a change that could not be applied";
const SHOWN_KEY_BYTES = 80;

interface Entry {
  readonly child: number;
  readonly count: number;
  readonly key: string;
}

interface Leaf {
  readonly count: number;
  readonly first: string;
  readonly last: string;
}

const bufferOf = (bytes: Uint8Array, start: number, end: number): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);

const prefixAt = (bytes: Uint8Array, start: number, end: number): string =>
  bufferOf(bytes, start, end).toString("latin1", 0, PREFIX_BYTES);

const double = new Float64Array(1);
const doubleWords = new Int32Array(double.buffer);

/** A hash of a member with its score. A long member counts by its length, since a hashed page only refers to it. */
function memberPrint(bytes: Uint8Array, start: number, length: number, score: number): number {
  double[0] = score;
  const end = length > NAME_BYTES_MAX ? start : start + length;
  return orderHash(bytes, start, end, doubleWords[0]! ^ length, doubleWords[1]!);
}

interface Piece {
  readonly next: number;
  readonly bytes: number;
  /** Where a sweep continues, if the piece is free. */
  readonly hint: number;
  /** A hash of its first PREFIX_BYTES. */
  readonly print: number;
}

interface Reference {
  readonly first: number;
  readonly last: number;
  readonly length: number;
}

const referenceAt = (bytes: Uint8Array, at: number): Reference => ({
  first: referredPiece(bytes, at),
  last: wordAt(bytes, at + 11),
  length: referredLength(bytes, at),
});

const printAt = (bytes: Uint8Array, start: number, end: number): number =>
  nameHash(bytes, start, Math.min(end, start + PREFIX_BYTES));

/** The chains of hashed pages (collections/hashed-pages.ts). */
class ChainTally {
  /** By the number of a chain's first page. */
  readonly #links = new Map<number, number>();
  /** The other pages, by their link. `home` is the first page for their names, if that is known. */
  readonly #pages = new Map<number, { readonly next: number; readonly home: number | undefined }>();

  add(number: number, next: number, home: number | undefined): void {
    if (number >= ORDERED_BASE) this.#pages.set(number - ORDERED_BASE, { next, home });
    else if (next !== 0) this.#links.set(number, next);
  }

  /** Returns what is wrong. It may be called once. */
  finish(): string | undefined {
    for (const [number, first] of this.#links)
      for (let link = first; link !== 0;) {
        const page = this.#pages.get(link);
        // A page that is named twice is missing the second time.
        this.#pages.delete(link);
        if (page === undefined) return `a page ${number} that continues in a missing one`;
        if ((page.home ?? number) !== number)
          return `a page ${number} that continues in a wrong one`;
        link = page.next;
      }
    return this.#pages.size === 0 ? undefined : "names in a page that no link leads to";
  }
}

/** The long strings of one collection (collections/long-strings.ts). */
class PieceTally {
  readonly #pieces = new Map<number, Piece>();
  readonly #strings: Reference[] = [];
  /** The strings that leaves share with hashed pages, and the print of what the leaf holds. */
  readonly #shared: (Reference & { readonly print: number })[] = [];

  addPiece(number: number, value: Uint8Array): void {
    const bytes = value.length - LINK_BYTES;
    if (bytes < 0) return;
    const print = printAt(value, LINK_BYTES, value.length);
    this.#pieces.set(number, {
      next: wordAt(value, 0),
      bytes,
      hint: sweptFrom(number, value),
      print,
    });
  }

  /** Takes the string that the page has just read, if it is a reference. */
  addString({ bytes, from, isReference }: Page): void {
    if (isReference) this.#strings.push(referenceAt(bytes, from));
  }

  /** Takes the cut key that a leaf has just read at `at`. */
  addShared({ bytes, from, to }: Page, at: number): void {
    const print = printAt(bytes, from + SCORE_BYTES, to);
    this.#shared.push({ ...referenceAt(bytes, at + MARK_BYTES), print });
  }

  #areSharedOwned(): boolean {
    if (this.#shared.length === 0) return true;
    const owned = new Map(this.#strings.map((each) => [each.first, each]));
    return this.#shared.every(({ first, last, length, print }) => {
      const string = owned.get(first);
      owned.delete(first);
      return (
        string?.last === last &&
        string.length === length &&
        this.#pieces.get(first)?.print === print
      );
    });
  }

  /** A piece that is named twice is missing the second time. */
  #take(number: number): Piece | undefined {
    const piece = this.#pieces.get(number);
    this.#pieces.delete(number);
    return piece;
  }

  /** Returns what is wrong. It may be called once. */
  finish({ free }: StringsState): string | undefined {
    if (!this.#areSharedOwned()) return "a long member that is another one by name than in order";
    for (const { first, last, length } of this.#strings) {
      let missing = length;
      for (let number = first, isLast = false; !isLast;) {
        const piece = this.#take(number);
        if (piece === undefined) return "a long element that lacks a piece";
        missing -= piece.bytes;
        isLast = number === last;
        number = piece.next;
      }
      if (missing !== 0) return "a long element whose pieces have another length";
    }
    const hints = new Set<number>();
    for (let number = free; number !== 0;) {
      const piece = this.#take(number);
      if (piece === undefined) return "a free piece that is missing or in use";
      if (piece.hint !== 0) hints.add(piece.hint);
      hints.delete(number);
      number = piece.next;
    }
    if (hints.size > 0) return "a piece that is to be emptied and is not free";
    return this.#pieces.size === 0 ? undefined : "pieces that are neither in use nor free";
  }
}

/** The tally of a type whose parts are not the pages of a collection. */
interface OwnTally {
  addRoot(value: Uint8Array): void;
  readonly problem: string | undefined;
}

/** The parts of a Bloom filter or a sketch (bloom/bloom-record.ts). */
class FilterTally implements OwnTally {
  #partCount = 0;
  #highest = -1;
  #hasWrongLength = false;

  addRoot(value: Uint8Array): void {
    this.#partCount = partCount(decodeRoot(value, 0));
  }

  addPart(number: number, length: number): void {
    this.#highest = Math.max(this.#highest, number);
    this.#hasWrongLength ||= length !== PART_BYTES;
  }

  get problem(): string | undefined {
    if (this.#highest >= this.#partCount) return "a part beyond its last layer";
    return this.#hasWrongLength ? "a part of a wrong length" : undefined;
  }
}

class Tally {
  root: Root | undefined = undefined;
  /** One character a byte. */
  key = "";
  parts = 0;
  /** The order hash of the root. */
  hash = -1;
  /** Far parts at the key's own position. Each counts unless its group has it, too (base/record/part-groups.ts). */
  readonly #ungrouped = new Map<number, RecordView>();
  /** Far parts whose groups come before the root. */
  readonly #early = new Set<number>();
  readonly #stream = new StreamTally();
  readonly #index = new IndexTally();
  readonly #filter = new FilterTally();
  readonly #document = new DocumentTally();
  readonly #series = new SeriesTally();
  readonly #vectorSet = new VectorSetTally();
  readonly #pieces = new PieceTally();
  readonly #chains = new ChainTally();
  #problem: string | undefined = undefined;
  #names = 0;
  #expiring = 0;
  #earliest = 0;
  /** Hashes of the elements, each added by its hashed page and by its leaf: they cancel out. The root says which one counts. */
  #memberPrints = 0;
  #fieldPrints = 0;
  #isAscending = true;
  readonly #ordered = new Map<number, Leaf | Entry[]>();

  /** A type with a tally of its own also needs a check of single records, in check-value.ts. */
  ownTallyOf({ content }: Root): OwnTally | undefined {
    if (content === PageContent.INDEX) return this.#index;
    const type = dataTypeOf(content);
    switch (type) {
      case "stream":
        return this.#stream;
      case JSON_TYPE:
        return this.#document;
      case SERIES_TYPE:
        return this.#series;
      case VECTOR_SET_TYPE:
        return this.#vectorSet;
      case BLOOM_TYPE:
      case COUNT_MIN_TYPE:
      case CUCKOO_TYPE:
      case DIGEST_TYPE:
      case TOP_K_TYPE:
        return this.#filter;
      case "hash":
      case "list":
      case "set":
      case "zset":
      // Only a damaged root has one of these.
      case "string":
      case undefined:
        return undefined;
      default:
        return missingCase(type);
    }
  }

  addFarPart(number: number, record: RecordView): void {
    if (record.hash !== this.hash) {
      if (this.root === undefined) this.#early.add(number);
      this.#ungrouped.delete(number);
      this.addPart(number, record);
    } else if (!this.#early.has(number)) {
      const bytes = Buffer.from(record.bytes.subarray(record.valueStart, record.valueEnd));
      this.#ungrouped.set(number, { ...record, bytes, valueStart: 0, valueEnd: bytes.length });
    }
  }

  addPart(number: number, { slot, bytes, valueStart, valueEnd }: RecordView): void {
    if (valueStart === valueEnd || this.root?.content === PageContent.PARTS) return;
    this.parts++;
    if (spaceOfSlot(slot) === SYSTEM_DATABASE) {
      this.#index.addPart(number, bytes.subarray(valueStart, valueEnd));
      return;
    }
    this.#vectorSet.addPart(number, bytes.subarray(valueStart, valueEnd));
    if (this.root?.content === PageContent.VECTOR_SET) return;
    this.#filter.addPart(number, valueEnd - valueStart);
    this.#document.addPart(number, bytes.subarray(valueStart, valueEnd));
    this.#series.addPart(number, bytes.subarray(valueStart, valueEnd));
    this.#stream.addPart(number, bytes.subarray(valueStart, valueEnd));
    if (number >= STRINGS_BASE)
      this.#pieces.addPiece(number - STRINGS_BASE, bytes.subarray(valueStart, valueEnd));
    if (number >= STRINGS_BASE) return;
    if (this.root !== undefined && this.ownTallyOf(this.root) !== undefined) return;
    if (number >= ORDERED_BASE && valueEnd - valueStart === FREE_BYTES) return;
    const isHashed = number < ORDERED_BASE || HASHED_CONTENTS.includes(bytes[valueStart]!);
    if (pageProblem(bytes, valueStart, valueEnd, isHashed) !== undefined) {
      this.#problem ??= `a malformed page ${number}`;
      return;
    }
    const page = new Page();
    page.open(bytes, valueStart);
    if (isHashed) this.#addHashed(number, page);
    else if (page.content === PageContent.NODE) this.#addNode(number - ORDERED_BASE, page);
    else this.#addLeaf(number - ORDERED_BASE, page);
  }

  #addHashed(number: number, page: Page): void {
    let home = number < ORDERED_BASE ? number : undefined;
    if (home === undefined && page.count === 0) this.#problem ??= `a malformed page ${number}`;
    for (let index = 0; index < page.count; index++) {
      this.#addName(page, index);
      const to = page.readString(page.bodyAt(index));
      if (this.root === undefined || page.isReference) continue;
      const { seedLow, seedHigh, pageCount } = this.root.hashed;
      const hash = orderHash(page.bytes, page.from, to, seedLow, seedHigh);
      home ??= hashedPageOf(hash, pageCount);
      if (hashedPageOf(hash, pageCount) !== home || !page.mayHaveHash(index, hash))
        this.#problem ??= `a name in page ${number} that no lookup finds`;
    }
    this.#chains.add(number, page.next, home);
  }

  #addName(page: Page, index: number): void {
    const to = page.readString(page.bodyAt(index));
    const { bytes, from, content, isReference } = page;
    this.#names++;
    this.#pieces.addString(page);
    if (content === PageContent.HASH) {
      page.readString(fieldValueAt(bytes, to));
      this.#pieces.addString(page);
    }
    if (content === PageContent.SORTED_SET) {
      const length = isReference ? referredLength(bytes, from) : to - from;
      this.#memberPrints ^= memberPrint(bytes, from, length, scoreAt(bytes, to));
    }
    const expiry = content === PageContent.HASH ? fieldExpiryAt(bytes, to) : 0;
    if (expiry === 0) return;
    if (this.#expiring++ === 0 || expiry < this.#earliest) this.#earliest = expiry;
    const key = Buffer.concat([Buffer.alloc(TIME_BYTES), bytes.subarray(page.bodyAt(index), to)]);
    key.writeUIntBE(expiry, 0, TIME_BYTES);
    this.#fieldPrints ^= nameHash(key, 0, key.length);
  }

  #addNode(number: number, node: Page): void {
    const entries = Array.from({ length: node.count }, (_, entry): Entry => {
      const to = node.readString(node.bodyAt(entry));
      const key = prefixAt(node.bytes, Math.min(to, node.from + ENTRY_BYTES), to);
      return { child: childAt(node, entry), count: countAt(node, entry), key };
    });
    this.#ordered.set(number, entries);
  }

  #addLeaf(number: number, page: Page): void {
    const keys = Array.from({ length: page.count }, (_, index) => {
      const at = page.bodyAt(index);
      page.readString(at);
      this.#pieces.addString(page);
      const key = bufferOf(page.bytes, page.from, page.to);
      const isCut = isCutAt(page.bytes, at);
      if (isCut) this.#pieces.addShared(page, at);
      const length = isCut ? referredLength(page.bytes, at + MARK_BYTES) : key.length - SCORE_BYTES;
      return { key, isCut, length };
    });
    for (const [index, { key, isCut, length }] of keys.entries()) {
      const before = keys[index - 1];
      // A cut key may come after any key that begins with it.
      const compared = isCut ? before?.key.subarray(0, key.length) : before?.key;
      if (compared !== undefined && key.compare(compared) < (isCut ? 0 : 1))
        this.#isAscending = false;
      this.#fieldPrints ^= nameHash(key, 0, key.length);
      if (key.length >= SCORE_BYTES)
        this.#memberPrints ^= memberPrint(key, SCORE_BYTES, length, keyScoreAt(key, 0));
    }
    const prefix = (index: number) => keys.at(index)!.key.toString("latin1", 0, PREFIX_BYTES);
    this.#ordered.set(number, { count: page.count, first: prefix(0), last: prefix(-1) });
  }

  /** Returns the number of elements below a page, whose keys lie between `low` and `high`. NaN: a page or a count is wrong. */
  #walk(number: number, low = "", high = "\uffff"): number {
    if (number === 0) return 0;
    const outline = this.#ordered.get(number);
    // A page that is named twice is missing the second time.
    this.#ordered.delete(number);
    if (outline === undefined) return Number.NaN;
    if (!Array.isArray(outline)) {
      if (outline.first < low || outline.last > high) this.#isAscending = false;
      return outline.count;
    }
    return outline.reduce((sum, { child, count, key }, entry) => {
      const below = this.#walk(child, entry === 0 ? low : key, outline[entry + 1]?.key ?? high);
      return below === count ? sum + count : Number.NaN;
    }, 0);
  }

  /** Returns what is wrong with the collection. It may be called once. */
  finish(root: Root): string | undefined {
    const { content, count, first, last } = root;
    if (Number(content) === LOST_CONTENT) return LOST_CHANGE;
    if (content === PageContent.PARTS) return undefined;
    for (const [number, record] of this.#ungrouped) this.addPart(number, record);
    // The numbers of its side parts have gaps.
    if (content === PageContent.VECTOR_SET) return this.#vectorSet.problem;
    // A filter has no records for parts that are all zeros.
    const expected = hasSparseParts(content) ? count : partCount(root);
    if (this.parts !== expected) return `${this.parts} pages instead of ${expected}`;
    const own = this.ownTallyOf(root);
    if (own !== undefined) return own.problem;
    this.#problem ??= this.#pieces.finish(root.strings) ?? this.#chains.finish();
    if (this.#problem !== undefined) return this.#problem;
    const isSorted = content === PageContent.SORTED_SET;
    const isList = content === PageContent.LIST;
    const inTree = isSorted || isList ? count - first.count - last.count : this.#expiring;
    const trees = [first, last, { number: root.ordered.top, count: inTree }];
    if (trees.some((tree) => this.#walk(tree.number) !== tree.count))
      return "counts that do not add up";
    if (isList) return undefined;
    if (this.#names !== count) return `${this.#names} elements instead of ${count}`;
    if (!this.#isAscending) return "elements out of order";
    if ((isSorted ? this.#memberPrints : this.#fieldPrints) !== 0)
      return "other elements by name than in order";
    return this.#earliest === root.earliestExpiry ? undefined : "a wrong earliest expiry";
  }
}

export class CollectionsCheck {
  /** The keys with a problem, qualified by their key spaces. */
  readonly brokenKeys: string[] = [];
  readonly #findings: Findings;
  readonly #directory: string;
  /** By version. */
  readonly #tallies = new Map<number, Tally>();
  readonly #problems: { readonly slot: number; readonly message: string }[] = [];
  /** Slots that are on their way to this node: their collections are not whole yet. */
  #importing: readonly SlotRange[] = [];
  #slot = 0;
  /** The version of the last long string. Its chunks follow it. */
  #stringVersion = -1;

  constructor(findings: Findings, directory: string) {
    this.#findings = findings;
    this.#directory = directory;
  }

  /** Takes the newest record of each key and part. */
  add(record: RecordView): void {
    const { type, bytes, valueStart, valueEnd } = record;
    if (record.slot !== this.#slot) this.#endSlot();
    this.#slot = record.slot;
    if (type === RecordType.PAGED) this.#addRoot(record);
    else if (type === RecordType.CHUNKED) this.#stringVersion = namedVersion(record);
    else if (type === RecordType.CHUNK) this.#addPart(record);
    else if (type === RecordType.SLOT_MOVES) {
      const moves = this.#findings.attempt(() =>
        decodeSlotMoves(bytes.subarray(valueStart, valueEnd), this.#directory),
      );
      this.#importing = (moves ?? []).flatMap((move) =>
        move.kind === "importing" ? move.slots : [],
      );
    }
  }

  #tallyOf(version: number): Tally {
    const tally = this.#tallies.get(version) ?? new Tally();
    this.#tallies.set(version, tally);
    return tally;
  }

  #addRoot({ bytes, keyStart, keyEnd, valueStart, valueEnd, hash }: RecordView): void {
    const root = decodeRoot(bytes, valueStart);
    const tally = this.#tallyOf(root.version);
    tally.root = root;
    tally.hash = hash;
    tally.ownTallyOf(root)?.addRoot(bytes.subarray(valueStart, valueEnd));
    tally.key = bufferOf(bytes, keyStart, keyEnd).toString("latin1");
    if (tally.parts === partCount(root)) this.#finish(tally, root);
  }

  #addPart(record: RecordView): void {
    const subKey = bufferOf(record.bytes, record.subKeyStart, record.subKeyEnd);
    if (subKey.length !== CHUNK_SUB_KEY_BYTES) return;
    const number = subKey.readUInt32BE(VERSION_BYTES);
    if (number === MARKER_NUMBER) return;
    const version = subKey.readUIntBE(0, VERSION_BYTES);
    if (record.valueEnd - record.valueStart === LOST_CHUNK_BYTES) {
      const key = latin1Of(record.bytes, record.keyStart, record.keyEnd);
      // A collection then lacks this part. The chunk of a deleted or replaced key is harmless.
      if (version === this.#stringVersion) this.#report("string", key, LOST_CHANGE);
      return;
    }
    const tally = this.#tallyOf(version);
    if (groupOffsetAt(subKey, 0, subKey.length) === 0) tally.addPart(number, record);
    else tally.addFarPart(number, record);
    const { root } = tally;
    if (root !== undefined && tally.parts === partCount(root)) this.#finish(tally, root);
  }

  #finish(tally: Tally, root: Root): void {
    this.#tallies.delete(root.version);
    const problem = tally.finish(root);
    if (problem !== undefined) this.#report("collection", tally.key, problem);
  }

  #report(kind: string, key: string, problem: string): void {
    const shown = Buffer.from(key, "latin1").toString("utf8", 0, SHOWN_KEY_BYTES);
    this.brokenKeys.push(qualifiedKey(spaceOfSlot(this.#slot), key));
    this.#problems.push({
      slot: this.#slot,
      message: `the ${kind} ${JSON.stringify(shown)} has ${problem}`,
    });
  }

  /** All parts of a key lie in its slot. Those without a root are chunks of a string, or hidden. */
  #endSlot(): void {
    for (const tally of this.#tallies.values())
      if (tally.root !== undefined) this.#finish(tally, tally.root);
    this.#tallies.clear();
  }

  /** Adds the findings, unless other damage has taken records: that is reported already. */
  end(): void {
    this.#endSlot();
    if (!this.#findings.isContentWhole) return;
    for (const { slot, message } of this.#problems)
      if (!hasSlot(this.#importing, slot)) this.#findings.addDamage(message, this.#directory);
  }
}
