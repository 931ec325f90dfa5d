/** A set of document numbers below a limit, as a bitmap. Sets that are combined have the same limit. */
export class DocumentSet {
  /** Signed, so that the compiler keeps each word an integer (`bench search`). */
  readonly words: Int32Array;
  readonly limit: number;

  constructor(limit: number) {
    this.limit = limit;
    this.words = new Int32Array(Math.ceil(limit / 32));
  }

  has(document: number): boolean {
    return document < this.limit && (this.words[document >>> 5]! & (1 << document)) !== 0;
  }

  /** Ignores a number beyond the limit. */
  add(document: number): void {
    if (document < this.limit) this.words[document >>> 5]! |= 1 << document;
  }

  delete(document: number): void {
    if (document < this.limit) this.words[document >>> 5]! &= ~(1 << document);
  }

  fill(): void {
    this.words.fill(-1, 0, this.limit >>> 5);
    for (let document = this.limit & ~31; document < this.limit; document++) this.add(document);
  }

  clear(): void {
    this.words.fill(0);
  }

  copy(other: DocumentSet): void {
    this.words.set(other.words);
  }

  /** Keeps the members that one of the two sets has. */
  intersect(one: DocumentSet, other = one): void {
    const { words } = this;
    const first = one.words;
    const second = other.words;
    for (let at = 0; at < words.length; at++) words[at]! &= first[at]! | second[at]!;
  }

  subtract(other: DocumentSet): void {
    const { words } = this;
    const removed = other.words;
    for (let at = 0; at < words.length; at++) words[at]! &= ~removed[at]!;
  }

  count(): number {
    const { words } = this;
    let count = 0;
    for (let at = 0; at < words.length; at++) {
      const word = words[at]!;
      if (word === 0) continue;
      const pairs = (word - ((word >>> 1) & 0x5555_5555)) | 0;
      const nibbles = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333);
      count += Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
    }
    return count;
  }

  /** Returns the least member that is not below `from`, or −1. */
  next(from: number): number {
    const { words } = this;
    for (let at = from >>> 5, mask = -1 << from; at < words.length; at++, mask = -1) {
      const word = words[at]! & mask;
      if (word !== 0) return at * 32 + 31 - Math.clz32(word & -word);
    }
    return -1;
  }

  /** Ascending. */
  *[Symbol.iterator](): Generator<number> {
    for (let document = this.next(0); document >= 0; document = this.next(document + 1))
      yield document;
  }
}
