/**
 * Finds the documents that match a query. Each condition narrows a set of candidates, the cheapest and rarest first.
 *
 * A condition can also be tested on one document. That serves where few candidates meet a wide range, for phrases, and for the
 * documents that have changed meanwhile. So a document that matches during the whole query is found, however it changes.
 */

import { missingCase } from "../../base/assert.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { DocumentSet, SetBuilder } from "../caches/document-set.ts";
import type { IndexField } from "../index/catalog.ts";
import type { TermList } from "../index/document-entry.ts";
import { nameInSlot } from "../index/index-trees.ts";
import { isExact, isInRange, longTermsOf, type TermRange } from "../index/terms.ts";
import { noteWork, Work } from "../shared/long-turns.ts";
import { stopWordsOf, wordsOf } from "../text/words.ts";
import {
  EVERYTHING,
  type ParsedQuery,
  type QueryCondition,
  type VectorClause,
} from "./conditions.ts";
import type { IndexView } from "./index-view.ts";
import { areWordsNear } from "./nearness.ts";
import { OBJECT_BYTES } from "./query-memory.ts";
import { withRange } from "./range-filter.ts";

/** An intersection looks at so many terms to find its rarest part. */
const PEEKED_TERMS_MAX = 16;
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
  readonly spareHits: number;
  #hidden = DocumentSet.EMPTY;
  /** The distance of the last hit of KNN, if there may be documents beyond it. */
  #reach: number | undefined = undefined;

  /** KNN finds `spareHits` more documents than the query asks for. */
  constructor(view: IndexView, query: ParsedQuery, spareHits: number) {
    this.#view = view;
    this.#query = query;
    this.spareHits = spareHits;
  }

  /** Whether more spare hits may give more results of findAll(). */
  get hasFartherHits(): boolean {
    return this.#reach !== undefined;
  }

  *findAll(): Steps<DocumentSet> {
    const { condition, nearest } = this.#query;
    // LangChain filters by a phrase that all documents have. If the nearest ones have it, the others need not be read.
    const wider = nearest === undefined ? condition : withoutPhrases(condition);
    if (this.#view.mayHide) this.#hidden = yield* this.#view.hidden(needsTerm(wider));
    if (nearest === undefined) return yield* this.#find(condition);
    if (wider !== condition) {
      const hits = yield* this.#narrowByVector(nearest, yield* this.#find(wider));
      if ((yield* this.#narrowByTest(condition, hits)).count === hits.count) return hits;
    }
    return yield* this.#narrowByVector(nearest, yield* this.#find(condition));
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
    const view = this.#view;
    const set = (yield* this.#narrowByAll(
      condition.type === "and" ? condition.parts : [condition],
      view.all,
    )).without(this.#hidden);
    view.memory.use(set.bytes);
    if (!view.hasChanges) return set;
    const changed = yield* this.#those(view.changed, () => true);
    return set.without(changed).or(yield* this.#narrowByTest(condition, changed));
  }

  /** Returns the documents of the set that meet the condition. It may be wrong about hidden and changed ones. */
  #narrow(condition: QueryCondition, set: DocumentSet): Steps<DocumentSet> {
    switch (condition.type) {
      case "and":
        return this.#narrowByAll(condition.parts, set);
      case "or":
        return this.#union(condition.parts, set, (part) =>
          this.#narrow(part, set),
        ) as Steps<DocumentSet>;
      case "not":
        return this.#exclude(condition.part, set);
      case "optional":
        return this.#narrowByAll([], set);
      case "weighted":
        return this.#narrow(condition.part, set);
      case "terms":
        return this.#narrowByRanges(condition, set);
      case "phrase":
        return this.#narrowByTest(condition, set);
      case "keys":
        return this.#narrowByKeys(condition.keys, set);
      case "near":
        return this.#narrowByVector(condition.clause, set.without(this.#hidden));
      default:
        return missingCase(condition);
    }
  }

  *#exclude(condition: QueryCondition, set: DocumentSet): Steps<DocumentSet> {
    return set.without(yield* this.#narrow(condition, set));
  }

  *#narrowByRanges(
    condition: QueryCondition & { type: "terms" },
    set: DocumentSet,
  ): Steps<DocumentSet> {
    const found = yield* this.#union(condition.ranges, set, (range) =>
      withRange(this.#view, range, set),
    );
    return found ?? (yield* this.#narrowByTest(condition, set));
  }

  /** One step intersects the terms whose postings are quick to get, the rarest first. The other parts follow, the cheapest first. */
  *#narrowByAll(parts: readonly QueryCondition[], candidates: DocumentSet): Steps<DocumentSet> {
    const { memory } = this.#view;
    let set = candidates;
    let others = parts;
    if (parts.length > 0)
      yield () => {
        ({ set, others } = this.#narrowAtOnce(parts, candidates));
      };
    for (let at = 0; at < others.length && set.count > 0; at++) {
      const { bytes } = set;
      memory.use(bytes);
      yield;
      set = yield* this.#narrow(others[at]!, set);
      memory.use(-bytes);
    }
    return set;
  }

  #narrowAtOnce(parts: readonly QueryCondition[], candidates: DocumentSet) {
    const known = [candidates];
    const others: QueryCondition[] = [];
    let termCount = 0;
    for (const part of parts) {
      const ranges = part.type === "terms" && part.ranges.every(isExact) ? part.ranges : undefined;
      termCount += ranges?.length ?? 0;
      const holders =
        ranges !== undefined && termCount <= PEEKED_TERMS_MAX ? this.#view.peek(ranges) : undefined;
      if (holders === undefined) others.push(part);
      else known.push(holders);
    }
    if (known.length > 2) known.sort((one, other) => one.count - other.count);
    if (others.length > 1) others.sort((one, other) => costOf(one) - costOf(other));
    return { set: known.reduce((both, set) => both.and(set)), others };
  }

  /** Joins the results for all parts, which are within `set`. Returns undefined if one of them is. */
  *#union<Part>(
    parts: readonly Part[],
    set: DocumentSet,
    find: (part: Part) => Steps<DocumentSet | undefined>,
  ): Steps<DocumentSet | undefined> {
    const { memory } = this.#view;
    const all = new SetBuilder(set.end);
    for (const part of parts) {
      const { bytes } = all;
      memory.use(bytes);
      if (parts.length > 1) yield;
      const found = yield* find(part);
      memory.use(-bytes);
      if (found === undefined) return undefined;
      all.addAll(found);
    }
    return all.build();
  }

  *#narrowByKeys(keys: ReadonlySet<string>, set: DocumentSet): Steps<DocumentSet> {
    const { index } = this.#view;
    const found = new SetBuilder(set.end);
    for (const key of keys)
      yield () => {
        if (!index.reader.find(key, index.definition.isJson)) return;
        const document = index.open().names.get(nameInSlot(index.reader.slot, key));
        if (document !== undefined) found.add(document);
      };
    return set.and(found.build());
  }

  *#narrowByVector(clause: VectorClause, candidates: DocumentSet): Steps<DocumentSet> {
    const view = this.#view;
    const set = candidates.without(
      yield* this.#those(view.changed, (document) => view.isFieldExpired(document, clause.field)),
    );
    const wanted = clause.count + this.spareHits;
    const most = Math.min(wanted, set.count);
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
    const hits = new SetBuilder(set.end);
    for (const document of distances.keys()) hits.add(document);
    return hits.build();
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
      allowed: new Uint32Array(set.toWords().buffer),
      allowedCount: set.count,
      ...(radius !== undefined && { radius }),
    };
    const search = yield* view.access(({ vectors }) => vectors.get(field)!.search(request));
    for (let isDone = false; !isDone; view.memory.admit(search.heldBytes))
      isDone = yield* view.access(() => search.step());
    return new Map(search.hits.map(({ document, distance }) => [document, distance]));
  }

  #narrowByTest(condition: QueryCondition, set: DocumentSet): Steps<DocumentSet> {
    return this.#those(set, (document) => this.#test(condition, document));
  }

  /** Returns the documents that pass a test. Each takes a step. */
  *#those(documents: Iterable<number>, passes: (document: number) => boolean): Steps<DocumentSet> {
    const found = new SetBuilder(this.#view.all.end);
    for (const document of documents) yield () => passes(document) && found.add(document);
    return found.build();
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
        return condition.ranges.some(
          (range) => hasTermIn(candidate, range) || this.#hasLongMatch(candidate, range),
        );
      case "phrase":
        if (condition.nearness !== undefined)
          return areWordsNear(condition.nearness, condition.fields, {
            definition: this.#view.index.definition,
            valuesOf: (field) => this.#view.index.valuesAt(candidate.key, field),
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

  #hasLongMatch(candidate: Candidate, range: TermRange): boolean {
    if (range.acceptsLong === undefined || !hasTermIn(candidate, longTermsOf(range))) return false;
    const values = this.#view.longValuesAt(candidate.key, range);
    for (const { length } of values) spend(candidate, length);
    return values.some(range.acceptsLong);
  }

  #hasPhrase(candidate: Candidate, field: IndexField, words: readonly string[]): boolean {
    if (field.flags.includes("NOINDEX")) return false;
    const stopWords = stopWordsOf(this.#view.index.definition);
    const spaced = (all: readonly string[]) => GAP + all.join(GAP) + GAP;
    const texts = this.#view.index.valuesAt(candidate.key, field).map(String);
    for (const { length } of texts) spend(candidate, length);
    return texts.some((text) => spaced(wordsOf(text, stopWords)).includes(spaced(words)));
  }
}
