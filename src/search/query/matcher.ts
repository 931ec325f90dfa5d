/**
 * Finds the documents that match a query. Each condition narrows a set of candidates, the cheapest first.
 *
 * A condition can also be tested on one document. That serves where few candidates meet a wide range, for phrases, and for the
 * documents that have changed meanwhile. So a document that matches during the whole query is found, however it changes.
 */

import { missingCase } from "../../base/assert.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { IndexField } from "../index/catalog.ts";
import type { TermList } from "../index/document-entry.ts";
import { nameInSlot } from "../index/index-trees.ts";
import { isInRange, type TermRange } from "../index/terms.ts";
import { noteWork, Work } from "../shared/long-turns.ts";
import { stopWordsOf, wordsOf } from "../text/words.ts";
import {
  EVERYTHING,
  type ParsedQuery,
  type QueryCondition,
  type VectorClause,
} from "./conditions.ts";
import type { DocumentSet } from "./document-set.ts";
import { type IndexView, STEP_ITEMS } from "./index-view.ts";
import { areWordsNear } from "./nearness.ts";
import { OBJECT_BYTES } from "./query-memory.ts";

/** The test of one document costs about as much as so many items of a scan. */
const ITEMS_PER_TEST = 16;
/** A range of vectors first asks for so many hits, and then for so many times more. */
const HITS_MIN = 4096;
const HITS_FACTOR = 16;
/** The test of a document cannot pause. Its work is counted in bytes of text, and a term counts as so many. */
const TERM_WORK = 8;
const TEST_WORK_MAX = 8 << 20;
const TOO_COSTLY = new CommandError(
  "ERR the query has too many patterns and phrases for so long a document: use fewer",
);
/** Not a byte, so no word has it. */
const GAP = "\u0100";

interface Candidate {
  readonly document: number;
  readonly key: string;
  readonly terms: TermList;
  /** The work of its test so far. */
  work: number;
}

const isExact = ({ first, last, accepts }: TermRange): boolean =>
  first === last && accepts === undefined;

/** Only the order of the results counts. */
function costOf(condition: QueryCondition): number {
  if ("parts" in condition)
    return condition.parts.reduce((most, part) => Math.max(most, costOf(part)), 0);
  if ("part" in condition) return costOf(condition.part) + Number(condition.type === "not");
  if (condition.type === "terms") return condition.ranges.every(isExact) ? 0 : 2;
  return condition.type === "keys" ? 0 : 4;
}

/** Returns true if only a document with some term can match. */
function needsTerm(condition: QueryCondition): boolean {
  if (condition.type === "and") return condition.parts.some(needsTerm);
  return condition.type === "or" ? condition.parts.every(needsTerm) : condition.type === "terms";
}

/** Returns a condition that holds for the same documents and maybe more; the same object if it has no phrase to leave out. */
function withoutPhrases(condition: QueryCondition): QueryCondition {
  if (!("parts" in condition)) return condition.type === "phrase" ? EVERYTHING : condition;
  const parts = condition.parts.map(withoutPhrases);
  return parts.every((part, at) => part === condition.parts[at])
    ? condition
    : { ...condition, parts };
}

function spend(candidate: Candidate, work: number): void {
  candidate.work += work;
  if (candidate.work > TEST_WORK_MAX) throw TOO_COSTLY;
}

function hasTermIn(candidate: Candidate, range: TermRange): boolean {
  const { terms } = candidate;
  if (isExact(range)) return terms.has(range.first);
  spend(candidate, terms.size * TERM_WORK);
  noteWork(terms.size * Work.WORD);
  for (const term of terms.keys()) if (isInRange(range, term)) return true;
  return false;
}

export class Matcher {
  readonly #view: IndexView;
  readonly #query: ParsedQuery;
  readonly #distances = new Map<VectorClause, Map<number, number>>();
  readonly #spareHits: number;
  /** The distance of the last hit of KNN, if there may be documents beyond it. */
  #reach: number | undefined = undefined;

  /** KNN finds `spareHits` more documents than the query asks for. */
  constructor(view: IndexView, query: ParsedQuery, spareHits: number) {
    this.#view = view;
    this.#query = query;
    this.#spareHits = spareHits;
  }

  /** Whether more spare hits may give more results of findAll(). */
  get hasFartherHits(): boolean {
    return this.#reach !== undefined;
  }

  *findAll(): Steps<DocumentSet> {
    const { condition, nearest } = this.#query;
    if (nearest === undefined) return yield* this.#find(condition);
    // LangChain filters by a phrase that all documents have. If the nearest ones have it, the others need not be read.
    const wider = withoutPhrases(condition);
    if (wider !== condition) {
      const hits = yield* this.#find(wider);
      yield* this.#narrowByVector(nearest, hits);
      const count = hits.count();
      yield* this.#narrowByTest(condition, hits);
      if (hits.count() === count) return hits;
    }
    const hits = yield* this.#find(condition);
    yield* this.#narrowByVector(nearest, hits);
    return hits;
  }

  /** Returns false if a result of findAll() has changed, and no longer matches. For use within a step, as is the next one. */
  isStillMatch(document: number): boolean {
    if (!this.#view.changed.has(document)) return true;
    const { condition, nearest } = this.#query;
    if (!this.#test(condition, document)) return false;
    if (nearest === undefined) return true;
    const distance = this.distanceOf(nearest, document);
    return distance !== undefined && distance <= (this.#reach ?? Infinity);
  }

  /** Returns undefined if the document has no vector within the clause's radius. */
  distanceOf(clause: VectorClause, document: number): number | undefined {
    const { index, changed } = this.#view;
    if (this.#view.isFieldExpired(document, clause.field)) return undefined;
    const known = changed.has(document) ? undefined : this.#distances.get(clause)?.get(document);
    const distance = known ?? index.vectors.get(clause.field)!.distance(clause.vector, document);
    return distance !== undefined && distance <= (clause.radius ?? Infinity) ? distance : undefined;
  }

  *#find(condition: QueryCondition): Steps<DocumentSet> {
    const set = yield* this.#view.visible(needsTerm(condition));
    yield* this.#narrow(condition, set);
    yield* this.#narrowByTest(condition, set, this.#view.changed);
    return set;
  }

  /** Removes the documents that do not meet the condition. */
  *#narrow(condition: QueryCondition, set: DocumentSet): Steps {
    yield;
    if (set.next(0) < 0) return;
    switch (condition.type) {
      case "and":
        for (const part of condition.parts.toSorted((one, other) => costOf(one) - costOf(other)))
          yield* this.#narrow(part, set);
        return;
      case "or": {
        const others = this.#view.takeSet();
        others.copy(set);
        for (const part of condition.parts) yield* this.#exclude(part, others);
        set.subtract(others);
        return this.#view.giveSet(others);
      }
      case "not":
        return yield* this.#exclude(condition.part, set);
      case "optional":
        return;
      case "weighted":
        return yield* this.#narrow(condition.part, set);
      case "terms":
        if (yield* this.narrowByScan(condition.ranges, set)) return;
        return yield* this.#narrowByTest(condition, set);
      case "phrase":
        return yield* this.#narrowByTest(condition, set);
      case "keys":
        return yield* this.#narrowByKeys(condition.keys, set);
      case "near":
        return yield* this.#narrowByVector(condition.clause, set);
      default:
        return missingCase(condition);
    }
  }

  *#exclude(condition: QueryCondition, set: DocumentSet): Steps {
    const matches = this.#view.takeSet();
    matches.copy(set);
    yield* this.#narrow(condition, matches);
    set.subtract(matches);
    this.#view.giveSet(matches);
  }

  /**
   * Removes the unchanged documents that have no term of the ranges. Gives up, and returns false, once a scan has cost as much as the
   * test of all candidates will.
   */
  *narrowByScan(ranges: readonly TermRange[], set: DocumentSet): Steps<boolean> {
    const found = this.#view.takeSet();
    // Most scans take one step, and need no count.
    let count: number | undefined;
    const stepsMax = (): number => {
      count ??= set.count();
      return (count * ITEMS_PER_TEST) / STEP_ITEMS;
    };
    let isComplete = true;
    for (const range of ranges) isComplete &&= yield* this.#view.scan(range, found, stepsMax);
    if (isComplete) set.intersect(found, this.#view.changed);
    this.#view.giveSet(found);
    return isComplete;
  }

  *#narrowByKeys(keys: ReadonlySet<string>, set: DocumentSet): Steps {
    const { index } = this.#view;
    const found = this.#view.takeSet();
    for (const key of keys)
      yield () => {
        if (!index.reader.find(key, index.definition.isJson)) return;
        const document = index.open().names.get(nameInSlot(index.reader.slot, key));
        if (document !== undefined) found.add(document);
      };
    set.intersect(found);
    this.#view.giveSet(found);
  }

  *#narrowByVector(clause: VectorClause, set: DocumentSet): Steps {
    for (const document of this.#view.changed)
      yield () => this.#view.isFieldExpired(document, clause.field) && set.delete(document);
    const wanted = clause.count + this.#spareHits;
    const most = Math.min(wanted, set.count());
    let count = clause.radius === undefined ? most : Math.min(most, HITS_MIN);
    let distances = yield* this.#search(clause, set, count);
    while (distances.size === count && count < most) {
      count = Math.min(most, count * HITS_FACTOR);
      distances = yield* this.#search(clause, set, count);
    }
    this.#view.memory.use(distances.size * OBJECT_BYTES);
    this.#distances.set(clause, distances);
    if (clause === this.#query.nearest)
      this.#reach = distances.size === wanted ? [...distances.values()].at(-1) : undefined;
    set.clear();
    for (const document of distances.keys()) set.add(document);
  }

  /** Returns the distances of the nearest `count` documents of the set. */
  *#search(
    { field, vector, radius, efRuntime }: VectorClause,
    set: DocumentSet,
    count: number,
  ): Steps<Map<number, number>> {
    const view = this.#view;
    if (count === 0) return new Map();
    view.memory.admit(count * OBJECT_BYTES);
    const request = {
      query: vector,
      count,
      efRuntime,
      allowed: new Uint32Array(set.words.buffer),
      allowedCount: set.count(),
      ...(radius !== undefined && { radius }),
    };
    const search = yield* view.access(({ vectors }) => vectors.get(field)!.search(request));
    for (let isDone = false; !isDone; view.memory.admit(search.heldBytes))
      isDone = yield* view.access(() => search.step());
    return new Map(search.hits.map(({ document, distance }) => [document, distance]));
  }

  /** Decides for each document of `tested` whether it belongs to `set`. */
  *#narrowByTest(condition: QueryCondition, set: DocumentSet, tested = set): Steps {
    for (const document of tested)
      yield () => (this.#test(condition, document) ? set.add(document) : set.delete(document));
  }

  #test(condition: QueryCondition, document: number): boolean {
    const head = this.#view.headOf(document);
    if (head === undefined) return false;
    return this.#holds(condition, {
      document,
      key: head.key,
      terms: this.#view.termsOf(document, head),
      work: 0,
    });
  }

  #holds(condition: QueryCondition, candidate: Candidate): boolean {
    switch (condition.type) {
      case "and":
        return condition.parts.every((part) => this.#holds(part, candidate));
      case "or":
        return condition.parts.some((part) => this.#holds(part, candidate));
      case "not":
        return !this.#holds(condition.part, candidate);
      case "optional":
        return true;
      case "weighted":
        return this.#holds(condition.part, candidate);
      case "terms":
        return condition.ranges.some((range) => hasTermIn(candidate, range));
      case "phrase":
        if (condition.nearness !== undefined)
          return areWordsNear(condition.nearness, condition.fields, {
            definition: this.#view.index.definition,
            valuesOf: (field) => this.#view.valuesAt(candidate.key, field),
            spend: (work) => spend(candidate, work),
          });
        return condition.fields.some((field) => this.#hasPhrase(candidate, field, condition.words));
      case "keys":
        return condition.keys.has(candidate.key);
      case "near":
        return this.distanceOf(condition.clause, candidate.document) !== undefined;
      default:
        return missingCase(condition);
    }
  }

  #hasPhrase(candidate: Candidate, field: IndexField, words: readonly string[]): boolean {
    if (field.flags.includes("NOINDEX")) return false;
    const stopWords = stopWordsOf(this.#view.index.definition);
    const spaced = (all: readonly string[]) => GAP + all.join(GAP) + GAP;
    const texts = this.#view.valuesAt(candidate.key, field).map(String);
    for (const { length } of texts) spend(candidate, length);
    return texts.some((text) => spaced(wordsOf(text, stopWords)).includes(spaced(words)));
  }
}
