/**
 * Reads the arguments of stream commands: keys, IDs, numbers and names. A wrong argument throws a CommandError.
 *
 * Hot: ordinary arguments allocate nothing.
 */

import { countWork } from "../../base/progress.ts";
import { KEY_BYTES_MAX } from "../../base/record/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import {
  integerArgument,
  isWord,
  KEY_TOO_LONG,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import { echoed, subcommandError } from "../../execution/dispatch/error-text.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import type { ConsumerGroup, StreamConsumer } from "../../store/types/streams/groups.ts";
import {
  GREATEST_ID,
  LEAST_ID,
  LONG_NAME,
  MS,
  NAME_BYTES_MAX,
  SEQUENCE,
  type StreamId,
} from "../../store/types/streams/keys.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
import { countLookup } from "../shared/lookups.ts";

export const BAD_SYNTAX = new CommandError(SYNTAX_ERROR);
export const NO_SUCH_KEY = new CommandError("ERR no such key");
export const INVALID_ID = new CommandError(
  "ERR Invalid stream ID specified as stream command argument",
);

const ID_TEXT_BYTES_MAX = 127;
const EXACT_DIGITS_MAX = 15;
const ECHOED_NAME_BYTES_MAX = 65_535;
/** A consumer that polls in vain writes its time once in so many milliseconds. */
const SEEN_STEP_MS = 10;
const DASH = 0x2d;
const PLUS = 0x2b;
const ASTERISK = 0x2a;
const PARENTHESIS = 0x28;
const ZERO = 0x30;
/** What strtoull() reads. */
const LENIENT_NUMBER = /^[ \t-\r]*([+-]?)(\d+)$/;

/** How the text of an ID ends: with a sequence, without one, or with `-*`. */
export type IdForm = "whole" | "ms" | "auto" | "invalid";

/** Redis refuses a negative int64, and takes all else that strtoull() does. */
const parseUnusualPart = (text: string, id: StreamId, offset: number): boolean => {
  const [, sign, digits] = LENIENT_NUMBER.exec(text) ?? [];
  if (digits === undefined) return false;
  const value = BigInt(digits);
  if (value >= 2n ** 64n || (/^-[1-9]/.test(text) && value <= 2n ** 63n)) return false;
  id.view.setBigUint64(offset, sign === "-" ? -value : value);
  return true;
};

const parsePart = (
  bytes: Buffer,
  start: number,
  end: number,
  id: StreamId,
  offset: number,
): boolean => {
  let value = 0;
  for (let at = start; at < end; at++) {
    const digit = bytes[at]! - ZERO;
    if (digit < 0 || digit > 9 || at - start === EXACT_DIGITS_MAX)
      return parseUnusualPart(bytes.toString("latin1", start, end), id, offset);
    value = value * 10 + digit;
  }
  id.setPart(offset, value);
  return end > start;
};

/** Reads bytes[start, end) into `id`. Leaves the sequence as it is if the text has none. */
export const parseId = (bytes: Buffer, start: number, end: number, id: StreamId): IdForm => {
  countWork(1);
  if (start < 0 || end - start > ID_TEXT_BYTES_MAX) return "invalid";
  let dash = start;
  while (dash < end && bytes[dash] !== DASH) dash++;
  if (!parsePart(bytes, start, dash, id, MS)) return "invalid";
  if (dash === end) return "ms";
  if (dash + 2 === end && bytes[dash + 1] === ASTERISK) return "auto";
  return parsePart(bytes, dash + 1, end, id, SEQUENCE) ? "whole" : "invalid";
};

/** Reads argument `index` into `id`; a missing sequence is 0. */
export const idFormAt = (request: Request, index: number, id: StreamId): IdForm =>
  parseId(request.bytes, request.starts[index]!, request.ends[index]!, id.set(LEAST_ID));

export const isPlainId = (form: IdForm): boolean => form === "whole" || form === "ms";

export const idArgument = (request: Request, index: number, id: StreamId): StreamId => {
  if (!isPlainId(idFormAt(request, index, id))) throw INVALID_ID;
  return id;
};

/** Checks that the arguments [first, end) are IDs. */
export const checkIds = (request: Request, first: number, end: number, scratch: StreamId): void => {
  for (let index = first; index < end; index++) idArgument(request, index, scratch);
};

/** Reads one end of an interval: an ID, `(` and an ID, `-` or `+`. The result is inclusive. */
export const boundArgument = (
  request: Request,
  index: number,
  side: "start" | "end",
  id: StreamId,
): StreamId => {
  const { bytes } = request;
  const start = request.starts[index]!;
  const end = request.ends[index]!;
  if (end - start === 1 && bytes[start] === DASH) return id.set(LEAST_ID);
  if (end - start === 1 && bytes[start] === PLUS) return id.set(GREATEST_ID);
  const isExclusive = end - start > 1 && bytes[start] === PARENTHESIS;
  id.set(side === "start" ? LEAST_ID : GREATEST_ID);
  if (!isPlainId(parseId(bytes, isExclusive ? start + 1 : start, end, id))) throw INVALID_ID;
  if (isExclusive && !id.step(side === "start" ? 1 : -1))
    throw new CommandError(`ERR invalid ${side} ID for the interval`);
  return id;
};

/** Reads an int64. One beyond ±2^53 counts as the nearest exact number. */
export const numberArgument = (request: Request, index: number, error = NOT_AN_INTEGER): number => {
  const value = integerArgument(request, index);
  if (Number.isNaN(value)) throw new CommandError(error);
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(value, Number.MAX_SAFE_INTEGER));
};

/** Whether argument `index` is `word`, and another argument follows. */
export const isOption = (request: Request, index: number, word: string): boolean =>
  index + 1 < request.count && isWord(request, index, word);

/** What a deletion does about the groups that refer to an entry (store/types/streams/references.ts). */
export type ReferenceRule = "keepref" | "delref" | "acked";

export const referenceRuleAt = (request: Request, index: number): ReferenceRule | undefined => {
  if (isWord(request, index, "keepref")) return "keepref";
  if (isWord(request, index, "delref")) return "delref";
  return isWord(request, index, "acked") ? "acked" : undefined;
};

/** Selects the key at argument `index`, and returns the store's stream, not opened yet. */
export const selectStream = ({ request, store }: CommandContext, index: number): Stream => {
  if (request.byteLength(index) > KEY_BYTES_MAX) throw new CommandError(KEY_TOO_LONG);
  if (request.large.length > 0) request.materialize();
  store.select(request.bytes, request.starts[index]!, request.ends[index]!);
  return store.stream;
};

export const openStream = (context: CommandContext, index: number): Stream =>
  selectStream(context, index).open();

/** As openStream(), and counts the lookup for INFO. */
export const readStream = (context: CommandContext, index: number): Stream => {
  const stream = openStream(context, index);
  countLookup(context, stream.exists);
  return stream;
};

/** Goes to the group or consumer that argument `index` names. Returns whether it exists. */
export const findNamed = (
  items: ConsumerGroup | StreamConsumer,
  request: Request,
  index: number,
): boolean => items.find(request.bytes, request.starts[index]!, request.ends[index]!);

export const checkName = (request: Request, index: number): void => {
  if (request.byteLength(index) > NAME_BYTES_MAX) throw LONG_NAME;
};

/** Enters the consumer that argument `index` names into the current group. REQUIRES: checkName(). */
export const enterConsumer = ({ server, request, store }: CommandContext, index: number): void => {
  const { group } = store.stream;
  const { consumerCount } = group;
  group.enter(request.bytes, request.starts[index]!, request.ends[index]!, store.nowMs);
  // A consumer of Redis 7.0 has one time, so its payload needs no later version.
  if (!server.config.isRedis74) group.consumer.activeMs = store.nowMs;
  if (group.consumerCount > consumerCount) server.keyObserver.note("t", "xgroup-createconsumer");
};

/**
 * Notes an attempt that has found nothing for the consumer at argument `index`, as Redis does since 7.2. Returns true if it has
 * entered the consumer; the caller saves then.
 */
export const noteAttempt = (context: CommandContext, index: number): boolean => {
  const { server, request, store } = context;
  const { consumer } = store.stream.group;
  if (!server.config.isRedis74) return false;
  if (findNamed(consumer, request, index) && Math.abs(store.nowMs - consumer.seenMs) < SEEN_STEP_MS)
    return false;
  enterConsumer(context, index);
  return true;
};

export const quoted = (request: Request, index: number): string =>
  `'${echoed(request, index, ECHOED_NAME_BYTES_MAX)}'`;

export const noKeyOrGroup = (request: Request, keyAt: number, groupAt: number): string =>
  `NOGROUP No such key ${quoted(request, keyAt)} or consumer group ${quoted(request, groupAt)}`;

/** Returns the group at argument 3 of XGROUP or XINFO. */
export const subcommandGroup = ({ group }: Stream, request: Request): ConsumerGroup => {
  if (findNamed(group, request, 3)) return group;
  throw new CommandError(
    `NOGROUP No such consumer group ${quoted(request, 3)} for key name ${quoted(request, 2)}`,
  );
};

export const badSubcommand = (request: Request, container: string): CommandError =>
  new CommandError(subcommandError(request, container));
