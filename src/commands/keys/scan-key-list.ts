/** A list of keys, stored in slabs as the bulk strings of the reply. So a list of millions of keys has no object per key. */
import { copyFewBytes } from "../../base/bytes/bytes.ts";
import { SLAB_BYTES, type SlabPool } from "../../base/memory/slab-pool.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";

/** Length of the first piece. It is not a slab, since most lists are short. */
const FIRST_BYTES = 4 * 1024;
/** Longest frame around a key: `$`, five digits, and CRLF twice. */
const FRAME_BYTES_MAX = 10;

const [DOLLAR, ZERO, CR, LF] = [0x24, 0x30, 0x0d, 0x0a];

/** The key bytes[start, end). */
export interface ListedKey {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

export class KeyList {
  count = 0;
  readonly #pool: SlabPool;
  readonly #slabs: Buffer[];
  readonly #pieces: Buffer[] = [];
  #piece: Buffer = Buffer.allocUnsafeSlow(FIRST_BYTES);
  #length = 0;

  /** Slabs taken from the pool are added to `slabs`. The owner of that array returns them. */
  constructor(pool: SlabPool, slabs: Buffer[]) {
    this.#pool = pool;
    this.#slabs = slabs;
  }

  /** Bytes of the slabs in use. */
  get byteLength(): number {
    return this.#pieces.length * SLAB_BYTES;
  }

  add({ bytes, start, end }: ListedKey): void {
    const length = end - start;
    this.count++;
    if (this.#piece.length - this.#length < length + FRAME_BYTES_MAX) this.#nextPiece();
    const piece = this.#piece;
    let at = this.#length;
    piece[at++] = DOLLAR;
    let unit = 1;
    while (unit * 10 <= length) unit *= 10;
    for (; unit > 0; unit = (unit / 10) | 0) piece[at++] = ZERO + (((length / unit) | 0) % 10);
    piece[at++] = CR;
    piece[at++] = LF;
    copyFewBytes(bytes, start, end, piece, at);
    at += length;
    piece[at++] = CR;
    piece[at++] = LF;
    this.#length = at;
  }

  /** Replies all keys as an array. REQUIRES: no key is added afterwards. */
  reply(reply: ReplyWriter): void {
    reply.array(this.count);
    if (this.count === 0) return;
    for (const piece of this.#pieces) reply.rawPiece(piece);
    // The writer sends a piece before the byte that follows it, so the last CRLF has to be in the writer's buffer.
    reply.rawPiece(this.#piece.subarray(0, this.#length - 2));
    reply.crlf();
  }

  #nextPiece(): void {
    if (this.#length > 0) this.#pieces.push(this.#piece.subarray(0, this.#length));
    this.#length = 0;
    this.#piece = this.#pool.take();
    this.#slabs.push(this.#piece);
  }
}
