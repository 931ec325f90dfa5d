/** Finds and removes the elements of a list that equal an argument: LPOS, LINSERT and LREM. A long search is a job. */
import { equalBytes } from "../../base/bytes/bytes.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { ListBuilder } from "../../store/jobs/builders.ts";
import { type JobElement, Relay } from "../../store/jobs/element.ts";
import { type Job, NO_OUTLET, type Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import type { List } from "../../store/types/collections/list.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import {
  type JobSource,
  openSource,
  readSource,
  type SourceElements,
  sourceAt,
} from "../shared/job-sources.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";

/** A search looks at so many bytes before it becomes a job. An element counts as ELEMENT_BYTES more than it has. */
const AT_ONCE_BYTES = 4 << 20;
const ELEMENT_BYTES = 128;
const POSITION_BYTES = 16;

export interface ListQuery {
  /** Index of the argument to look for. */
  readonly argument: number;
  /** The match to begin with: 1 is the first, −1 the last. The sign is the direction. */
  readonly rank: number;
  readonly countMax: number;
  /** Elements to look at. */
  readonly length: number;
}

class Search {
  readonly positions: number[] = [];
  readonly #wanted: Uint8Array;
  readonly #query: ListQuery;
  #matches = 0;
  /** The steps to take; 0 once enough is found. */
  to: number;

  constructor(wanted: Uint8Array, query: ListQuery) {
    this.#wanted = wanted;
    this.#query = query;
    this.to = query.length;
  }

  /** Returns whether the step has added a position. */
  look(list: SourceElements, step: number): boolean {
    const { rank, countMax } = this.#query;
    const { length } = this.#wanted;
    const position = rank > 0 ? step : list.count - 1 - step;
    list.show(position);
    const isEqual =
      list.to - list.from === length &&
      // Names and IDs mostly differ at their end.
      (length === 0 || list.bytes[list.to - 1] === this.#wanted[length - 1]) &&
      equalBytes(list.bytes, list.from, this.#wanted, 0, length);
    list.dropShown();
    if (!isEqual || ++this.#matches < Math.abs(rank)) return false;
    if (this.positions.push(position) === countMax) this.to = 0;
    return true;
  }

  *inSteps(job: Job, source: JobSource): Steps<number[]> {
    const loop = {
      from: 0,
      to: this.to,
      open: () => openSource(job, source),
      visit: (list: SourceElements, step: number) => {
        if (this.look(list, step)) job.use(POSITION_BYTES);
        loop.to = this.to;
      },
    };
    yield* job.each(loop, NO_OUTLET);
    return this.positions;
  }
}

/** Returns undefined if the search takes too long. */
function findAtOnce(
  { request }: CommandContext,
  list: List,
  query: ListQuery,
): number[] | undefined {
  const { bytes, starts, ends } = request;
  const search = new Search(bytes.subarray(starts[query.argument], ends[query.argument]), query);
  for (let step = 0, seenBytes = 0; step < search.to; step++) {
    if (seenBytes > AT_ONCE_BYTES) return undefined;
    search.look(list, step);
    seenBytes += list.to - list.from + ELEMENT_BYTES;
  }
  return search.positions;
}

/** Makes `list` show the source again after a job. */
function reopen({ store }: CommandContext, list: List, { key }: JobSource): void {
  store.select(key, 0, key.length);
  list.open();
}

/** Returns the positions of the matches in `list`, the key at argument 1, in the order of the search. */
export function* findInList(
  context: CommandContext,
  list: List,
  query: ListQuery,
): Steps<number[]> {
  const found = findAtOnce(context, list, query);
  if (found !== undefined) return found;
  const source = sourceAt(context, 1, [PageContent.LIST]);
  const wanted = keyAt(context, query.argument);
  const steps = (job: Job) => new Search(wanted, query).inSteps(job, source);
  const positions = yield* jobSteps(context, { sources: [source.key], size: source.size, steps });
  reopen(context, list, source);
  return positions;
}

function removeAt(list: List, positions: readonly number[], { rank }: ListQuery): number {
  for (const [removed, position] of positions.entries())
    list.remove(rank > 0 ? position - removed : position, 1);
  if (positions.length > 0) list.save();
  return positions.length;
}

/** Removes the matches from `list`, the key at argument 1. Returns their number. */
export function* removeFromList(
  context: CommandContext,
  list: List,
  query: ListQuery,
): Steps<number> {
  const found = findAtOnce(context, list, query);
  if (found !== undefined && found.length < LONG_ELEMENTS) return removeAt(list, found, query);
  const source = sourceAt(context, 1, [PageContent.LIST]);
  const wanted = keyAt(context, query.argument);
  function* steps(job: Job) {
    const positions = yield* new Search(wanted, query).inSteps(job, source);
    if (positions.length < LONG_ELEMENTS || !job.isInTurns) return { positions, rest: undefined };
    if (query.rank < 0) positions.reverse();
    const builder = new ListBuilder(job);
    let position = 0;
    let removed = 0;
    const add = (element: JobElement): void => {
      if (position++ === positions[removed]) removed++;
      else builder.add(element);
    };
    yield* readSource(job, source, new Relay(builder, add));
    return { positions, rest: yield* builder.finish() };
  }
  const { positions, rest } = yield* jobSteps(context, {
    sources: [source.key],
    target: source.key,
    partsBefore: Infinity,
    size: source.size,
    steps,
  });
  if (rest === undefined) {
    reopen(context, list, source);
    return removeAt(list, positions, query);
  }
  rest.save(source.expiry);
  return positions.length;
}
