/** The commands of Top-K. */
import { COUNTER_MAX, TOP_K } from "../../base/record/sketch-shape.ts";
import { integerArgument, isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import type { Steps } from "../../store/jobs/job.ts";
import {
  addUnits,
  estimateCount,
  findTopItem,
  listTopItems,
} from "../../store/types/sketches/top-k.ts";
import { bytesAt, doubleOf, positiveOf, refuse, refuseArity } from "../shared/module-arguments.ts";
import { randomNumbers } from "../shared/random.ts";
import {
  createEmpty,
  doubleText,
  mapItems,
  openForRead,
  refuseExisting,
  replyBooleans,
  replyFigures,
  replyIntegers,
  withSelectedKey,
} from "./sketch-keys.ts";

const MISSING = "TopK: key does not exist";
const BAD_DECAY = "TopK: invalid decay value. must be '<= 1' & '> 0'";
const INCREMENT_MAX = 100_000;
const BAD_INCREMENT = `TopK: increment must be an integer greater or equal to 0${" ".repeat(28)}and smaller or equal to 100,000`;

function sizeOf(request: Request, index: number, error: string): number {
  const size = positiveOf(request, index, error);
  return size <= COUNTER_MAX ? size : refuse(error);
}

function reserve(context: CommandContext): void {
  const { request } = context;
  if (request.count !== 3 && request.count !== 6) refuseArity("topk.reserve");
  refuseExisting(context, "TopK: key already exists");
  const shape = {
    k: sizeOf(request, 2, "TopK: invalid k"),
    width: 8,
    depth: 7,
    decay: 0.9,
    nameBytes: 0,
  };
  if (request.count === 6) {
    shape.width = sizeOf(request, 3, "TopK: invalid width");
    shape.depth = sizeOf(request, 4, "TopK: invalid depth");
    shape.decay = doubleOf(request, 5, BAD_DECAY);
    if (!(shape.decay > 0 && shape.decay <= 1)) refuse(BAD_DECAY);
  }
  createEmpty(context, TOP_K, shape);
}

/** The reply ends with the first bad increment. The items before it stay added. */
function* add(context: CommandContext, hasIncrements: boolean): Steps {
  const { request, store, reply } = context;
  if (hasIncrements && request.count % 2 === 1) refuseArity("topk.incrby");
  const sketch = store.sketches.open(TOP_K) ?? refuse(MISSING);
  const random = randomNumbers(context);
  const expelled: (Buffer | undefined)[] = [];
  let at = 2;
  for (; at < request.count; at += hasIncrements ? 2 : 1) {
    const units = hasIncrements ? integerArgument(request, at + 1) : 1;
    if (!(units >= 0 && units <= INCREMENT_MAX)) break;
    expelled.push(yield* addUnits(sketch, bytesAt(request, at), units, random));
  }
  if (expelled.length > 0) sketch.save();
  const hasFailed = at < request.count;
  reply.array(expelled.length + Number(hasFailed));
  for (const name of expelled) {
    if (name === undefined) reply.nullBulk();
    else reply.bulk(name, 0, name.length);
  }
  if (hasFailed) reply.error(BAD_INCREMENT);
}

function* query(context: CommandContext): Steps {
  const sketch = openForRead(context, TOP_K, MISSING);
  const indexes = yield* mapItems(context, (item) => findTopItem(sketch, item));
  replyBooleans(
    context,
    indexes.map((index) => index >= 0),
  );
}

function* countItems(context: CommandContext): Steps {
  const sketch = openForRead(context, TOP_K, MISSING);
  replyIntegers(context, yield* mapItems(context, (item) => estimateCount(sketch, item)));
}

function* list(context: CommandContext): Steps {
  const { request, reply } = context;
  if (request.count > 3) refuseArity("topk.list");
  const hasCounts = request.count === 3;
  if (hasCounts && !isWord(request, 2, "withcount")) refuse("WITHCOUNT keyword expected");
  const items = yield* listTopItems(openForRead(context, TOP_K, MISSING));
  reply.array(items.length * (hasCounts ? 2 : 1));
  for (const { name, count } of items) {
    reply.bulk(name!, 0, name!.length);
    if (hasCounts) reply.integer(count);
  }
}

function info(context: CommandContext): void {
  const { k, width, depth, decay } = openForRead(context, TOP_K, MISSING).shape;
  replyFigures(context, { k, width, depth, decay: doubleText(decay) });
}

export const TOP_K_HANDLERS = withSelectedKey({
  "topk.add": (context) => add(context, false),
  "topk.count": countItems,
  "topk.incrby": (context) => add(context, true),
  "topk.info": info,
  "topk.list": list,
  "topk.query": query,
  "topk.reserve": reserve,
});
