/**
 * A point is a vector as the lists see it: floats, padded to a multiple of 64 dimensions, of unit length for COSINE, and rotated.
 * The rotation keeps all distances. It spreads a vector evenly over the dimensions, so that their signs describe it well (codes.ts).
 *
 * One pass of the rotation flips signs at random, and turns pairs of elements by 45°. After log₂ n passes each element depends on all
 * others, for any even n. The passes and their signs are part of the format.
 */
import { copyOf } from "../../base/bytes/bytes.ts";
import { Distances } from "./distances.ts";
import { Area, kernels, POINT_BYTES_MAX } from "./kernels.ts";
import type { VectorSpec } from "./vector-spec.ts";

/** The bytes of the floats, at any alignment. */
export type Point = Uint8Array;

const DIMENSIONS_STEP = 64;
/** Greater elements are cut to this, so that no sum of squares overflows. */
const ELEMENT_MAX = 1e15;
/** Each pass takes its factors so much further on in their area. */
const PASS_OFFSET_BYTES = 592;
const MEANS_ROUNDS = 10;
const { LEFT, RIGHT, FACTORS, ROWS } = Area;

let hasFactors = false;

/** Returns 0 or 1, by the finalizer of MurmurHash3. */
function coinOf(index: number): number {
  const mixed = Math.imul(index ^ (index >>> 16), 0x85ebca6b);
  return Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35) >>> 31;
}

function writeFactors(): void {
  const { floats } = kernels();
  for (let index = 0; index < (2 * POINT_BYTES_MAX) / 4; index++)
    floats[FACTORS / 4 + index] = coinOf(index) === 0 ? Math.SQRT1_2 : -Math.SQRT1_2;
  hasFactors = true;
}

const pointAt = (area: number, length: number): Point =>
  copyOf(kernels().bytes.subarray(area, area + length));

export const pointBytesOf = ({ dimensions }: VectorSpec): number =>
  4 * DIMENSIONS_STEP * Math.ceil(dimensions / DIMENSIONS_STEP);

export function pointOf(spec: VectorSpec, vector: Uint8Array): Point {
  if (!hasFactors) writeFactors();
  const { bytes, clamp, butterflies } = kernels();
  const length = pointBytesOf(spec);
  bytes.fill(0, LEFT, LEFT + length);
  new Distances(spec, vector).copyQuery(LEFT);
  clamp(LEFT, LEFT, length, ELEMENT_MAX);
  const passCount = 2 * (32 - Math.clz32(length / 4 - 1));
  for (let pass = 0; pass < passCount; pass += 2) {
    butterflies(RIGHT, LEFT, length, FACTORS + pass * PASS_OFFSET_BYTES);
    butterflies(LEFT, RIGHT, length, FACTORS + (pass + 1) * PASS_OFFSET_BYTES);
  }
  return pointAt(LEFT, length);
}

/** Returns the distance of two points, and leaves them in LEFT and RIGHT. For unit vectors, COSINE is half of L2. */
export function distanceOf(metric: VectorSpec["metric"], left: Point, right: Point): number {
  kernels().bytes.set(right, RIGHT);
  return distanceAt(metric, left, RIGHT);
}

/** As distanceOf(), to a point that is in the kernels' memory. */
export function distanceAt(metric: VectorSpec["metric"], left: Point, rightAt: number): number {
  const { bytes, dot, squaredGap } = kernels();
  bytes.set(left, LEFT);
  if (metric === "IP") return 1 - dot(LEFT, rightAt, left.length);
  return squaredGap(LEFT, rightAt, left.length) / (metric === "COSINE" ? 2 : 1);
}

/** Points in the kernels' memory, valid until the next PointRows is made. */
export class PointRows {
  readonly #kernels = kernels();
  readonly #length: number;
  /** The address of each point. */
  readonly #rows: number[];

  /** REQUIRES: at least one point, and at most ROWS_BYTES_MAX. */
  constructor(points: readonly Point[]) {
    this.#length = points[0]!.length;
    this.#rows = points.map((_, index) => ROWS + index * this.#length);
    for (const [index, point] of points.entries())
      this.#kernels.bytes.set(point, this.#rows[index]);
  }

  /** Returns the index of the first row that is nearest to `point`. */
  nearestTo(point: Point): number {
    const { bytes, squaredGap } = this.#kernels;
    bytes.set(point, LEFT);
    const gaps = this.#rows.map((row) => squaredGap(LEFT, row, this.#length));
    return gaps.indexOf(Math.min(...gaps));
  }

  mean(): Point {
    this.#average(LEFT, this.#rows);
    return pointAt(LEFT, this.#length);
  }

  /** Returns two centres, by Lloyd's algorithm. It starts from random halves, which gives more even sides than two random points do. */
  twoMeans(): Point[] {
    const { squaredGap } = this.#kernels;
    const length = this.#length;
    const rows = this.#rows;
    let areas = rows.map((_, index) => (coinOf(index) === 0 ? LEFT : RIGHT));
    for (let round = 0; round < MEANS_ROUNDS; round++) {
      for (const area of [LEFT, RIGHT]) {
        const side = rows.filter((_, index) => areas[index] === area);
        this.#average(area, side.length > 0 ? side : rows);
      }
      areas = rows.map((row) =>
        squaredGap(row, LEFT, length) <= squaredGap(row, RIGHT, length) ? LEFT : RIGHT,
      );
    }
    return [pointAt(LEFT, length), pointAt(RIGHT, length)];
  }

  #average(area: number, rows: readonly number[]): void {
    const { bytes, addTimes } = this.#kernels;
    bytes.fill(0, area, area + this.#length);
    for (const row of rows) addTimes(area, row, this.#length, 1 / rows.length);
  }
}
