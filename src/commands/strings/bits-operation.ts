/**
 * BITOP: logic on whole values (https://redis.io/docs/latest/commands/bitop/). The result is as long as the longest value.
 * Shorter ones count as followed by zeros.
 */
import { BitLogic, combineBits, OPERAND_BYTES_MAX } from "../../base/bytes/word-loops.ts";
import { SLAB_BYTES } from "../../base/memory/slab-pool.ts";
import { counted, countWork } from "../../base/progress.ts";
import { isWord, keysFit, SYNTAX_ERROR, selectKey } from "../../execution/arguments.ts";
import type { CommandContext, HandlerResult, Handlers } from "../../execution/handler.ts";
import { admitWork } from "../../execution/working-memory.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { sizeOfBytes } from "../../store/jobs/jobs.ts";
import { readString } from "../../store/jobs/string-steps.ts";
import { SYNC_BYTES_MAX } from "../../store/types/strings/values.ts";
import { jobSteps, sourcesNamed } from "../shared/long-replies.ts";
import { findForRead } from "../shared/lookups.ts";

const ONE_SOURCE = "ERR BITOP NOT must be called with a single source key.";
const FIRST_SOURCE = 3;
/** So many sources of one record each need no job. */
const SHORT_SOURCES_MAX = SYNC_BYTES_MAX / OPERAND_BYTES_MAX;
const OPERATIONS = ["and", "or", "xor", "not", "diff", "diff1", "andor", "one"] as const;
type Operation = (typeof OPERATIONS)[number];

/** These combine the first source with the OR of the others, so the fold gets the first source last. */
const isAgainstOthers = (operation: Operation): boolean =>
  operation === "diff" || operation === "diff1" || operation === "andor";

interface FoldPlan {
  readonly operation: Operation;
  /** Length of the result. */
  readonly byteLength: number;
  /** So many bytes come first and are combined by OR, whatever the operation. */
  readonly othersBytes: number;
}

const LOGIC: Readonly<Record<Exclude<Operation, "one">, number>> = {
  and: BitLogic.AND,
  andor: BitLogic.AND,
  or: BitLogic.OR,
  xor: BitLogic.XOR,
  not: BitLogic.NOT_SOURCE,
  diff: BitLogic.ONLY_SOURCE,
  diff1: BitLogic.ONLY_TARGET,
};

const NO_BYTES = Buffer.alloc(0);
const scratch = Buffer.allocUnsafeSlow(OPERAND_BYTES_MAX);

function keepSingleBits(result: Buffer, several: Buffer, at: number, source: Uint8Array): void {
  const end = at + source.length;
  const repeated = scratch.subarray(0, result.copy(scratch, 0, at, end));
  combineBits(BitLogic.AND, repeated, 0, source);
  combineBits(BitLogic.OR, several, at, repeated);
  combineBits(BitLogic.OR, result, at, source);
  combineBits(BitLogic.ONLY_TARGET, result, at, several.subarray(at, end));
}

/** Combines the sources, one after the other, into a result that starts as zeros. */
class OperationFold {
  readonly #operation: Operation;
  readonly #byteLength: number;
  /** Owns the slabs of a long result. Undefined if the result is short: it has one piece. */
  readonly #job: Job | undefined;
  readonly #pieceBytes: number;
  readonly #pieces: Buffer[] = [];
  /** Number of bytes taken from the first source. AND copies these, and combines later sources with them. */
  #begun = 0;
  #othersBytes: number;
  /** For ONE: the bits that several sources have had. */
  readonly #several: OperationFold | undefined;

  constructor(plan: FoldPlan, job: Job | undefined) {
    const { operation, byteLength } = plan;
    this.#othersBytes = plan.othersBytes;
    this.#several =
      operation === "one" ? new OperationFold({ ...plan, operation: "or" }, job) : undefined;
    this.#operation = operation;
    this.#byteLength = byteLength;
    this.#job = job;
    this.#pieceBytes = job === undefined ? byteLength : SLAB_BYTES;
  }

  take(source: Uint8Array, at: number): void {
    const isFirst = at === this.#begun;
    for (let from = 0; from < source.length;) {
      const start = (at + from) % this.#pieceBytes;
      const part = source.subarray(from, from + this.#pieceBytes - start);
      const piece = this.#pieceAt(at + from);
      if (this.#several === undefined) this.#combine(piece, start, part, isFirst);
      else keepSingleBits(piece, this.#several.#pieceAt(at + from), start, part);
      from += part.length;
    }
    if (isFirst) this.#begun += source.length;
    this.#othersBytes -= source.length;
  }

  #combine(result: Buffer, at: number, source: Uint8Array, isFirst: boolean): void {
    if (this.#othersBytes > 0) combineBits(BitLogic.OR, result, at, source);
    else if (isFirst && this.#operation === "and") result.set(source, at);
    else combineBits(LOGIC[this.#operation as Exclude<Operation, "one">], result, at, source);
  }

  /** Returns the piece that holds byte `at`. The first source reaches the pieces in order, and so creates them. */
  #pieceAt(at: number): Buffer {
    const index = Math.floor(at / this.#pieceBytes);
    if (index === this.#pieces.length) this.#pieces.push(this.#nextPiece());
    return this.#pieces[index]!;
  }

  #nextPiece(): Buffer {
    const length = Math.min(this.#pieceBytes, this.#missingBytes);
    if (this.#job === undefined) return Buffer.alloc(length);
    const slab = this.#job.parts.account.slabs.take();
    this.#job.slabs.push(slab);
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
}

/** Combines `source` with scratch[0, length), the result of the sources before it. */
function combineShort(operation: "and" | "or" | "xor", length: number, source: Uint8Array): void {
  if (source.length > length) scratch.fill(0, length, source.length);
  else if (source.length < length && operation === "and") scratch.fill(0, source.length, length);
  combineBits(LOGIC[operation], scratch, 0, source);
}

function bitop(context: CommandContext): HandlerResult {
  const { request, reply } = context;
  const operation = OPERATIONS.find((name) => isWord(request, 1, name));
  if (operation === undefined) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  if (operation === "not" && request.count !== FIRST_SOURCE + 1) {
    reply.error(ONE_SOURCE);
    return;
  }
  if (isAgainstOthers(operation) && request.count === FIRST_SOURCE + 1) {
    reply.error(
      `ERR BITOP ${operation.toUpperCase()} must be called with at least two source keys.`,
    );
    return;
  }
  if (keysFit(context, 2, request.count, 1)) return combineSources(context, operation);
}

/** Looks up all sources. AND, OR and XOR combine short ones in the same pass (`bench commands --only bitop`). */
function combineSources(context: CommandContext, operation: Operation): HandlerResult {
  const { request, reply, store } = context;
  const isSimple = operation === "and" || operation === "or" || operation === "xor";
  let areShort = request.count - FIRST_SOURCE <= SHORT_SOURCES_MAX;
  const lengths: number[] = [];
  let longest = 0;
  for (let index = FIRST_SOURCE; index < request.count; index++) {
    selectKey(context, index);
    const length = findForRead(context) ? store.strings.length : 0;
    areShort &&= length <= OPERAND_BYTES_MAX;
    if (isSimple && areShort) {
      const source = length === 0 ? NO_BYTES : store.strings.borrow({ from: 0, to: length });
      if (index === FIRST_SOURCE) scratch.set(source);
      else combineShort(operation, longest, source);
    }
    longest = Math.max(longest, length);
    lengths.push(length);
  }
  if (longest > 0 && !(isSimple && areShort))
    return combineByJob(context, operation, lengths, longest);
  selectKey(context, 2);
  if (longest === 0) store.remove();
  else store.strings.put(scratch, 0, longest, 0);
  reply.integer(longest);
}

function* combineByJob(
  context: CommandContext,
  operation: Operation,
  lengths: readonly number[],
  longest: number,
): Steps {
  const { request, reply, store } = context;
  const lengthsByKey = new Map<string, number>();
  for (const [at, length] of counted(lengths.entries()))
    lengthsByKey.set(request.latin1(FIRST_SOURCE + at), length);
  const result = yield* combined(context, operation, lengthsByKey, longest);
  selectKey(context, 2);
  store.strings.putPieces(result, 0);
  reply.integer(longest);
}

/**
 * Returns the keys of the sources in the order for the fold, each once even if the request repeats it. XOR returns a key twice
 * that is named an even number of times: its bytes then cancel out, and the fold still notices a write to it. ONE returns every
 * repeated key twice.
 */
function sourcesOf({ request }: CommandContext, operation: Operation): string[] {
  const last = isAgainstOthers(operation) ? [request.latin1(FIRST_SOURCE)] : [];
  const times = new Map<string, number>();
  for (let index = FIRST_SOURCE + last.length; index < request.count; index++) {
    const name = request.latin1(index);
    const isTwice =
      operation === "xor" ? times.get(name) === 1 : operation === "one" && times.has(name);
    times.set(name, isTwice ? 2 : 1);
  }
  const names: string[] = [];
  for (const [name, count] of times) {
    countWork(1);
    for (let left = count; left > 0; left--) names.push(name);
  }
  return names.concat(last);
}

/** Returns the offset from which the result has only zeros. `lengths` are in the order of sourcesOf(). */
function endOfBits(operation: Operation, lengths: readonly number[], longest: number): number {
  if (operation === "and") return lengths.reduce((shortest, each) => Math.min(shortest, each));
  return operation === "diff" || operation === "andor" ? lengths.at(-1)! : longest;
}

/** Reads each source up to `to`. */
function* foldAll(
  job: Job,
  plan: FoldPlan,
  names: readonly string[],
  lengths: readonly number[],
  to: number,
): Steps<readonly Buffer[]> {
  const fold = new OperationFold(plan, plan.byteLength > SYNC_BYTES_MAX ? job : undefined);
  for (let index = 0; index < names.length; index++) {
    const key = Buffer.from(names[index]!, "latin1");
    const range = { from: 0, to: Math.min(to, lengths[index]!) };
    yield* readString(job, key, range, (slice, at) => fold.take(slice, at));
  }
  return fold.result;
}

function* combined(
  context: CommandContext,
  operation: Operation,
  lengthsByKey: ReadonlyMap<string, number>,
  longest: number,
): Steps<readonly Buffer[]> {
  const names = sourcesOf(context, operation);
  const lengths = names.map((name) => {
    countWork(1);
    return lengthsByKey.get(name)!;
  });
  const to = endOfBits(operation, lengths, longest);
  const others = isAgainstOthers(operation) ? lengths.slice(0, -1) : [];
  const othersBytes = others.reduce((sum, length) => sum + Math.min(length, to), 0);
  const plan = { operation, byteLength: longest, othersBytes };
  const bytes = lengths.reduce((sum, length) => sum + length);
  if (bytes > SYNC_BYTES_MAX) admitWork(context, (operation === "one" ? 2 : 1) * longest);
  const steps = (job: Job) => foldAll(job, plan, names, lengths, to);
  return yield* jobSteps(
    context,
    { ...sourcesNamed(names), size: sizeOfBytes(bytes), steps },
    bytes,
  );
}

export const BIT_OPERATION_HANDLERS: Handlers = { bitop };
