/**
 * Operations on the values of the open document, whether they are text or trees. Text that outgrows TEXT_BYTES_MAX becomes a tree.
 *
 * Each change returns the new value, which the caller stores in place of the old one. It frees a tree that it takes and does not
 * return. It never changes text, so an argument can be stored in several places.
 */
import {
  type ChildStep,
  childOfText,
  childrenOfText,
  JsonKind,
  JsonText,
  lastingText,
  splice,
  TEXT_BYTES_MAX,
} from "./json-text.ts";
import { countOf, JsonTree, type JsonValue } from "./stored-form.ts";
import { TreeBuilder } from "./tree-builder.ts";
import { childBytes, type ValueTrees } from "./value-trees.ts";

const EMPTY_ARRAY = lastingText("[]");
const EMPTY_OBJECT = lastingText("{}");
const EMPTY_BYTES = 2;
const SEPARATOR = lastingText(",");
const FIRST_NAME = lastingText('"');
const NEXT_NAME = lastingText(',"');
const AFTER_NAME = lastingText('":');

/** The steps from a document's value to one within it. A negative index counts from the end. */
export type JsonRoute = readonly ChildStep[];

/** Returns the new value; undefined if nothing has changed. */
export type JsonChange = (value: JsonValue) => JsonValue | undefined;

const hasRoom = (value: JsonValue, growth: number): boolean =>
  value.textBytes + growth <= TEXT_BYTES_MAX;

/** Returns the step with an index from the start; undefined if it cannot lead to a child of `parent`. */
export function stepWithin(parent: JsonValue, step: ChildStep): ChildStep | undefined {
  if (typeof step !== "number") return parent.kind === JsonKind.OBJECT ? step : undefined;
  if (parent.kind !== JsonKind.ARRAY) return undefined;
  const index = step < 0 ? step + countOf(parent) : step;
  return index < 0 || (parent instanceof JsonTree && index >= parent.count) ? undefined : index;
}

export class JsonEditor {
  readonly #trees: ValueTrees;

  constructor(trees: ValueTrees) {
    this.#trees = trees;
  }

  child(parent: JsonValue, anyStep: ChildStep): JsonValue | undefined {
    const step = stepWithin(parent, anyStep);
    if (step === undefined) return undefined;
    return parent instanceof JsonTree ? this.#trees.get(parent, step) : childOfText(parent, step);
  }

  /** Returns a value that may be stored. */
  storable(value: JsonValue): JsonValue {
    return hasRoom(value, 0) ? value : this.#asTree(value);
  }

  #asTree(value: JsonValue): JsonTree {
    return value instanceof JsonTree ? value : new TreeBuilder(this.#trees, value).build().tree;
  }

  /** Changes the value at a route from `depth` on. Returns undefined if there is none, or it has not changed. */
  update(value: JsonValue, route: JsonRoute, change: JsonChange, depth = 0): JsonValue | undefined {
    if (depth === route.length) return change(value);
    const step = stepWithin(value, route[depth]!);
    if (step === undefined) return undefined;
    const old = this.child(value, step);
    if (old === undefined) return undefined;
    const before = old instanceof JsonTree ? old.copy() : undefined;
    const changed = this.update(old, route, change, depth + 1);
    if (changed instanceof JsonTree && before?.equals(changed)) return value;
    return changed && this.put(value, step, changed, old);
  }

  /** As update() for some elements, but copies a text only once. REQUIRES: `indexes` ascend, and the array has them. */
  updateElements(
    array: JsonValue,
    indexes: readonly number[],
    change: JsonChange,
  ): JsonValue | undefined {
    if (array instanceof JsonTree) {
      let result: JsonValue | undefined;
      for (const index of indexes) result = this.update(array, [index], change) ?? result;
      return result;
    }
    const parts: JsonText[] = [];
    const trees = new Map<number, JsonTree>();
    let copiedEnd = array.start;
    let count = 0;
    for (const { step, value } of childrenOfText(array)) {
      if (step !== indexes[count]) continue;
      count++;
      const changed = change(value);
      if (changed instanceof JsonTree) trees.set(step as number, changed);
      else if (changed !== undefined) {
        parts.push(new JsonText(array.bytes, copiedEnd, value.start), changed);
        copiedEnd = value.end;
      }
    }
    if (parts.length === 0 && trees.size === 0) return undefined;
    let result: JsonValue = splice(array, array.start, copiedEnd, parts);
    for (const [index, tree] of trees) result = this.put(result, index, tree);
    return result;
  }

  /** Stores a child in place of `old`, the result of child(), which it does not free. Without `old` it adds a member. */
  put(parent: JsonValue, step: ChildStep, value: JsonValue, old?: JsonValue): JsonValue {
    const growth = old === undefined ? childBytes(step, value) : value.textBytes - old.textBytes;
    if (parent instanceof JsonText && value instanceof JsonText && hasRoom(parent, growth)) {
      if (old instanceof JsonText) return splice(parent, old.start, old.end, [value]);
      const lead = parent.textBytes === EMPTY_BYTES ? FIRST_NAME : NEXT_NAME;
      return splice(parent, parent.end - 1, parent.end - 1, [
        lead,
        step as JsonText,
        AFTER_NAME,
        value,
      ]);
    }
    const tree = this.#asTree(parent);
    this.#trees.set(tree, step, this.storable(value));
    return tree;
  }

  replace(old: JsonValue | undefined, value: JsonText): JsonValue {
    this.#trees.free(old);
    return value;
  }

  clear(container: JsonValue): JsonValue {
    return this.replace(container, container.kind === JsonKind.ARRAY ? EMPTY_ARRAY : EMPTY_OBJECT);
  }

  /** Returns undefined if there is no such child. */
  remove(parent: JsonValue, step: ChildStep): JsonValue | undefined {
    const old = this.child(parent, step);
    if (old === undefined) return undefined;
    const bytes = childBytes(step, old);
    if (parent.textBytes === 1 + bytes) return this.clear(parent);
    if (parent instanceof JsonTree) {
      this.#trees.remove(parent, stepWithin(parent, step)!);
      return parent;
    }
    // The first child takes the comma after it along, and any other the comma before it.
    const from = Math.max(parent.start + 1, (old as JsonText).end - bytes);
    return splice(parent, from, from + bytes, []);
  }

  /** REQUIRES: 0 ≤ index ≤ the length of the array. */
  insert(array: JsonValue, index: number, value: JsonText): JsonValue {
    if (array instanceof JsonText && hasRoom(array, childBytes(index, value))) {
      const next = childOfText(array, index);
      if (next !== undefined) return splice(array, next.start, next.start, [value, SEPARATOR]);
      const parts = index === 0 ? [value] : [SEPARATOR, value];
      return splice(array, array.end - 1, array.end - 1, parts);
    }
    const tree = this.#asTree(array);
    this.#trees.insert(tree, index, this.storable(value));
    return tree;
  }

  /** Keeps the elements [from, to). `measure` returns the sum of their childBytes(). */
  trim(
    array: JsonValue,
    from: number,
    to: number,
    measure: (array: JsonTree) => number,
  ): JsonValue {
    if (from >= to) return this.clear(array);
    if (array instanceof JsonTree) {
      this.#trees.trim(array, from, to, measure(array));
      return array;
    }
    const kept = new JsonText(
      array.bytes,
      childOfText(array, from)!.start,
      childOfText(array, to - 1)!.end,
    );
    return splice(array, array.start + 1, array.end - 1, [kept]);
  }

  concatenate(string: JsonValue, { inner }: JsonText): JsonValue {
    if (string instanceof JsonText && hasRoom(string, inner.textBytes))
      return splice(string, string.end - 1, string.end - 1, [inner]);
    const tree = this.#asTree(string);
    this.#trees.extend(tree, inner);
    return tree;
  }

  /** Applies a merge patch (RFC 7396). */
  merge(target: JsonValue | undefined, patch: JsonText): JsonValue {
    if (patch.kind !== JsonKind.OBJECT) return this.replace(target, patch);
    let object = target?.kind === JsonKind.OBJECT ? target : this.replace(target, EMPTY_OBJECT);
    for (const { step, value } of childrenOfText(patch)) {
      if (value.kind === JsonKind.NULL) object = this.remove(object, step) ?? object;
      else {
        const old = this.child(object, step);
        object = this.put(object, step, this.merge(old, value), old);
      }
    }
    return object;
  }
}
