/**
 * Conditions on the value of a string, for SET and DELEX (Redis 8.4) and DELIFEQ (Valkey 9.0), and DIGEST. A digest is the 64-bit
 * XXH3 of the value, as 16 hexadecimal digits.
 */
import { compareLongBytes } from "../../base/bytes/bytes.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { isWord, selectKey } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { admitWork } from "../../execution/working-memory.ts";
import type { Request } from "../../resp/request.ts";
import { atOnce, type Job, type Steps } from "../../store/jobs/job.ts";
import { sizeOfBytes } from "../../store/jobs/jobs.ts";
import { wholeString } from "../../store/jobs/string-steps.ts";
import { SYNC_BYTES_MAX } from "../../store/types/strings/values.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";
import { findForRead } from "../shared/lookups.ts";

const DIGEST_DIGITS = 16;
const NOT_A_DIGEST = `ERR must be exactly ${DIGEST_DIGITS} hexadecimal characters`;
const NOT_A_STRING = "ERR Key should be of string type if conditions are specified";
const NO_CONDITION = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";

export interface ValueCondition {
  readonly word: string;
  readonly isOfDigest: boolean;
  /** A negated condition also holds for a key that does not exist. */
  readonly isNegated: boolean;
}

const IFEQ: ValueCondition = { word: "ifeq", isOfDigest: false, isNegated: false };
const CONDITIONS: readonly ValueCondition[] = [
  IFEQ,
  { word: "ifne", isOfDigest: false, isNegated: true },
  { word: "ifdeq", isOfDigest: true, isNegated: false },
  { word: "ifdne", isOfDigest: true, isNegated: true },
];

/** Returns the condition that argument `index` names. */
export const conditionAt = (request: Request, index: number): ValueCondition | undefined =>
  CONDITIONS.find(({ word }) => isWord(request, index, word));

const digestOf = (bytes: Uint8Array): string =>
  Bun.hash.xxHash3(bytes).toString(16).padStart(DIGEST_DIGITS, "0");

/** Returns the digest of the found value, whose key is argument 1. */
function digestOfFound(context: CommandContext): string {
  const { server, store, client } = context;
  const { strings } = store;
  const { length } = strings;
  if (length <= SYNC_BYTES_MAX) return digestOf(strings.copy());
  // The commands of a transaction run one after the other, so they use the same memory.
  const held = client.transaction === undefined ? 0 : client.work.heldBytes;
  const missing = Math.min(length + SYNC_BYTES_MAX, server.account.portionBytes) - held;
  if (missing > 0) admitWork(context, missing);
  const key = keyAt(context, 1);
  function* steps(job: Job): Steps<string> {
    // The runtime's XXH3 takes its input in one piece.
    const whole = yield* wholeString(job, key, length);
    const digest = digestOf(whole);
    freeBuffer(whole);
    return digest;
  }
  return atOnce(jobSteps(context, { sources: [key], size: sizeOfBytes(length), steps }));
}

/** REQUIRES: both lists have the same number of bytes. */
function equalPieces(left: readonly Uint8Array[], right: readonly Uint8Array[]): boolean {
  let index = 0;
  let offset = 0;
  for (const piece of left) {
    for (let at = 0; at < piece.length;) {
      const other = right[index]!;
      const count = Math.min(piece.length - at, other.length - offset);
      const part = other.subarray(offset, offset + count);
      if (Buffer.compare(piece.subarray(at, at + count), part) !== 0) return false;
      at += count;
      offset += count;
      if (offset < other.length) continue;
      index++;
      offset = 0;
    }
  }
  return true;
}

function isFoundEqual({ store, request }: CommandContext, index: number): boolean {
  const { strings, found } = store;
  const { length } = strings;
  if (length !== request.byteLength(index)) return false;
  if (strings.isInline && !request.isLarge(index))
    return (
      compareLongBytes(
        found.bytes,
        found.valueStart,
        request.bytes,
        request.starts[index]!,
        length,
      ) === 0
    );
  return equalPieces(strings.pieces(), request.pieces(index));
}

/**
 * Returns whether the found value, whose key is argument 1, meets the condition with argument `index`. The key is selected and found
 * again afterwards.
 */
export function isMetByFound(
  context: CommandContext,
  { isOfDigest, isNegated }: ValueCondition,
  index: number,
): boolean {
  const { store, request } = context;
  if (isOfDigest && request.byteLength(index) !== DIGEST_DIGITS)
    throw new CommandError(NOT_A_DIGEST);
  const { isInline } = store.strings;
  const isEqual = isOfDigest
    ? digestOfFound(context) === request.latin1(index).toLowerCase()
    : isFoundEqual(context, index);
  if (!isInline && selectKey(context, 1)) store.find();
  return isEqual !== isNegated;
}

function digest(context: CommandContext): void {
  if (!selectKey(context, 1)) return;
  if (findForRead(context)) context.reply.bulkString(digestOfFound(context));
  else context.reply.nullBulk();
}

/** Returns whether the found key meets the condition of DELEX, if there is one. */
function mayDelete(context: CommandContext): boolean {
  const { store, request } = context;
  if (request.count === 2) return true;
  store.refuseLost();
  if (store.collectionContent !== 0) throw new CommandError(NOT_A_STRING);
  const condition = conditionAt(request, 2);
  if (condition === undefined) throw new CommandError(NO_CONDITION);
  return isMetByFound(context, condition, 3);
}

function delex(context: CommandContext): void {
  const { store, request, reply } = context;
  if (request.count !== 2 && request.count !== 4)
    throw new CommandError("ERR wrong number of arguments for 'delex' command");
  if (!selectKey(context, 1)) return;
  reply.integer(store.findAny() && mayDelete(context) && store.remove() ? 1 : 0);
}

function delifeq(context: CommandContext): void {
  const { store, reply } = context;
  if (!selectKey(context, 1)) return;
  reply.integer(store.find() && isMetByFound(context, IFEQ, 2) && store.remove() ? 1 : 0);
}

export const CONDITION_HANDLERS: Handlers = { digest, delex, delifeq };
