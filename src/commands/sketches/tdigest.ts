/** The commands of t-digests. */
import { capacityOf, DIGEST, encodeNodes, weightOf } from "../../base/record/sketch-shape.ts";
import { isWord } from "../../execution/arguments.ts";
import { endStep } from "../../execution/command-steps.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { Distribution } from "../../store/types/sketches/distribution.ts";
import {
  addSample,
  compressedCopy,
  type Digest,
  emptyDigest,
  mergeDigest,
} from "../../store/types/sketches/t-digest.ts";
import { collectionKeysFit, reselect } from "../shared/collection-arguments.ts";
import { doubleOf, integerOf, refuse, refuseArity } from "../shared/module-arguments.ts";
import {
  createEmpty,
  doubleText,
  loadBytes,
  openForRead,
  refuseBeyondLimits,
  replyFigures,
  replyIntegers,
  withSelectedKey,
} from "./sketch-keys.ts";

const PREFIX = "ERR T-Digest:";
const MISSING = `${PREFIX} key does not exist`;
const WRONG_KEYWORD = `${PREFIX} wrong keyword`;
const DEFAULT_COMPRESSION = 100;
const STEP_ARGUMENTS = 1024;
const NO_RANK = -2;

const open = ({ store }: CommandContext) => store.sketches.open(DIGEST) ?? refuse(MISSING);

const numberAt = (request: Request, at: number, name: string): number =>
  doubleOf(request, at, `${PREFIX} error parsing ${name}`);

function positiveAt(request: Request, at: number, name: string): number {
  const value = integerOf(request, at, `${PREFIX} error parsing ${name}`);
  return value > 0 ? value : refuse(`${PREFIX} ${name} needs to be a positive integer`);
}

/** Returns a result for each argument after the key. */
function* mapArguments<T>({ request }: CommandContext, visit: (at: number) => T): Steps<T[]> {
  const results: T[] = [];
  for (let at = 2; at < request.count; at++) {
    results.push(visit(at));
    if (at % STEP_ARGUMENTS === 0) yield;
  }
  return results;
}

function create(context: CommandContext): void {
  const { request, store } = context;
  if (request.count !== 2 && request.count !== 4) refuseArity("tdigest.create");
  if (store.sketches.open(DIGEST) !== undefined) refuse(`${PREFIX} key already exists`);
  const hasOption = request.count === 4;
  if (hasOption && !isWord(request, 2, "compression")) refuse(WRONG_KEYWORD);
  createEmpty(
    context,
    DIGEST,
    emptyDigest(hasOption ? positiveAt(request, 3, "compression parameter") : DEFAULT_COMPRESSION),
  );
}

function reset(context: CommandContext): void {
  const sketch = open(context);
  Object.assign(sketch.shape, emptyDigest(sketch.shape.compression));
  sketch.save();
  context.reply.ok();
}

function* add(context: CommandContext): Steps {
  const sketch = open(context);
  const values = yield* mapArguments(context, (at) => {
    const value = numberAt(context.request, at, "val parameter");
    return Number.isFinite(value)
      ? value
      : refuse(`${PREFIX} val parameter needs to be a finite number`);
  });
  for (const value of values) {
    addSample(sketch, value);
    if (sketch.isStepOver) yield* sketch.pause();
  }
  sketch.save();
  context.reply.ok();
}

function mergeOptions(request: Request, first: number) {
  let compression: number | undefined;
  let overrides = false;
  for (let at = first; at < request.count; at++) {
    if (isWord(request, at, "override")) overrides = true;
    else if (!isWord(request, at, "compression")) refuse(WRONG_KEYWORD);
    else if (++at === request.count) refuseArity("tdigest.merge");
    else compression = positiveAt(request, at, "compression parameter");
  }
  return { compression, overrides };
}

/** TDIGEST.MERGE destination count source … [COMPRESSION n] [OVERRIDE] */
function* merge(context: CommandContext): Steps {
  const { request, store } = context;
  const destination = store.sketches.open(DIGEST);
  const end = 3 + positiveAt(request, 2, "numkeys");
  if (end > request.count) refuseArity("tdigest.merge");
  const { compression, overrides } = mergeOptions(request, end);
  if (!collectionKeysFit(context, 3, end)) return;
  const kept = overrides ? undefined : destination;
  const places = kept === undefined ? [] : [1];
  let highest = 0;
  for (let at = 3; at < end; at++) {
    reselect(context, at);
    highest = Math.max(highest, open(context).shape.compression);
    places.push(at);
    yield;
  }
  const result: Digest = {
    shape: emptyDigest(compression ?? kept?.shape.compression ?? highest),
    nodes: [],
  };
  refuseBeyondLimits(DIGEST, result.shape);
  for (const at of places) {
    reselect(context, at);
    mergeDigest(result, compressedCopy(open(context)));
    reselect(context, 1);
    yield;
  }
  yield* loadBytes(
    context,
    store.sketches.create(DIGEST, result.shape),
    0,
    encodeNodes(result.nodes),
  );
}

function distributionOf(context: CommandContext): Distribution {
  const distribution = new Distribution(compressedCopy(openForRead(context, DIGEST, MISSING)));
  reselect(context, 1);
  endStep(context);
  return distribution;
}

/** Answers a double for each argument. An empty digest has only NaN. */
function* replyEstimates(
  context: CommandContext,
  parse: (request: Request, at: number) => number,
  estimate: (distribution: Distribution, argument: number) => number,
): Steps {
  const distribution = distributionOf(context);
  const texts = yield* mapArguments(context, (at) => {
    const argument = parse(context.request, at);
    return doubleText(distribution.total === 0 ? Number.NaN : estimate(distribution, argument));
  });
  context.reply.array(texts.length);
  for (const text of texts) context.reply.double(text);
}

function quantileAt(request: Request, at: number): number {
  const quantile = numberAt(request, at, "quantile");
  return quantile >= 0 && quantile <= 1
    ? quantile
    : refuse(`${PREFIX} quantile should be in [0,1]`);
}

function rankAt(request: Request, at: number): number {
  const rank = integerOf(request, at, `${PREFIX} error parsing rank`);
  return rank >= 0 ? rank : refuse(`${PREFIX} rank needs to be non negative`);
}

function* ranks(context: CommandContext, isReversed: boolean): Steps {
  const distribution = distributionOf(context);
  const { total, min, max } = distribution;
  const results = yield* mapArguments(context, (at) => {
    const value = numberAt(context.request, at, "value");
    if (total === 0) return NO_RANK;
    if (isReversed ? value > max : value < min) return -1;
    const rank = distribution.rankOf(value);
    // A half is rounded down.
    return Math.max(0, Math.ceil((isReversed ? total - rank : rank) - 0.5));
  });
  replyIntegers(context, results);
}

function trimmedMean(context: CommandContext): void {
  const distribution = distributionOf(context);
  const low = numberAt(context.request, 2, "low_cut_percentile");
  const high = numberAt(context.request, 3, "high_cut_percentile");
  if (Math.min(low, high) < 0 || Math.max(low, high) > 1)
    refuse(`${PREFIX} low_cut_percentile and high_cut_percentile should be in [0,1]`);
  if (low >= high) refuse(`${PREFIX} low_cut_percentile should be lower than high_cut_percentile`);
  context.reply.double(
    doubleText(distribution.total === 0 ? Number.NaN : distribution.trimmedMean(low, high)),
  );
}

function extreme(context: CommandContext, end: "min" | "max"): void {
  const { shape } = openForRead(context, DIGEST, MISSING);
  context.reply.double(doubleText(weightOf(shape) === 0 ? Number.NaN : shape[end]));
}

function info(context: CommandContext): void {
  const { shape, bodyBytes } = openForRead(context, DIGEST, MISSING);
  replyFigures(context, {
    Compression: shape.compression,
    Capacity: capacityOf(shape),
    "Merged nodes": shape.merged,
    "Unmerged nodes": shape.unmerged,
    "Merged weight": shape.mergedWeight,
    "Unmerged weight": shape.unmergedWeight,
    Observations: weightOf(shape),
    "Total compressions": shape.compressions,
    // With the structure that Redis has beside the nodes.
    "Memory usage": 80 + bodyBytes,
  });
}

export const DIGEST_HANDLERS = withSelectedKey({
  "tdigest.add": add,
  "tdigest.byrank": (context) =>
    replyEstimates(context, rankAt, (all, rank) =>
      rank < all.total ? all.valueAt(rank) : Infinity,
    ),
  "tdigest.byrevrank": (context) =>
    replyEstimates(context, rankAt, (all, rank) =>
      rank < all.total ? all.valueAt(all.total - 1 - rank) : -Infinity,
    ),
  "tdigest.cdf": (context) =>
    replyEstimates(
      context,
      (request, at) => numberAt(request, at, "cdf"),
      (all, value) => all.rankOf(value) / all.total,
    ),
  "tdigest.create": create,
  "tdigest.info": info,
  "tdigest.max": (context) => extreme(context, "max"),
  "tdigest.merge": merge,
  "tdigest.min": (context) => extreme(context, "min"),
  "tdigest.quantile": (context) =>
    replyEstimates(context, quantileAt, (all, quantile) => all.valueAt(quantile * all.total)),
  "tdigest.rank": (context) => ranks(context, false),
  "tdigest.reset": reset,
  "tdigest.revrank": (context) => ranks(context, true),
  "tdigest.trimmed_mean": trimmedMean,
});
