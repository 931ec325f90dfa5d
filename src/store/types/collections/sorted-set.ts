/**
 * A sorted set: members with a score, in the order of the scores, and of the members' bytes where scores are equal. A large one
 * has hashed pages from member to score, and ordered ones of keys that compare as its order does: the score as 8 bytes, then the
 * member.
 *
 * The hashed page owns the string of a long member. The leaf shares it: it has the same reference, the score, and the first HELD_BYTES
 * of the member. Leaves of format 2 have whole members, and both forms mix in one set. So the hashed page is written first, and a
 * removal compares no keys.
 *
 * Hot: allocates nothing unless a member is long.
 */
import { compareBytes, copyFewBytes } from "../../../base/bytes/bytes.ts";
import type { CollectionParts } from "./collection.ts";
import { NAME_BYTES_MAX } from "./hashed-pages.ts";
import { referredPiece } from "./long-strings.ts";
import { NamedCollection } from "./named-collection.ts";
import { OrderedPages } from "./ordered-pages.ts";
import {
  EncodingFlag,
  isCutAt,
  MARK_BYTES,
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

/** The longest member that a leaf holds whole: a page has to hold three. */
export const WHOLE_BYTES_MAX = 8192;
/** A leaf holds so much of a member whose string it shares. Tuning, not format. */
export const HELD_BYTES = 128;
const SIGN = 1 << 31;

/** The key that is being looked for, or a start of it that is longer than any key in a page. */
const key = Buffer.alloc(SCORE_BYTES + WHOLE_BYTES_MAX + 1);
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
  readonly #ordered = new OrderedPages(this.pages, true, (bytes, at) =>
    this.#orderOfReferred(bytes, at),
  );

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
    const referenceAt = this.#showHeld(rank);
    if (referenceAt < 0) return;
    this.bytes = this.strings.read(this.bytes, referenceAt);
    this.from = 0;
    this.to = this.bytes.length;
  }

  /** Shows as much of a member as its page holds. Returns the offset of its reference in `bytes`; −1 if it is shown whole. */
  #showHeld(rank: number): number {
    if (this.root === undefined) {
      this.showIn(this.page, rank);
      return -1;
    }
    const { page, index } = this.#ordered.at(rank);
    const at = page.bodyAt(index);
    page.readString(at);
    this.bytes = page.bytes;
    this.from = page.from + SCORE_BYTES;
    this.to = page.to;
    this.score = keyScoreAt(page.bytes, page.from);
    return isCutAt(page.bytes, at) ? at + MARK_BYTES : -1;
  }

  /** Returns the score of a rank. Reads no long member, and shows none. */
  scoreOf(rank: number): number {
    this.#showHeld(rank);
    return this.score;
  }

  /** Calls `visit` for the ranks from `first` on, until it returns false. It must not use the store. */
  visitScores(first: number, visit: (score: number, rank: number) => boolean): void {
    const isSmall = this.root === undefined;
    for (let rank = first; rank < this.count;) {
      const { page, index } = this.locate(rank);
      for (let at = index | 0; at < page.count; at++) {
        const end = page.readString(page.bodyAt(at));
        if (!visit(isSmall ? scoreAt(page.bytes, end) : keyScoreAt(page.bytes, page.from), rank++))
          return;
      }
    }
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
    const end = Math.min(this.nameEnd, this.nameStart + WHOLE_BYTES_MAX + 1);
    copyFewBytes(this.name, this.nameStart, end, key, SCORE_BYTES);
    return SCORE_BYTES + end - this.nameStart;
  }

  /** Returns the order of the member that a leaf refers to at bytes[at], and the selected one. */
  #orderOfReferred(bytes: Uint8Array, at: number): number {
    const own = this.nameEnd - this.nameStart > NAME_BYTES_MAX ? this.hashed.reference : undefined;
    if (own !== undefined && referredPiece(own, 0) === referredPiece(bytes, at)) return 0;
    return this.strings.compare(bytes, at, this.name, this.nameStart, this.nameEnd);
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
    page.setScore(page.readString(page.bodyAt(index)), score);
    if (place !== index) page.move(index, place);
    this.index = place;
  }

  #putLarge(score: number): void {
    const { hashed } = this;
    if (this.index >= 0) this.#ordered.removeKey(key, 0, this.#writeKey(this.score));
    const at = hashed.put(SCORE_BYTES);
    writeScore(hashed.changed.bytes, at, score);
    hashed.settle();
    const length = this.#writeKey(score);
    const reference = length > SCORE_BYTES + NAME_BYTES_MAX ? hashed.reference : undefined;
    if (reference === undefined) this.#ordered.add(key, 0, length);
    else this.#ordered.addCut(key, length, SCORE_BYTES + HELD_BYTES, reference);
    this.root!.count = hashed.count;
  }

  /** How many other members of a small set come before the selected one with this score. */
  #placeOf(score: number): number {
    const own = this.index;
    let low = 0;
    for (let high = this.count - (own < 0 ? 0 : 1); low < high;) {
      const middle = (low + high) >>> 1;
      this.showIn(this.page, own >= 0 && middle >= own ? middle + 1 : middle);
      const isBefore =
        this.score < score ||
        (this.score === score && this.#compare(this.name, this.nameStart, this.nameEnd) < 0);
      if (isBefore) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns the number of members with a lower score, and with this one if `isIncluded`. */
  countBelow(score: number, isIncluded: boolean): number {
    if (score === (isIncluded ? Infinity : -Infinity)) return isIncluded ? this.count : 0;
    if (this.root === undefined)
      return this.#countWhile(
        (rank) => this.scoreOf(rank) < score || (isIncluded && this.score === score),
      );
    writeKeyScore(score);
    // Add 1 to the bytes: that gives the next score.
    for (let at = SCORE_BYTES - 1; isIncluded && at >= 0; at--) if (++key[at]! <= 0xff) break;
    return this.#ordered.rankOf(key, 0, SCORE_BYTES);
  }

  /** Returns the number of members before `member`, and that one if `isIncluded`. It ignores scores, as ZRANGEBYLEX does. */
  countBefore(member: Uint8Array, isIncluded: boolean): number {
    return this.#countWhile((rank) => {
      const referenceAt = this.#showHeld(rank);
      const end = referenceAt < 0 ? member.length : Math.min(member.length, this.to - this.from);
      let order = this.#compare(member, 0, end);
      if (order === 0 && referenceAt >= 0)
        order = this.strings.compare(this.bytes, referenceAt, member, 0, member.length);
      return order < 0 || (order === 0 && isIncluded);
    });
  }

  /** Order of the shown member and bytes[start, end). */
  #compare(bytes: Uint8Array, start: number, end: number): number {
    const mine = this.to - this.from;
    const common = Math.min(mine, end - start);
    const order = compareBytes(this.bytes, this.from, bytes, start, common);
    return order !== 0 ? order : mine - (end - start);
  }

  /** Returns how many ranks `isBefore` is true for, which are the lowest ones. */
  #countWhile(isBefore: (rank: number) => boolean): number {
    let low = 0;
    for (let high = this.count; low < high;) {
      const middle = (low + high) >>> 1;
      if (isBefore(middle)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Removes the members of ranks [rank, rank + count). It may save() in between. */
  remove(rank: number, count: number): void {
    for (let left = count; left > 0;) {
      this.saveIfMany();
      left -= this.#removeFromPage(rank, left);
    }
  }

  /** Returns the number of members that it has removed. */
  #removeFromPage(rank: number, count: number): number {
    if (this.root === undefined) {
      this.edit();
      this.page.remove(rank, count);
      return count;
    }
    const { page, index } = this.#ordered.changeAt(rank);
    const taken = Math.min(count, page.count - index);
    for (let i = 0; i < taken; i++) this.#removeName(page, page.bodyAt(index + i));
    this.#ordered.removeHere(taken);
    this.root.count = this.hashed.count;
    return taken;
  }

  /** Removes the member of the key at offset `at` of a leaf from its hashed page. */
  #removeName(leaf: Page, at: number): void {
    const end = leaf.readString(at);
    if (isCutAt(leaf.bytes, at)) {
      const member = this.strings.read(leaf.bytes, at + MARK_BYTES);
      this.hashed.select(member, 0, member.length);
    } else this.hashed.select(leaf.bytes, leaf.from + SCORE_BYTES, end);
    this.hashed.remove();
  }
}
