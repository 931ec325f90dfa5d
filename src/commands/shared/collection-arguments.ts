/** Shared by the commands of all collections: selecting keys, floats, random elements, HSCAN and its relatives. */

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
    const name = Buffer.from(bytes.subarray(from, to)).toString("latin1");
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

interface ScannedElement {
  readonly position: number;
  readonly bytes: number;
  isShown: boolean;
}

/**
 * Reads the elements of one reply from the cursor `first` on. Returns all that scan() has shown, in its order, and the next
 * cursor. That lies within the last page if its elements are too long for one reply.
 */
function readScanned(elements: ScannedElements, first: number, { count, glob }: ScanOptions) {
  const scanned: ScannedElement[] = [];
  let next = first;
  let readBytes = 0;
  const visit = (): void => {
    const { from, to, valueFrom = 0, valueTo = 0, scanPosition: position = first } = elements;
    const bytes = position < first ? 0 : to - from + valueTo - valueFrom;
    const isShown = position >= first && (glob?.matches(elements.bytes, from, to) ?? true);
    scanned.push({ position, bytes, isShown });
    readBytes += bytes;
  };
  let pagesLeft = Math.max(SCAN_COUNT_MAX, count * SCAN_PAGES_PER_ELEMENT);
  do next = elements.scan(next, visit);
  while (next !== 0 && scanned.length < count && readBytes < SCAN_BYTES_MAX && --pagesLeft > 0);
  if (readBytes < SCAN_BYTES_MAX) return { scanned, next };
  let keptBytes = 0;
  let last = first;
  for (const each of scanned.toSorted((a, b) => a.position - b.position)) {
    // A cursor cannot stand between elements of the same position.
    if (keptBytes < SCAN_BYTES_MAX || each.position === last) {
      keptBytes += each.bytes;
      last = each.position;
    } else {
      each.isShown = false;
      if (next === 0 || each.position < next) next = each.position;
    }
  }
  return { scanned, next };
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
  const { scanned, next } = readScanned(elements, first, options);
  reply.array(2);
  reply.bulkString(`${next}`);
  reply.array(scanned.filter(({ isShown }) => isShown).length * (replyValue === undefined ? 1 : 2));
  for (let at = first, index = 0; index < scanned.length; ) {
    at = elements.scan(at, () => {
      if (!scanned[index++]!.isShown) return;
      reply.bulk(elements.bytes, elements.from, elements.to);
      replyValue?.();
    });
  }
}

/** The COUNT of LPOP, RPOP and SPOP, 1 without one; undefined if it is wrong, which has been replied. */
export function countToPop({ request, reply }: CommandContext): number | undefined {
  const count = request.count > 2 ? integerArgument(request, 2) : 1;
  if (count >= 0) return count;
  reply.error(NOT_POSITIVE);
  return undefined;
}
