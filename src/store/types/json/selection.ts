/**
 * Finds the matches of paths in a document, in Redis's order: `..` takes the matches at a value before those within its children.
 *
 *     const selection = new JsonSelection(reader, document.value);
 *     atOnce(selection.visit(parsePath("$.tags[*]"), ({ value }) => …));
 *
 * A path such as `$..*..*..*` visits values over and over. So work is counted, in bytes of text, and has a limit that grows with
 * the document.
 */

import {
  type ChildStep,
  isContainer,
  isNumber,
  JsonKind,
  JsonText,
  unescaped,
} from "../../../base/json/json-text.ts";
import { notePassing } from "../../../base/memory/passing-buffer.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import type { Steps } from "../../jobs/job.ts";
import { areEqualTexts, orderOf, patternOf, sourcePatternOf } from "./comparison.ts";
import { distinctMembers } from "./distinct-members.ts";
import { type JsonRoute, stepWithin } from "./editor.ts";
import type { Comparison, JsonPath, PathFilter, PathOperand, PathSegment } from "./path.ts";
import type { JsonReader } from "./reader.ts";
import { countOf, type JsonValue } from "./stored-form.ts";

const VISIT_WORK = 64;
const TREE_WORK = 1024;
/** For each state of a pattern that is not known before the path runs. */
const COMPILE_WORK = 64;
const WORK_FREE = 32 << 20;
const WORK_PER_BYTE = 512;
const STEP_WORK = 128 * 1024;
/** Bytes of a string times the states of its pattern. A match cannot pause, and takes up to 150 ns for each. */
const MATCH_WORK_MAX = 1 << 20;
const FEED_MATCH_WORK_MAX = 1 << 22;
const TOO_MUCH_WORK = new CommandError(
  "ERR the path visits the same values too often: use fewer '..', unions or filters",
);
const LONG_MATCH = new CommandError("ERR a string is too long for the pattern: use a simpler one");

export interface JsonMatch {
  readonly value: JsonValue;
  /** Undefined for the document's own value. */
  readonly parent: JsonMatch | undefined;
  readonly step: ChildStep;
}

/** May return steps. The search ends when it or its steps return true. */
export type MatchVisitor = (match: JsonMatch) => Steps<unknown> | boolean;

/** Its indexes count from the start. */
export function routeOf(match: JsonMatch): JsonRoute {
  const route: ChildStep[] = [];
  for (let at = match; at.parent !== undefined; at = at.parent) route.push(at.step);
  return route.reverse();
}

/** Returns the index within [0, count] for a bound of a range. A negative one counts from the end. */
export const boundWithin = (index: number, count: number): number =>
  index < 0 ? Math.max(0, count + index) : Math.min(index, count);

const workOf = (value: JsonValue): number =>
  value instanceof JsonText ? VISIT_WORK + value.textBytes : TREE_WORK;

export class JsonSelection {
  readonly reader: JsonReader;
  readonly #root: JsonMatch;
  readonly #workMax: number;
  readonly #isOfFeed: boolean;
  #work = 0;
  #pauseAt = STEP_WORK;
  #rootOperands: Map<PathOperand, JsonValue[]> | undefined = undefined;

  /** A feed has no limit of work, since its source has done that work. Its patterns have the meaning of Redis. */
  constructor(reader: JsonReader, root: JsonValue, isOfFeed = false) {
    this.#isOfFeed = isOfFeed;
    this.reader = reader;
    this.#root = { value: root, parent: undefined, step: 0 };
    this.#workMax = isOfFeed ? Infinity : WORK_FREE + WORK_PER_BYTE * root.textBytes;
  }

  /** Returns true if the visitor has ended the search. Throws a CommandError at the limit of work. */
  visit(path: JsonPath, visitor: MatchVisitor): Steps<boolean> {
    return this.#follow(this.#root, path.segments, 0, visitor);
  }

  /** Counts work. Throws a CommandError at its limit. */
  spend(work: number): void {
    this.#work += work;
    if (this.#work > this.#workMax) throw TOO_MUCH_WORK;
  }

  #isPauseDue(work: number): boolean {
    this.spend(work);
    if (this.#work < this.#pauseAt) return false;
    this.#pauseAt = this.#work + STEP_WORK;
    return true;
  }

  *#follow(
    parent: JsonMatch,
    segments: readonly PathSegment[],
    index: number,
    visitor: MatchVisitor,
  ): Steps<boolean> {
    const { reader } = this;
    const { kind } = parent.value;
    if (this.#isPauseDue(workOf(parent.value))) yield;
    const segment = segments[index];
    if (segment === undefined) {
      const result = visitor(parent);
      return (typeof result === "boolean" ? result : yield* result) === true;
    }
    const next = (match: JsonMatch) => this.#follow(match, segments, index + 1, visitor);
    if (segment.type === "steps") return yield* this.#pick(parent, segment.steps, next);
    if (segment.type === "descendants" && (yield* next(parent))) return true;
    // As in Redis, a filter tests a scalar itself.
    if (!isContainer(kind))
      return segment.type === "filter" && (yield* this.#admit(parent, segment.filter, next));
    if (segment.type !== "slice")
      return yield* reader.each(parent.value, (value, step) => {
        const child = { value, parent, step };
        if (segment.type === "filter") return this.#admit(child, segment.filter, next);
        return segment.type === "children"
          ? next(child)
          : this.#follow(child, segments, index, visitor);
      });
    if (kind !== JsonKind.ARRAY) return false;
    const count = countOf(parent.value);
    const from = boundWithin(segment.from, count);
    const to = boundWithin(segment.to, count);
    this.spend(Math.max(0, to - from) * VISIT_WORK);
    const visit = (value: JsonValue, step: ChildStep) =>
      ((step as number) - from) % segment.stride === 0 && next({ value, parent, step });
    return yield* reader.each(parent.value, visit, from, to);
  }

  *#pick(
    parent: JsonMatch,
    steps: readonly ChildStep[],
    next: (match: JsonMatch) => Steps<boolean>,
  ): Steps<boolean> {
    for (const anyStep of steps) {
      if (steps.length > 1 && this.#isPauseDue(workOf(parent.value))) yield;
      const step = stepWithin(parent.value, anyStep);
      if (step === undefined) continue;
      const value = yield* this.reader.child(parent.value, step);
      if (value !== undefined && (yield* next({ value, parent, step }))) return true;
    }
    return false;
  }

  *#admit(
    match: JsonMatch,
    filter: PathFilter,
    next: (match: JsonMatch) => Steps<boolean>,
  ): Steps<boolean> {
    return (yield* this.#test(match, filter)) && (yield* next(match));
  }

  *#test(match: JsonMatch, filter: PathFilter): Steps<boolean> {
    if (this.#isPauseDue(VISIT_WORK)) yield;
    if (filter.type === "exists") return (yield* this.#valuesOf(match, filter.operand)).length > 0;
    if (filter.type !== "compare") {
      const decisive = filter.type === "or";
      for (const term of filter.terms)
        if ((yield* this.#test(match, term)) === decisive) return decisive;
      return !decisive;
    }
    const { operator } = filter;
    const left = yield* this.#valuesOf(match, filter.left);
    const right = yield* this.#valuesOf(match, filter.right);
    if (left.length !== 1 || right.length !== 1) return operator === "!=";
    if (operator === "!=") return !(yield* this.compare(left[0]!, "==", right[0]!));
    return yield* this.compare(left[0]!, operator, right[0]!);
  }

  /** Returns up to two values: a comparison needs exactly one. */
  *#valuesOf(current: JsonMatch, operand: PathOperand): Steps<JsonValue[]> {
    if (operand instanceof JsonText) return [operand];
    const known = this.#rootOperands?.get(operand);
    if (known !== undefined) return known;
    const values: JsonValue[] = [];
    const start = operand.isFromRoot ? this.#root : current;
    yield* this.#follow(start, operand.segments, 0, ({ value }) => values.push(value) > 1);
    if (operand.isFromRoot)
      this.#rootOperands = (this.#rootOperands ?? new Map()).set(operand, values);
    return values;
  }

  /** Reads a large value only if its kind and its length leave the result open. */
  *compare(left: JsonValue, operator: Exclude<Comparison, "!=">, right: JsonValue): Steps<boolean> {
    if (isContainer(left.kind) && operator !== "==") return false;
    if (operator === "==" && !isNumber(left.kind) && left.textBytes !== right.textBytes)
      return false;
    const areTexts = left instanceof JsonText && right instanceof JsonText;
    if (!areTexts && left.kind !== right.kind) return false;
    const bytes = left.textBytes + right.textBytes;
    if (this.#isPauseDue(bytes)) yield;
    if (areTexts) return this.#compareTexts(left, operator, right);
    if (isContainer(left.kind))
      return yield* left instanceof JsonText
        ? this.#hasChildrenOf(right, left)
        : this.#hasChildrenOf(left, right);
    const { reader } = this;
    reader.use(bytes);
    const result = this.#compareTexts(
      yield* reader.load(left),
      operator,
      yield* reader.load(right),
    );
    reader.use(-bytes);
    return result;
  }

  /** Compares two containers of one kind, child by child. */
  *#hasChildrenOf(tree: JsonValue, other: JsonValue): Steps<boolean> {
    let count = 0;
    const differs = (value: JsonValue, step: ChildStep) => {
      count++;
      return this.#differsAt(tree, step, value);
    };
    if (other instanceof JsonText && other.kind === JsonKind.OBJECT) {
      // The table of names is about as long as the argument at most, and is gone after this comparison.
      for (const member of yield* distinctMembers(other, notePassing))
        if (member === undefined || (yield* differs(member.value, member.step))) return false;
    } else if (yield* this.reader.each(other, differs)) return false;
    return count === countOf(tree);
  }

  *#differsAt(tree: JsonValue, step: ChildStep, value: JsonValue): Steps<boolean> {
    if (stepWithin(tree, step) === undefined) return true;
    const child = yield* this.reader.child(tree, step);
    if (child instanceof JsonText && value instanceof JsonText) return !areEqualTexts(child, value);
    return child === undefined || !(yield* this.compare(child, "==", value));
  }

  #compareTexts(left: JsonText, operator: Exclude<Comparison, "!=">, right: JsonText): boolean {
    if (operator === "=~") return this.#matches(left, right);
    if (operator === "==" && !isNumber(left.kind)) return areEqualTexts(left, right);
    const order = orderOf(left, right);
    if (order === 0) return operator.endsWith("=");
    return operator[0] === "<" ? order < 0 : operator[0] === ">" && order > 0;
  }

  #matches(string: JsonText, source: JsonText): boolean {
    if (string.kind !== JsonKind.STRING || source.kind !== JsonKind.STRING) return false;
    if (this.#isOfFeed) return this.#matchesAsSource(string, source);
    const pattern = patternOf(source, (states) => this.spend(states * COMPILE_WORK));
    if (typeof pattern === "string") return false;
    const work = string.textBytes * pattern.programSize();
    if (work > MATCH_WORK_MAX) throw LONG_MATCH;
    this.spend(work);
    return pattern.matcher(unescaped(string.inner).toString()).find();
  }

  #matchesAsSource(string: JsonText, source: JsonText): boolean {
    if (string.textBytes > FEED_MATCH_WORK_MAX) throw LONG_MATCH;
    const text = unescaped(string.inner).toString();
    const pattern = sourcePatternOf(source, text, (states) => this.spend(states * COMPILE_WORK));
    if (pattern === undefined) return false;
    const work = string.textBytes * pattern.programSize();
    if (work > FEED_MATCH_WORK_MAX) throw LONG_MATCH;
    this.spend(work);
    return pattern.test(text);
  }
}
