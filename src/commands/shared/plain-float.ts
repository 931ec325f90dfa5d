/**
 * The sums of long-double.ts without bigints, for the texts that counters usually have: an optional minus, up to 14 digits, and up
 * to 18 after a point (`bench commands --only incrbyfloat`).
 *
 * A number has a fixed point, and limbs of 24 bits, the highest first:
 *
 *     whole  whole . fraction × 6
 *
 * The least number, 10^−18, is above 2^−60. So its 64 bits fit, and the last bit is free to record that a division had a remainder.
 * A limb times 10^6 is exact as a double.
 *
 * Hot: allocates nothing.
 */

const LIMB_BITS = 24;
const LIMB_RANGE = 1 << LIMB_BITS;
const LIMB_MASK = LIMB_RANGE - 1;
const WHOLE_LIMBS = 2;
const LAST_LIMB = 7;
const MANTISSA_BITS = 64;
const WHOLE_DIGITS_MAX = 14;
const FRACTION_DIGITS_MAX = 18;
const PRINTED_DIGITS = 17;
/** Digits that one multiplication or division takes. */
const GROUP_DIGITS = 6;
const POWERS_OF_TEN = Int32Array.of(1, 10, 100, 1000, 10_000, 100_000, 1_000_000);
const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
/** Leaves room for a sign, and for the further digit of a sum. */
const POINT_AT = WHOLE_DIGITS_MAX + 2;

const skipDigits = (bytes: Uint8Array, start: number, end: number): number => {
  let at = start;
  while (at < end && bytes[at]! >= ZERO && bytes[at]! <= NINE) at++;
  return at;
};

const valueOfDigits = (bytes: Uint8Array, start: number, end: number): number => {
  let value = 0;
  for (let at = start; at < end; at++) value = value * 10 + (bytes[at]! - ZERO);
  return value;
};

export class PlainFloat {
  /** format() writes text[start, end). */
  readonly text = Buffer.alloc(POINT_AT + 1 + PRINTED_DIGITS);
  start = 0;
  end = 0;
  readonly #limbs = new Int32Array(LAST_LIMB + 1);
  #isNegative = false;

  /** Takes the long double nearest to bytes[start, end). Returns false if the text is not plain. */
  parse(bytes: Uint8Array, start: number, end: number): boolean {
    if (end - start > WHOLE_DIGITS_MAX + FRACTION_DIGITS_MAX + 2) return false;
    this.#isNegative = bytes[start] === MINUS;
    const first = this.#isNegative ? start + 1 : start;
    const point = skipDigits(bytes, first, end);
    if (point === first || point - first > WHOLE_DIGITS_MAX) return false;
    if (end - point - 1 > FRACTION_DIGITS_MAX) return false;
    if (point < end && (bytes[point] !== POINT || skipDigits(bytes, point + 1, end) < end))
      return false;
    const limbs = this.#limbs;
    const whole = valueOfDigits(bytes, first, point);
    limbs[0] = whole / LIMB_RANGE;
    limbs[1] = whole - limbs[0]! * LIMB_RANGE;
    for (let at = WHOLE_LIMBS; at <= LAST_LIMB; at++) limbs[at] = 0;
    for (let to = end; to > point + 1; to -= GROUP_DIGITS) {
      const from = Math.max(point + 1, to - GROUP_DIGITS);
      this.#shiftIn(valueOfDigits(bytes, from, to), POWERS_OF_TEN[to - from]!);
    }
    this.#round();
    return true;
  }

  /** Adds bytes[start, end). Returns false if the text is not plain. REQUIRES: the last call was a parse() that was true. */
  add(bytes: Uint8Array, start: number, end: number): boolean {
    if (!addend.parse(bytes, start, end)) return false;
    const limbs = this.#limbs;
    const sign = addend.#isNegative === this.#isNegative ? 1 : -1;
    for (let at = 0; at <= LAST_LIMB; at++) limbs[at]! += Math.imul(sign, addend.#limbs[at]!);
    this.#carry();
    if (limbs[0]! < 0) {
      this.#isNegative = !this.#isNegative;
      for (let at = 0; at <= LAST_LIMB; at++) limbs[at] = 0 - limbs[at]!;
      this.#carry();
    }
    this.#round();
    return true;
  }

  /** As formatLongDouble(). The number is not valid afterwards. */
  format(): void {
    const { text } = this;
    let end = POINT_AT;
    text[end++] = POINT;
    for (let left = PRINTED_DIGITS; left > 0; left -= GROUP_DIGITS) {
      const count = Math.min(left, GROUP_DIGITS);
      let digits = this.#shiftOut(POWERS_OF_TEN[count]!);
      for (let at = end + count - 1; at >= end; at--, digits = (digits / 10) | 0)
        text[at] = ZERO + (digits % 10);
      end += count;
    }
    const roundsUp = this.#roundsUp(WHOLE_LIMBS, LIMB_RANGE >> 1, text[end - 1]! & 1);
    while (text[end - 1] === (roundsUp ? NINE : ZERO)) end--;
    let whole = this.#limbs[0]! * LIMB_RANGE + this.#limbs[1]!;
    if (end === POINT_AT + 1) end--;
    if (roundsUp && end === POINT_AT) whole++;
    else if (roundsUp) text[end - 1]!++;
    const hasSign = this.#isNegative && (whole > 0 || end > POINT_AT);
    let start = POINT_AT;
    do {
      const tens = Math.floor(whole / 10);
      text[--start] = ZERO + (whole - tens * 10);
      whole = tens;
    } while (whole > 0);
    if (hasSign) text[--start] = MINUS;
    this.start = start;
    this.end = end;
  }

  /** Replaces the fraction with (digits + fraction) / scale. */
  #shiftIn(digits: number, scale: number): void {
    const limbs = this.#limbs;
    let rest = digits;
    for (let at = WHOLE_LIMBS; at <= LAST_LIMB; at++) {
      const dividend = rest * LIMB_RANGE + limbs[at]!;
      const quotient = Math.floor(dividend / scale);
      limbs[at] = quotient;
      rest = dividend - quotient * scale;
    }
    if (rest !== 0) limbs[LAST_LIMB]! |= 1;
  }

  /** Multiplies the fraction by `scale`. Removes the whole part of the product, and returns it. */
  #shiftOut(scale: number): number {
    const limbs = this.#limbs;
    let carry = 0;
    for (let at = LAST_LIMB; at >= WHOLE_LIMBS; at--) {
      const product = limbs[at]! * scale + carry;
      carry = Math.floor(product / LIMB_RANGE);
      limbs[at] = product - carry * LIMB_RANGE;
    }
    return carry | 0;
  }

  /** Brings all limbs into their range, except for the first. */
  #carry(): void {
    const limbs = this.#limbs;
    for (let at = LAST_LIMB; at > 0; at--) {
      limbs[at - 1]! += limbs[at]! >> LIMB_BITS;
      limbs[at]! &= LIMB_MASK;
    }
  }

  /** Decides for a cut before the bit `half` of a limb. A tie rounds up unless `lastKeptBit` is 0. */
  #roundsUp(limb: number, half: number, lastKeptBit: number): boolean {
    const limbs = this.#limbs;
    let others = lastKeptBit | (limbs[limb]! & (half - 1));
    for (let at = limb + 1; at <= LAST_LIMB; at++) others |= limbs[at]!;
    return (limbs[limb]! & half) !== 0 && others !== 0;
  }

  /** Rounds to MANTISSA_BITS. */
  #round(): void {
    const limbs = this.#limbs;
    let first = 0;
    while (first < LAST_LIMB && limbs[first] === 0) first++;
    const cut = first * LIMB_BITS + Math.clz32(limbs[first]!) - (32 - LIMB_BITS) + MANTISSA_BITS;
    const limb = (cut / LIMB_BITS) | 0;
    if (limb > LAST_LIMB) return;
    const unit = LIMB_RANGE >> (cut % LIMB_BITS);
    const lastKeptBit = unit === LIMB_RANGE ? limbs[limb - 1]! & 1 : limbs[limb]! & unit;
    const roundsUp = this.#roundsUp(limb, unit >> 1, lastKeptBit);
    limbs[limb] = (limbs[limb]! & -unit) + (roundsUp ? unit : 0);
    for (let at = limb + 1; at <= LAST_LIMB; at++) limbs[at] = 0;
    this.#carry();
  }
}

const addend = new PlainFloat();
