/**
 * Lets long frames pass between log and sockets without being in memory twice. Many layers lie between a buffer's owner and its
 * last reader, and they pass only views. So the owner notes here what readers may do with the buffer.
 */
import { moveBytes } from "./slab-pool.ts";

const lenders = new WeakMap<ArrayBufferLike, Lender>();
const movable = new WeakSet<ArrayBufferLike>();

/** The owner of a buffer whose readers may keep it beyond the turn. */
export class Lender {
  #loanCount = 0;
  #onReturned: (() => void) | undefined = undefined;

  constructor(buffer: ArrayBufferLike) {
    lenders.set(buffer, this);
  }

  static of(view: Uint8Array): Lender | undefined {
    return lenders.get(view.buffer);
  }

  /** Returns the function that ends the loan. */
  lend(): () => void {
    this.#loanCount++;
    return () => {
      if (--this.#loanCount === 0 && this.#onReturned !== undefined)
        this.afterLoans(this.#onReturned);
    };
  }

  /** Calls `free` as soon as there is no loan. */
  afterLoans(free: () => void): void {
    this.#onReturned = this.#loanCount === 0 ? undefined : free;
    if (this.#loanCount === 0) free();
  }
}

/** Declares that no byte of the view's buffer is read after takeBytes() has copied it. */
export function allowMoves(view: Uint8Array): void {
  movable.add(view.buffer);
}

/** Shorter ranges are not worth the lookup. */
const MOVED_BYTES_MIN = 2 << 20;

/** Copies source[start, end) to target[at]. The source gives up its pages meanwhile, if its owner allows that. */
export function takeBytes(
  source: Buffer,
  start: number,
  end: number,
  target: Buffer,
  at: number,
): void {
  if (end - start > MOVED_BYTES_MIN && movable.has(source.buffer))
    moveBytes(source, start, end, target.subarray(at));
  else source.copy(target, at, start, end);
}

/** Returns a copy by takeBytes(), which allows moves itself. */
export function takeCopy({ buffer, byteOffset, length }: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(length);
  takeBytes(Buffer.from(buffer, byteOffset, length), 0, length, copy, 0);
  if (length > MOVED_BYTES_MIN) allowMoves(copy);
  return copy;
}
