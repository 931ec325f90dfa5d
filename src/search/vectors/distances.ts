/**
 * Exact distances: L2 is |a − b|², IP is 1 − a·b, and COSINE is IP of the unit vectors. FLOAT64 computes with doubles. The other
 * types compute and round with floats, as Redis does.
 *
 * Hot: Distances.to() allocates nothing.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import { STRIDE_BYTES } from "./kernel-source.ts";
import { Area, kernels } from "./kernels.ts";
import { type VectorSpec, vectorBytesOf } from "./vector-spec.ts";

/** The owner of the query that is in the kernels' memory. */
let current: Distances | undefined;

/** Measures from one query. */
export class Distances {
  readonly #kernels = kernels();
  readonly #spec: VectorSpec;
  readonly #query: Uint8Array;
  readonly #isDouble: boolean;
  readonly #vectorBytes: number;
  /** The length of a vector in the kernels' memory. */
  readonly #paddedBytes: number;

  /** Borrows `query`. */
  constructor(spec: VectorSpec, query: Uint8Array) {
    this.#spec = spec;
    this.#query = query;
    this.#isDouble = spec.type === "FLOAT64";
    this.#vectorBytes = vectorBytesOf(spec);
    const bytes = spec.dimensions * (this.#isDouble ? 8 : 4);
    this.#paddedBytes = Math.ceil(bytes / STRIDE_BYTES) * STRIDE_BYTES;
  }

  /** Returns the distance to the vector at bytes[start]. It is infinite if an overflow leaves no number. */
  to(bytes: Uint8Array, start: number): number {
    if (current !== this) this.#loadQuery();
    this.#load(Area.VECTOR, bytes, start);
    const distance = this.#measure();
    return Number.isNaN(distance) ? Number.POSITIVE_INFINITY : distance;
  }

  /** Writes the query to `area` as floats. For COSINE it is a unit vector. */
  copyQuery(area: number): void {
    this.#loadQuery();
    if (this.#isDouble) this.#kernels.floats.set(this.#queryDoubles(), area / 4);
    else this.#kernels.bytes.copyWithin(area, Area.QUERY, Area.QUERY + this.#paddedBytes);
  }

  #measure(): number {
    const { metric } = this.#spec;
    const { squaredGap, squaredGap64 } = this.#kernels;
    if (metric === "L2")
      return (this.#isDouble ? squaredGap64 : squaredGap)(
        Area.QUERY,
        Area.VECTOR,
        this.#paddedBytes,
      );
    const norm = metric === "COSINE" ? this.#normOf(Area.VECTOR) : 1;
    return this.#round(1 - this.#round(this.#dot(Area.QUERY, Area.VECTOR) / norm));
  }

  #loadQuery(): void {
    current = this;
    const { bytes, divide } = this.#kernels;
    const length = this.#paddedBytes;
    // Vectors leave this padding as it is.
    for (const end of [Area.QUERY + length, Area.VECTOR + length])
      bytes.fill(0, end - STRIDE_BYTES, end);
    if (!this.#isDouble) bytes.fill(0, Area.HALVES, Area.HALVES + length / 2);
    this.#load(Area.QUERY, this.#query, 0);
    if (this.#spec.metric !== "COSINE") return;
    const norm = this.#normOf(Area.QUERY);
    if (this.#isDouble)
      this.#queryDoubles().set(this.#queryDoubles().map((element) => element / norm));
    else divide(Area.QUERY, Area.QUERY, length, norm);
  }

  #load(area: number, source: Uint8Array, start: number): void {
    const { bytes, fromFloat16, fromBfloat16 } = this.#kernels;
    const { type, dimensions } = this.#spec;
    const isHalf = this.#vectorBytes === 2 * dimensions;
    copyBytes(source, start, start + this.#vectorBytes, bytes, isHalf ? Area.HALVES : area);
    if (isHalf)
      (type === "FLOAT16" ? fromFloat16 : fromBfloat16)(area, Area.HALVES, this.#paddedBytes, 0);
  }

  #queryDoubles(): Float64Array {
    return this.#kernels.doubles.subarray(Area.QUERY / 8, Area.QUERY / 8 + this.#spec.dimensions);
  }

  /** Returns 1 for a zero vector, which so stays zero. */
  #normOf(area: number): number {
    return this.#round(Math.sqrt(this.#dot(area, area))) || 1;
  }

  #dot(a: number, b: number): number {
    const { dot, dot64 } = this.#kernels;
    return this.#isDouble ? dot64(a, b, this.#paddedBytes) : dot(a, b, this.#paddedBytes);
  }

  #round(value: number): number {
    return this.#isDouble ? value : Math.fround(value);
  }
}
