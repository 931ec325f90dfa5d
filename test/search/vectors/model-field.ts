/** A vector field on parts in a Map, beside a model that computes distances in plain arithmetic. */

import { assert } from "../../../src/base/assert.ts";
import { DerivedMemory } from "../../../src/base/memory/derived-memory.ts";
import { CHUNK_BYTES } from "../../../src/base/record/record.ts";
import type { CacheHost, FillStep } from "../../../src/search/shared/cache-host.ts";
import {
  FieldParts,
  PartNumber,
  type VectorParts,
} from "../../../src/search/vectors/field-parts.ts";
import { idsOf } from "../../../src/search/vectors/list-pages.ts";
import { pointBytesOf } from "../../../src/search/vectors/points.ts";
import { Slabs } from "../../../src/search/vectors/slabs.ts";
import { VectorField } from "../../../src/search/vectors/vector-field.ts";
import { VectorLists } from "../../../src/search/vectors/vector-lists.ts";
import type {
  VectorHit,
  VectorQuery,
  VectorSearch,
} from "../../../src/search/vectors/vector-search.ts";
import { encodeVector, type VectorSpec } from "../../../src/search/vectors/vector-spec.ts";
import { COLD_READ } from "../../../src/store/units/interrupt.ts";
import { SimRandom } from "../../sim/random.ts";

export const LIST_LENGTH_MAX = 64;
const STEPS_MAX = 20_000;

/** As strict as the store: a read is valid only until the next call, and any call may be interrupted. */
class MapParts implements VectorParts {
  readonly records = new Map<number, Uint8Array>();
  readonly #undo = new Map<number, Uint8Array | undefined>();
  readonly #lent = Buffer.alloc(CHUNK_BYTES + 1);
  #lentBytes = 0;
  #interruptAt = -1;
  callCount = 0;
  hasWrites = false;

  read(number: number): Uint8Array | undefined {
    this.#noteCall();
    const bytes = this.records.get(number);
    if (bytes === undefined) return undefined;
    this.#lent.set(bytes, 1);
    this.#lentBytes = 1 + bytes.length;
    return this.#lent.subarray(1, this.#lentBytes);
  }

  write(number: number, bytes: Uint8Array | undefined): void {
    this.#noteCall();
    assert(bytes === undefined || bytes.length <= CHUNK_BYTES, "a part is too long");
    this.hasWrites = true;
    if (!this.#undo.has(number)) this.#undo.set(number, this.records.get(number));
    this.#set(number, bytes && new Uint8Array(bytes));
  }

  remove(number: number): void {
    this.write(number, undefined);
  }

  /** Runs `work` until its call number `interruptAt` or its end, and takes all writes back. */
  abort(interruptAt: number, work: () => unknown): void {
    this.#undo.clear();
    this.hasWrites = false;
    this.#interruptAt = this.callCount + interruptAt;
    try {
      work();
    } catch (error) {
      if (error !== COLD_READ) throw error;
    }
    this.#interruptAt = -1;
    for (const [number, bytes] of this.#undo) this.#set(number, bytes);
  }

  #set(number: number, bytes: Uint8Array | undefined): void {
    if (bytes === undefined) this.records.delete(number);
    else this.records.set(number, bytes);
  }

  #noteCall(): void {
    this.#lent.fill(0xff, 0, this.#lentBytes);
    if (++this.callCount === this.#interruptAt) throw COLD_READ;
  }
}

function distanceOf({ metric }: VectorSpec, a: number[], b: number[]): number {
  const dot = (x: number[], y: number[]) => x.reduce((sum, each, at) => sum + each * y[at]!, 0);
  if (metric === "L2") return a.reduce((sum, each, at) => sum + (each - b[at]!) ** 2, 0);
  return 1 - dot(a, b) / (metric === "IP" ? 1 : Math.sqrt(dot(a, a) * dot(b, b)) || 1);
}

export interface SearchOptions
  extends Partial<Pick<VectorQuery, "count" | "radius" | "efRuntime" | "allowedCount">> {
  readonly filter?: (document: number) => boolean;
}

export class ModelField implements CacheHost {
  readonly account = { limitBytes: 1 << 30 };
  readonly memory = new DerivedMemory(this.account);
  readonly #fillSteps = new Set<FillStep>();
  readonly spec: VectorSpec;
  readonly random: SimRandom;
  readonly parts = new MapParts();
  readonly vectors = new Map<number, number[]>();
  readonly lists: VectorLists;
  field: VectorField;
  /** The share of units that are aborted before they run again. */
  abortChance = 0;

  constructor(spec: Partial<VectorSpec>, seed = 1) {
    this.spec = { algorithm: "HNSW", type: "FLOAT32", dimensions: 24, metric: "L2", ...spec };
    this.random = new SimRandom(seed);
    this.lists = new VectorLists(
      new FieldParts(this.parts),
      pointBytesOf(this.spec),
      LIST_LENGTH_MAX,
      new Slabs(this),
    );
    this.field = this.open();
  }

  /** Returns the field as another node would have it. */
  open(listLengthMax = LIST_LENGTH_MAX): VectorField {
    return new VectorField(this.spec, this.parts, this, listLengthMax);
  }

  /** Does what a store does when its role changes. */
  changeWriter(field: VectorField): void {
    this.memory.clear();
    this.#fillSteps.clear();
    this.field = field;
  }

  get mayFill(): boolean {
    return !this.parts.hasWrites;
  }

  fillLater(step: FillStep): void {
    this.#fillSteps.add(step);
  }

  /** Does a step of each background work. Returns true if there is more. */
  stepFills(): boolean {
    for (const step of this.#fillSteps) if (!this.unit(step)) this.#fillSteps.delete(step);
    return this.#fillSteps.size > 0;
  }

  /** Has the caches filled, without a step of a search. */
  warm(): this {
    this.begin(this.draw());
    for (let steps = 0; this.stepFills(); steps++)
      assert(steps < STEPS_MAX, "the fill does not end");
    return this;
  }

  /** Empties the caches, and leaves them room for `bytes`. */
  limitCaches(bytes: number): this {
    this.memory.clear();
    this.memory.shrink(1);
    this.memory.restore(bytes);
    return this;
  }

  callsOf(work: () => unknown): number {
    const before = this.parts.callCount;
    work();
    return this.parts.callCount - before;
  }

  /** Returns a vector near others of its topic. All element types hold it exactly. */
  draw(topic = this.random.below(20)): number[] {
    const centre = new SimRandom(topic);
    return Array.from(
      { length: this.spec.dimensions },
      () => (centre.between(-60, 60) + this.random.between(-60, 60)) / 64,
    );
  }

  fill(count: number, vectorOf = (_document: number) => this.draw()): this {
    for (let document = 0; document < count; document++) this.add(document, vectorOf(document));
    return this;
  }

  add(document: number, vector: number[]): void {
    this.unit(() => this.field.add(document, encodeVector(this.spec, vector)));
    this.vectors.set(document, vector);
  }

  remove(document: number): void {
    this.unit(() => this.field.remove(document));
    this.vectors.delete(document);
  }

  unit<Result>(work: () => Result): Result {
    while (this.random.chance(this.abortChance))
      this.parts.abort(this.random.magnitude(1, 400), work);
    this.parts.hasWrites = false;
    return work();
  }

  settle(): this {
    for (let steps = 0; this.unit(() => this.field.sweep()); steps++)
      assert(steps < STEPS_MAX, "the sweep does not end");
    return this;
  }

  begin(query: number[], { filter = () => true, ...options }: SearchOptions = {}): VectorSearch {
    const documents = [...this.vectors.keys()].filter(filter);
    const allowed = new Uint32Array((Math.max(0, ...documents) >> 5) + 1);
    for (const document of documents) allowed[document >> 5]! |= 1 << (document & 31);
    return this.field.search({
      query: encodeVector(this.spec, query),
      count: 10,
      allowed,
      allowedCount: documents.length,
      ...options,
    });
  }

  finish(search: VectorSearch): VectorHit[] {
    for (let steps = 0; !this.unit(() => search.step()); steps++)
      assert(steps < STEPS_MAX, "the search does not end");
    return search.hits;
  }

  search(query: number[], options?: SearchOptions): VectorHit[] {
    return this.finish(this.begin(query, options));
  }

  expected(
    query: number[],
    { filter = () => true, count = 10, radius = Number.POSITIVE_INFINITY }: SearchOptions = {},
  ): VectorHit[] {
    return [...this.vectors]
      .map(([document, vector]) => ({ document, distance: distanceOf(this.spec, query, vector) }))
      .filter(({ document, distance }) => filter(document) && distance <= radius)
      .sort((a, b) => a.distance - b.distance || a.document - b.document)
      .slice(0, count);
  }

  check(): string[] {
    return this.field.check(new Set(this.vectors.keys()));
  }

  listLengths(): number[] {
    const { pages } = this.lists;
    return [...pages.pagesOf(PartNumber.DIRECTORY).flatMap(idsOf)].map((list) =>
      pages.lengthOf(list),
    );
  }
}
