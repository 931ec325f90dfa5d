/**
 * The FILTER of a query on time series, and the search for its candidates.
 *
 *     name=value   name=(one,other)   name!=value   name!=(one,other)   name=  (it lacks the label)   name!=  (it has it)
 *
 * The postings of all matchers that name values are read in turns, and the first that ends leads. So the cost follows the rarest.
 */

import type { SeriesLabel } from "../../base/record/series-shape.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { spaceOfSlot } from "../../base/slots/database.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { hasLabel } from "../../store/types/series/series-root.ts";
import { DocumentSet, SetBuilder } from "../caches/document-set.ts";
import type { DocumentSink } from "../index/index-trees.ts";
import { type LabelIndex, tagOfLabel } from "../index/label-index.ts";
import type { SearchIndex } from "../index/search-index.ts";
import { exactRange, TermKind, type TermRange, termOf, UNREAD } from "../index/terms.ts";
import { OBJECT_BYTES, type QueryMemory } from "../query/query-memory.ts";

const STEP_RUNS = 4;
const STEP_DOCUMENTS = 16;
const NUMBER_BYTES = 16;
const MATCHERS_MAX = 256;
const VALUES_MAX = 16_384;
const MALFORMED = new CommandError("ERR TSDB: failed parsing labels");
const NO_MATCHER = new CommandError("ERR TSDB: please provide at least one matcher");
const TOO_LONG = new CommandError(
  `ERR TSDB: a filter has at most ${MATCHERS_MAX} matchers and ${VALUES_MAX} values`,
);

interface Matcher {
  readonly name: string;
  readonly isNegated: boolean;
  /** The empty text stands for a missing label. */
  readonly values: ReadonlySet<string>;
}

export interface Candidate {
  readonly document: number;
  readonly key: string;
  readonly slot: number;
}

interface FoundDocuments {
  readonly unread: readonly number[];
  /** The documents of the rarest matcher. */
  readonly leading: readonly number[];
  /** For each matcher that the index can answer. */
  readonly terms: readonly ReadonlySet<string>[];
}

export interface CandidateScope {
  readonly space: number;
  readonly memory: QueryMemory;
  isServed(slot: number): boolean;
}

function valuesOf(text: string): string[] {
  if (!text.startsWith("(")) return [text];
  const values = text === "()" ? [] : text.slice(1, -1).split(",", VALUES_MAX + 1);
  if (!text.endsWith(")") || values.includes("")) throw MALFORMED;
  return values;
}

function matcherOf(word: string): Matcher {
  const at = word.indexOf("=");
  const isNegated = word[at - 1] === "!";
  const end = at - Number(isNegated);
  if (end <= 0) throw MALFORMED;
  return { name: word.slice(0, end), isNegated, values: new Set(valuesOf(word.slice(at + 1))) };
}

export function labelOf(labels: readonly SeriesLabel[], name: string): string | undefined {
  return labels.find((label) => label[0] === name)?.[1];
}

/** Collects the documents of some ranges of terms: in a list, or in a given set. A step that waits for the disk may list some twice. */
class PostingScan {
  readonly documents: number[] = [];
  readonly #ranges: TermRange[];
  readonly #into: DocumentSink;
  #next: string | undefined = undefined;
  #accountedCount = 0;

  constructor(ranges: TermRange[], into?: SetBuilder) {
    this.#into = into ?? this;
    this.#ranges = ranges;
  }

  get isDone(): boolean {
    return this.#ranges.length === 0;
  }

  add(document: number): void {
    this.documents.push(document);
  }

  step(index: LabelIndex, memory: QueryMemory): void {
    const { next } =
      index.open()?.postings.scan(this.#ranges.at(-1)!, this.#next, STEP_RUNS, this.#into) ?? {};
    memory.use((this.documents.length - this.#accountedCount) * NUMBER_BYTES);
    this.#accountedCount = this.documents.length;
    this.#next = next;
    if (next === undefined) this.#ranges.pop();
  }
}

export class LabelFilter {
  readonly #matchers: Matcher[] = [];
  /** Those that the index can answer. */
  readonly #leading: readonly Matcher[];

  /** Throws a CommandError. */
  constructor(words: readonly string[]) {
    let valueCount = 0;
    for (const word of words) {
      const matcher = matcherOf(word);
      valueCount += matcher.values.size;
      if (this.#matchers.push(matcher) > MATCHERS_MAX || valueCount > VALUES_MAX) throw TOO_LONG;
    }
    this.#leading = this.#matchers.filter(({ isNegated, values }) => !isNegated && !values.has(""));
    if (this.#leading.length === 0) throw NO_MATCHER;
  }

  /** Tests the root of a series at bytes[start]. It may have a name twice. */
  acceptsRoot(bytes: Uint8Array, start: number): boolean {
    for (const { name, isNegated, values } of this.#matchers) {
      const isMet = values.has("")
        ? !hasLabel(bytes, start, name)
        : hasLabel(bytes, start, name, values);
      if (isMet === isNegated) return false;
    }
    return true;
  }

  /** Returns at least the series of a space that match during all steps, some maybe twice. The steps select another space. */
  *candidates(index: LabelIndex, scope: CandidateScope): Steps<Candidate[]> {
    const { unread, leading, terms } = yield* this.documents(index, scope);
    return yield* candidatesAmong(unread.concat(leading), terms, index, scope);
  }

  *documents(index: LabelIndex, { space, memory }: CandidateScope): Steps<FoundDocuments> {
    const terms = this.#leading.map((matcher) => termsOf(matcher, space));
    // In this order: the sweep turns an unread series into postings.
    const unread = new PostingScan([UNREAD]);
    while (!unread.isDone) yield () => unread.step(index, memory);
    const scans = terms.map((each) => new PostingScan([...each].map(exactRange)));
    for (let turn = 0; !scans.some(({ isDone }) => isDone); turn++)
      yield () => scans[turn % scans.length]!.step(index, memory);
    return {
      unread: unread.documents,
      leading: scans.find(({ isDone }) => isDone)!.documents,
      terms,
    };
  }

  /**
   * Returns a set that tells which leading documents below `end` meet all matchers by their postings.
   * Returns undefined if postings cannot tell that, or if it takes more steps than there are candidates.
   */
  *postedMatches(
    index: LabelIndex,
    { space, memory }: CandidateScope,
    end: number,
    candidateCount: number,
  ): Steps<DocumentSet | undefined> {
    // The tag of `a` with `b=c` is also that of `a=b` with `c`.
    const isUnclear = (value: string) => value === "" || value.includes("=");
    if (this.#matchers.some(({ values }) => values.values().some(isUnclear))) return undefined;
    let stepsLeft = candidateCount;
    let matches = new DocumentSet(end);
    for (const matcher of this.#matchers) {
      if (this.#leading.length === 1 && matcher === this.#leading[0]) continue;
      const holders = new SetBuilder(end);
      const scan = new PostingScan([...termsOf(matcher, space)].map(exactRange), holders);
      while (!scan.isDone) {
        if (stepsLeft-- === 0) return undefined;
        yield () => scan.step(index, memory);
      }
      memory.admit(holders.bytes + matches.bytes);
      matches = matcher.isNegated ? matches.without(holders.build()) : matches.and(holders.build());
    }
    memory.use(matches.bytes);
    return matches;
  }
}

function termsOf({ name, values }: Matcher, space: number): Set<string> {
  return new Set(
    values.values().map((value) => termOf(TermKind.TAG, 0, tagOfLabel(space, name, value))),
  );
}

/** Returns the documents of the scope that may have one of each set of terms, with their keys. */
export function* candidatesAmong(
  documents: readonly number[],
  terms: FoundDocuments["terms"],
  index: LabelIndex,
  { space, memory, isServed }: CandidateScope,
): Steps<Candidate[]> {
  const candidates: Candidate[] = [];
  let at = 0;
  const readSome = (): void => {
    const opened = index.open();
    for (const end = Math.min(documents.length, at + STEP_DOCUMENTS); at < end; at++) {
      const candidate = opened && candidateOf(opened, documents[at]!, terms);
      if (
        candidate === undefined ||
        spaceOfSlot(candidate.slot) !== space ||
        !isServed(candidate.slot)
      )
        continue;
      memory.use(OBJECT_BYTES + candidate.key.length);
      candidates.push(candidate);
    }
  };
  while (at < documents.length) yield readSome;
  return candidates;
}

/** The terms of a document are near those of its neighbours, and its series is anywhere on the disk. So they are tested first. */
function candidateOf(
  index: SearchIndex,
  document: number,
  wanted: readonly ReadonlySet<string>[],
): Candidate | undefined {
  const head = index.headOf(document);
  if (head === undefined) return undefined;
  if (wanted.length > 1 && head.digest !== "") {
    const terms = index.termsOf(document);
    if (wanted.some((each) => each.isDisjointFrom(terms))) return undefined;
  }
  return { document, key: head.key, slot: head.slot };
}
