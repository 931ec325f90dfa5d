/** Shared by the commands of all collections: selecting keys, floats, random elements, HSCAN and its relatives. */

import { latin1Of } from "../../base/bytes/bytes.ts";
import { countWork } from "../../base/progress.ts";
import { doubleAt, FLOAT_BYTES_MAX, isUnderflow } from "../../base/text/double.ts";
import { Glob } from "../../base/text/glob.ts";
import { INT64_MAX } from "../../base/text/integer.ts";
import {
  bigintArgument,
  integerArgument,
  isWord,
  keysFit,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
  selectKey,
} from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { SCAN_BYTES_MAX } from "../../store/keyspace/scan.ts";
import { cursorAt, INVALID_CURSOR } from "./cursor.ts";
import { distinctBelow, randomNumbers } from "./random.ts";

export const NOT_A_FLOAT = "ERR value is not a valid float";
export const NOT_POSITIVE = "ERR value is out of range, must be positive";
const OUT_OF_RANGE = "ERR value is out of range";
export const NOT_SYMMETRIC = `${OUT_OF_RANGE}, value must between ${-INT64_MAX} and ${INT64_MAX}`;
/** Length of an empty bulk. */
const BULK_BYTES_MIN = 6;
/** Most different elements that are picked one by one. */
const PICKS_MAX = 16_384;
/** Elements by index. show() makes one of them current: its name is then [from, to) of `bytes`. */
export interface Elements {
  readonly exists: boolean;
  readonly count: number;
  readonly bytes: Uint8Array;
  readonly from: number;
  readonly to: number;
  show(index: number): void;
}

export interface RandomElements extends Elements {
  /** Makes a random element current. */
  pick(random: () => number): void;
}

/**
 * Returns how many elements HRANDFIELD or a relative replies: `wanted` different ones, or −wanted that may repeat. Throws a
 * Refusal if no reply of so many fits the memory.
 */
export const randomLength = (
  { reply }: CommandContext,
  { count }: Elements,
  wanted: number,
): number => {
  if (count === 0) return 0;
  const length = wanted < 0 ? -wanted : Math.min(wanted, count);
  reply.expect(length * BULK_BYTES_MIN);
  return length;
};

/** Picks randomLength() elements, and calls `visit` while each is current. */
export function visitRandom(
  context: CommandContext,
  elements: RandomElements,
  wanted: number,
  visit: () => void,
): void {
  const random = randomNumbers(context);
  const length = randomLength(context, elements, wanted);
  if (wanted < 0 || length === 1) {
    for (let i = 0; i < length; i++) {
      elements.pick(random);
      visit();
    }
    return;
  }
  // If most elements are wanted, nearly every pick would hit one that has been taken already. Many names take much memory.
  if (length * 3 > elements.count || length > PICKS_MAX) {
    for (const index of distinctBelow(context, elements.count, length).sort()) {
      elements.show(index);
      visit();
    }
    return;
  }
  const seen = new Set<string>();
  while (seen.size < length) {
    elements.pick(random);
    const { bytes, from, to } = elements;
    const name = latin1Of(bytes, from, to);
    if (seen.has(name)) continue;
    seen.add(name);
    visit();
  }
}

/** Selects the collection at argument `index`. Returns false if the key is too long: the error has then been replied. */
export function selectCollection(context: CommandContext, index: number): boolean {
  if (context.request.large.length > 0) context.request.materialize();
  return selectKey(context, index);
}

/** Selects the key at argument `index`. REQUIRES: its length has been checked. */
export function reselect({ store, request }: CommandContext, index: number): void {
  store.select(request.bytes, request.starts[index]!, request.ends[index]!);
}

/** As keysFit(), for commands of several collections. */
export function collectionKeysFit(context: CommandContext, first: number, end: number): boolean {
  if (context.request.large.length > 0) context.request.materialize();
  return keysFit(context, first, end, 1);
}

/** Returns argument `index` as a double, or undefined if it is not one. */
export const doubleArgument = ({ request }: CommandContext, index: number): number | undefined => {
  countWork(1);
  if (request.byteLength(index) > FLOAT_BYTES_MAX) return undefined;
  const value = doubleAt(request.bytes, request.starts[index]!, request.ends[index]!);
  if (value === 0 && isUnderflow(request.bytes, request.starts[index]!, request.ends[index]!))
    return undefined;
  return Number.isNaN(value) ? undefined : value;
};

/**
 * Reads `[count [option]]` of HRANDFIELD or a relative. Returns the count, 1 without one. NaN: the arguments are not valid, and
 * the error has been replied.
 */
export function randomCount({ request, reply }: CommandContext, option = ""): number {
  if (request.count === 2) return 1;
  const count = integerArgument(request, 2);
  const size = Math.abs(count) === Infinity ? bigintArgument(request, 2)! : 0n;
  const hasOption = request.count > 3;
  if (Number.isNaN(count)) reply.error(NOT_AN_INTEGER);
  else if (size < -INT64_MAX) reply.error(NOT_SYMMETRIC);
  else if (request.count > 4 || (hasOption && !isWord(request, 3, option)))
    reply.error(SYNTAX_ERROR);
  else if (hasOption && (size < 0n ? -size : size) > INT64_MAX / 2n) reply.error(OUT_OF_RANGE);
  else return count;
  return Number.NaN;
}

/** Returns argument 2 as a cursor. Undefined: it is not one, and the error has been replied. */
export function cursorArgument({ request, reply }: CommandContext): number | undefined {
  request.materialize();
  const cursor = cursorAt(request.bytes, request.starts[2]!, request.ends[2]!);
  if (cursor >= 0) return cursor;
  reply.error(INVALID_CURSOR);
  return undefined;
}

interface ScanOptions {
  count: number;
  glob: Glob | undefined;
  omitsValues?: boolean;
}

/** The values of a hash, or the scores of a sorted set. */
interface ScannedValues {
  /** Replies that of the current element. */
  replyValue(): void;
  /** The option that leaves them out. */
  readonly option: string;
}

const SCAN_COUNT = 10;
const SCAN_COUNT_MAX = 1000;
/** Removals can leave long runs of empty pages. */
const SCAN_PAGES_PER_ELEMENT = 10;

/** Returns the error for argument `index`, which is no option of this command of the SCAN family. */
export function unknownScanOption({ server, request }: CommandContext, index: number): string {
  if (!server.config.isRedis74) return SYNTAX_ERROR;
  if (isWord(request, index, "novalues")) return "ERR NOVALUES option can only be used in HSCAN";
  if (isWord(request, index, "noscores")) return "ERR NOSCORES option can only be used in ZSCAN";
  return SYNTAX_ERROR;
}

/** Returns the options of HSCAN or a relative, or the error. */
function scanOptions(context: CommandContext, values?: ScannedValues): ScanOptions | string {
  const { request } = context;
  const options: ScanOptions = { count: SCAN_COUNT, glob: undefined };
  for (let index = 3; index < request.count; index += 2) {
    const hasValue = index + 1 < request.count;
    if (isWord(request, index, "count") && hasValue) {
      const count = integerArgument(request, index + 1);
      if (Number.isNaN(count)) return NOT_AN_INTEGER;
      if (count < 1) return SYNTAX_ERROR;
      options.count = Math.min(count, SCAN_COUNT_MAX);
    } else if (isWord(request, index, "match") && hasValue) {
      const glob = new Glob(Buffer.from(request.latin1(index + 1), "latin1"));
      options.glob = glob.isEverything ? undefined : glob;
    } else if (values !== undefined && isWord(request, index, values.option)) {
      options.omitsValues = true;
      index--;
    } else {
      return unknownScanOption(context, index);
    }
  }
  return options;
}

interface ScannedElements extends Elements {
  /** Makes each element of the next page current, and calls `visit`. Returns the cursor behind it, 0 at the end. */
  scan(cursor: number, visit: () => void): number;
  /** The cursor at which a scan reaches the current element; undefined if one page has all. */
  readonly scanPosition: number | undefined;
  /** The current element's value, in a hash. */
  readonly valueFrom?: number;
  readonly valueTo?: number;
}

const bytesOfShown = ({ from, to, valueFrom = 0, valueTo = 0 }: ScannedElements): number =>
  to - from + valueTo - valueFrom;

/** Reads the pages of one reply from the cursor `first` on. Returns whether each element is replied, and the next cursor. */
function readScanned(elements: ScannedElements, first: number, { count, glob }: ScanOptions) {
  const shown: boolean[] = [];
  let next = first;
  let readBytes = 0;
  const visit = (): void => {
    // Only the first page can begin before the cursor.
    const isAhead = next !== first || (elements.scanPosition ?? first) >= first;
    shown.push(isAhead && (glob?.matches(elements.bytes, elements.from, elements.to) ?? true));
    if (isAhead) readBytes += bytesOfShown(elements);
  };
  let pagesLeft = Math.max(SCAN_COUNT_MAX, count * SCAN_PAGES_PER_ELEMENT);
  do next = elements.scan(next, visit);
  while (next !== 0 && shown.length < count && readBytes < SCAN_BYTES_MAX && --pagesLeft > 0);
  if (readBytes >= SCAN_BYTES_MAX) next = cutScanned(elements, first, shown) ?? next;
  return { shown, next };
}

/** Shows the elements that readScanned() has read, again. */
function rescan(
  elements: ScannedElements,
  first: number,
  count: number,
  visit: (index: number) => void,
): void {
  let index = 0;
  const visitNext = (): void => visit(index++);
  for (let cursor = first; index < count;) cursor = elements.scan(cursor, visitNext);
}

/** Hides the elements that are too much for one reply. Returns the cursor of the first; undefined if there is none. */
function cutScanned(
  elements: ScannedElements,
  first: number,
  shown: boolean[],
): number | undefined {
  const ahead: { index: number; position: number; bytes: number }[] = [];
  rescan(elements, first, shown.length, (index) => {
    const position = elements.scanPosition ?? first;
    if (position >= first) ahead.push({ index, position, bytes: bytesOfShown(elements) });
  });
  let keptBytes = 0;
  let last = first;
  let next: number | undefined;
  for (const { index, position, bytes } of ahead.sort((a, b) => a.position - b.position)) {
    // A cursor cannot stand between elements of the same position.
    if (keptBytes < SCAN_BYTES_MAX || position === last) {
      keptBytes += bytes;
      last = position;
    } else {
      shown[index] = false;
      next ??= position;
    }
  }
  return next;
}

/** Replies to HSCAN and its relatives. */
export function replyScan(
  context: CommandContext,
  elements: ScannedElements,
  cursor: number,
  values?: ScannedValues,
): void {
  const { reply } = context;
  const options: ScanOptions | string = elements.exists
    ? scanOptions(context, values)
    : { count: 1, glob: undefined };
  if (typeof options === "string") {
    reply.error(options);
    return;
  }
  const replyValue = options.omitsValues === true ? undefined : values?.replyValue;
  const first = cursor < 2 ** 32 ? cursor : 0;
  const { shown, next } = readScanned(elements, first, options);
  reply.array(2);
  reply.bulkString(`${next}`);
  let count = 0;
  for (const isShown of shown) if (isShown) count++;
  reply.array(replyValue === undefined ? count : 2 * count);
  rescan(elements, first, shown.length, (index) => {
    if (!shown[index]) return;
    reply.bulk(elements.bytes, elements.from, elements.to);
    replyValue?.();
  });
}

/** The COUNT of LPOP, RPOP and SPOP, 1 without one; undefined if it is wrong, which has been replied. */
export function countToPop({ request, reply }: CommandContext): number | undefined {
  const count = request.count > 2 ? integerArgument(request, 2) : 1;
  if (count >= 0) return count;
  reply.error(NOT_POSITIVE);
  return undefined;
}
