/**
 * Redis's glob patterns (KEYS, SCAN MATCH, CONFIG GET, …), with the answers of its stringmatchlen():
 *
 *   *  any bytes     ?  one byte     [abc] [a-z] [^a]  one of a class     \x  x itself
 *
 * A class without its `]` ends with the pattern. Bytes above 127 count as negative in ranges, as in C. A pattern of
 * stars alone does not match an empty text.
 *
 * Clients choose the patterns, so a match has bounded costs: it does not recurse, it retries only the last `*`, and
 * it gives up with "no match" after STEPS_MAX steps.
 */
import { countOffset } from "../progress.ts";

const STAR = 0x2a;
const QUESTION = 0x3f;
const OPEN = 0x5b;
const CLOSE = 0x5d;
const BACKSLASH = 0x5c;
const CARET = 0x5e;
const DASH = 0x2d;

/** A few milliseconds. A pattern without classes needs no more for any key of less than a thousand bytes. */
const STEPS_MAX = 1 << 20;

/** Whether `pattern` matches a name, for a few short names. */
export function matchesGlob(pattern: string, name: string): boolean {
  const bytes = Buffer.from(name);
  return new Glob(Buffer.from(pattern)).matches(bytes, 0, bytes.length);
}

export class Glob {
  readonly #pattern: Uint8Array;
  /** Position in the pattern after the element that was matched last. */
  #next = 0;
  /** Steps taken by all matches so far. */
  steps = 0;

  /** Borrows the pattern. */
  constructor(pattern: Uint8Array) {
    this.#pattern = pattern;
  }

  /** Whether the pattern is a single `*`. KEYS and SCAN then list every key, the empty one too, without a match. */
  get isEverything(): boolean {
    return this.#pattern.length === 1 && this.#pattern[0] === STAR;
  }

  /** Returns the bytes that every match begins with. `isWhole`: nothing else matches. */
  literalStart(): { prefix: Buffer; isWhole: boolean } {
    const pattern = this.#pattern;
    const prefix: number[] = [];
    let at = 0;
    for (; at < pattern.length && !isWildcard(pattern[at]!); at++) {
      if (pattern[at] === BACKSLASH && at + 1 < pattern.length) at++;
      prefix.push(pattern[at]!);
    }
    return { prefix: Buffer.from(prefix), isWhole: at === pattern.length };
  }

  /** Whether bytes[start, end) match. */
  matches(bytes: Uint8Array, start: number, end: number): boolean {
    const pattern = this.#pattern;
    if (start === end) return pattern.length === 0;
    const limit = this.steps + STEPS_MAX;
    let at = 0;
    let position = start;
    let afterStar = -1;
    let starPosition = 0;
    while (position < end) {
      countOffset(this.steps);
      if (at < pattern.length && pattern[at] === STAR) {
        at++;
        this.steps++;
        if (at === pattern.length) return true;
        afterStar = at;
        starPosition = position;
        continue;
      }
      if (at < pattern.length && this.#matchesElement(at, bytes[position]!)) {
        at = this.#next;
        position++;
        continue;
      }
      if (afterStar < 0 || this.steps > limit) return false;
      starPosition = this.#nextTry(pattern[afterStar]!, bytes, starPosition + 1, end);
      position = starPosition;
      at = afterStar;
    }
    while (pattern[at] === STAR) at++;
    return at >= pattern.length;
  }

  /** Returns the first position from `start` on at which an element that begins with `first` may match, or else `end`. */
  #nextTry(first: number, bytes: Uint8Array, start: number, end: number): number {
    if (isWildcard(first) || first === BACKSLASH) return start;
    let position = start;
    while (position < end && bytes[position] !== first) position++;
    this.steps += position - start;
    return position;
  }

  /** One element, which is no star, against one byte. */
  #matchesElement(at: number, byte: number): boolean {
    const pattern = this.#pattern;
    this.steps++;
    this.#next = at + 1;
    switch (pattern[at]) {
      case QUESTION:
        return true;
      case OPEN:
        return this.#matchesClass(at + 1, byte);
      case BACKSLASH:
        if (at + 1 === pattern.length) return byte === BACKSLASH;
        this.#next = at + 2;
        return pattern[at + 1] === byte;
      default:
        return pattern[at] === byte;
    }
  }

  /** The class whose `[` lies before `start`. */
  #matchesClass(start: number, byte: number): boolean {
    const pattern = this.#pattern;
    const isNegated = pattern[start] === CARET;
    let at = isNegated ? start + 1 : start;
    let isFound = false;
    for (; at < pattern.length; at++) {
      if (pattern[at] === BACKSLASH && at + 1 < pattern.length) {
        at++;
        if (pattern[at] === byte) isFound = true;
      } else if (pattern[at] === CLOSE) {
        break;
      } else if (at + 2 < pattern.length && pattern[at + 1] === DASH) {
        if (isBetween(pattern[at]!, byte, pattern[at + 2]!)) isFound = true;
        at += 2;
      } else if (pattern[at] === byte) {
        isFound = true;
      }
    }
    this.steps += at - start;
    this.#next = Math.min(at + 1, pattern.length);
    return isFound !== isNegated;
  }
}

const isWildcard = (byte: number): boolean => byte === STAR || byte === QUESTION || byte === OPEN;

/** Whether `byte` lies between `one` and `other`, in either order; all three are signed. */
function isBetween(one: number, byte: number, other: number): boolean {
  const low = (one << 24) >> 24;
  const high = (other << 24) >> 24;
  const value = (byte << 24) >> 24;
  return low <= high ? low <= value && value <= high : high <= value && value <= low;
}
