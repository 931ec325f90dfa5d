/**
 * Commands that make a collection from ranges of another one, or of itself. A removal of very many elements would change more
 * pages than one unit can, so it builds the collection anew from the elements that remain.
 */
import { RecordType } from "../../base/record.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { PageContent } from "../../store/collections/page.ts";
import { ListBuilder, NamedBuilder } from "../../store/large/builders.ts";
import { copyPlan, ELEMENT_BYTES } from "../../store/large/copy.ts";
import type { Job } from "../../store/large/job.ts";
import { LONG_ELEMENTS } from "../../store/large/jobs.ts";
import { type IndexRange, type JobSource, readSource, sourceAt } from "./job-sources.ts";
import { keyAt, runJob } from "./long-replies.ts";

const ORDERED = [PageContent.SORTED_SET, PageContent.LIST];
/** Elements that one unit removes where they lie. A member of a sorted set costs a hashed page of its own. */
const REMOVED_MEMBERS_MAX = 8192;
const REMOVED_ITEMS_MAX = 65_536;
const MEMBER_LOG_BYTES = 512;

const lengthOf = (ranges: readonly IndexRange[]): number =>
  ranges.reduce((sum, { from, to }) => sum + to - from, 0);

/** Builds the collection for the key at argument 1 from ranges of a list or sorted set. */
function buildOfRanges(context: CommandContext, source: JobSource, ranges: readonly IndexRange[]) {
  const size = Math.ceil((lengthOf(ranges) * source.size) / Math.max(1, source.count));
  const isList = source.content === PageContent.LIST;
  function* steps(job: Job) {
    if (!isList) yield* job.reserve(size * ELEMENT_BYTES);
    const builder = isList ? new ListBuilder(job) : new NamedBuilder(job, PageContent.SORTED_SET);
    for (const range of ranges) yield* readSource(job, source, builder, range);
    return yield* builder.finish();
  }
  return runJob(context, { sources: [source.key], target: keyAt(context, 1), size, steps });
}

/** Replaces the key at argument 1 by a range of the sorted set at argument 2. */
export function storeRange(context: CommandContext, range: IndexRange): void {
  buildOfRanges(context, sourceAt(context, 2, ORDERED), [range]).save(0);
}

/**
 * Reduces the list or sorted set at argument 1, which has `count` elements, to the ranges `kept`. Returns false, and does nothing,
 * if the caller should remove the others where they lie.
 */
export function keepOnly(context: CommandContext, count: number, kept: readonly IndexRange[]) {
  const remaining = lengthOf(kept);
  const removed = count - remaining;
  if (removed < LONG_ELEMENTS) return false;
  const { jobs, log } = context.store;
  const source = sourceAt(context, 1, ORDERED);
  const membersMax = Math.min(REMOVED_MEMBERS_MAX, log.unitBytesMax / MEMBER_LOG_BYTES);
  const removedMax = source.content === PageContent.LIST ? REMOVED_ITEMS_MAX : membersMax;
  const isCheaper = remaining <= (source.content === PageContent.LIST ? LONG_ELEMENTS : removed);
  if (!isCheaper && (removed <= removedMax || !jobs.canTakeTurns)) return false;
  buildOfRanges(context, source, kept).save(source.expiry);
  return true;
}

/** As keepOnly(), for all elements but those of [from, to). */
export function removeMany(context: CommandContext, count: number, from: number, to: number) {
  if (to - from < LONG_ELEMENTS) return false;
  return keepOnly(context, count, [
    { from: 0, to: from },
    { from: to, to: count },
  ]);
}

/** Copies the found collection, the key at argument 1, with its expiry to the key at argument `index` in a key space. */
export function copyCollection(context: CommandContext, index: number, targetSpace: number): void {
  const { store } = context;
  const { type, expiry } = store.found;
  const target = keyAt(context, index);
  if (type !== RecordType.PAGED) {
    store.copyPacked(target, targetSpace);
    return;
  }
  runJob(context, { ...copyPlan(store.found, keyAt(context, 1), target), targetSpace }).save(
    expiry,
  );
}
