/**
 * The lists of a vector set (docs/internals/vector-sets.md), in parts of its own key. A write also does a step of their sweep.
 *
 * An index object holds only caches and advice, for one version of parts. At the writer each change passes through it, so the rule of
 * cache-host.ts holds. A replica does not see which parts change, and empties the cache when the root does.
 */
import { dequantize } from "../../base/vectors/quantization.ts";
import type { QuantizedVector, VectorElement } from "../../base/vectors/set-shape.ts";
import { SHORT_KEY_BYTES_MAX } from "../../store/records/long-keys.ts";
import type { Store } from "../../store/store.ts";
import { DAMAGED_SET, type SetParts } from "../../store/types/vector-sets/set-parts.ts";
import { SIDE_KINDS, SideKind } from "../../store/types/vector-sets/set-root.ts";
import type { VectorSet } from "../../store/types/vector-sets/vector-set.ts";
import type { CacheHost } from "../shared/cache-host.ts";
import { DAMAGED_FIELD, FieldParts, PartNumber, type VectorParts } from "../vectors/field-parts.ts";
import { POINT_BYTES_MAX } from "../vectors/kernels.ts";
import { ListSweep } from "../vectors/list-sweep.ts";
import { type Point, pointBytesOf, pointOf } from "../vectors/points.ts";
import { Slabs } from "../vectors/slabs.ts";
import { LIST_LENGTH_MAX } from "../vectors/vector-field.ts";
import { VectorLists } from "../vectors/vector-lists.ts";
import type { VectorSpec } from "../vectors/vector-spec.ts";

/** A set gets lists when it outgrows this. Each addition then lists some more elements, until none is left. */
const UNLISTED_MAX = 128;
const LISTED_AT_ONCE = 8;
/** A smaller set is searched exactly, and its lists are not cached. */
export const EXACT_COUNT_MAX = 2 * LIST_LENGTH_MAX;
/** One write takes a whole sample, and a list of equal vectors has any length. */
const SAMPLED_MAX = 4 * LIST_LENGTH_MAX;
const INDEXES_MAX = 256;
const { LISTS, PLACES } = PartNumber;

/** Maps the wide ranges of a vector field to the side parts, which COPY and moves read one by one. */
function sideNumberOf(number: number): number {
  if (number >= LISTS) return number - LISTS;
  return number < PLACES ? number : SIDE_KINDS * (number - PLACES + 1) + SideKind.PLACES;
}

const listPartsOf = (parts: SetParts): VectorParts => ({
  read: (number) => parts.read(sideNumberOf(number)),
  write: (number, bytes) => parts.write(sideNumberOf(number), bytes),
  remove: (number) => parts.remove(sideNumberOf(number)),
  takeNumber: (isHead) => LISTS + parts.take(isHead ? SideKind.HEAD : SideKind.PAGE),
});

/** Runs work on the lists of a set. Their own error for damage has the advice for a search index. */
export function withSetErrors<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw error === DAMAGED_FIELD ? DAMAGED_SET : error;
  }
}

/** Its methods need the set open. */
export class SetIndex {
  readonly set: VectorSet;
  readonly parts: FieldParts;
  readonly lists: VectorLists;
  readonly slabs: Slabs;
  readonly dimensions: number;
  /** The root's number of changes at the last use. */
  changes = 0;
  readonly #spec: VectorSpec;
  readonly #sweep: ListSweep;

  constructor(set: VectorSet, host: CacheHost) {
    this.set = set;
    this.dimensions = set.shape.dimensions;
    const dimensions = Math.min(this.dimensions, POINT_BYTES_MAX / 4);
    this.#spec = { algorithm: "HNSW", type: "FLOAT32", dimensions, metric: "COSINE" };
    this.parts = new FieldParts(listPartsOf(set.parts));
    this.slabs = new Slabs({
      memory: host.memory,
      get mayFill() {
        return host.mayFill && set.count > EXACT_COUNT_MAX;
      },
    });
    this.lists = new VectorLists(this.parts, pointBytesOf(this.#spec), LIST_LENGTH_MAX, this.slabs);
    this.#sweep = new ListSweep(
      this.parts,
      this.lists,
      (number) => this.pointOf(this.vectorOf(number)),
      SAMPLED_MAX,
    );
  }

  /** Whether points have fewer dimensions than the vectors, so that their distances are only close. */
  get isFolded(): boolean {
    return this.dimensions > this.#spec.dimensions;
  }

  /** Reads a vector, and counts that as work of the step. */
  vectorOf(number: number): QuantizedVector {
    const quantized = this.set.vectorOf(number);
    this.parts.countRead(quantized.vector.length);
    return quantized;
  }

  /** Part of the format: dimensions beyond those of a point are added to the first ones. */
  pointOf({ vector, range }: QuantizedVector): Point {
    const values = dequantize(this.set.shape, { vector, range, norm: 1 });
    const { dimensions } = this.#spec;
    // A vector that had an infinite value has NaN here, and a payload may have anything.
    for (let at = 0; at < values.length; at++) if (!(Math.abs(values[at]!) <= 2)) values[at] = 0;
    for (let at = dimensions; at < values.length; at++) values[at % dimensions]! += values[at]!;
    return pointOf(this.#spec, new Uint8Array(values.buffer, 0, 4 * dimensions));
  }

  /** Adds an element, or replaces the one with its name. `number` is the result of numberOf(). */
  put(number: number | undefined, element: VectorElement): void {
    withSetErrors(() => this.#put(number, element));
  }

  #put(number: number | undefined, element: VectorElement): void {
    const { set, lists } = this;
    const { root } = set;
    root.addedCount++;
    if (number === undefined) {
      // The search for its list comes before the first write, so it may fill the cache.
      if (root.count > 0 && root.listedCount === root.count)
        lists.add(root.listedCount++, this.pointOf(element));
      set.append(element);
    } else {
      if (number < root.listedCount) this.#relist(number, element);
      set.replace(number, element);
    }
    this.#maintain();
  }

  /** REQUIRES: the set has another element. */
  remove(number: number): void {
    withSetErrors(() => this.#remove(number));
  }

  #remove(number: number): void {
    const { root } = this.set;
    const last = root.count - 1;
    if (last < root.listedCount) {
      const list = this.lists.remove(--root.listedCount);
      if (number !== last) {
        this.lists.remove(number);
        this.lists.append(list, number, this.pointOf(this.vectorOf(last)));
      }
    } else if (number < root.listedCount) this.#relist(number, this.vectorOf(last));
    this.set.remove(number);
    this.#maintain();
  }

  #relist(number: number, vector: QuantizedVector): void {
    this.lists.remove(number);
    this.lists.add(number, this.pointOf(vector));
  }

  #maintain(): void {
    const { root, keyBytes } = this.set;
    if (root.listedCount === 0 && root.count <= UNLISTED_MAX) return;
    const end = Math.min(root.count, root.listedCount + LISTED_AT_ONCE);
    for (; root.listedCount < end; root.listedCount++)
      this.lists.add(root.listedCount, this.pointOf(this.vectorOf(root.listedCount)));
    // Each record repeats the key, so a step might not fit a unit. The set of such a key is small.
    if (keyBytes > SHORT_KEY_BYTES_MAX) return;
    // A sample is too large to keep for each of many sets.
    while (this.#sweep.step() && this.#sweep.isSampling);
    this.lists.journal.clear();
  }

  emptyCache(): void {
    while (this.slabs.dropOne());
  }
}

/** The indexes of the sets that were used last. */
export class SetIndexes {
  readonly #store: Store;
  readonly #host: CacheHost;
  /** The first one is the next to go. */
  readonly #byVersion = new Map<number, SetIndex>();

  constructor(store: Store, host: CacheHost) {
    this.#store = store;
    this.#host = host;
  }

  /** Returns the index of the open set. It is valid within this unit, or this step of a job. */
  ofOpenSet(): SetIndex {
    const { vectorSet: set, replica } = this.#store;
    const { changes, shape, listedCount } = set.root;
    // Sets without lists have nothing to keep, so they share an index.
    const version = listedCount === 0 ? 0 : set.root.version;
    const indexes = this.#byVersion;
    let index = indexes.get(version);
    // The version of a unit that was taken back is given out again.
    if (index?.dimensions !== shape.dimensions) index = new SetIndex(set, this.#host);
    if (replica !== undefined && index.changes !== changes) index.emptyCache();
    index.changes = changes;
    index.slabs.noteUse();
    index.parts.beginStep();
    indexes.delete(version);
    indexes.set(version, index);
    for (const [oldest, unused] of indexes) {
      if (indexes.size <= INDEXES_MAX) break;
      unused.emptyCache();
      indexes.delete(oldest);
    }
    return index;
  }
}
