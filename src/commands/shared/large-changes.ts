/**
 * Commands that make a collection from ranges of another one, or of itself. A removal of very many elements would change more
 * pages than one unit can, so it builds the collection anew from the elements that remain.
 */

import type { CommandContext } from "../../execution/handler.ts";
import { type BuiltCollection, ListBuilder, NamedBuilder } from "../../store/jobs/builders.ts";
import { ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import { JobElement, Relay } from "../../store/jobs/element.ts";
import { atOnce, BothOutlets, type Job, type Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { reselect } from "./collection-arguments.ts";
import {
  type IndexRange,
  type JobSource,
  openSource,
  readSource,
  type SourceElements,
  showElement,
  sourceAt,
} from "./job-sources.ts";
import { jobSteps, keyAt, LongReply } from "./long-replies.ts";
import { replyScore } from "./scores.ts";

const CONTENTS = [PageContent.SET, PageContent.SORTED_SET, PageContent.LIST];
/** Elements that one unit removes where they lie, at once and in steps. Other clients' commands on data wait meanwhile. */
const REMOVED_MAX = 65_536;
const REMOVED_IN_STEPS_MAX = 262_144;
/** Each may need a block from the disk. */
const STEP_MEMBERS = 64;
/** The removal of a member writes about this much besides a few members: a hashed page's record and its share of a leaf. */
const REMOVAL_BYTES = 512;
/** Records with a copy of the key for a member that goes in steps: its page, and the two of a join. */
const REMOVAL_RECORDS = 3;
/** Share of a unit's limit that the estimate of a removal may take. */
const REMOVAL_SHARE = 0.75;

const lengthOf = (ranges: readonly IndexRange[]): number =>
  ranges.reduce((sum, { from, to }) => sum + to - from, 0);

const sizeOf = ({ size, count }: JobSource, length: number): number =>
  Math.ceil((length * size) / Math.max(1, count));

const removalBytesOf = (set: JobSource, removed: number): number =>
  Math.min(set.size, 2 * sizeOf(set, removed)) * ELEMENT_BYTES + removed * REMOVAL_BYTES;

/** Builds the job's target from ranges of a list or sorted set. */
function* ofRanges(job: Job, source: JobSource, ranges: readonly IndexRange[]) {
  const isList = source.content === PageContent.LIST;
  if (!isList) yield* job.reserve(sizeOf(source, lengthOf(ranges)) * ELEMENT_BYTES);
  const builder = isList ? new ListBuilder(job) : new NamedBuilder(job, PageContent.SORTED_SET);
  for (const range of ranges) yield* readSource(job, source, builder, range);
  return yield* builder.finish();
}

/** Does that for the key at argument 1. */
function* saveRanges(
  context: CommandContext,
  source: JobSource,
  ranges: readonly IndexRange[],
  { expiry = 0, partsBefore = 0 } = {},
): Steps {
  const size = sizeOf(source, lengthOf(ranges));
  const steps = (job: Job) => ofRanges(job, source, ranges);
  const plan = { sources: [source.key], target: keyAt(context, 1), partsBefore, size, steps };
  (yield* jobSteps(context, plan)).save(expiry);
}

/** Replaces the key at argument 1 by a range of the sorted set at argument 2. */
export function storeRange(context: CommandContext, range: IndexRange): Steps {
  return saveRanges(context, sourceAt(context, 2, CONTENTS), [range]);
}

/** Returns the collection at argument `index` if it is to be built anew without `removed` of its elements. */
function rebuiltSource(
  context: CommandContext,
  index: number,
  removed: number,
  removedMax = REMOVED_MAX,
): JobSource | undefined {
  if (removed < LONG_ELEMENTS) return undefined;
  const { jobs, unitBytesMax } = context.store;
  const source = sourceAt(context, index, CONTENTS);
  const isList = source.content === PageContent.LIST;
  if (source.count - removed <= (isList ? LONG_ELEMENTS : removed)) return source;
  const writtenBytes = isList ? 0 : removalBytesOf(source, removed);
  const isTooMuch = removed > removedMax || writtenBytes > unitBytesMax * REMOVAL_SHARE;
  return isTooMuch && jobs.takesTurns(true) ? source : undefined;
}

/**
 * Reduces the list or sorted set at argument 1, which has `count` elements, to the ranges `kept`. Returns undefined
 * if the caller should remove the others where they lie.
 */
export function keepOnly(
  context: CommandContext,
  count: number,
  kept: readonly IndexRange[],
  removedMax?: number,
): Steps | undefined {
  const source = rebuiltSource(context, 1, count - lengthOf(kept), removedMax);
  if (source === undefined) return undefined;
  return saveRanges(context, source, kept, { expiry: source.expiry, partsBefore: Infinity });
}

/** Runs a job that writes some elements of the source to the reply, and builds the source anew from the others. */
function divide(
  context: CommandContext,
  source: JobSource,
  build: (job: Job, long: LongReply) => Steps<BuiltCollection>,
): void {
  const { protocol } = context.reply;
  function* steps(job: Job) {
    yield* job.reserve(source.size * ELEMENT_BYTES);
    const long = new LongReply(job, protocol);
    return { long, rest: yield* build(job, long) };
  }
  const { key, size } = source;
  const plan = { sources: [key], target: key, partsBefore: Infinity, size, steps };
  const { long, rest } = atOnce(jobSteps(context, plan));
  rest.save(source.expiry);
  long.appendTo(context.reply);
}

/**
 * Pops `count` elements from an end of the list or sorted set at argument `index`, and replies them without a header. `isPaired`:
 * each member is an array with its score. Returns false if the caller should remove them in place.
 */
export function popVeryMany(
  context: CommandContext,
  index: number,
  count: number,
  isFromEnd: boolean,
  isPaired = false,
): boolean {
  const source = rebuiltSource(context, index, count);
  if (source === undefined) return false;
  const element = new JobElement();
  divide(context, source, function* (job, long) {
    const visit = (elements: SourceElements, at: number): void => {
      showElement(elements, isFromEnd ? source.count - 1 - at : at, element);
      if (isPaired) long.writer.array(2);
      long.writer.bulk(element.bytes, element.from, element.to);
      if (source.content === PageContent.SORTED_SET)
        replyScore(context, element.score, long.writer);
    };
    yield* job.each({ from: 0, to: count, open: () => openSource(job, source), visit }, long);
    const from = isFromEnd ? 0 : count;
    return yield* ofRanges(job, source, [{ from, to: from + source.count - count }]);
  });
  return true;
}

/** The same for random members of the set at argument 1. */
export function popVeryManyAtRandom(context: CommandContext, count: number, random: () => number) {
  const source = rebuiltSource(context, 1, count);
  if (source === undefined) return false;
  divide(context, source, function* (job, long) {
    const builder = new NamedBuilder(job, PageContent.SET);
    let unseen = source.count;
    // Each member is taken with the share of the unseen ones that is still wanted: all subsets are equally likely.
    const add = (member: JobElement): void => {
      if (random() * unseen-- >= count - long.count) {
        builder.add(member);
        return;
      }
      long.writer.bulk(member.bytes, member.from, member.to);
      long.count++;
    };
    yield* readSource(job, source, new Relay(new BothOutlets(builder, long), add));
    return yield* builder.finish();
  });
  return true;
}

/** Steps write more than a removal at once: they save pages that later steps shorten, join or free. */
function hasRoomForSteps(context: CommandContext, removed: number): boolean {
  const set = sourceAt(context, 1, CONTENTS);
  const bytes = removalBytesOf(set, removed) + removed * REMOVAL_RECORDS * set.key.length;
  return bytes <= context.store.measureUnitRoom() * REMOVAL_SHARE;
}

/** Removes ranks of the sorted set at argument 1, which has `count` members, and replies their number. */
export function* removeMany(
  context: CommandContext,
  count: number,
  { from, to }: IndexRange,
): Steps {
  const { collections } = context.store;
  const kept = [
    { from: 0, to: from },
    { from: to, to: count },
  ];
  const isInSteps = hasRoomForSteps(context, to - from);
  const stepMembers = isInSteps ? STEP_MEMBERS : to - from;
  const rebuilding = keepOnly(context, count, kept, isInSteps ? REMOVED_IN_STEPS_MAX : REMOVED_MAX);
  if (rebuilding !== undefined) yield* rebuilding;
  for (let left = rebuilding === undefined ? to - from : 0; left > 0; left -= stepMembers) {
    collections.release();
    reselect(context, 1);
    const set = collections.sortedSet();
    set.remove(from, Math.min(left, stepMembers));
    set.save();
    if (left > stepMembers) yield;
  }
  context.reply.integer(to - from);
}
