/**
 * Builds the collection that replaces a job's target. Few elements are kept, and the command's unit writes them. Many
 * become staged pages, and the command's unit writes only the root.
 *
 *     list                     elements ─────────────────────────────────────────────► ordered pages
 *     set, hash, sorted set    elements ─► distinct, by hash ─► hashed pages ─► by score ─► ordered pages
 *
 * The score of a hash's field is its expiry, or 0. Only fields that expire go on to the ordered pages (collections/field-expiries.ts).
 */

import { orderHash } from "../../base/record/order-hash.ts";
import { integerAt } from "../../base/text/integer.ts";
import { LONG_PACKED_BYTES_MAX, PACKED_BYTES_MAX } from "../types/collections/collection.ts";
import type { Collections } from "../types/collections/collections.ts";
import { EncodingFlag, HEADER_BYTES, PageContent } from "../types/collections/page.ts";
import { encodeRoot, newRoot, type Root } from "../types/collections/root.ts";
import { WHOLE_BYTES_MAX } from "../types/collections/sorted-set.ts";
import { DistinctNames, type ScoreMerge } from "./distinct-names.ts";
import { type ElementSink, type JobElement, Relay } from "./element.ts";
import { ElementQueue } from "./element-queue.ts";
import { ElementSorter } from "./element-sorter.ts";
import { ElementTable } from "./element-table.ts";
import { BothOutlets, type Job, type Steps } from "./job.ts";
import { packedBodyBytes, writePacked } from "./packed-writer.ts";
import { COLUMN_BYTES, HashedWriter, hashedBodyBytes, OrderedWriter } from "./page-writers.ts";
import { StagedParts } from "./staged-parts.ts";

export interface BuiltCollection {
  readonly count: number;
  /** Replaces the target within the command's unit; deletes it if there are no elements. `expiry`: as in Strings.put(). */
  save(expiry: number): void;
}

export interface CollectionBuilder extends ElementSink {
  finish(): Steps<BuiltCollection>;
}

/** Replaces the selected key by a collection of few elements, within the open unit. Returns the number of distinct ones. */
export function saveFew(
  collections: Collections,
  content: PageContent,
  elements: Pick<ElementTable, "visit">,
  expiry: number,
): number {
  if (content === PageContent.LIST) {
    const list = collections.newList(expiry);
    elements.visit(({ bytes, from, to }) => list.add(list.count, bytes, from, to));
    return saved(list);
  }
  if (content === PageContent.SET) {
    const set = collections.newSet(expiry);
    elements.visit(({ bytes, from, to }) => set.add(bytes, from, to));
    return saved(set);
  }
  if (content === PageContent.HASH) {
    const hash = collections.newHash(expiry);
    elements.visit(({ bytes, from, to, valueBytes, valueFrom, valueTo, score }) => {
      hash.select(bytes, from, to);
      hash.put(valueBytes, valueFrom, valueTo, score);
    });
    return saved(hash);
  }
  const set = collections.newSortedSet(expiry);
  elements.visit(({ bytes, from, to, score }) => {
    set.select(bytes, from, to);
    set.put(score);
  });
  return saved(set);
}

function saved(collection: { readonly count: number; save(): void }): number {
  const { count } = collection;
  collection.save();
  return count;
}

const builtOfFew = (
  job: Job,
  elements: ElementTable,
  save: (expiry: number) => void,
): BuiltCollection => ({
  count: elements.count,
  save: (expiry) => {
    job.selectTarget();
    save(expiry);
    // The result of a job in turns is used again if the unit is interrupted.
    if (!job.isInTurns) elements.discard();
  },
});

function* builtOfPages(parts: StagedParts, root: Root): Steps<BuiltCollection> {
  yield* parts.flush();
  return { count: root.count, save: (expiry) => parts.publish(encodeRoot(root), expiry) };
}

export class ListBuilder implements CollectionBuilder {
  readonly #job: Job;
  readonly #few: ElementTable;
  readonly #parts: StagedParts;
  readonly #root = newRoot(PageContent.LIST, 0, 0);
  /** Undefined while there are few elements. */
  #writer: OrderedWriter | undefined = undefined;

  constructor(job: Job) {
    this.#job = job;
    this.#few = new ElementTable(job);
    this.#parts = new StagedParts(job);
  }

  get isFull(): boolean {
    return this.#parts.isFull;
  }

  add(element: JobElement): void {
    if (this.#writer !== undefined) {
      this.#writer.addToList(element);
      this.#root.count++;
      return;
    }
    this.#few.add(element);
    if (this.#few.byteLength + COLUMN_BYTES * this.#few.count <= PACKED_BYTES_MAX) return;
    this.#writer = new OrderedWriter(this.#parts, this.#root);
    this.#few.visit((each) => this.add(each));
    this.#few.discard();
  }

  flush(): Steps {
    return this.#parts.flush();
  }

  *finish(): Steps<BuiltCollection> {
    if (this.#writer === undefined)
      return builtOfFew(this.#job, this.#few, (expiry) =>
        saveFew(this.#job.parts.collections, PageContent.LIST, this.#few, expiry),
      );
    this.#writer.finish();
    return yield* builtOfPages(this.#parts, this.#root);
  }
}

function newNamed(collections: Collections, content: PageContent, expiry: number) {
  if (content === PageContent.HASH) return collections.newHash(expiry);
  return content === PageContent.SET
    ? collections.newSet(expiry)
    : collections.newSortedSet(expiry);
}

const START_BYTES = WHOLE_BYTES_MAX + 1;

/** Counts long members by their score and start. If no other has the same, these decide its rank, and the sorter needs no more of it. */
class LongStarts {
  /** By hash, up to 2. Members that share a place by chance are sorted whole. */
  readonly #counts = new Uint8Array(1 << 16);

  #placeOf({ bytes, from, score }: JobElement): number {
    return orderHash(bytes, from, from + START_BYTES, score | 0, 0) % this.#counts.length;
  }

  count(element: JobElement): void {
    const place = this.#placeOf(element);
    if (this.#counts[place]! < 2) this.#counts[place]!++;
  }

  /** REQUIRES: all long members are counted. */
  shorten(element: JobElement): void {
    const end = element.from + START_BYTES;
    if (element.to > end && this.#counts[this.#placeOf(element)] === 1) element.to = end;
  }
}

/** Builds a set, a hash or a sorted set. */
export class NamedBuilder extends DistinctNames implements CollectionBuilder {
  readonly #job: Job;
  readonly #content: PageContent;
  #count = 0;
  /** Bytes of the bodies in hashed pages, and of a single page. */
  #bodyBytes = 0;
  #packedBytes = HEADER_BYTES;
  #longestBytes = 0;
  /** The members of a set before its first that is no integer. */
  #integerCount = 0;
  #lastInteger = -Infinity;
  #areAscending = true;
  #earliestExpiry = Infinity;
  #longStarts: LongStarts | undefined = undefined;

  constructor(job: Job, content: PageContent, merge?: ScoreMerge) {
    super(job, merge);
    this.#job = job;
    this.#content = content;
  }

  *finish(): Steps<BuiltCollection> {
    // The number of pages follows from all elements, and decides where the first one goes.
    const { pending, hasRuns } = this.sorter;
    if (!hasRuns) pending.visit((element) => this.#measure(element));
    const byHash = hasRuns ? yield* this.#measureRuns() : this.sorter;
    const encoding = this.#encodingOf(this.#count);
    const hasExpiries = this.#earliestExpiry < Infinity;
    const isListpack = this.#content === PageContent.HASH && encoding === 0 && !hasExpiries;
    if (!hasRuns && !hasExpiries && this.#packedBytes <= LONG_PACKED_BYTES_MAX)
      return builtOfFew(this.#job, pending, (expiry) => this.#savePacked(encoding, expiry));
    this.hashPending();
    const root = newRoot(this.#content, isListpack ? EncodingFlag.LARGE : encoding, this.seed);
    root.count = this.#count;
    const parts = new StagedParts(this.#job);
    const hashed = new HashedWriter(parts, root, this.#bodyBytes);
    if (this.#content === PageContent.SORTED_SET) {
      const ordered = new OrderedWriter(parts, root);
      const byScore = new ElementSorter(this.#job);
      const add = (element: JobElement): void => {
        // −0 becomes 0.
        element.score += 0;
        const reference = hashed.add(element);
        element.setValue(reference, 0, reference.length);
        this.#longStarts?.shorten(element);
        byScore.add(orderByScore(element));
      };
      yield* byHash.drain(new Relay(new BothOutlets(parts, byScore), add));
      yield* byScore.drain(new Relay(parts, (element) => ordered.addToSortedSet(element)));
      ordered.finish();
    } else if (hasExpiries) {
      root.earliestExpiry = this.#earliestExpiry;
      const byExpiry = yield* this.#writeExpiring(byHash, hashed, parts);
      const ordered = new OrderedWriter(parts, root);
      yield* byExpiry.drain(new Relay(parts, (element) => ordered.addToExpiries(element)));
      ordered.finish();
    } else yield* byHash.drain(new Relay(parts, (element) => hashed.add(element)));
    hashed.finish();
    return yield* builtOfPages(parts, root);
  }

  #savePacked(encoding: number, expiry: number): void {
    const collection = newNamed(this.#job.parts.collections, this.#content, expiry);
    writePacked(
      collection.beginPage(encoding),
      this.sorter.pending,
      this.#areAscending ? 0 : this.#integerCount,
    );
    collection.save();
  }

  /** Returns the distinct elements, by hash. */
  *#measureRuns(): Steps<ElementQueue> {
    const distinct = new ElementQueue(this.#job);
    const measure = (element: JobElement): void => {
      this.#measure(element);
      distinct.add(element);
    };
    yield* this.drain(new Relay(distinct, measure));
    return distinct;
  }

  /** Writes the fields of a hash. Returns those that expire, by their expiry, with their names as the pages hold them. */
  *#writeExpiring(
    fields: ElementQueue | ElementSorter,
    hashed: HashedWriter,
    parts: StagedParts,
  ): Steps<ElementSorter> {
    const byExpiry = new ElementSorter(this.#job);
    const add = (element: JobElement): void => {
      hashed.add(element);
      if (element.score !== 0) byExpiry.add(orderByScore(hashed.showStoredName(element)));
    };
    yield* fields.drain(new Relay(new BothOutlets(parts, byExpiry), add));
    return byExpiry;
  }

  #measure(element: JobElement): void {
    const { bytes, from, to, valueFrom, valueTo, score } = element;
    if (score !== 0 && this.#content === PageContent.HASH)
      this.#earliestExpiry = Math.min(this.#earliestExpiry, score);
    const isLongMember = to - from > WHOLE_BYTES_MAX && this.#content === PageContent.SORTED_SET;
    if (isLongMember) this.#longStarts ??= new LongStarts();
    if (isLongMember) this.#longStarts!.count(element);
    this.#packedBytes += packedBodyBytes(this.#content, element) + COLUMN_BYTES;
    this.#bodyBytes += hashedBodyBytes(this.#content, element);
    this.#longestBytes = Math.max(this.#longestBytes, to - from, valueTo - valueFrom);
    if (this.#content === PageContent.SET && this.#integerCount === this.#count)
      this.#noteInteger(integerAt(bytes, from, to));
    this.#count++;
  }

  #noteInteger(value: number): void {
    if (Number.isNaN(value)) return;
    this.#integerCount++;
    this.#areAscending &&= value > this.#lastInteger;
    this.#lastInteger = value;
  }

  #encodingOf(count: number): number {
    const { limits } = this.#job.parts.collections;
    if (this.#content === PageContent.SET) {
      const kind = this.#integerCount === count ? 0 : EncodingFlag.NOT_INTEGERS;
      return kind | (count > limits.setIntegers ? EncodingFlag.LARGE : 0);
    }
    const isHash = this.#content === PageContent.HASH;
    const entries = isHash ? limits.hashEntries : limits.sortedSetEntries;
    const valueBytes = isHash ? limits.hashBytes : limits.sortedSetBytes;
    return count > entries || this.#longestBytes > valueBytes ? EncodingFlag.LARGE : 0;
  }
}

/** Moves the element's score into its order. The sorter takes −0 and 0 as equal. */
export function orderByScore(element: JobElement): JobElement {
  element.order = element.score;
  element.score = 0;
  return element;
}
