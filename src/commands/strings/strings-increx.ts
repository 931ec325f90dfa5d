/** INCREX of Redis 8.8: a counter with bounds and an expiry (https://redis.io/docs/latest/commands/increx/). */
import { CommandError } from "../../base/reply-errors.ts";
import { exactlyIntegerAt, INT64_MAX, INT64_MIN } from "../../base/text/integer.ts";
import {
  EX,
  EXAT,
  expiryArgument,
  PX,
  PXAT,
  SYNTAX_ERROR,
  selectKey,
} from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import {
  addLongDoubles,
  formatLongDouble,
  isFiniteLongDouble,
  LONG_DOUBLE_MAX,
  LONG_DOUBLE_TEXT_BYTES_MAX,
  type LongDouble,
  parseLongDouble,
  ZERO_LONG_DOUBLE,
} from "../shared/long-double.ts";

/** The arithmetic of BYINT or of BYFLOAT. */
interface Numbers<T> {
  readonly zero: T;
  readonly least: T;
  readonly greatest: T;
  readonly event: string;
  /** The ends of the errors for a text that is no number, and for a number beyond the type. */
  readonly invalid: string;
  readonly overflow: string;
  parse(bytes: Buffer, start: number, end: number): T | undefined;
  add(a: T, b: T): T;
  subtract(a: T, b: T): T;
  isBelow(a: T, b: T): boolean;
  fits(value: T): boolean;
  format(value: T): string;
  reply(reply: ReplyWriter, value: T): void;
}

const INTEGERS: Numbers<bigint> = {
  zero: 0n,
  least: INT64_MIN,
  greatest: INT64_MAX,
  event: "incrby",
  invalid: "is not an integer or out of range",
  overflow: "would overflow",
  parse: exactlyIntegerAt,
  add: (a, b) => a + b,
  subtract: (a, b) => a - b,
  isBelow: (a, b) => a < b,
  fits: (value) => value >= INT64_MIN && value <= INT64_MAX,
  format: String,
  reply: (reply, value) => reply.bigInteger(value),
};

const negated = ({ mantissa, exponent }: LongDouble): LongDouble => ({
  mantissa: -mantissa,
  exponent,
});

const FLOATS: Numbers<LongDouble> = {
  zero: ZERO_LONG_DOUBLE,
  least: negated(LONG_DOUBLE_MAX),
  greatest: LONG_DOUBLE_MAX,
  event: "incrbyfloat",
  invalid: "is not a valid float",
  overflow: "would be Infinity",
  parse: (bytes, start, end) => parseLongDouble(bytes.toString("latin1", start, end)),
  add: addLongDoubles,
  subtract: (a, b) => addLongDoubles(a, negated(b)),
  isBelow: (a, b) =>
    a.exponent === b.exponent ? a.mantissa < b.mantissa : FLOATS.subtract(a, b).mantissa < 0n,
  fits: isFiniteLongDouble,
  format: formatLongDouble,
  reply: (reply, value) => reply.double(formatLongDouble(value)),
};

const TIME_FORMS = new Map(Object.entries({ ex: EX, px: PX, exat: EXAT, pxat: PXAT }));
const FLAGS = ["saturate", "persist", "enx"];
/** At most one option of each list may be given, and only once. */
const RIVALS = [
  ["byint", "byfloat"],
  ["lbound"],
  ["ubound"],
  ["saturate"],
  [...TIME_FORMS.keys(), "persist"],
  ["enx", "persist"],
];

/** The index of each option's last word, by its name. */
type Options = ReadonlyMap<string, number>;

function numberAt<T>(numbers: Numbers<T>, request: Request, index: number, name: string): T {
  const isShort =
    !request.isLarge(index) && request.byteLength(index) <= LONG_DOUBLE_TEXT_BYTES_MAX;
  const value = isShort
    ? numbers.parse(request.bytes, request.starts[index]!, request.ends[index]!)
    : undefined;
  if (value === undefined) throw new CommandError(`ERR ${name} ${numbers.invalid}`);
  return value;
}

function readOptions(request: Request): { options: Options; increment: bigint | LongDouble } {
  const options = new Map<string, number>();
  let increment: bigint | LongDouble = 1n;
  for (let index = 2; index < request.count; index++) {
    const name = request.isLarge(index) ? "" : request.latin1(index).toLowerCase();
    const lists = RIVALS.filter((list) => list.includes(name));
    if (!FLAGS.includes(name)) index++;
    const hasRival = lists.some((list) => list.some((each) => options.has(each)));
    if (lists.length === 0 || hasRival || index === request.count)
      throw new CommandError(SYNTAX_ERROR);
    options.set(name, index);
    if (name === "byint") increment = numberAt(INTEGERS, request, index, "Increment");
    if (name !== "byfloat") continue;
    increment = numberAt(FLOATS, request, index, "Increment");
    if (!FLOATS.fits(increment)) throw new CommandError("ERR BYFLOAT increment cannot be Infinity");
  }
  return { options, increment };
}

function readBounds<T>(numbers: Numbers<T>, request: Request, options: Options): [T, T] {
  const [lowerAt, upperAt] = [options.get("lbound"), options.get("ubound")];
  const lower =
    lowerAt === undefined ? numbers.least : numberAt(numbers, request, lowerAt, "LBOUND");
  const upper =
    upperAt === undefined ? numbers.greatest : numberAt(numbers, request, upperAt, "UBOUND");
  if (numbers.isBelow(upper, lower))
    throw new CommandError("ERR LBOUND can't be greater than UBOUND");
  return [lower, upper];
}

/** Returns undefined without such an option, and 0 after an error reply. */
function readExpiry(context: CommandContext, options: Options): number | undefined {
  for (const [name, form] of TIME_FORMS)
    if (options.has(name)) return expiryArgument(context, options.get(name)!, form, "increx");
  if (options.has("enx")) throw new CommandError("ERR ENX flag requires an expiration");
  return undefined;
}

function foundNumber<T>(numbers: Numbers<T>, { store: { strings } }: CommandContext): T {
  const { length } = strings;
  const value =
    length <= LONG_DOUBLE_TEXT_BYTES_MAX ? numbers.parse(strings.copy(), 0, length) : undefined;
  if (value === undefined) throw new CommandError(`ERR value ${numbers.invalid}`);
  if (!numbers.fits(value)) throw new CommandError("ERR value cannot be Infinity");
  return value;
}

/** Returns undefined if the sum is within the bounds. */
function crossedBound<T>(numbers: Numbers<T>, sum: T, [lower, upper]: [T, T]): T | undefined {
  if (!numbers.fits(sum)) return numbers.isBelow(sum, numbers.zero) ? lower : upper;
  if (numbers.isBelow(sum, lower)) return lower;
  return numbers.isBelow(upper, sum) ? upper : undefined;
}

/** Writes the selected key, and notes its events. */
function put(
  { store, server }: CommandContext,
  text: string,
  event: string,
  options: Options,
  wanted: number | undefined,
): void {
  const { keyObserver } = server;
  const exists = store.find();
  const before = exists ? store.found.expiry : 0;
  const expiry = before !== 0 && options.has("enx") ? undefined : wanted;
  if (expiry !== undefined && expiry <= store.expiryMs) {
    if (exists && store.remove()) keyObserver.note("g", "del");
    return;
  }
  const persists = before !== 0 && options.has("persist");
  store.strings.put(Buffer.from(text, "latin1"), 0, text.length, persists ? 0 : (expiry ?? before));
  if (!exists) keyObserver.note("n", "new");
  keyObserver.note("$", event);
  if (persists || expiry !== undefined) keyObserver.note("g", persists ? "persist" : "expire");
}

function addWithin<T>(
  context: CommandContext,
  numbers: Numbers<T>,
  increment: T,
  options: Options,
): void {
  const { store, request, reply } = context;
  const bounds = readBounds(numbers, request, options);
  const expiry = readExpiry(context, options);
  if (expiry === 0 || !selectKey(context, 1)) return;
  const before = store.find() ? foundNumber(numbers, context) : numbers.zero;
  const sum = numbers.add(before, increment);
  const bound = crossedBound(numbers, sum, bounds);
  const isRefused = bound !== undefined && !options.has("saturate");
  const after = isRefused ? before : (bound ?? sum);
  const applied = numbers.subtract(after, before);
  if (!numbers.fits(applied)) throw new CommandError(`ERR applied increment ${numbers.overflow}`);
  if (!isRefused) put(context, numbers.format(after), numbers.event, options, expiry);
  reply.array(2);
  numbers.reply(reply, after);
  numbers.reply(reply, applied);
}

function increx(context: CommandContext): void {
  const { options, increment } = readOptions(context.request);
  if (typeof increment === "bigint") addWithin(context, INTEGERS, increment, options);
  else addWithin(context, FLOATS, increment, options);
}

export const INCREX_HANDLERS: Handlers = { increx };
