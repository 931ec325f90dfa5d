/** The commands of count-min sketches. */
import { COUNT_MIN, COUNTER_MAX, halvesOf, totalOf } from "../../base/record/sketch-shape.ts";
import { bigintArgument, isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import type { Steps } from "../../store/jobs/job.ts";
import {
  increase,
  mergeCounters,
  type WeightedSketch,
} from "../../store/types/sketches/count-min.ts";
import { collectionKeysFit, reselect } from "../shared/collection-arguments.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";
import {
  bytesAt,
  doubleOf,
  integerOf,
  positiveOf,
  refuse,
  refuseArity,
} from "../shared/module-arguments.ts";
import {
  createEmpty,
  mapItems,
  openForRead,
  refuseExisting,
  replyFigures,
  replyIntegers,
  withSelectedKey,
} from "./sketch-keys.ts";

const MISSING = "CMS: key does not exist";
const EXISTS = "CMS: key already exists";
const MERGE_OVERFLOW = "CMS: MERGE overflow";

const open = ({ store }: CommandContext) => store.sketches.open(COUNT_MIN) ?? refuse(MISSING);

function initByDimensions(context: CommandContext): void {
  refuseExisting(context, EXISTS);
  const width = positiveOf(context.request, 2, "CMS: invalid width");
  const depth = positiveOf(context.request, 3, "CMS: invalid depth");
  createEmpty(context, COUNT_MIN, { width, depth, ...halvesOf(0n) });
}

function shareOf(request: Request, index: number, error: string): number {
  const share = doubleOf(request, index, error);
  return share > 0 && share < 1 ? share : refuse(error);
}

function initByProbability(context: CommandContext): void {
  refuseExisting(context, EXISTS);
  const width = Math.ceil(2 / shareOf(context.request, 2, "CMS: invalid overestimation value"));
  const depth = Math.ceil(-Math.log2(shareOf(context.request, 3, "CMS: invalid prob value")));
  createEmpty(context, COUNT_MIN, { width, depth, ...halvesOf(0n) });
}

function* increaseItems(context: CommandContext): Steps {
  const { request, reply } = context;
  if (request.count % 2 === 1) refuseArity("cms.incrby");
  const sketch = open(context);
  for (let at = 3; at < request.count; at += 2)
    if (integerOf(request, at, "CMS: Cannot parse number") < 0)
      refuse("CMS: Number cannot be negative");
  const counts: number[] = [];
  for (let at = 2; at < request.count; at += 2)
    counts.push(yield* increase(sketch, bytesAt(request, at), bigintArgument(request, at + 1)!));
  sketch.save();
  reply.array(counts.length);
  for (const count of counts) {
    if (count === COUNTER_MAX) reply.error("CMS: INCRBY overflow");
    else reply.integer(count);
  }
}

function* query(context: CommandContext): Steps {
  const sketch = openForRead(context, COUNT_MIN, MISSING);
  replyIntegers(context, yield* mapItems(context, (item) => increase(sketch, item, 0n)));
}

function info(context: CommandContext): void {
  const { shape } = openForRead(context, COUNT_MIN, MISSING);
  replyFigures(context, {
    width: shape.width,
    depth: shape.depth,
    count: BigInt.asIntN(64, totalOf(shape)),
  });
}

/** CMS.MERGE destination count source … [WEIGHTS weight …] */
function* merge(context: CommandContext): Steps {
  const { request, store, reply } = context;
  const {
    shape: { width, depth },
    bodyBytes,
    expiry,
  } = open(context);
  const count = integerOf(request, 2, "CMS: invalid numkeys");
  if (count <= 0) refuse("CMS: Number of keys must be positive");
  const end = 3 + count;
  const hasWeights = end < request.count && isWord(request, end, "weights");
  if (!hasWeights && end !== request.count) refuse("CMS: wrong number of keys");
  if (hasWeights && end + 1 + count !== request.count) refuse("CMS: wrong number of keys/weights");
  if (!collectionKeysFit(context, 3, end)) return;
  const sources: WeightedSketch[] = [];
  let total = 0n;
  for (let at = 3; at < end; at++) {
    const weight = hasWeights
      ? (bigintArgument(request, at + count + 1) ?? refuse("CMS: invalid weight value"))
      : 1n;
    reselect(context, at);
    const { shape } = open(context);
    if (shape.width !== width || shape.depth !== depth) refuse("CMS: width/depth is not equal");
    total += weight * totalOf(shape);
    sources.push({ key: keyAt(context, at), weight: Number(weight) });
    yield;
  }
  if (total !== BigInt.asUintN(63, total)) refuse(MERGE_OVERFLOW);
  const save = yield* jobSteps(context, {
    sources: sources.map(({ key }) => key),
    target: keyAt(context, 1),
    size: count * Math.ceil(bodyBytes / ELEMENT_BYTES),
    steps: (job) =>
      mergeCounters(job, store.sketches, sources, { width, depth, ...halvesOf(total) }),
  });
  if (save === undefined) refuse(MERGE_OVERFLOW);
  save(expiry);
  reply.ok();
}

export const COUNT_MIN_HANDLERS = withSelectedKey({
  "cms.incrby": increaseItems,
  "cms.info": info,
  "cms.initbydim": initByDimensions,
  "cms.initbyprob": initByProbability,
  "cms.merge": merge,
  "cms.query": query,
});
