/**
 * The keys of the series that match a filter, for TS.QUERYINDEX. It opens no series (`bench labels`):
 *
 *     many documents   the postings decide the filter, and a cache has the keys of the series that are alive (known-series.ts)
 *     all others       the labels are tested in the bytes of each root. Roots are read by slots, so neighbours share a block
 *
 * The postings say nothing about a document that is unread, or changes during the query. Its root is tested.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { Store } from "../../store/store.ts";
import type { DocumentSet } from "../caches/document-set.ts";
import { indexesOf } from "../index/indexes.ts";
import type { LabelIndex } from "../index/label-index.ts";
import type { SearchIndex } from "../index/search-index.ts";
import { ChangedDocuments } from "../query/changed-documents.ts";
import { OBJECT_BYTES } from "../query/query-memory.ts";
import { KnownSeries } from "./known-series.ts";
import {
  type Candidate,
  type CandidateScope,
  candidatesAmong,
  type LabelFilter,
} from "./label-filter.ts";
import { sortedTexts } from "./sort-steps.ts";

const MANY_DOCUMENTS = 256;
const GROUP_SLOTS = 16;
const STEP_DOCUMENTS = 256;
const STEP_ROOTS = 32;

type ListingScope = CandidateScope & { readonly store: Store };

export class SeriesListing {
  readonly #scope: ListingScope;
  readonly #filter: LabelFilter;
  readonly #labels: LabelIndex;
  #keys: string[] = [];
  /** These three are from the start of the query. */
  #index: SearchIndex | undefined = undefined;
  #numberCount = 0;
  #changed = new ChangedDocuments(0);
  #known: KnownSeries | undefined = undefined;

  constructor(scope: ListingScope, filter: LabelFilter) {
    this.#scope = scope;
    this.#filter = filter;
    this.#labels = indexesOf(scope.store).labels;
  }

  /** Returns the keys in ascending order, some maybe twice. The steps select other spaces. */
  *keys(): Steps<string[]> {
    try {
      yield () => {
        this.#index = this.#labels.open();
        this.#numberCount = this.#index?.root.numbersGiven ?? 0;
        this.#changed = new ChangedDocuments(this.#numberCount);
        this.#index?.followers.add(this.#changed);
      };
      const candidates = yield* this.#candidates();
      const groups =
        candidates.length < MANY_DOCUMENTS ? [candidates] : yield* groupedBySlots(candidates);
      for (const group of groups) yield* this.#testRoots(group);
    } finally {
      this.#index?.followers.delete(this.#changed);
    }
    return yield* sortedTexts(this.#keys);
  }

  /** Takes the known matches, and returns the series that need a test. */
  *#candidates(): Steps<Candidate[]> {
    const labels = this.#labels;
    const scope = this.#scope;
    const { unread, leading, terms } = yield* this.#filter.documents(labels, scope);
    const matches =
      leading.length < MANY_DOCUMENTS
        ? undefined
        : yield* this.#filter.postedMatches(labels, scope, this.#numberCount, leading.length);
    if (matches === undefined)
      return yield* candidatesAmong(unread.concat(leading), terms, labels, scope);
    for (const [at, document] of unread.entries()) {
      this.#changed.add(document);
      if (at % STEP_DOCUMENTS === 0) yield;
    }
    return yield* candidatesAmong(
      unread.concat(yield* this.#takeKnown(leading, matches)),
      [],
      labels,
      scope,
    );
  }

  /** Returns the other documents that may match. */
  *#takeKnown(documents: readonly number[], matches: DocumentSet): Steps<number[]> {
    const { store, memory, isServed } = this.#scope;
    const others: number[] = [];
    // An array that grows would be copied many times (`bench labels`).
    const keys = new Array<string>(documents.length);
    let count = 0;
    let at = 0;
    const takeSome = (): void => {
      const index = this.#labels.open();
      const isFollowed = index !== undefined && index === this.#index;
      this.#known = isFollowed ? KnownSeries.of(this.#labels, index) : undefined;
      const { expiryMs } = store;
      let bytes = 0;
      for (const end = Math.min(documents.length, at + STEP_DOCUMENTS); at < end; at++) {
        const document = documents[at]!;
        const isPosted = isFollowed && this.#isPosted(document);
        if (isPosted && !matches.has(document)) continue;
        const key = isPosted ? this.#known?.keyOf(document, expiryMs, isServed) : undefined;
        if (key === undefined) others.push(document);
        else {
          bytes += OBJECT_BYTES + key.length;
          keys[count++] = key;
        }
      }
      memory.use(bytes);
    };
    while (at < documents.length) yield takeSome;
    keys.length = count;
    this.#keys = keys;
    return others;
  }

  /** Returns true if the postings have had the same labels for the document during the whole query. */
  #isPosted(document: number): boolean {
    return document < this.#numberCount && !this.#changed.has(document);
  }

  *#testRoots(candidates: readonly Candidate[]): Steps {
    let at = 0;
    const testSome = (): void => {
      for (const end = Math.min(candidates.length, at + STEP_ROOTS); at < end; at++)
        this.#testRoot(candidates[at]!);
    };
    while (at < candidates.length) yield testSome;
  }

  #testRoot(candidate: Candidate): void {
    const { key, slot, document } = candidate;
    const root = this.#labels.peekRoot(key, slot);
    if (root === undefined) this.#labels.noteStale(document);
    else if (this.#filter.acceptsRoot(root.bytes, root.valueStart)) {
      this.#keys.push(key);
      if (this.#isPosted(document)) this.#known?.put(candidate, root);
    }
  }
}

function* groupedBySlots(candidates: readonly Candidate[]): Steps<Candidate[][]> {
  const groups = Array.from({ length: SLOT_COUNT / GROUP_SLOTS }, (): Candidate[] => []);
  for (let at = 0; at < candidates.length; at++) {
    const candidate = candidates[at]!;
    groups[Math.floor((candidate.slot % SLOT_COUNT) / GROUP_SLOTS)]!.push(candidate);
    if (at % STEP_DOCUMENTS === 0) yield;
  }
  return groups;
}
