/** The commands of Bloom filters. Hot: BF.ADD and BF.EXISTS. */

import { BloomShape, FILTER_LIMITS, REDIS_8_RATE_MAX } from "../../base/record/bloom-shape.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import { endStep } from "../../execution/command-steps.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { Addition, BloomFilter } from "../../store/types/bloom/bloom-filter.ts";
import { selectCollection } from "../shared/collection-arguments.ts";
import { countLookup } from "../shared/lookups.ts";
import { bytesAt, integerOf, refuse, refuseArity } from "../shared/module-arguments.ts";
import { compareRelease } from "../shared/source-release.ts";
import {
  defaultSettings,
  type FilterSettings,
  insertArguments,
  reserveArguments,
  shapeOf,
} from "./bloom-arguments.ts";

const NOT_FOUND = "ERR not found";
const BAD_DATA = "ERR received bad data";
const FULL = "ERR non scaling filter is full";
const AT_LIMIT = `ERR problem inserting into filter: ${FILTER_LIMITS}. Add further items to another key`;
/** A chunk of BF.SCANDUMP is read within one turn. */
const CHUNK_BYTES_MAX = 256 * 1024;
/** One step of BF.LOADCHUNK. */
const LOADED_BYTES = 32 * 1024;
/** BF.INFO counts the structures that Redis has beside the bits. */
const FILTER_OVERHEAD_BYTES = 32;
const LAYER_OVERHEAD_BYTES = 64;

const openForRead = (context: CommandContext): BloomFilter => {
  const filter = context.store.filter.open();
  countLookup(context, filter.exists);
  return filter;
};

const openOrCreate = (context: CommandContext, given?: FilterSettings): BloomFilter => {
  const filter = context.store.filter.open();
  if (filter.exists) return filter;
  const settings = given ?? defaultSettings(context.server);
  // Redis 8 passes the command on unchanged after it has lowered the rate.
  const isLowered = settings.errorRate > REDIS_8_RATE_MAX && compareRelease(context, 8, 0) >= 0;
  filter.create(shapeOf(isLowered ? { ...settings, errorRate: REDIS_8_RATE_MAX } : settings));
  return filter;
};

const reserve = (context: CommandContext): void => {
  if (!selectCollection(context, 1)) return;
  const settings = reserveArguments(context);
  if (context.store.filter.open().exists) refuse("ERR item exists");
  openOrCreate(context, settings).save();
  context.reply.ok();
};

const replyAddition = ({ reply, client }: CommandContext, addition: Addition): void => {
  if (addition === "at limit") reply.error(AT_LIMIT);
  // Redis also sends its replicas the items that a full filter has refused. An error would end the feed.
  else if (addition === "full" && !client.isFeed) reply.error(FULL);
  else reply.boolean(addition === "added");
};

const add = (context: CommandContext): void => {
  if (!selectCollection(context, 1)) return;
  const filter = openOrCreate(context);
  const addition = filter.add(bytesAt(context.request, 2));
  filter.save();
  if (filter.isStepOver) endStep(context);
  replyAddition(context, addition);
};

/** Adds the arguments from `first` on. The reply ends with the first item that the filter has no room for. */
function* addItems(context: CommandContext, filter: BloomFilter, first: number): Steps {
  const { request, reply, client } = context;
  const additions: Addition[] = [];
  for (let at = first; at < request.count; at++) {
    if (filter.isStepOver) yield* filter.pause();
    const addition = filter.add(bytesAt(request, at));
    // A feed would not notice an error within an array, and its source has the item.
    if (addition === "at limit" && client.isFeed) throw new Refusal(AT_LIMIT);
    additions.push(addition);
    if (addition === "full" || addition === "at limit") break;
  }
  filter.save();
  reply.array(additions.length);
  for (const addition of additions) replyAddition(context, addition);
}

function* addSeveral(context: CommandContext): Steps {
  if (selectCollection(context, 1)) yield* addItems(context, openOrCreate(context), 2);
}

function* insert(context: CommandContext): Steps {
  if (!selectCollection(context, 1)) return;
  const insertion = insertArguments(context);
  if (!insertion.mayCreate && !context.store.filter.open().exists) refuse(NOT_FOUND);
  yield* addItems(context, openOrCreate(context, insertion), insertion.firstItem);
}

const openForTests = (context: CommandContext): BloomFilter => {
  const { store } = context;
  const { filter } = store;
  // As in Redis, a key of another type has no items. A damaged key may have had them.
  const isOther = !filter.tryOpen();
  if (isOther) store.refuseLost();
  countLookup(context, isOther || filter.exists);
  return filter;
};

const testItem = (context: CommandContext): void => {
  if (!selectCollection(context, 1)) return;
  const filter = openForTests(context);
  context.reply.boolean(filter.exists && filter.has(bytesAt(context.request, 2)));
  if (filter.isStepOver) endStep(context);
};

function* testItems(context: CommandContext): Steps {
  if (!selectCollection(context, 1)) return;
  const { request, reply } = context;
  const filter = openForTests(context);
  const results: boolean[] = [];
  for (let at = 2; at < request.count; at++) {
    if (filter.isStepOver) yield* filter.pause();
    results.push(filter.exists && filter.has(bytesAt(request, at)));
  }
  reply.array(results.length);
  for (const result of results) reply.boolean(result);
}

const card = (context: CommandContext): void => {
  if (!selectCollection(context, 1)) return;
  const filter = openForRead(context);
  context.reply.integer(filter.exists ? filter.shape.items : 0);
};

const figuresOf = (shape: BloomShape) => {
  const capacity = shape.layers().reduce((sum, layer) => sum + layer.capacity, 0);
  const size = FILTER_OVERHEAD_BYTES + shape.layerCount * LAYER_OVERHEAD_BYTES + shape.bitBytes;
  const expansion = shape.isScaling ? shape.expansion : undefined;
  return [
    { word: "capacity", title: "Capacity", value: capacity },
    { word: "size", title: "Size", value: size },
    { word: "filters", title: "Number of filters", value: shape.layerCount },
    { word: "items", title: "Number of items inserted", value: shape.items },
    { word: "expansion", title: "Expansion rate", value: expansion },
  ];
};

const info = (context: CommandContext): void => {
  const { request, reply } = context;
  if (request.count > 3) refuseArity("bf.info");
  if (!selectCollection(context, 1)) return;
  const filter = openForRead(context);
  if (!filter.exists) refuse(NOT_FOUND);
  const wantsAll = request.count === 2;
  const figures = figuresOf(filter.shape).filter(
    ({ word }) => wantsAll || isWord(request, 2, word),
  );
  if (figures.length === 0) refuse("Invalid information value");
  const hasTitles = wantsAll || reply.protocol === 3;
  if (hasTitles) reply.map(figures.length);
  else reply.array(1);
  for (const { title, value } of figures) {
    if (hasTitles) reply.simple(title);
    if (value === undefined) reply.nullBulk();
    else reply.integer(value);
  }
};

/** Returns the bytes from `offset` to the end of its layer; 0 if no layer has that byte. */
const restOfLayer = (shape: BloomShape, offset: number): number => {
  let end = 0;
  for (let layer = 0; layer < shape.layerCount && end <= offset; layer++)
    end += shape.bytesOf(layer);
  return offset < 0 ? 0 : Math.max(0, end - offset);
};

/** The iterator 0 asks for the shape. Any other one is 1 + the bytes of bits that have been sent. */
const scanDump = (context: CommandContext): void => {
  if (!selectCollection(context, 1)) return;
  const { request, reply } = context;
  const filter = openForRead(context);
  if (!filter.exists) refuse(NOT_FOUND);
  const iterator = integerOf(request, 2, "Second argument must be numeric");
  const length = Math.min(CHUNK_BYTES_MAX, restOfLayer(filter.shape, iterator - 1));
  const chunk = iterator === 0 ? filter.shape.encoded : Buffer.allocUnsafe(length);
  if (length > 0) filter.read(iterator - 1, chunk);
  endStep(context);
  reply.array(2);
  if (iterator === 0) reply.integer(1);
  else reply.integer(length === 0 ? 0 : iterator + length);
  reply.bulk(chunk, 0, chunk.length);
};

function* loadChunk(context: CommandContext): Steps {
  if (!selectCollection(context, 1)) return;
  const { store, request, reply } = context;
  const iterator = integerOf(request, 2, "ERR Second argument must be numeric");
  const chunk = bytesAt(request, 3);
  const filter = store.filter.open();
  if (filter.exists) {
    if (iterator <= 0 || iterator < chunk.length) refuse(BAD_DATA);
    const offset = iterator - 1 - chunk.length;
    const room = restOfLayer(filter.shape, offset);
    if (room === 0) refuse("ERR invalid offset - no link found");
    if (chunk.length > room) refuse("ERR invalid chunk - Too big for current filter");
    for (let at = 0; at < chunk.length; at += LOADED_BYTES) {
      filter.write(offset + at, chunk.subarray(at, at + LOADED_BYTES));
      yield* filter.pause();
    }
  } else {
    if (iterator !== 1) refuse(NOT_FOUND);
    const shape = new BloomShape(chunk);
    if (!shape.isSound() || shape.length !== chunk.length) refuse(BAD_DATA);
    filter.create(shape);
  }
  filter.save();
  reply.ok();
}

export const BLOOM_HANDLERS: Handlers = {
  "bf.add": add,
  "bf.card": card,
  "bf.exists": testItem,
  "bf.info": info,
  "bf.insert": insert,
  "bf.loadchunk": loadChunk,
  "bf.madd": addSeveral,
  "bf.mexists": testItems,
  "bf.reserve": reserve,
  "bf.scandump": scanDump,
};
