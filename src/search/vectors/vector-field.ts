/**
 * One vector field of an index (docs/internals/vectors.md). All its data is in its parts. Its caches follow the rule of cache-host.ts,
 * so an aborted unit needs no call here. Writes, sweeps and searches of a field have to use the same object.
 */

import { assert } from "../../base/assert.ts";
import { copyOf } from "../../base/bytes/bytes.ts";
import type { CacheHost } from "../shared/cache-host.ts";
import { CacheFiller } from "./cache-filler.ts";
import { checkVectors } from "./check-vectors.ts";
import { Distances } from "./distances.ts";
import { FieldParts, linked, type VectorParts } from "./field-parts.ts";
import { Int8Vectors } from "./int8-vectors.ts";
import { POINT_BYTES_MAX, VECTOR_BYTES_MAX } from "./kernels.ts";
import { ListSweep } from "./list-sweep.ts";
import { pointBytesOf, pointOf } from "./points.ts";
import { Slabs } from "./slabs.ts";
import { StoredVectors } from "./stored-vectors.ts";
import { VectorLists } from "./vector-lists.ts";
import { type FieldData, type VectorQuery, VectorSearch } from "./vector-search.ts";
import { type VectorSpec, vectorBytesOf } from "./vector-spec.ts";

/** A longer list is split. Tuning, not format. */
export const LIST_LENGTH_MAX = 512;
/** A list that awaits its split asks for a step after so many adds. */
const ADDS_PER_STEP = 4;

export class VectorField {
  readonly #data: FieldData;
  readonly #filler: CacheFiller;
  readonly #sweep: ListSweep | undefined;

  constructor(
    spec: VectorSpec,
    records: VectorParts,
    host: CacheHost,
    listLengthMax = LIST_LENGTH_MAX,
  ) {
    assert(spec.dimensions > 0, "a vector field has no dimensions");
    assert(8 * spec.dimensions <= VECTOR_BYTES_MAX, "a vector field has too many dimensions");
    const parts = new FieldParts(records);
    const pointBytes = pointBytesOf(spec);
    const isScanned = spec.algorithm === "FLAT" || pointBytes > POINT_BYTES_MAX;
    const vectors = new StoredVectors(parts, vectorBytesOf(spec), isScanned);
    const int8Slabs = new Slabs(host);
    const listSlabs = new Slabs(host, int8Slabs);
    const int8Vectors = new Int8Vectors(spec, int8Slabs);
    const lists = isScanned
      ? undefined
      : new VectorLists(parts, pointBytes, listLengthMax, listSlabs);
    this.#data = { spec, parts, vectors, int8Vectors, lists };
    this.#filler = new CacheFiller(this.#data, { lists: listSlabs, int8Vectors: int8Slabs }, host);
    this.#sweep =
      lists &&
      new ListSweep(parts, lists, (document) => pointOf(spec, linked(vectors.get(document))));
  }

  /**
   * Returns true if the sweep lags, and the caller should do one step of it. A late split moves each vector many times.
   * REQUIRES: the document has no vector, and isVector() accepts this one.
   */
  add(document: number, vector: Uint8Array): boolean {
    const { spec, vectors, int8Vectors, lists } = this.#data;
    this.#assertLength(vector);
    const length = lists?.add(document, pointOf(spec, vector)) ?? 0;
    int8Vectors.discard(document);
    vectors.add(document, vector);
    return lists !== undefined && length > lists.lengthMax && length % ADDS_PER_STEP === 0;
  }

  /** REQUIRES: the document has a vector. */
  remove(document: number): void {
    this.#data.int8Vectors.discard(document);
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
    this.#filler.noteSearch(32 * query.allowed.length);
    return new VectorSearch(this.#data, query);
  }

  /** Called when the field is no longer in use. */
  releaseCaches(): void {
    this.#filler.release();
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
