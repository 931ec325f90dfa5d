/**
 * HIGHLIGHT and SUMMARIZE. They change the returned TEXT fields at the client's node. A hit is a word that the query looks for, in
 * whichever field.
 */
import { CommandError } from "../../base/reply-errors.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { findField, type IndexDefinition } from "../index/catalog.ts";
import type { TermRange } from "../index/terms.ts";
import { BestRows, type RowOrder } from "../query/best-rows.ts";
import { isWordIn, textRangesOf } from "../query/conditions.ts";
import { OBJECT_BYTES, type QueryMemory } from "../query/query-memory.ts";
import type { RowSelection } from "../query/selection.ts";
import { folded, isBlank, stopWordsOf, withoutEscapes, wordEnd } from "../text/words.ts";
import { propertyOf, type ShownRow } from "./query-plan.ts";
import type { SearchArguments } from "./search-arguments.ts";

/** A step handles so many words, or tests of a word against a range. */
const STEP_WORK = 1024;
/** Three arrays have an element for each word, and as much room again. */
const WORD_BYTES = 48;
const FRAGMENT_WORDS_MAX = 10_000;
const BLANKS = /[ \t-\r]+/g;
const NOT_TEXTS = new CommandError(
  "ERR HIGHLIGHT and SUMMARIZE need single texts: for JSON, name the fields in RETURN, and use DIALECT 1 or 2",
);

type Tags = readonly [open: string, close: string];

interface Summary {
  fragmentCount: number;
  wordCount: number;
  separator: string;
}

/** The arrays have an element for each word. */
interface SplitText {
  readonly text: string;
  readonly starts: number[];
  readonly ends: number[];
  /** The number of the first range that has the word, or −1. */
  readonly hits: number[];
}

/** Numbers of words; `end` is the first one after the span. */
interface WordSpan {
  readonly start: number;
  readonly end: number;
}

interface Fragment extends WordSpan {
  readonly differentCount: number;
  readonly hitCount: number;
}

const BEST_FIRST: RowOrder<Fragment> = {
  compare: (one, other) =>
    other.differentCount - one.differentCount ||
    other.hitCount - one.hitCount ||
    one.start - other.start,
  bytesOf: () => OBJECT_BYTES,
};

/** A span with the first or the last word also has the punctuation before or after it. */
function* textOf(
  { text, starts, ends, hits }: SplitText,
  { start, end }: WordSpan,
  style: TextStyle,
): Steps<string> {
  const [open, close] = style.tags ?? ["", ""];
  const between = (from: number, to: number | undefined) =>
    style.summary === undefined ? text.slice(from, to) : text.slice(from, to).replace(BLANKS, " ");
  let shown = "";
  let at = start === 0 ? 0 : starts[start]!;
  while (style.summary !== undefined && isBlank(text[at])) at++;
  for (let word = start; word < end; word++) {
    if (hits[word]! < 0) continue;
    style.memory.use(OBJECT_BYTES + open.length + close.length);
    shown += between(at, starts[word]) + open + text.slice(starts[word], ends[word]) + close;
    at = ends[word]!;
    yield;
  }
  return shown + between(at, end === ends.length ? undefined : ends[end - 1]);
}

interface TextStyle {
  readonly tags: Tags | undefined;
  readonly summary: Summary | undefined;
  readonly memory: QueryMemory;
}

/** Returns the best runs of hits, in the order of the text. */
function* fragmentsOf(
  { hits }: SplitText,
  { fragmentCount, wordCount }: Summary,
  memory: QueryMemory,
): Steps<Fragment[]> {
  const best = new BestRows(fragmentCount, BEST_FIRST, memory);
  for (let start = 0; start < hits.length; start++) {
    if (hits[start]! < 0) continue;
    const window = hits.slice(start, start + wordCount);
    const found = window.filter((hit) => hit >= 0);
    const end = start + window.findLastIndex((hit) => hit >= 0) + 1;
    best.add({ start, end, differentCount: new Set(found).size, hitCount: found.length });
    start = end - 1;
    yield;
  }
  return (yield* best.sorted()).sort((one, other) => one.start - other.start);
}

function* excerptOf(split: SplitText, style: TextStyle): Steps<string> {
  const { summary, memory } = style;
  const { length } = split.hits;
  if (summary === undefined) return yield* textOf(split, { start: 0, end: length }, style);
  const { fragmentCount, wordCount, separator } = summary;
  const fragments = yield* fragmentsOf(split, summary, memory);
  if (fragments.length === 0)
    return yield* textOf(
      split,
      { start: 0, end: Math.min(length, fragmentCount * wordCount) },
      style,
    );
  let shown = "";
  let end = 0;
  for (const [at, fragment] of fragments.entries()) {
    const context = Math.floor((wordCount - (fragment.end - fragment.start)) / 2);
    const start = Math.max(end, fragment.start - context);
    end = Math.min(fragments[at + 1]?.start ?? length, fragment.end + context);
    // Redis takes a word at the very end of the text for a cut one, and leaves it out of the context.
    const isCut = end > fragment.end && split.ends[end - 1] === split.text.length;
    if (isCut) end--;
    const gap = isCut && end === fragment.end ? split.text[split.ends[end - 1]!]! : "";
    memory.use(separator.length);
    shown += (yield* textOf(split, { start, end }, style)) + gap.replace(BLANKS, " ") + separator;
  }
  return shown;
}

export class Excerpts {
  readonly #definition: IndexDefinition;
  /** Both by the identifier of a field. */
  readonly #tags = new Map<string, Tags>();
  readonly #summaries = new Map<string, Summary>();

  constructor(definition: IndexDefinition) {
    this.#definition = definition;
  }

  takeHighlight(words: SearchArguments): void {
    const fields = this.#takeFields(words);
    const tags: Tags = words.take("TAGS") ? [words.text(), words.text()] : ["<b>", "</b>"];
    for (const identifier of fields) this.#tags.set(identifier, tags);
  }

  takeSummarize(words: SearchArguments): void {
    const summary: Summary = { fragmentCount: 3, wordCount: 20, separator: "... " };
    for (const identifier of this.#takeFields(words)) this.#summaries.set(identifier, summary);
    for (;;)
      if (words.take("FRAGS")) summary.fragmentCount = words.integer(1, FRAGMENT_WORDS_MAX);
      else if (words.take("LEN")) summary.wordCount = words.integer(1, FRAGMENT_WORDS_MAX);
      else if (words.take("SEPARATOR")) summary.separator = words.text();
      else return;
  }

  #takeFields(words: SearchArguments): string[] {
    const named = (words.take("FIELDS") ? words.list().rest : []).map((name) => {
      const field = findField(this.#definition, propertyOf(name));
      if (field === undefined) throw new CommandError(`Property \`${name}\` is not in schema`);
      return field;
    });
    const fields = named.length > 0 ? named : this.#definition.fields;
    return fields.filter(({ type }) => type === "TEXT").map(({ identifier }) => identifier);
  }

  /** Throws if the rows will have JSON in the place of texts. */
  check({ loadsAll, loadsArrays }: RowSelection): void {
    if (this.#definition.isJson && (loadsAll || loadsArrays)) throw NOT_TEXTS;
  }

  /** Replaces the texts of the rows. */
  *apply(rows: Iterable<ShownRow>, { query, loads }: RowSelection, memory: QueryMemory): Steps {
    const ranges = textRangesOf(query.condition);
    const identifiers = new Map(loads.map(({ name, identifier }) => [name, identifier]));
    for (const { values } of rows)
      for (const [name, text] of values ?? []) {
        const identifier = identifiers.get(name) ?? name;
        const [tags, summary] = [this.#tags.get(identifier), this.#summaries.get(identifier)];
        yield;
        if (typeof text !== "string" || (tags ?? summary) === undefined) continue;
        const split = yield* this.#split(text, ranges, memory);
        values!.set(name, yield* excerptOf(split, { tags, summary, memory }));
        memory.use(-split.hits.length * WORD_BYTES);
      }
  }

  *#split(text: string, ranges: readonly TermRange[], memory: QueryMemory): Steps<SplitText> {
    const split: SplitText = { text, starts: [], ends: [], hits: [] };
    const stopWords = stopWordsOf(this.#definition);
    const stepWords = Math.ceil(STEP_WORK / (1 + ranges.length));
    for (let start = 0, end = 0; start < text.length; start = end + 1) {
      end = wordEnd(text, start);
      if (end === start) continue;
      const word = folded(withoutEscapes(text.slice(start, end)));
      memory.use(WORD_BYTES);
      split.starts.push(start);
      split.ends.push(end);
      split.hits.push(
        stopWords.has(word) ? -1 : ranges.findIndex(isWordIn(word, this.#definition.language)),
      );
      if (split.hits.length % stepWords === 0) yield;
    }
    return split;
  }
}
