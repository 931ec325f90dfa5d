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
import { type LabelIndex, tagOfLabel } from "../index/label-index.ts";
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

/** Collects the documents of some ranges of terms. */
class PostingScan {
  readonly documents: number[] = [];
  readonly #ranges: TermRange[];
  #next: string | undefined = undefined;

  constructor(ranges: TermRange[]) {
    this.#ranges = ranges;
  }

  get isDone(): boolean {
    return this.#ranges.length === 0;
  }

  step(index: LabelIndex, memory: QueryMemory): void {
    const { documents = [], next } =
      index.open()?.postings.scan(this.#ranges.at(-1)!, this.#next, STEP_RUNS) ?? {};
    memory.use(documents.length * NUMBER_BYTES);
    this.documents.push(...documents);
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

  /** A series may have a name twice. */
  accepts(labels: readonly SeriesLabel[]): boolean {
    return this.#matchers.every(({ name, isNegated, values }) => {
      const isMet = values.has("")
        ? labelOf(labels, name) === undefined
        : labels.some((label) => label[0] === name && values.has(label[1]));
      return isMet !== isNegated;
    });
  }

  /** Returns at least the series of a space that match during all steps, some maybe twice. The steps select another space. */
  *candidates(index: LabelIndex, space: number, memory: QueryMemory): Steps<Candidate[]> {
    const terms = this.#leading.map(
      ({ name, values }) =>
        new Set(
          values.values().map((value) => termOf(TermKind.TAG, 0, tagOfLabel(space, name, value))),
        ),
    );
    // In this order: the sweep turns an unread series into postings.
    const unread = new PostingScan([UNREAD]);
    while (!unread.isDone) yield () => unread.step(index, memory);
    const scans = terms.map((each) => new PostingScan([...each].map(exactRange)));
    for (let turn = 0; !scans.some(({ isDone }) => isDone); turn++)
      yield () => scans[turn % scans.length]!.step(index, memory);
    const documents = unread.documents.concat(scans.find(({ isDone }) => isDone)!.documents);
    const candidates: Candidate[] = [];
    for (let at = 0; at < documents.length; )
      yield () => {
        for (const end = Math.min(documents.length, at + STEP_DOCUMENTS); at < end; at++) {
          const candidate = candidateOf(index, documents[at]!, terms);
          if (candidate === undefined || spaceOfSlot(candidate.slot) !== space) continue;
          memory.use(OBJECT_BYTES + candidate.key.length);
          candidates.push(candidate);
        }
      };
    return candidates;
  }
}

/** The terms of a document are near those of its neighbours, and its series is anywhere on the disk. So they are tested first. */
function candidateOf(
  labels: LabelIndex,
  document: number,
  wanted: readonly ReadonlySet<string>[],
): Candidate | undefined {
  const index = labels.open();
  const head = index?.headOf(document);
  if (head === undefined) return undefined;
  if (wanted.length > 1 && head.digest !== "") {
    const terms = index!.termsOf(document);
    if (wanted.some((each) => each.isDisjointFrom(terms))) return undefined;
  }
  return { document, key: head.key, slot: head.slot };
}
