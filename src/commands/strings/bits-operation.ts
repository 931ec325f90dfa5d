/**
 * BITOP: AND, OR, XOR, NOT of whole values (https://redis.io/docs/latest/commands/bitop/). The result is as long as the
 * longest value. Shorter ones count as followed by zeros.
 */
import { SLAB_BYTES, type SlabPool } from "../../base/slab-pool.ts";
import { isWord, keysFit, SYNTAX_ERROR, selectKey } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { admitWork } from "../../execution/working-memory.ts";
import { type Fold, SYNC_BYTES_MAX } from "../../store/strings/values.ts";
import { findForRead } from "../shared/lookups.ts";

const ONE_SOURCE = "ERR BITOP NOT must be called with a single source key.";
const FIRST_SOURCE = 3;
const OPERATIONS = ["and", "or", "xor", "not"] as const;
type Operation = (typeof OPERATIONS)[number];

interface SourceLengths {
  readonly longest: number;
  readonly shortest: number;
  readonly total: number;
}

/** Combines the sources, one after the other, into a result that starts as zeros. */
class OperationFold implements Fold {
  readonly #operation: Operation;
  readonly #byteLength: number;
  /** Pool for the pieces of a long result. Undefined if the result is short: it has one piece. */
  readonly #pool: SlabPool | undefined;
  readonly #pieceBytes: number;
  readonly #pieces: Buffer[] = [];
  readonly #slabs: Buffer[] = [];
  /** Number of bytes taken from the first source. AND copies these, and combines later sources with them. */
  #begun = 0;

  constructor(operation: Operation, byteLength: number, pool?: SlabPool) {
    this.#operation = operation;
    this.#byteLength = byteLength;
    this.#pool = pool;
    this.#pieceBytes = pool === undefined ? byteLength : SLAB_BYTES;
  }

  take(source: Buffer, at: number): boolean {
    const isFirst = at === this.#begun;
    for (let from = 0; from < source.length; ) {
      const start = (at + from) % this.#pieceBytes;
      const part = source.subarray(from, from + this.#pieceBytes - start);
      this.#combine(this.#pieceAt(at + from), start, part, isFirst);
      from += part.length;
    }
    if (isFirst) this.#begun += source.length;
    return true;
  }

  #combine(result: Buffer, at: number, source: Buffer, isFirst: boolean): void {
    const length = source.length;
    if (this.#operation === "or") {
      for (let i = 0; i < length; i++) result[at + i]! |= source[i]!;
    } else if (this.#operation === "xor") {
      for (let i = 0; i < length; i++) result[at + i]! ^= source[i]!;
    } else if (this.#operation === "not") {
      for (let i = 0; i < length; i++) result[at + i] = ~source[i]!;
    } else if (isFirst) {
      source.copy(result, at);
    } else {
      for (let i = 0; i < length; i++) result[at + i]! &= source[i]!;
    }
  }

  /** Returns the piece that holds byte `at`. The first source reaches the pieces in order, and so creates them. */
  #pieceAt(at: number): Buffer {
    const index = Math.floor(at / this.#pieceBytes);
    if (index === this.#pieces.length) this.#pieces.push(this.#nextPiece());
    return this.#pieces[index]!;
  }

  #nextPiece(): Buffer {
    const length = Math.min(this.#pieceBytes, this.#missingBytes);
    if (this.#pool === undefined) return Buffer.alloc(length);
    const slab = this.#pool.take();
    this.#slabs.push(slab);
    return slab.subarray(0, length).fill(0);
  }

  get #missingBytes(): number {
    return this.#byteLength - this.#pieces.length * this.#pieceBytes;
  }

  /** The pieces of the result; the same ones at each call. */
  get result(): readonly Buffer[] {
    const zeros = this.#missingBytes > 0 ? Buffer.alloc(this.#pieceBytes) : undefined;
    while (this.#missingBytes > 0) this.#pieces.push(zeros!.subarray(0, this.#missingBytes));
    return this.#pieces;
  }

  /** Hands the slabs over to the caller: it has to return them to the pool. */
  giveAway(): Buffer[] {
    return this.#slabs.splice(0);
  }

  discard(): void {
    this.#pool?.giveAll(this.#slabs);
  }
}

function bitop(context: CommandContext): void {
  const { request, reply, store } = context;
  const operation = OPERATIONS.find((name) => isWord(request, 1, name));
  if (operation === undefined) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  if (operation === "not" && request.count !== FIRST_SOURCE + 1) {
    reply.error(ONE_SOURCE);
    return;
  }
  if (!keysFit(context, 2, request.count, 1)) return;
  let longest = 0;
  let shortest = Number.POSITIVE_INFINITY;
  let total = 0;
  for (let index = FIRST_SOURCE; index < request.count; index++) {
    selectKey(context, index);
    const length = findForRead(context) ? store.strings.length : 0;
    longest = Math.max(longest, length);
    shortest = Math.min(shortest, length);
    total += length;
  }
  const result =
    longest === 0 ? undefined : combined(context, operation, { longest, shortest, total });
  selectKey(context, 2);
  if (result === undefined) store.remove();
  else store.strings.putPieces(result, 0);
  reply.integer(longest);
}

/**
 * Returns the keys of the sources, each once even if the request repeats it. XOR is the exception: a key that is named an even
 * number of times is returned twice. Its bytes then cancel out, and the fold still notices a write to it.
 */
function sourcesOf({ request }: CommandContext, operation: Operation): Buffer[] {
  const times = new Map<string, number>();
  for (let index = FIRST_SOURCE; index < request.count; index++) {
    const name = request.latin1(index);
    times.set(name, operation === "xor" && times.get(name) === 1 ? 2 : 1);
  }
  return Array.from(times).flatMap(([name, count]) =>
    new Array<Buffer>(count).fill(Buffer.from(name, "latin1")),
  );
}

function combined(
  context: CommandContext,
  operation: Operation,
  { longest, shortest, total }: SourceLengths,
): readonly Buffer[] {
  const { store, client } = context;
  const keys = sourcesOf(context, operation);
  // Behind the end of the shortest source, AND gives zeros.
  const to = operation === "and" ? shortest : longest;
  if (total > SYNC_BYTES_MAX) {
    admitWork(context, longest + SYNC_BYTES_MAX);
    let isOfThisRun = false;
    const fold = store.strings.fold(keys, { from: 0, to }, () => {
      isOfThisRun = true;
      return new OperationFold(operation, longest, store.largeBytes.slabs);
    });
    client.work.own(fold.giveAway(), !isOfThisRun);
    return fold.result;
  }
  const fold = new OperationFold(operation, longest);
  for (const key of keys) {
    store.select(key, 0, key.length);
    if (store.find()) fold.take(store.strings.copy().subarray(0, to), 0);
  }
  return fold.result;
}

export const BIT_OPERATION_HANDLERS: Handlers = { bitop };
