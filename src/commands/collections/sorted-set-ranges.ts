/** Reads the ranges of ZRANGE and its relatives (by rank, score or member), and finds the ranks that lie in them. */

import { doubleAt } from "../../base/text/double.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { SortedSet } from "../../store/types/collections/sorted-set.ts";

const NOT_A_SCORE = "ERR min or max is not a float";
const NOT_A_MEMBER = "ERR min or max not valid string range item";
const LIMIT_BY_RANK =
  "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
const SCORES_BY_MEMBER = "ERR syntax error, WITHSCORES not supported in combination with BYLEX";

const OPEN = 0x28;
const CLOSED = 0x5b;
const MINUS = 0x2d;
const PLUS = 0x2b;

/** What the bounds of a range are compared with. */
export type RangeKind = "rank" | "score" | "member";

/** Ranks [from, to) of a sorted set. */
export interface RankRange {
  readonly from: number;
  readonly to: number;
}

/** Finds the ranks of a sorted set that lie in a range. */
export type Range = (set: SortedSet) => RankRange;

const EMPTY: RankRange = { from: 0, to: 0 };

const rankRange = (start: number, stop: number, isReversed: boolean): Range => {
  return ({ count }) => {
    const from = Math.max(0, start < 0 ? start + count : start);
    const last = Math.min(count - 1, stop < 0 ? stop + count : stop);
    if (from > last) return EMPTY;
    return isReversed ? { from: count - 1 - last, to: count - from } : { from, to: last + 1 };
  };
};

interface Bound {
  readonly score: number;
  readonly isOpen: boolean;
}

const scoreBound = ({ request }: CommandContext, index: number): Bound | undefined => {
  if (request.isLarge(index)) return undefined;
  const end = request.ends[index]!;
  const isOpen = request.byteLength(index) > 0 && request.bytes[request.starts[index]!] === OPEN;
  const start = request.starts[index]! + (isOpen ? 1 : 0);
  // strtod() reads an empty text as 0.
  const score = start === end ? 0 : doubleAt(request.bytes, start, end);
  return Number.isNaN(score) ? undefined : { score, isOpen };
};

const scoreRange = (least: Bound, most: Bound): Range => {
  return (set) => {
    // The start comes last: its page is the one that is read next.
    const to = set.countBelow(most.score, !most.isOpen);
    const from = set.countBelow(least.score, least.isOpen);
    return from < to ? { from, to } : EMPTY;
  };
};

/** A member that the range includes or, if the bound is open, excludes. −1 is before all members, 1 behind them. */
type MemberBound = { readonly member: Buffer; readonly isOpen: boolean } | -1 | 1;

const memberBound = ({ request }: CommandContext, index: number): MemberBound | undefined => {
  const text = request.latin1(index);
  const mark = text.charCodeAt(0);
  if (text.length === 1 && mark === MINUS) return -1;
  if (text.length === 1 && mark === PLUS) return 1;
  if (mark !== OPEN && mark !== CLOSED) return undefined;
  return { member: Buffer.from(text.slice(1), "latin1"), isOpen: mark === OPEN };
};

/** Returns the number of members before the start of a range (`isLeast`), or before its end. */
const countBefore = (set: SortedSet, bound: MemberBound, isLeast: boolean): number => {
  if (typeof bound === "number") return bound < 0 ? 0 : set.count;
  return set.countBefore(bound.member, bound.isOpen === isLeast);
};

const memberRange = (least: MemberBound, most: MemberBound): Range => {
  return (set) => {
    const from = countBefore(set, least, true);
    const to = countBefore(set, most, false);
    return from < to ? { from, to } : EMPTY;
  };
};

/** Returns the range between the arguments at `least` and `most`, or the error. */
export const rangeArguments = (
  context: CommandContext,
  kind: RangeKind,
  least: number,
  most: number,
  isReversed = false,
): Range | string => {
  if (kind === "rank") {
    const start = integerArgument(context.request, least);
    const stop = integerArgument(context.request, most);
    const isValid = !Number.isNaN(start) && !Number.isNaN(stop);
    return isValid ? rankRange(start, stop, isReversed) : NOT_AN_INTEGER;
  }
  if (kind === "score") {
    const from = scoreBound(context, least);
    const to = scoreBound(context, most);
    return from === undefined || to === undefined ? NOT_A_SCORE : scoreRange(from, to);
  }
  const [from, to] = [memberBound(context, least), memberBound(context, most)];
  return from === undefined || to === undefined ? NOT_A_MEMBER : memberRange(from, to);
};

/** A request of ZRANGE or one of its relatives. */
export interface RangeQuery {
  readonly range: Range;
  readonly isReversed: boolean;
  readonly withScores: boolean;
  readonly offset: number;
  /** Negative: all. */
  readonly limit: number;
}

export interface RangeForm {
  /** Index of the first of the two bounds. */
  readonly at: number;
  /** Undefined if BYSCORE or BYLEX says it. */
  readonly kind?: RangeKind;
  /** Undefined if REV says it. */
  readonly isReversed?: boolean;
  readonly isStored?: boolean;
}

interface RangeOptions {
  kind: RangeKind;
  isReversed: boolean;
  withScores: boolean;
  offset: number;
  limit: number;
}

/** Reads the option at `index`, unless the command has none of that name. Returns whether it did. */
const readOption = (
  { request }: CommandContext,
  form: RangeForm,
  options: RangeOptions,
  index: number,
): boolean => {
  if (form.isStored !== true && isWord(request, index, "withscores")) options.withScores = true;
  else if (form.isReversed === undefined && isWord(request, index, "rev"))
    options.isReversed = true;
  else if (form.kind === undefined && isWord(request, index, "bylex")) options.kind = "member";
  else if (form.kind === undefined && isWord(request, index, "byscore")) options.kind = "score";
  else return false;
  return true;
};

/** Returns the options behind the bounds, or the error. */
const optionsOf = (context: CommandContext, form: RangeForm): RangeOptions | string => {
  const { request } = context;
  const { kind = "rank", isReversed = false } = form;
  const options: RangeOptions = { kind, isReversed, withScores: false, offset: 0, limit: -1 };
  for (let index = form.at + 2; index < request.count; index++) {
    if (readOption(context, form, options, index)) continue;
    if (index + 2 >= request.count || !isWord(request, index, "limit")) return SYNTAX_ERROR;
    options.offset = integerArgument(request, index + 1);
    options.limit = integerArgument(request, index + 2);
    if (Number.isNaN(options.offset) || Number.isNaN(options.limit)) return NOT_AN_INTEGER;
    index += 2;
  }
  return options;
};

/** Returns what a request asks for, or the error. */
export const rangeQuery = (context: CommandContext, form: RangeForm): RangeQuery | string => {
  const options = optionsOf(context, form);
  if (typeof options === "string") return options;
  const { kind, isReversed, withScores, offset, limit } = options;
  if (limit !== -1 && kind === "rank") return LIMIT_BY_RANK;
  if (withScores && kind === "member") return SCORES_BY_MEMBER;
  // By score and by member, a reversed range names the higher bound first.
  const isSwapped = isReversed && kind !== "rank";
  const least = isSwapped ? form.at + 1 : form.at;
  const most = isSwapped ? form.at : form.at + 1;
  const range = rangeArguments(context, kind, least, most, isReversed);
  if (typeof range === "string") return range;
  // Redis takes a limit of -1 by rank, too, and ignores its offset.
  return { range, isReversed, withScores, offset: kind === "rank" ? 0 : offset, limit };
};

/** The `count` ranks first, first + step … */
export interface SelectedRanks {
  readonly first: number;
  readonly count: number;
  readonly step: 1 | -1;
}

/** Returns the ranks that a query selects, in the order of the reply. */
export const selectedRanks = (set: SortedSet, query: RangeQuery): SelectedRanks => {
  const { from, to } = query.range(set);
  const { offset, limit } = query;
  const count = offset < 0 ? 0 : Math.max(0, to - from - offset);
  const taken = limit < 0 ? count : Math.min(count, limit);
  // The offset may be infinite.
  if (taken === 0) return { first: 0, count: 0, step: 1 };
  const first = query.isReversed ? to - 1 - offset : from + offset;
  return { first, count: taken, step: query.isReversed ? -1 : 1 };
};
