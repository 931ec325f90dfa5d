/**
 * Vectors rounded to a signed byte a dimension, in the kernels' memory. Such a row tells that its vector is too far, without a read.
 *
 *     scale │ error │ norm │ base (f32 each) │ levels        rounded = scale × levels; error ≥ |vector − rounded|; norm = |vector|
 *
 * The query is rounded in the same way, to 16 bits. With q and v for the vectors, q′ and v′ for the rounded ones, by Cauchy and Schwarz
 *
 *     q·v  ≤  q′·v′ + |q| × |v − v′| + |q − q′| × |v′|
 *
 * A distance is the sum of two bases less q·v, or twice that for L2. So its lower bound is certain, and FLAT stays exact.
 *
 * A slab has the rows of consecutive documents. The scale of an unknown row is NaN. A document without a vector has an infinite base.
 */
import { Distances } from "./distances.ts";
import { ROWS_AT_ONCE } from "./kernel-source.ts";
import { Area, kernels } from "./kernels.ts";
import { pointBytesOf } from "./points.ts";
import { SLAB_BYTES, type Slabs } from "./slabs.ts";
import type { VectorSpec } from "./vector-spec.ts";

/** In floats. */
const Row = { SCALE: 0, ERROR: 1, NORM: 2, BASE: 3 } as const;
const LEVELS_AT = 16;
const LEVEL_MAX = 127;
const QUERY_LEVEL_MAX = 0x7fff;
const SUM_MAX = 0x7fff_ffff;
/** A measured distance may overflow if an element is greater, so nothing bounds it. */
const ELEMENT_MAX = 1e15;
/** Each error is at least this, which covers the underflow of floats. */
const ERROR_MIN = 1e-15;

/** Returns the number of levels. The last ones are padding. */
const widthOf = (spec: VectorSpec): number => pointBytesOf(spec) / 4;

/** Returns four times the share of its terms by which rounding may change a measured distance. Its kernel keeps 16 sums of floats. */
const slackOf = (width: number): number => (width / 16 + 16) * 2 ** -22;

interface Rounding {
  readonly scale: number;
  readonly error: number;
  readonly norm: number;
}

/** Rounds a vector, as distances see it, to levels within ± levelMax. */
function round(
  spec: VectorSpec,
  vector: Uint8Array,
  levels: Uint8Array | Int16Array,
  levelMax: number,
): Rounding {
  new Distances(spec, vector).copyQuery(Area.FLOATS);
  const elements = kernels().floats.subarray(Area.FLOATS / 4, Area.FLOATS / 4 + spec.dimensions);
  let greatest = ERROR_MIN;
  let square = 0;
  for (let index = 0; index < elements.length; index++) {
    const size = Math.abs(elements[index]!);
    if (size > greatest) greatest = size;
    square += size * size;
  }
  if (greatest > ELEMENT_MAX) return { scale: 0, error: Number.POSITIVE_INFINITY, norm: 0 };
  const factor = levelMax / greatest;
  let errorSquare = 0;
  for (let index = 0; index < elements.length; index++) {
    const exact = elements[index]! * factor;
    const level = Math.floor(exact + 0.5);
    levels[index] = level;
    errorSquare += (exact - level) * (exact - level);
  }
  return {
    scale: 1 / factor,
    error: Math.sqrt(errorSquare) / factor + ERROR_MIN,
    norm: Math.sqrt(square),
  };
}

export class Int8Vectors {
  readonly rowBytes: number;
  readonly #spec: VectorSpec;
  readonly #slabs: Slabs;
  readonly #slabRows: number;
  /** The address of each slab, or 0. */
  readonly #addresses: number[] = [];

  constructor(spec: VectorSpec, slabs: Slabs) {
    this.rowBytes = (LEVELS_AT + widthOf(spec)) | 0;
    this.#spec = spec;
    this.#slabs = slabs;
    this.#slabRows = Math.floor(SLAB_BYTES / this.rowBytes);
  }

  /** Returns the address of the document's row, or 0. */
  rowOf(document: number): number {
    const slab = (document / this.#slabRows) | 0;
    const at = slab < this.#addresses.length ? this.#addresses[slab]! : 0;
    return at === 0 ? 0 : (at + (document - slab * this.#slabRows) * this.rowBytes) | 0;
  }

  /** Gives the document a row. Returns false if there is no memory for it. REQUIRES: it has none. */
  reserve(document: number): boolean {
    const addresses = this.#addresses;
    const slab = Math.floor(document / this.#slabRows);
    const at = this.#slabs.take(0, () => {
      addresses[slab] = 0;
    });
    if (at === undefined) return false;
    while (addresses.length < slab) addresses.push(0);
    addresses[slab] = at;
    kernels().floats.fill(Number.NaN, at / 4, (at + SLAB_BYTES) / 4);
    return true;
  }

  /** Returns true if the document has an unknown row, which may be filled now. */
  lacks(document: number): boolean {
    const row = this.rowOf(document);
    return row !== 0 && Number.isNaN(kernels().floats[row / 4 + Row.SCALE]) && this.#slabs.mayFill;
  }

  /** REQUIRES: lacks(document). */
  put(document: number, vector: Uint8Array | undefined): void {
    const { bytes, floats } = kernels();
    const row = this.rowOf(document);
    if (vector === undefined) {
      floats.set([0, 0, 0, Number.POSITIVE_INFINITY], row / 4);
      return;
    }
    const levels = bytes.subarray(row + LEVELS_AT, row + this.rowBytes);
    const { scale, error, norm } = round(this.#spec, vector, levels, LEVEL_MAX);
    floats.set([scale, error, norm, this.#spec.metric === "L2" ? norm * norm : 1], row / 4);
  }

  discard(document: number): void {
    const row = this.rowOf(document);
    if (row !== 0) kernels().floats[row / 4 + Row.SCALE] = Number.NaN;
  }
}

/** The owner of the levels that are in the kernels' memory. */
let current: Int8Bounds | undefined;

/** Bounds the distances from one query. Hot: of() and ofEach() allocate nothing. */
export class Int8Bounds {
  readonly #kernels = kernels();
  /** Their padding is zero, so that of a row does not count. */
  readonly #levels: Int16Array;
  readonly #base: number;
  readonly #baseWeight: number;
  readonly #dotWeight: number;
  readonly #errorWeight: number;
  readonly #normWeight: number;

  constructor(spec: VectorSpec, query: Uint8Array) {
    const width = widthOf(spec);
    const levelMax = Math.min(QUERY_LEVEL_MAX, Math.floor(SUM_MAX / (LEVEL_MAX * width)));
    this.#levels = new Int16Array(width);
    const { scale, error, norm } = round(spec, query, this.#levels, levelMax);
    const weight = spec.metric === "L2" ? 2 : 1;
    this.#base = spec.metric === "L2" ? norm * norm : 0;
    this.#baseWeight = 1 - slackOf(width);
    this.#dotWeight = weight * scale;
    this.#errorWeight = weight * (norm + error);
    this.#normWeight = weight * (error + slackOf(width) * norm);
  }

  /** Returns a number that the distance to the row's vector is not below: −∞ if the row is 0 or unknown, ∞ if it has no vector. */
  of(row: number): number {
    if (row === 0) return Number.NEGATIVE_INFINITY;
    if (current !== this) this.#loadLevels();
    const dot = this.#kernels.dotLevels(row + LEVELS_AT, Area.LEVELS, this.#levels.length);
    return this.#boundOf(row, dot);
  }

  /**
   * Writes of() for the first `count` rows to `bounds`. It walks their quarters side by side, because the processor fetches ahead
   * in each. FLAT in `bench vectors` shows the gain. REQUIRES: at most BATCH_ROWS_MAX rows.
   */
  ofEach(rows: Int32Array, count: number, bounds: Float64Array): void {
    if (current !== this) this.#loadLevels();
    const { words, dotRows } = this.#kernels;
    const dotsAt = Area.DOTS >> 2;
    const gap = Math.ceil(count / ROWS_AT_ONCE) | 0;
    for (let index = 0; index < gap * ROWS_AT_ONCE; index++)
      words[dotsAt + index] = index < count ? rows[index]! + LEVELS_AT : 0;
    for (let index = 0; index < gap; index++)
      dotRows((dotsAt + index) << 2, gap << 2, Area.LEVELS, this.#levels.byteLength);
    for (let index = 0; index < count; index++)
      bounds[index] =
        rows[index] === 0
          ? Number.NEGATIVE_INFINITY
          : this.#boundOf(rows[index]!, words[dotsAt + index]!);
  }

  #boundOf(row: number, dot: number): number {
    const { floats } = this.#kernels;
    const at = row >> 2;
    const bound =
      this.#baseWeight * (this.#base + floats[at + Row.BASE]!) -
      this.#dotWeight * floats[at + Row.SCALE]! * dot -
      this.#errorWeight * floats[at + Row.ERROR]! -
      this.#normWeight * floats[at + Row.NORM]!;
    return Number.isNaN(bound) ? Number.NEGATIVE_INFINITY : bound;
  }

  #loadLevels(): void {
    current = this;
    this.#kernels.bytes.set(new Uint8Array(this.#levels.buffer), Area.LEVELS);
  }
}
