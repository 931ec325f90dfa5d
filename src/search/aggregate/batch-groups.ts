/** Gives batches of cached values to a GROUPBY that is the first stage. It makes no object for a row (`bench search`). */
import type { RowValue } from "../expressions/row-values.ts";
import type { CachedValue, ValueBatch } from "../query/row-fields.ts";
import type { Accumulator, ReducedRow } from "./reducers.ts";

export interface BatchProperty {
  readonly name: string;
  /** Whether valueOf() returns each number as it is. */
  readonly keepsNumbers: boolean;
  valueOf(cached: CachedValue): RowValue;
}

export interface OpenGroups {
  readonly properties: readonly string[];
  accumulatorsOf(values: readonly RowValue[]): Accumulator[];
}

/** A level for each property of the groups. */
interface GroupNode {
  below: Map<CachedValue, GroupNode> | undefined;
  accumulators: Accumulator[] | undefined;
}

/** It stands for the current row of its batch, too. */
export class BatchGroups implements ReducedRow {
  readonly #properties: readonly BatchProperty[];
  readonly #groups: OpenGroups;
  readonly #groupColumns: readonly number[];
  #batch!: ValueBatch;
  #at = 0;
  /** The last property that was asked for. */
  #name: string | undefined = undefined;
  #column = 0;

  /** REQUIRES: `properties` has one for each column of a batch, and all that the stage reads. */
  constructor(properties: readonly BatchProperty[], groups: OpenGroups) {
    this.#properties = properties;
    this.#groups = groups;
    this.#groupColumns = groups.properties.map((name) => this.#columnOf(name));
  }

  #columnOf(property: string): number {
    return this.#properties.findIndex(({ name }) => name === property);
  }

  get(name: string): RowValue {
    if (name !== this.#name) {
      this.#name = name;
      this.#column = this.#columnOf(name);
    }
    const property = this.#properties[this.#column]!;
    const cached = this.#batch.valueAt(this.#column, this.#at);
    return typeof cached === "number" && property.keepsNumbers ? cached : property.valueOf(cached);
  }

  take(batch: ValueBatch): void {
    const root: GroupNode = { below: undefined, accumulators: undefined };
    this.#batch = batch;
    for (this.#at = 0; this.#at < batch.count; this.#at++) {
      const node = this.#nodeBelow(root);
      node.accumulators ??= this.#openGroup();
      for (let at = 0; at < node.accumulators.length; at++) node.accumulators[at]!.add(this);
    }
  }

  #openGroup(): Accumulator[] {
    return this.#groups.accumulatorsOf(this.#groups.properties.map((name) => this.get(name)));
  }

  #nodeBelow(root: GroupNode): GroupNode {
    let node = root;
    for (let level = 0; level < this.#groupColumns.length; level++) {
      const value = this.#batch.valueAt(this.#groupColumns[level]!, this.#at);
      node.below ??= new Map();
      let next = node.below.get(value);
      if (next === undefined) {
        next = { below: undefined, accumulators: undefined };
        node.below.set(value, next);
      }
      node = next;
    }
    return node;
  }
}
