/** A map that finds the entries whose keys begin, or end, a text. A search takes one lookup for each length that keys have. */

export class AffixMap<T> {
  readonly #side: "prefix" | "suffix";
  readonly #byLength = new Map<number, Map<string, T>>();
  #size = 0;

  constructor(side: "prefix" | "suffix") {
    this.#side = side;
  }

  get size(): number {
    return this.#size;
  }

  get(affix: string): T | undefined {
    return this.#byLength.get(affix.length)?.get(affix);
  }

  /** Returns the value of `affix`. Adds the result of `make` if there is none. */
  obtain(affix: string, make: () => T): T {
    const known = this.get(affix);
    if (known !== undefined) return known;
    const value = make();
    this.set(affix, value);
    return value;
  }

  set(affix: string, value: T): void {
    const entries = this.#byLength.get(affix.length) ?? new Map<string, T>();
    if (!entries.has(affix)) this.#size++;
    this.#byLength.set(affix.length, entries.set(affix, value));
  }

  delete(affix: string): void {
    const entries = this.#byLength.get(affix.length);
    if (entries?.delete(affix) !== true) return;
    if (entries.size === 0) this.#byLength.delete(affix.length);
    this.#size--;
  }

  *keys(): Iterable<string> {
    for (const entries of this.#byLength.values()) yield* entries.keys();
  }

  /** Returns the values of all affixes of `text`. */
  matching(text: string): T[] {
    const values: T[] = [];
    for (const [length, entries] of this.#byLength) {
      if (length > text.length) continue;
      const start = this.#side === "prefix" ? 0 : text.length - length;
      const value = entries.get(text.slice(start, start + length));
      if (value !== undefined) values.push(value);
    }
    return values;
  }
}
