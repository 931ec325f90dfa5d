/**
 * One vector field of an index (docs/internals/vectors.md). All its data is in its parts, and it caches none of them. So an aborted
 * unit or a change of the node's role needs no call here. Sweeps and searches of a field have to use the same object.
 */
import { assert } from "../../base/assert.ts";
import { copyOf } from "../../base/bytes/bytes.ts";
import { checkVectors } from "./check-vectors.ts";
import { Distances } from "./distances.ts";
import { FieldParts, linked, type VectorParts } from "./field-parts.ts";
import { POINT_BYTES_MAX, VECTOR_BYTES_MAX } from "./kernels.ts";
import { ListSweep } from "./list-sweep.ts";
import { pointBytesOf, pointOf } from "./points.ts";
import { StoredVectors } from "./stored-vectors.ts";
import { VectorLists } from "./vector-lists.ts";
import { type FieldData, type VectorQuery, VectorSearch } from "./vector-search.ts";
import { type VectorSpec, vectorBytesOf } from "./vector-spec.ts";

/** A longer list is split. Tuning, not format. */
const LIST_LENGTH_MAX = 512;
/** A list that awaits its split asks for a step after so many adds. */
const ADDS_PER_STEP = 4;

export class VectorField {
  readonly #data: FieldData;
  readonly #sweep: ListSweep | undefined;

  constructor(spec: VectorSpec, records: VectorParts, listLengthMax = LIST_LENGTH_MAX) {
    assert(spec.dimensions > 0, "a vector field has no dimensions");
    assert(8 * spec.dimensions <= VECTOR_BYTES_MAX, "a vector field has too many dimensions");
    const parts = new FieldParts(records);
    const pointBytes = pointBytesOf(spec);
    const isScanned = spec.algorithm === "FLAT" || pointBytes > POINT_BYTES_MAX;
    const vectors = new StoredVectors(parts, vectorBytesOf(spec), isScanned);
    const lists = isScanned ? undefined : new VectorLists(parts, pointBytes, listLengthMax);
    this.#data = { spec, parts, vectors, lists };
    this.#sweep =
      lists &&
      new ListSweep(parts, lists, (document) => pointOf(spec, linked(vectors.get(document))));
  }

  /**
   * Returns true if the sweep lags, and the caller should do one step of it. A late split moves each vector many times.
   * REQUIRES: the document has no vector, and isVector() accepts this one.
   */
  add(document: number, vector: Uint8Array): boolean {
    const { spec, vectors, lists } = this.#data;
    this.#assertLength(vector);
    const length = lists?.add(document, pointOf(spec, vector)) ?? 0;
    vectors.add(document, vector);
    return lists !== undefined && length > lists.lengthMax && length % ADDS_PER_STEP === 0;
  }

  /** REQUIRES: the document has a vector. */
  remove(document: number): void {
    this.#data.vectors.remove(document);
    this.#data.lists?.remove(document);
  }

  /** Returns a copy of the vector as it was added. */
  get(document: number): Uint8Array | undefined {
    const vector = this.#data.vectors.get(document);
    return vector && copyOf(vector);
  }

  distance(query: Uint8Array, document: number): number | undefined {
    this.#assertLength(query);
    const vector = this.#data.vectors.get(document);
    return vector && new Distances(this.#data.spec, query).to(vector, 0);
  }

  /** Reads nothing before the first step. REQUIRES: isVector() accepts the query. */
  search(query: VectorQuery): VectorSearch {
    this.#assertLength(query.query);
    return new VectorSearch(this.#data, query);
  }

  /** Does one step of splitting and joining lists. Returns false if there was nothing to do. */
  sweep(): boolean {
    return this.#sweep?.step() ?? false;
  }

  /** Returns the first problems, given that exactly `documents` should have a vector. */
  check(documents: ReadonlySet<number>): string[] {
    return checkVectors(this.#data, documents);
  }

  #assertLength(vector: Uint8Array): void {
    assert(vector.length === vectorBytesOf(this.#data.spec), "a vector has the wrong length");
  }
}
