/**
 * One request as offsets into the bytes it arrived in: argument i is bytes[starts[i], ends[i]).
 *
 * Hot: one Request per connection, reused; nothing is allocated per command. Arguments longer than
 * LARGE_ARGUMENT_BYTES do not lie in `bytes`: they lie in slabs, a piece in each, and
 * `starts[i]` is −1 − (their index in `large`).
 */
import { freeBuffer, SlabPool, SlabWriter } from "../base/memory/slab-pool.ts";
import { copyCounted, countBytes, countWork } from "../base/progress.ts";

/** Longer arguments are never copied into one buffer: a 100 MB copy would stall every other client. */
export const LARGE_ARGUMENT_BYTES = 1 << 20;

const HEAD_BYTES_MAX = 32 * 1024;
const ARGUMENTS_INITIAL = 16;
const ARGUMENTS_UNCOUNTED = 64;
const ARGUMENTS_KEPT_MAX = 4096;
const NO_BYTES = Buffer.alloc(0);

/** Where arguments go whose connection has no pool of its own. */
const UNPOOLED = new SlabPool(0);

/** An argument copied into slabs as it arrives: chunks of a socket are garbage at once, whatever their number. */
export class LargeArgument {
  readonly byteLength: number;
  received = 0;
  readonly #pool: SlabPool;
  readonly #slabs: Buffer[] = [];
  readonly #writer: SlabWriter;
  /** A short beginning. It gets no slab yet, since the request may have to wait for memory. */
  #head: Buffer | undefined = undefined;
  /** Whether other code may refer to the slabs. */
  #isShown = false;
  /** The buffer that it has been moved to. */
  #home: Buffer | undefined = undefined;

  constructor(byteLength: number, pool: SlabPool = UNPOOLED) {
    this.byteLength = byteLength;
    this.#pool = pool;
    this.#writer = new SlabWriter(pool, this.#slabs);
  }

  get pieces(): readonly Buffer[] {
    this.#isShown = true;
    return this.#writer.pieces;
  }

  /** Takes what it lacks from source[start, end); returns the bytes taken. */
  take(source: Uint8Array, start: number, end: number): number {
    const taken = Math.min(end - start, this.byteLength - this.received);
    if (this.#head !== undefined) this.#writer.write(this.#head, 0, this.#head.length);
    const isHead = this.received === 0 && taken <= HEAD_BYTES_MAX && taken < this.byteLength;
    this.#head = isHead ? Buffer.from(source.subarray(start, start + taken)) : undefined;
    if (!isHead) this.#writer.write(source, start, start + taken);
    this.received += taken;
    return taken;
  }

  /** Copies it to `home` at `from`, and gives its slabs back meanwhile if it can. release() frees `home`. */
  moveTo(home: Buffer, from: number): void {
    const { pieces } = this.#writer;
    let at = from;
    for (const [index, piece] of pieces.entries()) {
      const start = at;
      at += piece.copy(home, at);
      countBytes(piece.length);
      if (this.#isShown) continue;
      pieces[index] = home.subarray(start, at);
      this.#pool.giveAll(this.#slabs.splice(0, 1));
    }
    this.#home = home;
  }

  /** Returns the bytes that it has. They belong to the caller from now on. */
  giveAway(): Buffer[] {
    this.#slabs.length = 0;
    this.#home = undefined;
    return this.#head === undefined ? this.#writer.pieces.splice(0) : [this.#head];
  }

  /** Gives its memory back. REQUIRES: nobody uses its pieces any more. */
  release(): void {
    this.#writer.pieces.length = 0;
    this.#pool.giveAll(this.#slabs);
    if (this.#home !== undefined) freeBuffer(this.#home);
  }

  get isComplete(): boolean {
    return this.received === this.byteLength;
  }
}

export class Request {
  /** Borrowed until the next call of the parser that filled it. */
  bytes: Buffer = NO_BYTES;
  count = 0;
  starts = new Int32Array(ARGUMENTS_INITIAL);
  ends = new Int32Array(ARGUMENTS_INITIAL);
  /** Those that materialize() has copied too: whoever has run the request gives their memory back. */
  large: LargeArgument[] = [];

  /** What the offsets of many arguments take. */
  get offsetBytes(): number {
    const { length } = this.starts;
    return length > ARGUMENTS_UNCOUNTED ? 2 * Int32Array.BYTES_PER_ELEMENT * length : 0;
  }

  /** Bytes of argument `index`. */
  byteLength(index: number): number {
    const start = this.starts[index]!;
    return start < 0 ? this.large[-1 - start]!.byteLength : this.ends[index]! - start;
  }

  isLarge(index: number): boolean {
    return this.starts[index]! < 0;
  }

  /** Argument `index` in pieces, one for what is not large. */
  pieces(index: number): readonly Uint8Array[] {
    countWork(1);
    const start = this.starts[index]!;
    if (start < 0) return this.large[-1 - start]!.pieces;
    return [this.bytes.subarray(start, this.ends[index]!)];
  }

  /**
   * Moves large arguments into one contiguous buffer, for commands that have no use for pieces.
   * Cost: a copy of the whole request, only when it has a large argument.
   */
  materialize(): void {
    if (this.large.length === 0 || !this.#hasPieces) return;
    let total = 0;
    for (let index = 0; index < this.count; index++) total += this.byteLength(index);
    const bytes = Buffer.allocUnsafeSlow(total);
    let length = 0;
    for (let index = 0; index < this.count; index++) {
      const start = this.starts[index]!;
      const end = this.ends[index]!;
      this.starts[index] = length;
      if (start < 0) {
        const large = this.large[-1 - start]!;
        large.moveTo(bytes, length);
        length += large.byteLength;
      } else {
        copyCounted(this.bytes, start, end, bytes, length);
        length += end - start;
      }
      this.ends[index] = length;
    }
    this.bytes = bytes;
  }

  get #hasPieces(): boolean {
    for (let index = 0; index < this.count; index++) if (this.starts[index]! < 0) return true;
    return false;
  }

  /** Copies argument `index` into target at `at`; used where a handler keeps the bytes. */
  copyTo(index: number, target: Uint8Array, at: number): void {
    const start = this.starts[index]!;
    if (start >= 0) {
      copyCounted(this.bytes, start, this.ends[index]!, target, at);
      return;
    }
    let position = at;
    for (const piece of this.large[-1 - start]!.pieces) {
      target.set(piece, position);
      position += piece.length;
      countBytes(piece.length);
    }
  }

  /** Argument as text (UTF-8); for options, patterns and messages, not for the hot path. */
  text(index: number): string {
    if (this.isLarge(index)) this.materialize();
    countBytes(this.byteLength(index));
    return this.bytes.toString("utf8", this.starts[index]!, this.ends[index]!);
  }

  /** Argument as one character per byte, which keeps arbitrary bytes apart and restorable. */
  latin1(index: number): string {
    if (this.isLarge(index)) this.materialize();
    countBytes(this.byteLength(index));
    return this.bytes.toString("latin1", this.starts[index]!, this.ends[index]!);
  }

  /** A copy that owns its bytes, for commands that are kept (MULTI, slow log). */
  clone(): Request {
    const copy = new Request();
    copy.count = this.count;
    copy.starts = this.starts.slice(0, this.count);
    copy.ends = this.ends.slice(0, this.count);
    copy.large = this.large;
    let first = this.bytes.length;
    let last = 0;
    for (let index = 0; index < this.count; index++) {
      if (copy.starts[index]! < 0) continue;
      first = Math.min(first, copy.starts[index]!);
      last = Math.max(last, copy.ends[index]!);
    }
    if (first > last) first = last;
    copy.bytes = Buffer.from(this.bytes.subarray(first, last));
    for (let index = 0; index < this.count; index++) {
      if (copy.starts[index]! < 0) continue;
      copy.starts[index]! -= first;
      copy.ends[index]! -= first;
    }
    return copy;
  }

  /** Gives its arguments, but not the bytes they lie in, to `other` and takes those of `other`. */
  exchange(other: Request): void {
    const { count, starts, ends, large } = this;
    this.count = other.count;
    this.starts = other.starts;
    this.ends = other.ends;
    this.large = other.large;
    other.count = count;
    other.starts = starts;
    other.ends = ends;
    other.large = large;
  }

  /** Room for `count` arguments; what is already there stays. */
  reserve(count: number): void {
    if (count <= this.starts.length) return;
    const capacity = Math.max(count, this.starts.length * 2);
    const starts = new Int32Array(capacity);
    const ends = new Int32Array(capacity);
    starts.set(this.starts);
    ends.set(this.ends);
    this.starts = starts;
    this.ends = ends;
  }

  /** Forgets the arguments, and buffers that one unusual request made large. */
  reset(): void {
    this.count = 0;
    if (this.large.length > 0) {
      this.large = [];
      // They may be copies of the large ones.
      this.bytes = NO_BYTES;
    }
    if (this.starts.length > ARGUMENTS_KEPT_MAX) {
      this.starts = new Int32Array(ARGUMENTS_INITIAL);
      this.ends = new Int32Array(ARGUMENTS_INITIAL);
    }
  }
}
