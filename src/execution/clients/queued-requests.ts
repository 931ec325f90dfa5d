/**
 * The requests of a transaction. The first ones and the long ones are kept as objects. An object takes ten times the memory of a
 * short request, so the others are packed into blocks:
 *
 *     number of arguments (u16)   for each: its length (u16), its bytes
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import { releasePages } from "../../base/memory/memory-pages.ts";
import { notePassing } from "../../base/memory/passing-buffer.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { countWork } from "../../base/progress.ts";
import { Request } from "../../resp/request.ts";

const FIRST_REQUESTS = 64;
const PACKED_BYTES_MAX = 8 * 1024;
const BLOCK_BYTES = 128 * 1024;
const NUMBER_BYTES = 2;
/** Memory of an object besides its bytes: for the request itself, and for each argument. */
const REQUEST_BYTES = 512;
const ARGUMENT_BYTES = 8;

/** Returns Infinity if the request is not to be packed. */
function packedBytesOf(request: Request): number {
  if (request.large.length > 0) return Infinity;
  let bytes = NUMBER_BYTES;
  for (let at = 0; at < request.count && bytes <= PACKED_BYTES_MAX; at++)
    bytes += NUMBER_BYTES + request.byteLength(at);
  return bytes <= PACKED_BYTES_MAX ? bytes : Infinity;
}

export class QueuedRequests {
  /** A number is the offset of a packed request in all blocks together. */
  readonly #entries: (Request | number)[] = [];
  readonly #blocks: Buffer[] = [];
  #blockEnd = BLOCK_BYTES;

  /** Appends a copy of `request`. Returns the memory that it takes, without its large arguments. */
  add(request: Request): number {
    const bytes = this.#entries.length < FIRST_REQUESTS ? Infinity : packedBytesOf(request);
    if (bytes === Infinity) {
      const copy = request.clone();
      this.#entries.push(copy);
      return copy.bytes.length + copy.count * ARGUMENT_BYTES + REQUEST_BYTES;
    }
    if (this.#blockEnd + bytes > BLOCK_BYTES) {
      this.#blocks.push(Buffer.allocUnsafeSlow(BLOCK_BYTES));
      this.#blockEnd = 0;
    }
    this.#entries.push((this.#blocks.length - 1) * BLOCK_BYTES + this.#blockEnd);
    const block = this.#blocks.at(-1)!;
    let at = block.writeUInt16LE(request.count, this.#blockEnd);
    for (let index = 0; index < request.count; index++) {
      const length = request.byteLength(index);
      at = block.writeUInt16LE(length, at);
      copyBytes(request.bytes, request.starts[index]!, request.ends[index]!, block, at);
      at += length;
    }
    this.#blockEnd = at;
    return bytes;
  }

  /** Returns request `index`. If it is packed, `target` or a new object shows it. */
  at(index: number, target?: Request): Request {
    countWork(1);
    const entry = this.#entries[index]!;
    if (typeof entry !== "number") return entry;
    const request = target ?? new Request();
    const block = this.#blocks[Math.floor(entry / BLOCK_BYTES)]!;
    let at = entry % BLOCK_BYTES;
    request.bytes = block;
    request.count = block.readUInt16LE(at);
    request.reserve(request.count);
    at += NUMBER_BYTES;
    for (let argument = 0; argument < request.count; argument++) {
      request.starts[argument] = at + NUMBER_BYTES;
      at += NUMBER_BYTES + block.readUInt16LE(at);
      request.ends[argument] = at;
    }
    return request;
  }

  /** Returns a target for at(); undefined if no request is packed. */
  newView(): Request | undefined {
    return this.#blocks.length > 0 ? new Request() : undefined;
  }

  /** Yields the requests with their indexes, as an array does. Each is borrowed until the next one; its bytes stay. */
  *entries(): Generator<[number, Request]> {
    const shown = this.newView();
    for (let index = 0; index < this.#entries.length; index++) yield [index, this.at(index, shown)];
  }

  /** As entries(), but frees the requests after their use, and leaves the queue empty. */
  *drain(): Generator<[number, Request]> {
    let freedCount = 0;
    for (const [index, request] of this.entries()) {
      if (request.bytes === this.#blocks[freedCount + 1]) {
        releasePages(this.#blocks[freedCount]!);
        freeBuffer(this.#blocks[freedCount++]!);
        notePassing(BLOCK_BYTES);
      }
      yield [index, request];
    }
    this.clear();
  }

  get hasLargeArguments(): boolean {
    return this.#entries.some((entry) => typeof entry !== "number" && entry.large.length > 0);
  }

  clear(): void {
    this.#entries.length = 0;
    this.#blocks.length = 0;
    this.#blockEnd = BLOCK_BYTES;
  }
}
