/**
 * Operations on the values of the open document, whether they are text or trees. Text that outgrows TEXT_BYTES_MAX becomes a tree.
 *
 * Each change returns the new value, which the caller stores in place of the old one. It frees a tree that it takes and does not
 * return. It never changes text, so an argument can be stored in several places.
 *
 * Work that grows with an argument is done in steps. The caller of any other method passes long text through build() first.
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
} from "../../../base/json/json-text.ts";
import type { Steps } from "../../jobs/job.ts";
import { distinctMembers } from "./distinct-members.ts";
import { countOf, JsonTree, type JsonValue } from "./stored-form.ts";
import { TreeBuilder } from "./tree-builder.ts";
import { childBytes, type ValueTrees } from "./value-trees.ts";

const EMPTY_ARRAY = lastingText("[]");
const EMPTY_OBJECT = lastingText("{}");
const EMPTY_BYTES = 2;
const STEP_BYTES = 32 * 1024;
const STEP_ITEMS = 256;
const SEPARATOR = lastingText(",");
const FIRST_NAME = lastingText('"');
const NEXT_NAME = lastingText(',"');
const AFTER_NAME = lastingText('":');

/** The steps from a document's value to one within it. A negative index counts from the end. */
export type JsonRoute = readonly ChildStep[];

/** The new value; undefined if nothing has changed. */
export type Changed = JsonValue | undefined;
export type JsonChange = (value: JsonValue) => Changed | Steps<Changed>;

/** A value, and the way back from it to the top. */
interface Place {
  readonly outer: Place | undefined;
  readonly step: ChildStep;
  readonly value: JsonValue;
  /** The reference that the parent has stored. */
  readonly stored: JsonTree | undefined;
}

export const isLongText = (value: Changed): boolean =>
  value instanceof JsonText && value.textBytes > TEXT_BYTES_MAX;

/** Whether the result of a change can be stored without finish(). */
export const isFinished = (result: Changed | Steps<Changed>): result is Changed =>
  result instanceof JsonText
    ? hasRoom(result, 0)
    : result === undefined || result instanceof JsonTree;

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

  /** As storable(), in steps. */
  *build(value: JsonValue): Steps<JsonValue> {
    if (!isLongText(value)) return value;
    const builder = new TreeBuilder(this.#trees, value as JsonText);
    while (!builder.isDone) {
      builder.build(STEP_BYTES, STEP_ITEMS);
      yield;
    }
    return builder.tree;
  }

  /** Runs the steps of a change, and builds its value. */
  *finish(result: JsonText | Steps<Changed>): Steps<Changed> {
    const value = result instanceof JsonText ? result : yield* result;
    return isLongText(value) ? yield* this.build(value!) : value;
  }

  /** Returns undefined if there is no value at the route. */
  locate(top: JsonValue, route: JsonRoute): Place | undefined {
    let place: Place = { outer: undefined, step: 0, value: top, stored: undefined };
    for (const anyStep of route) {
      const step = stepWithin(place.value, anyStep);
      const value = step === undefined ? undefined : this.child(place.value, step);
      if (value === undefined) return undefined;
      const stored = value instanceof JsonTree ? value.copy() : undefined;
      place = { outer: place, step: step!, value, stored };
    }
    return place;
  }

  /** Stores a changed value. Returns the new top. */
  putAt(place: Place, value: JsonValue): JsonValue {
    let changed = value;
    for (let at = place; at.outer !== undefined; at = at.outer) {
      const isStored = changed instanceof JsonTree && at.stored?.equals(changed) === true;
      changed = isStored ? at.outer.value : this.put(at.outer.value, at.step, changed, at.value);
    }
    return changed;
  }

  /** Changes some elements, and copies a text only once. REQUIRES: `indexes` ascend, and the array has them. */
  *updateElements(
    array: JsonValue,
    indexes: readonly number[],
    change: JsonChange,
  ): Steps<Changed> {
    if (array instanceof JsonText) return yield* this.#updateInText(array, indexes, change);
    let result: Changed;
    for (const index of indexes) {
      const place = this.locate(array, [index])!;
      const begun = change(place.value);
      const changed = isFinished(begun) ? begun : yield* this.finish(begun);
      if (changed !== undefined) result = this.putAt(place, changed);
      yield;
    }
    return result;
  }

  *#updateInText(array: JsonText, indexes: readonly number[], change: JsonChange): Steps<Changed> {
    const parts: JsonText[] = [];
    const trees = new Map<number, JsonTree>();
    let copiedEnd = array.start;
    let count = 0;
    for (const { step, value } of childrenOfText(array)) {
      if (step !== indexes[count]) continue;
      count++;
      yield;
      const begun = change(value);
      const changed = isFinished(begun) ? begun : yield* this.finish(begun);
      if (changed instanceof JsonTree) trees.set(step as number, changed);
      else if (changed !== undefined) {
        parts.push(new JsonText(array.bytes, copiedEnd, value.start), changed);
        copiedEnd = value.end;
      }
    }
    if (parts.length === 0 && trees.size === 0) return undefined;
    let result = yield* this.build(splice(array, array.start, copiedEnd, parts));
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
  insert(array: JsonValue, index: number, value: JsonValue): JsonValue {
    if (
      array instanceof JsonText &&
      value instanceof JsonText &&
      hasRoom(array, childBytes(index, value))
    ) {
      const next = childOfText(array, index);
      if (next !== undefined) return splice(array, next.start, next.start, [value, SEPARATOR]);
      const parts = index === 0 ? [value] : [SEPARATOR, value];
      return splice(array, array.end - 1, array.end - 1, parts);
    }
    const tree = this.#asTree(array);
    this.#trees.insert(tree, index, this.storable(value));
    return tree;
  }

  /** Keeps the elements [from, to). A tree needs `bytes`, the sum of their childBytes(). */
  trim(array: JsonValue, from: number, to: number, bytes: number): JsonValue {
    if (from >= to) return this.clear(array);
    if (array instanceof JsonTree) {
      this.#trees.trim(array, from, to, bytes);
      return array;
    }
    const kept = new JsonText(
      array.bytes,
      childOfText(array, from)!.start,
      childOfText(array, to - 1)!.end,
    );
    return splice(array, array.start + 1, array.end - 1, [kept]);
  }

  *concatenate(string: JsonValue, { inner }: JsonText): Steps<JsonValue> {
    if (string instanceof JsonText && hasRoom(string, inner.textBytes))
      return splice(string, string.end - 1, string.end - 1, [inner]);
    const tree = this.#asTree(string);
    for (let at = inner.start; at < inner.end;) {
      at = this.#trees.addPiece(tree, inner.bytes, at, inner.end);
      yield;
    }
    return tree;
  }

  /** Applies a merge patch (RFC 7396). `admit` is called with bytes of working memory. */
  *merge(
    target: JsonValue | undefined,
    patch: JsonText,
    admit: (bytes: number) => void,
  ): Steps<JsonValue> {
    if (patch.kind !== JsonKind.OBJECT) return yield* this.build(this.replace(target, patch));
    let object = target?.kind === JsonKind.OBJECT ? target : this.replace(target, EMPTY_OBJECT);
    for (const member of yield* distinctMembers(patch, admit)) {
      yield;
      if (member === undefined) continue;
      const { step, value } = member;
      if (value.kind === JsonKind.NULL) object = this.remove(object, step) ?? object;
      else {
        const old = this.child(object, step);
        object = this.put(object, step, yield* this.merge(old, value, admit), old);
      }
    }
    return object;
  }
}
