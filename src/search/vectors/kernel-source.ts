/**
 * The SIMD kernels, in WebAssembly's text format. kernels.ts assembles them, and says what each computes.
 *
 * No kernel uses relaxed SIMD, so all processors get the same bits.
 */

/** Lengths are positive multiples of this. Callers pad with zeros. */
export const STRIDE_BYTES = 64;

/**
 * A block has the codes of 16 entries in columns, so that one instruction works on all of them. This is part of the format.
 *
 *     16 × id (u32) │ 16 × square (f32) │ 16 × scale (f32) │ for each 8 dimensions, a row: 16 × their signs (u8; 1 is negative)
 */
export const Block = { ENTRIES: 16, SQUARES_AT: 64, SCALES_AT: 128, ROWS_AT: 192 } as const;

const times = (count: number, code: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => code(index)).join("\n");

const advance = (name: string, bytes: number): string =>
  `(local.set ${name} (i32.add (local.get ${name}) (i32.const ${bytes})))`;

/** Repeats `body` until the first pointer has advanced by $bytes. `steps` has the bytes by which each pointer advances. */
function loop(steps: Record<string, number>, body: string): string {
  const [first] = Object.keys(steps);
  const advances = Object.entries(steps).map(([name, bytes]) => advance(name, bytes));
  return `
    (local.set $end (i32.add (local.get ${first}) (local.get $bytes)))
    (loop $next
      ${body}
      ${advances.join("\n")}
      (br_if $next (i32.lt_u (local.get ${first}) (local.get $end))))`;
}

const load = (pointer: string, offset = 0): string =>
  `(v128.load offset=${offset} (local.get ${pointer}))`;
const splat = (name: string): string => `(f32x4.splat (local.get ${name}))`;

type Shape = "f32x4" | "f64x2" | "i32x4";

function addLanes(shape: Shape, name: string): string {
  const [scalar, lanes] = shape.split("x");
  const addLane = (lane: number) =>
    `(${shape}.extract_lane ${lane} (local.get ${name})) ${scalar}.add`;
  return `(${scalar}.const 0) ${times(Number(lanes), addLane)}`;
}

type Term = (shape: Shape, a: string, b: string) => string;

const product: Term = (shape, a, b) => `(${shape}.mul ${a} ${b})`;
const squaredGap: Term = (shape, a, b) =>
  `(${shape}.mul (local.tee $gap (${shape}.sub ${a} ${b})) (local.get $gap))`;

/** Adds up a term over two arrays. Four sums hide the latency of an addition. */
function reduction(name: string, shape: Shape, term: Term): string {
  const addTerm = (i: number) => `
    (local.set $sum${i} (${shape}.add (local.get $sum${i}) ${term(shape, load("$a", 16 * i), load("$b", 16 * i))}))`;
  return `
  (func (export "${name}") (param $a i32) (param $b i32) (param $bytes i32) (result ${shape.slice(0, 3)})
    (local $end i32) (local $gap v128) ${times(4, (i) => `(local $sum${i} v128)`)}
    ${loop({ $a: STRIDE_BYTES, $b: STRIDE_BYTES }, times(4, addTerm))}
    (local.set $sum0 (${shape}.add
      (${shape}.add (local.get $sum0) (local.get $sum1))
      (${shape}.add (local.get $sum2) (local.get $sum3))))
    ${addLanes(shape, "$sum0")})`;
}

/** Fills $to with `value`, which makes four floats of `fromBytes` at $from. */
const mapping = (name: string, fromBytes: number, value: string): string => `
  (func (export "${name}") (param $to i32) (param $from i32) (param $bytes i32) (param $number f32)
    (local $end i32)
    ${loop({ $to: 16, $from: fromBytes }, `(v128.store (local.get $to) ${value})`)})`;

const HALVES = "(v128.load16x4_s (local.get $from))";
/** Moves sign, exponent and fraction to their places. The product corrects the exponent's bias, also for subnormal numbers. */
const FROM_FLOAT16 = `(f32x4.mul
  (v128.and (i32x4.shl ${HALVES} (i32.const 13)) (i32x4.splat (i32.const 0x8fffe000)))
  (f32x4.splat (f32.const 0x1p112)))`;

function butterflies(): string {
  const interleaved = (half: number) => {
    const lanes = [0, 4, 1, 5].map((lane) => times(4, (byte) => `${8 * half + 4 * lane + byte}`));
    return `(i8x16.shuffle ${lanes.join(" ")}
      (f32x4.add (local.get $a) (local.get $b)) (f32x4.sub (local.get $a) (local.get $b)))`;
  };
  const body = `
    (local.set $a (f32x4.mul ${load("$from")} ${load("$factors")}))
    (local.set $b (f32x4.mul ${load("$upper")} ${load("$factors", 16)}))
    (v128.store (local.get $to) ${interleaved(0)})
    (v128.store offset=16 (local.get $to) ${interleaved(1)})`;
  return `
  (func (export "butterflies") (param $to i32) (param $from i32) (param $bytes i32) (param $factors i32)
    (local $end i32) (local $upper i32) (local $a v128) (local $b v128)
    (local.set $upper (i32.add (local.get $from) (i32.shr_u (local.get $bytes) (i32.const 1))))
    ${loop({ $to: 32, $factors: 32, $from: 16, $upper: 16 }, body)})`;
}

function packSigns(): string {
  const body = `
    (i32.store8 (local.get $to)
      (i32.or (i32x4.bitmask ${load("$from")}) (i32.shl (i32x4.bitmask ${load("$from", 16)}) (i32.const 4))))
    (local.set $sum (f32x4.add (local.get $sum) (f32x4.add (f32x4.abs ${load("$from")}) (f32x4.abs ${load("$from", 16)}))))`;
  return `
  (func (export "packSigns") (param $to i32) (param $from i32) (param $bytes i32) (result f32)
    (local $end i32) (local $sum v128)
    ${loop({ $from: 32, $to: 1 }, body)}
    ${addLanes("f32x4", "$sum")})`;
}

function widestGroup(): string {
  const body = `
    (local.set $group (f32x4.abs ${load("$from")}))
    ${addLanes("f32x4", "$group")}
    local.set $sum
    (if (f32.gt (local.get $sum) (local.get $widest)) (then (local.set $widest (local.get $sum))))`;
  return `
  (func (export "widestGroup") (param $from i32) (param $bytes i32) (result f32)
    (local $end i32) (local $group v128) (local $sum f32) (local $widest f32)
    ${loop({ $from: 16 }, body)}
    (local.get $widest))`;
}

function tabulate(): string {
  const element = (i: number) =>
    `(f32x4.mul (v128.load32_splat offset=${4 * i} (local.get $from)) ${splat("$factor")})`;
  // Adding 1.5 × 2^23 leaves the rounded integer in the low bits of a float.
  const sums = (third: string, fourth: string) => `(i32x4.sub
    (f32x4.add (f32x4.${fourth} (f32x4.${third} (local.get $two) ${element(2)}) ${element(3)}) (local.get $rounder))
    (local.get $rounder))`;
  const body = `
    (local.set $two (f32x4.add ${splat("$middle")} (f32x4.add
      (f32x4.mul ${element(0)} (v128.const f32x4 1 -1 1 -1))
      (f32x4.mul ${element(1)} (v128.const f32x4 1 1 -1 -1)))))
    (v128.store (local.get $to) (i8x16.narrow_i16x8_u
      (i16x8.narrow_i32x4_s ${sums("add", "add")} ${sums("sub", "add")})
      (i16x8.narrow_i32x4_s ${sums("add", "sub")} ${sums("sub", "sub")})))`;
  return `
  (func (export "tabulate") (param $to i32) (param $from i32) (param $bytes i32) (param $factor f32) (param $middle f32)
    (local $end i32) (local $two v128) (local $rounder v128)
    (local.set $rounder (f32x4.splat (f32.const 0x1.8p23)))
    ${loop({ $from: 16, $to: 16 }, body)})`;
}

/** The floats that `estimate` reads at $terms, in this order. */
const TERMS = [
  "base",
  "squareWeight",
  "sumWeight",
  "sumMiddle",
  "errorWeight",
  "dimensions",
  "limit",
] as const;
export const LIMIT_AT = 4 * TERMS.indexOf("limit");

/** `estimate` writes for each block: 16 × result (f32) │ a bit for each result within the limit (u32) │ padding */
export const Results = { BITS_AT: 64, BYTES: 80 } as const;

function estimate(): string {
  const term = (name: (typeof TERMS)[number]) => `(local.get $${name})`;
  const loadTerm = (i: number) =>
    `(local.set $${TERMS[i]} (v128.load32_splat offset=${4 * i} (local.get $terms)))`;
  const addRow = (i: number) => `
    (local.set $signs ${load("$row", Block.ROWS_AT + Block.ENTRIES * i)})
    (local.set $found (i8x16.add
      (i8x16.swizzle ${load("$table", 32 * i)} (v128.and (local.get $signs) (local.get $nibble)))
      (i8x16.swizzle ${load("$table", 32 * i + 16)} (v128.and (i16x8.shr_u (local.get $signs) (i32.const 4)) (local.get $nibble)))))
    (local.set $sums0 (i16x8.add (local.get $sums0) (i16x8.extend_low_i8x16_u (local.get $found))))
    (local.set $sums1 (i16x8.add (local.get $sums1) (i16x8.extend_high_i8x16_u (local.get $found))))`;
  const storeFour = (i: number) => `
    (local.set $square ${load("$block", Block.SQUARES_AT + 16 * i)})
    (local.set $scale ${load("$block", Block.SCALES_AT + 16 * i)})
    (local.set $sum (f32x4.sub
      (f32x4.convert_i32x4_s (i32x4.extend_${i % 2 === 0 ? "low" : "high"}_i16x8_u (local.get $sums${i >> 1})))
      ${term("sumMiddle")}))
    (local.set $error (f32x4.sqrt (f32x4.abs (f32x4.sub
      (f32x4.mul (f32x4.mul (local.get $scale) (local.get $scale)) ${term("dimensions")})
      (local.get $square)))))
    (v128.store offset=${16 * i} (local.get $to) (f32x4.sub
      (f32x4.add ${term("base")} (f32x4.mul (local.get $square) ${term("squareWeight")}))
      (f32x4.add
        (f32x4.mul (f32x4.mul (local.get $sum) ${term("sumWeight")}) (local.get $scale))
        (f32x4.mul (local.get $error) ${term("errorWeight")}))))`;
  const markFour = (i: number) => `
    (i32x4.bitmask (f32x4.le ${load("$to", 16 * i)} ${term("limit")}))
    (i32.const ${4 * i}) i32.shl i32.or`;
  const body = `
    (local.set $row (local.get $block))
    (local.set $table (local.get $tables))
    ${times(2, (i) => `(local.set $sums${i} (v128.const i32x4 0 0 0 0))`)}
    ${loop({ $table: 8 * 32, $row: 8 * Block.ENTRIES }, times(8, addRow))}
    ${times(4, storeFour)}
    (local.get $to) (i32.const 0) ${times(4, markFour)} (i32.store offset=${Results.BITS_AT})
    ${advance("$to", Results.BYTES)}
    (local.set $block (i32.add (local.get $row) (i32.const ${Block.ROWS_AT})))`;
  return `
  (func (export "estimate") (param $to i32) (param $block i32) (param $blocksEnd i32) (param $tables i32) (param $bytes i32) (param $terms i32)
    (local $end i32) (local $row i32) (local $table i32) (local $nibble v128) (local $signs v128) (local $found v128)
    (local $sums0 v128) (local $sums1 v128) (local $square v128) (local $scale v128) (local $sum v128) (local $error v128)
    ${times(TERMS.length, (i) => `(local $${TERMS[i]} v128)`)}
    ${times(TERMS.length, loadTerm)}
    (local.set $nibble (i8x16.splat (i32.const 15)))
    (loop $blocks ${body} (br_if $blocks (i32.lt_u (local.get $block) (local.get $blocksEnd)))))`;
}

function dotLevels(): string {
  const addEight = (i: number) => `
    (i32x4.dot_i16x8_s (v128.load8x8_s offset=${8 * i} (local.get $narrow)) ${load("$wide", 16 * i)}) i32x4.add`;
  const body = `(local.get $sum) ${times(STRIDE_BYTES / 8, addEight)} local.set $sum`;
  return `
  (func (export "dotLevels") (param $narrow i32) (param $wide i32) (param $bytes i32) (result i32)
    (local $end i32) (local $sum v128)
    ${loop({ $narrow: STRIDE_BYTES, $wide: 2 * STRIDE_BYTES }, body)}
    ${addLanes("i32x4", "$sum")})`;
}

export const ROWS_AT_ONCE = 4;

function dotRows(): string {
  const eachRow = (code: (row: number) => string) => times(ROWS_AT_ONCE, code);
  const wordOf = (row: number) =>
    `(i32.add (local.get $words) (i32.mul (local.get $gap) (i32.const ${row})))`;
  const addEight = (i: number) => (row: number) =>
    `
    (local.set $sum${row} (i32x4.add (local.get $sum${row})
      (i32x4.dot_i16x8_s (v128.load8x8_s offset=${8 * i} (local.get $row${row})) (local.get $eight))))`;
  const body = `
    ${times(STRIDE_BYTES / 16, (i) => `(local.set $eight ${load("$wide", 16 * i)}) ${eachRow(addEight(i))}`)}
    ${eachRow((row) => advance(`$row${row}`, STRIDE_BYTES / 2))}`;
  return `
  (func (export "dotRows") (param $words i32) (param $gap i32) (param $wide i32) (param $bytes i32)
    (local $end i32) (local $eight v128) ${eachRow((row) => `(local $row${row} i32) (local $sum${row} v128)`)}
    ${eachRow((row) => `(local.set $row${row} (i32.load ${wordOf(row)}))`)}
    ${loop({ $wide: STRIDE_BYTES }, body)}
    ${eachRow((row) => `${wordOf(row)} ${addLanes("i32x4", `$sum${row}`)} i32.store`)})`;
}

export const kernelSource = (pageCount: number): string => `
(module
  (memory (export "memory") ${pageCount})
  ${reduction("dot", "f32x4", product)}
  ${reduction("dot64", "f64x2", product)}
  ${reduction("squaredGap", "f32x4", squaredGap)}
  ${reduction("squaredGap64", "f64x2", squaredGap)}
  ${mapping("fromFloat16", 8, FROM_FLOAT16)}
  ${mapping("fromBfloat16", 8, `(i32x4.shl ${HALVES} (i32.const 16))`)}
  ${mapping("divide", 16, `(f32x4.div ${load("$from")} ${splat("$number")})`)}
  ${mapping("addTimes", 16, `(f32x4.add ${load("$to")} (f32x4.mul ${load("$from")} ${splat("$number")}))`)}
  ${mapping("clamp", 16, `(f32x4.pmax (f32x4.pmin ${load("$from")} ${splat("$number")}) (f32x4.neg ${splat("$number")}))`)}
  ${dotLevels()}
  ${dotRows()}
  ${butterflies()}
  ${packSigns()}
  ${widestGroup()}
  ${tabulate()}
  ${estimate()})`;
