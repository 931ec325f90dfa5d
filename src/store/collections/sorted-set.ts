/**
 * A sorted set: members with a score, in the order of the scores, and of the members' bytes where scores are equal. A large one
 * has hashed pages from member to score, and ordered ones of keys that compare as its order does: the score as 8 bytes, then the
 * member.
 *
 * Hot: allocates nothing unless a member is long.
 */
import { compareBytes, copyFewBytes } from "../../base/bytes.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { CollectionParts } from "./collection.ts";
import { NamedCollection } from "./named-collection.ts";
import { OrderedPages } from "./ordered-pages.ts";
import {
  EncodingFlag,
  nameHash,
  type Page,
  PageContent,
  type PagePlace,
  SCORE_BYTES,
  scoreAt,
  stringBytes,
  writeScore,
  writeString,
} from "./page.ts";
import type { Root } from "./root.ts";

/** Members lie in the ordered pages as they are, and a page has to hold three. */
export const MEMBER_BYTES_MAX = 8192;
export const LONG_MEMBER = new CommandError(
  `ERR a member of a sorted set has at most ${MEMBER_BYTES_MAX} bytes: store it in a hash, and its field here`,
);
const SIGN = 1 << 31;

/** The key that is being looked for. */
const key = Buffer.alloc(SCORE_BYTES + MEMBER_BYTES_MAX);
const keyView = new DataView(key.buffer, key.byteOffset);
const scoreView = new DataView(new ArrayBuffer(SCORE_BYTES));

/** Begins `key` with bytes that compare as the score does: its sign is flipped, or all its bits if it is negative. */
const writeKeyScore = (score: number): void => {
  keyView.setFloat64(0, score === 0 ? 0 : score);
  const high = keyView.getInt32(0);
  keyView.setInt32(0, high ^ ((high >> 31) | SIGN));
  keyView.setInt32(4, keyView.getInt32(4) ^ (high >> 31));
};

const bigEndianAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;

/** The score of the key at bytes[at]. */
export const keyScoreAt = (bytes: Uint8Array, at: number): number => {
  const high = bigEndianAt(bytes, at);
  const flipped = ~(high >> 31);
  scoreView.setInt32(0, high ^ (flipped | SIGN));
  scoreView.setInt32(4, bigEndianAt(bytes, at + 4) ^ flipped);
  return scoreView.getFloat64(0);
};

export class SortedSet extends NamedCollection {
  /** The score of the shown member. */
  score = 0;
  readonly #ordered = new OrderedPages(this.pages, true);

  constructor(parts: CollectionParts) {
    super(parts, PageContent.SORTED_SET);
  }

  protected openLarge(root: Root): void {
    this.hashed.open(root.hashed, root.count);
    this.#ordered.open(root.ordered, root.count);
  }

  protected fillLarge(page: Page): void {
    this.hashed.begin();
    for (let index = 0; index < page.count; index++) {
      const behind = page.readString(page.bodyAt(index));
      this.find(page.bytes, page.from, page.to);
      this.#putLarge(scoreAt(page.bytes, behind));
    }
  }

  protected elements(): { body: Buffer; hash: number }[] {
    return Array.from({ length: this.count }, (_, rank) => {
      this.show(rank);
      const body = Buffer.alloc(stringBytes(this.to - this.from) + SCORE_BYTES);
      writeScore(body, writeString(body, 0, this.bytes, this.from, this.to), this.score);
      return { body, hash: nameHash(this.bytes, this.from, this.to) };
    });
  }

  /** Shows the member of this rank. */
  override show(rank: number): void {
    if (this.root === undefined) {
      this.showIn(this.page, rank);
      return;
    }
    const { page, index } = this.#ordered.at(rank);
    page.readString(page.bodyAt(index));
    this.bytes = page.bytes;
    this.from = page.from + SCORE_BYTES;
    this.to = page.to;
    this.score = keyScoreAt(page.bytes, page.from);
  }

  override locate(rank: number): PagePlace {
    return this.root === undefined ? this.placeAt(this.page, rank) : this.#ordered.at(rank);
  }

  override get prefixBytes(): number {
    return this.root === undefined ? 0 : SCORE_BYTES;
  }

  /** Shows any member. */
  override pick(random: () => number): void {
    this.show(Math.floor(random() * this.count));
  }

  protected showIn(page: Page, index: number): void {
    this.score = scoreAt(page.bytes, this.showString(page, page.bodyAt(index)));
  }

  /** Makes bytes[start, end) the member that put() and `rank` mean. Whether there is one, which is shown then. Borrows it. */
  select(bytes: Uint8Array, start: number, end: number): boolean {
    const page = this.find(bytes, start, end);
    if (this.index < 0) return false;
    this.bytes = bytes;
    this.from = start;
    this.to = end;
    this.score = scoreAt(page.bytes, page.to);
    return true;
  }

  /** Makes `key` that of the selected member with this score, and returns its length. */
  #writeKey(score: number): number {
    writeKeyScore(score);
    copyFewBytes(this.name, this.nameStart, this.nameEnd, key, SCORE_BYTES);
    return SCORE_BYTES + this.nameEnd - this.nameStart;
  }

  /** Rank of the selected member. REQUIRES: select() was true. */
  get rank(): number {
    if (this.root === undefined) return this.index;
    return this.#ordered.rankOf(key, 0, this.#writeKey(this.score));
  }

  /** Gives the selected member a score, which is no NaN, and its place. −0 becomes 0. */
  put(given: number): void {
    const score = given === 0 ? 0 : given;
    const nameBytes = this.nameEnd - this.nameStart;
    if (nameBytes > MEMBER_BYTES_MAX) throw LONG_MEMBER;
    const isNew = this.index < 0;
    if (isNew) this.makeRoom(stringBytes(nameBytes) + SCORE_BYTES);
    if (this.root === undefined) this.#putSmall(score);
    else this.#putLarge(score);
    this.score = score;
    const { sortedSetEntries, sortedSetBytes } = this.store.limits;
    if (isNew && (this.count > sortedSetEntries || nameBytes > sortedSetBytes))
      this.addEncoding(EncodingFlag.LARGE);
  }

  #putSmall(score: number): void {
    this.edit();
    const { page, index } = this;
    const place = this.#placeOf(score);
    if (index < 0) {
      writeScore(page.bytes, this.insertName(place, SCORE_BYTES), score);
      return;
    }
    writeScore(page.bytes, page.readString(page.bodyAt(index)), score);
    if (place !== index) page.move(index, place);
    this.index = place;
  }

  #putLarge(score: number): void {
    const { hashed } = this;
    if (this.index >= 0) this.#ordered.removeKey(key, 0, this.#writeKey(this.score));
    this.#ordered.add(key, 0, this.#writeKey(score));
    const at = hashed.put(SCORE_BYTES);
    writeScore(hashed.changed.bytes, at, score);
    hashed.settle();
    this.root!.count = hashed.count;
  }

  /** How many other members of a small set come before the selected one with this score. */
  #placeOf(score: number): number {
    const own = this.index;
    let low = 0;
    for (let high = this.count - (own < 0 ? 0 : 1); low < high; ) {
      const middle = (low + high) >>> 1;
      this.showIn(this.page, own >= 0 && middle >= own ? middle + 1 : middle);
      const isBefore =
        this.score < score ||
        (this.score === score && this.compare(this.name, this.nameStart, this.nameEnd) < 0);
      if (isBefore) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns the number of members with a lower score, and with this one if `isIncluded`. */
  countBelow(score: number, isIncluded: boolean): number {
    if (score === (isIncluded ? Infinity : -Infinity)) return isIncluded ? this.count : 0;
    if (this.root === undefined)
      return this.countWhile(() => this.score < score || (isIncluded && this.score === score));
    writeKeyScore(score);
    // Add 1 to the bytes: that gives the next score.
    for (let at = SCORE_BYTES - 1; isIncluded && at >= 0; at--) if (++key[at]! <= 0xff) break;
    return this.#ordered.rankOf(key, 0, SCORE_BYTES);
  }

  /** Order of the shown member and bytes[start, end). */
  compare(bytes: Uint8Array, start: number, end: number): number {
    const mine = this.to - this.from;
    const common = Math.min(mine, end - start);
    const order = compareBytes(this.bytes, this.from, bytes, start, common);
    return order !== 0 ? order : mine - (end - start);
  }

  /** How many members `isBefore` is true for, which looks at the shown one: those of the lowest ranks. */
  countWhile(isBefore: () => boolean): number {
    let low = 0;
    for (let high = this.count; low < high; ) {
      const middle = (low + high) >>> 1;
      this.show(middle);
      if (isBefore()) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Removes the members of ranks [rank, rank + count). */
  remove(rank: number, count: number): void {
    if (count === 0) return;
    if (this.root === undefined) {
      this.edit();
      this.page.remove(rank, count);
      return;
    }
    for (let i = 0; i < count; i++) {
      this.show(rank);
      copyFewBytes(this.bytes, this.from, this.to, key, 0);
      const length = this.to - this.from;
      this.#ordered.remove(rank);
      this.hashed.select(key, 0, length);
      this.hashed.remove();
    }
    this.root.count = this.hashed.count;
  }
}
