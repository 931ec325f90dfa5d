/**
 * Finds the words of encoded commands that are known to be whole and well formed, and looks up their names.
 *
 * Hot: once for each command of a stream. Nothing is allocated.
 */

const CR = 0x0d;
const ZERO = 0x30;
const LOWER_CASE = 0x20;

/** The words of one command: word i is bytes[starts[i], ends[i]). */
export class EncodedCommand {
  bytes: Buffer = Buffer.alloc(0);
  count = 0;
  readonly starts: number[] = [];
  readonly ends: number[] = [];

  /** Reads the command that begins at `start`, but no more than `wordsMax` of its words. `count` counts all. */
  read(bytes: Buffer, start: number, wordsMax = 0x7fff_ffff): this {
    this.bytes = bytes;
    let at = start + 1;
    let count = 0;
    for (; bytes[at] !== CR; at++) count = count * 10 + bytes[at]! - ZERO;
    this.count = count;
    for (let word = 0; word < count && word < wordsMax; word++) {
      let length = 0;
      for (at += 3; bytes[at] !== CR; at++) length = length * 10 + bytes[at]! - ZERO;
      this.starts[word] = at + 2;
      at += 2 + length;
      this.ends[word] = at;
    }
    return this;
  }

  /** Returns a view. */
  word(index: number): Buffer {
    return this.bytes.subarray(this.starts[index]!, this.ends[index]!);
  }

  all(): Buffer[] {
    return Array.from({ length: this.count }, (_, index) => this.word(index));
  }

  /** Returns the word in lower case; empty beyond the last word. */
  lower(index: number): string {
    return index < this.count ? this.word(index).toString("latin1").toLowerCase() : "";
  }

  /** REQUIRES: `name` is in lower case. */
  is(index: number, name: string): boolean {
    if (index >= this.count) return false;
    const start = this.starts[index]!;
    if (this.ends[index]! - start !== name.length) return false;
    for (let at = 0; at < name.length; at++)
      if ((this.bytes[start + at]! | LOWER_CASE) !== (name.charCodeAt(at) | LOWER_CASE))
        return false;
    return true;
  }
}

const NAME_BYTES_MAX = 64;

const hashOf = (bytes: Uint8Array, start: number, end: number): number => {
  let hash = 0;
  for (let at = start; at < end; at++) hash = (hash * 31 + (bytes[at]! | LOWER_CASE)) & 0xf_ffff;
  return hash;
};

/** Values by the name of a command, in any case. */
export class NameTable<Value> {
  readonly #buckets = new Map<number, { readonly name: string; readonly value: Value }[]>();

  /** REQUIRES: the names are in lower case. */
  constructor(entries: Iterable<readonly [string, Value]>) {
    for (const [name, value] of entries) {
      const hash = hashOf(Buffer.from(name, "latin1"), 0, name.length);
      this.#buckets.set(hash, [...(this.#buckets.get(hash) ?? []), { name, value }]);
    }
  }

  find(words: EncodedCommand): Value | undefined {
    const start = words.starts[0]!;
    const end = words.ends[0]!;
    if (end - start > NAME_BYTES_MAX) return undefined;
    const bucket = this.#buckets.get(hashOf(words.bytes, start, end));
    if (bucket === undefined) return undefined;
    for (let at = 0; at < bucket.length; at++)
      if (words.is(0, bucket[at]!.name)) return bucket[at]!.value;
    return undefined;
  }
}
