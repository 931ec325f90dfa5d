/** VSIM, and VLINKS: a set has no graph, so the links of an element are its nearest neighbours. */
import { DISTANCE_MAX, dequantize, project, quantize } from "../../base/vectors/quantization.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { AttributeFilter, FILTER_BYTES_MAX } from "../../search/vector-sets/attribute-filter.ts";
import { EXACT_COUNT_MAX, type SetIndex } from "../../search/vector-sets/set-index.ts";
import { type SetQuery, SetSearch } from "../../search/vector-sets/set-search.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import type { VectorSet } from "../../store/types/vector-sets/vector-set.ts";
import { selectCollection } from "../shared/collection-arguments.ts";
import { jobSteps, keyAt, LongReply } from "../shared/long-replies.ts";
import {
  bytesAt,
  EF_MAX,
  numberAt,
  openForRead,
  positiveAt,
  refuse,
  replyAttributes,
  replyNumber,
  vectorAt,
  wrongArity,
  wrongDimensions,
  wrongInput,
} from "./vector-arguments.ts";

const DEFAULT_COUNT = 10;
const DEFAULT_EF = 100;
/** A search of n elements sees this × √n codes. `bench vector-sets` shows the recall. */
const EFFORT = 120;
const CODES_PER_HIT = 16;
const FILTER_EF_PER_HIT = 100;
/** FILTER-EF counts nodes of Redis's graph, each with about so many neighbours to test. */
const REFUSALS_PER_EF = 32;
const HIT_BYTES = 64;
/** The work of a job is counted in elements. So many codes, bytes of a vector, or bytes of a FILTER count as one. */
const CODES_PER_ELEMENT = 64;
const ELEMENT_BYTES = 2048;
const FILTER_BYTES_PER_ELEMENT = 128;

interface Columns {
  hasScores: boolean;
  hasAttributes: boolean;
}

interface Options extends Columns {
  count: number;
  ef: number;
  isExact: boolean;
  filterEf?: number;
  radius?: number;
  filter?: AttributeFilter;
}

function filterAt(request: Request, index: number): AttributeFilter {
  const text = bytesAt(request, index);
  if (text.length > FILTER_BYTES_MAX)
    refuse(`ERR a FILTER has at most ${FILTER_BYTES_MAX} bytes: use a shorter one`);
  return new AttributeFilter(text.toString("latin1"));
}

/** Returns false if the word at `at` is no option with a value. */
function readValueOption(request: Request, at: number, options: Options): boolean {
  if (at + 1 === request.count) return false;
  if (isWord(request, at, "count")) options.count = positiveAt(request, at + 1, "COUNT");
  else if (isWord(request, at, "ef")) options.ef = positiveAt(request, at + 1, "EF", EF_MAX);
  else if (isWord(request, at, "filter-ef"))
    options.filterEf = positiveAt(request, at + 1, "FILTER-EF");
  else if (isWord(request, at, "filter")) options.filter = filterAt(request, at + 1);
  else if (isWord(request, at, "epsilon")) {
    const epsilon = numberAt(request, at + 1);
    options.radius =
      epsilon > 0 ? DISTANCE_MAX * Math.fround(epsilon) : refuse("ERR invalid EPSILON");
  } else return false;
  return true;
}

function optionsFrom(request: Request, first: number): Options {
  const options = {
    count: DEFAULT_COUNT,
    ef: DEFAULT_EF,
    isExact: false,
    hasScores: false,
    hasAttributes: false,
  };
  for (let at = first; at < request.count; at++) {
    if (isWord(request, at, "withscores")) options.hasScores = true;
    else if (isWord(request, at, "withattribs")) options.hasAttributes = true;
    else if (isWord(request, at, "truth")) options.isExact = true;
    else if (readValueOption(request, at, options)) at++;
    else if (!isWord(request, at, "nothread")) refuse("ERR syntax error in VSIM command");
  }
  return options;
}

function queryValues(request: Request, set: VectorSet): ReturnType<typeof vectorAt> {
  if (isWord(request, 2, "ele")) {
    const number = set.numberOf(bytesAt(request, 3)) ?? refuse("ERR element not found in set");
    return { values: dequantize(set.shape, set.vectorOf(number)), next: 4 };
  }
  const { dimensions, inputDimensions } = set.shape;
  const { values, next } = vectorAt(request, 2);
  if (values.length === dimensions) return { values, next };
  if (inputDimensions === 0) refuse(wrongDimensions(values.length, dimensions));
  if (values.length !== inputDimensions) refuse(wrongInput(values.length, inputDimensions));
  return { values: project(values, dimensions, set.readMatrix()), next };
}

function codeCountOf(set: VectorSet, hitCount: number, ef: number): number | undefined {
  if (set.count <= Math.max(EXACT_COUNT_MAX, 2 * hitCount)) return undefined;
  const breadth = (ef / DEFAULT_EF) * Math.max(1, Math.sqrt(hitCount / DEFAULT_COUNT));
  return EFFORT * Math.sqrt(breadth * set.count) + CODES_PER_HIT * hitCount;
}

function sizeOf({ count: all, root }: VectorSet, { count, codeCount, filter }: SetQuery): number {
  const readCount =
    codeCount === undefined || filter !== undefined ? all : count + codeCount / CODES_PER_ELEMENT;
  const filterSize = (filter?.byteLength ?? 0) / FILTER_BYTES_PER_ELEMENT;
  return Math.ceil(readCount * (1 + filterSize + root.elementBytes / all / ELEMENT_BYTES));
}

/** Returns the elements that the query finds, and their distances, from the farthest. */
function* findHits(job: Job, open: () => SetIndex, query: SetQuery) {
  let search: SetSearch | undefined;
  let hasEnded = false;
  let countedHits = 0;
  while (!hasEnded) {
    yield () => {
      const index = open();
      search ??= new SetSearch(index, query);
      hasEnded = search.step(index);
    };
    job.use(HIT_BYTES * (search!.best.size - countedHits));
    countedHits = search!.best.size;
  }
  const numbers: number[] = [];
  const distances: number[] = [];
  for (const { best } = search!; best.size > 0;) {
    distances.push(-best.topKey);
    if (numbers.push(best.pop()) % LONG_ELEMENTS === 0) yield;
  }
  return { numbers, distances };
}

function searchRows(context: CommandContext, query: SetQuery, columns: Columns): Steps<LongReply> {
  const { store } = context;
  const { protocol } = context.reply;
  const { hasScores, hasAttributes } = columns;
  const key = keyAt(context, 1);
  function* steps(job: Job): Steps<LongReply> {
    const open = (): SetIndex => {
      job.select(key);
      store.vectorSet.open();
      return indexesOf(store).vectorSets.ofOpenSet();
    };
    const { numbers, distances } = yield* findHits(job, open, query);
    const rows = new LongReply(job, protocol);
    const visit = ({ set }: SetIndex, row: number): void => {
      const { name, attributes } = set.element(numbers.at(-1 - row)!);
      rows.writer.bulkBytes(name);
      if (protocol === 3 && hasScores && hasAttributes) rows.writer.array(2);
      if (hasScores) replyNumber(rows.writer, 1 - distances.at(-1 - row)! / DISTANCE_MAX);
      if (hasAttributes) replyAttributes(rows.writer, attributes);
      rows.count++;
    };
    yield* job.each({ from: 0, to: numbers.length, open, visit }, rows);
    return rows;
  }
  return jobSteps(context, { sources: [key], size: sizeOf(store.vectorSet, query), steps });
}

function replyRows(
  { reply }: CommandContext,
  rows: LongReply,
  { hasScores, hasAttributes }: Columns,
): void {
  const width = 1 + Number(hasScores) + Number(hasAttributes);
  if (reply.protocol === 3 && width > 1) reply.map(rows.count);
  else reply.array(width * rows.count);
  rows.appendTo(reply);
}

export function* vsim(context: CommandContext): Steps {
  if (!selectCollection(context, 1)) return;
  const { request, reply } = context;
  const set = openForRead(context);
  if (!set.exists) return reply.array(0);
  const { values, next } = queryValues(request, set);
  const options = optionsFrom(request, next);
  const {
    count,
    radius,
    filter,
    filterEf = FILTER_EF_PER_HIT * Math.max(count, DEFAULT_COUNT),
  } = options;
  const query = {
    vector: quantize(set.shape, values),
    count,
    codeCount: options.isExact ? undefined : codeCountOf(set, count, options.ef),
    radius,
    filter,
    refusalsMax: REFUSALS_PER_EF * filterEf,
  };
  replyRows(context, yield* searchRows(context, query, options), options);
}

export function* vlinks(context: CommandContext): Steps {
  if (!selectCollection(context, 1)) return;
  const { request, reply } = context;
  const columns = { hasScores: request.count > 3, hasAttributes: false };
  if (request.count > 4 || (columns.hasScores && !isWord(request, 3, "withscores")))
    refuse(wrongArity("VLINKS"));
  const set = openForRead(context);
  const number = set.numberOf(bytesAt(request, 2));
  if (number === undefined) return reply.nullBulk();
  const count = set.shape.links;
  const query = {
    vector: set.vectorOf(number),
    count,
    codeCount: codeCountOf(set, count, DEFAULT_EF),
    isAllowed: (other: number) => other !== number,
  };
  const rows = yield* searchRows(context, query, columns);
  reply.array(1);
  replyRows(context, rows, columns);
}
