/** The keys of one run of `bench`. Their prefix is new, so no other key has it, and a bit for each tells whether it was written. */

const PREFIX = "dkv-bench:";

/** Counters and strings have different names, since INCR refuses the strings' values. */
export type BenchKeyKind = "key" | "counter";

export class BenchKeys {
  readonly prefix: string;
  readonly #count: number;
  readonly #random: () => number;
  readonly #written = new Map<BenchKeyKind, Uint8Array>();

  constructor(count: number, random: () => number) {
    this.prefix = `${PREFIX}${Math.floor(random() * 2 ** 40).toString(36)}:`;
    this.#count = count;
    this.#random = random;
  }

  /** Returns the name of a random key. */
  draw(kind: BenchKeyKind, isWritten: boolean): string {
    const number = Math.floor(this.#random() * this.#count);
    if (isWritten) this.#bitsOf(kind)[number >>> 3]! |= 1 << (number & 7);
    return this.#name(kind, number);
  }

  *written(): Generator<string> {
    for (const [kind, bits] of this.#written)
      for (let at = 0; at < bits.length; at++)
        for (let bit = 0; bits[at]! >> bit !== 0; bit++)
          if ((bits[at]! >> bit) & 1) yield this.#name(kind, 8 * at + bit);
  }

  #name(kind: BenchKeyKind, number: number): string {
    return `${this.prefix}${kind}:${number}`;
  }

  #bitsOf(kind: BenchKeyKind): Uint8Array {
    if (!this.#written.has(kind))
      this.#written.set(kind, new Uint8Array(Math.ceil(this.#count / 8)));
    return this.#written.get(kind)!;
  }
}
