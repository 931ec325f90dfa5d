/** The commands of cuckoo filters. */
import {
  CUCKOO,
  type CuckooShape,
  filterStart,
  NO_COMPACTION,
  powerOfTwo,
} from "../../base/record/sketch-shape.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import { endStep } from "../../execution/command-steps.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Steps } from "../../store/jobs/job.ts";
import {
  addItem,
  type CuckooFilter,
  compact,
  countItem,
  cuckooItem,
  deleteItem,
  hasItem,
  noteFilledSlots,
} from "../../store/types/sketches/cuckoo-filter.ts";
import { countLookup } from "../shared/lookups.ts";
import { bytesAt, integerOf, refuse, refuseArity } from "../shared/module-arguments.ts";
import {
  createEmpty,
  loadBytes,
  loadStored,
  mapItems,
  openForRead,
  refuseBeyondLimits,
  replyBooleans,
  replyFigures,
  replyIntegers,
  withSelectedKey,
} from "./sketch-keys.ts";

const NOT_FOUND = "ERR not found";
const EXISTS = "ERR item exists";
const BAD_POSITION = "Invalid position";
const AT_LIMIT = new Refusal(`ERR ${CUCKOO.limits}. Add further items to another key`);
const CAPACITY_MAX = 2 ** 30;
/** A chunk of CF.SCANDUMP is read within one turn. */
const CHUNK_BYTES_MAX = 256 * 1024;
/** The first chunk of CF.SCANDUMP has these with 8 bytes each, and then these with 2. */
const HEADER_COUNTS = ["items", "buckets", "deletions", "filters"] as const;
const HEADER_SETTINGS = ["bucketSize", "iterations", "expansion"] as const;
const HEADER_BYTES = 38;
const OPTIONS = [
  { word: "maxiterations", field: "iterations", least: 1, most: 65_535 },
  { word: "bucketsize", field: "bucketSize", least: 1, most: 255 },
  { word: "expansion", field: "expansion", least: 0, most: 32_768 },
] as const;
const Outcome = { ADDED: 1, PRESENT: 0, FULL: -1 } as const;

type Settings = Pick<CuckooShape, (typeof HEADER_SETTINGS)[number]>;

function defaultSettings({ server: { config } }: CommandContext): Settings {
  return {
    bucketSize: config.get("cf-bucket-size"),
    iterations: config.get("cf-max-iterations"),
    expansion: config.get("cf-expansion-factor"),
  };
}

function emptyShape(capacity: number, settings: Settings): CuckooShape {
  const buckets = powerOfTwo(Math.max(1, Math.floor(capacity / settings.bucketSize)));
  return {
    ...settings,
    ...NO_COMPACTION,
    buckets,
    expansion: powerOfTwo(settings.expansion),
    filters: 1,
    items: 0,
    deletions: 0,
  };
}

function checkCapacity(capacity: number, { bucketSize }: Settings, least: string): void {
  if (capacity < 2 * bucketSize || capacity > CAPACITY_MAX)
    refuse(`Capacity must be in the range [${least}, ${CAPACITY_MAX}]`);
}

function reserve(context: CommandContext): void {
  const { request, store } = context;
  if (request.count % 2 === 0) refuseArity("cf.reserve");
  const capacity = integerOf(request, 2, "Bad capacity");
  const settings = defaultSettings(context);
  for (const { word, field, least, most } of OPTIONS) {
    let at = 3;
    while (at < request.count && !isWord(request, at, word)) at += 2;
    if (at === request.count) continue;
    const name = word.toUpperCase();
    settings[field] = integerOf(request, at + 1, `Couldn't parse ${name}`);
    if (settings[field] < least || settings[field] > most)
      refuse(`${name}: value must be in the range [${least}, ${most}]`);
  }
  checkCapacity(capacity, settings, "2 * BUCKETSIZE");
  if (store.sketches.open(CUCKOO) !== undefined) refuse(EXISTS);
  createEmpty(context, CUCKOO, emptyShape(capacity, settings));
}

interface Insertion {
  readonly firstItem: number;
  readonly capacity?: number | undefined;
  readonly mayCreate: boolean;
}

function openForAdding(context: CommandContext, { capacity, mayCreate }: Insertion): CuckooFilter {
  const { store, server, client } = context;
  const filter = store.sketches.open(CUCKOO);
  if (filter === undefined) {
    if (!mayCreate) refuse(NOT_FOUND);
    const shape = emptyShape(
      capacity ?? server.config.get("cf-initial-size"),
      defaultSettings(context),
    );
    refuseBeyondLimits(CUCKOO, shape);
    return store.sketches.create(CUCKOO, shape);
  }
  // The source of a feed has applied its own limit.
  if (filter.shape.filters >= server.config.get("cf-max-expansions") && !client.isFeed)
    refuse("Maximum expansions reached");
  return filter;
}

/** Returns an Outcome for each item. */
function* addItems(
  context: CommandContext,
  insertion: Insertion,
  isUnique: boolean,
): Steps<number[]> {
  const { request } = context;
  const filter = openForAdding(context, insertion);
  const outcomes: number[] = [];
  for (let at = insertion.firstItem; at < request.count; at++) {
    const item = cuckooItem(bytesAt(request, at));
    if (isUnique && hasItem(filter, item)) outcomes.push(Outcome.PRESENT);
    else if (yield* addItem(filter, item)) outcomes.push(Outcome.ADDED);
    else if (filter.shape.expansion === 0) outcomes.push(Outcome.FULL);
    else throw AT_LIMIT;
    if (filter.isStepOver) yield* filter.pause();
  }
  // A pause may have saved displacements that were then taken back.
  if (outcomes.some((outcome) => outcome !== Outcome.PRESENT)) filter.save();
  return outcomes;
}

function* add(context: CommandContext, isUnique: boolean): Steps {
  const [outcome] = yield* addItems(context, { firstItem: 2, mayCreate: true }, isUnique);
  if (outcome === Outcome.FULL && !context.client.isFeed) context.reply.error("Filter is full");
  else context.reply.boolean(outcome === Outcome.ADDED);
}

function* insert(context: CommandContext, isUnique: boolean): Steps {
  const { request, reply } = context;
  let capacity: number | undefined;
  let mayCreate = true;
  let at = 2;
  const next = () =>
    ++at < request.count ? at : refuseArity(isUnique ? "cf.insertnx" : "cf.insert");
  for (; !isWord(request, at, "items"); next()) {
    if (isWord(request, at, "capacity")) capacity = integerOf(request, next(), "Bad capacity");
    else if (isWord(request, at, "nocreate")) mayCreate = false;
    else refuse("Unknown argument received");
  }
  if (capacity !== undefined)
    checkCapacity(capacity, defaultSettings(context), "cf-bucket-size * 2");
  const outcomes = yield* addItems(context, { firstItem: next(), capacity, mayCreate }, isUnique);
  if (isUnique || reply.protocol !== 3) replyIntegers(context, outcomes);
  else
    replyBooleans(
      context,
      outcomes.map((outcome) => outcome === Outcome.ADDED),
    );
}

/** As in Redis, a key of another type counts as missing. */
function tryOpen(context: CommandContext, isRead: boolean): CuckooFilter | undefined {
  const { store } = context;
  const exists = store.findAny();
  if (isRead) countLookup(context, exists);
  if (!exists) return undefined;
  store.refuseLost();
  return store.sketches.openFound(CUCKOO);
}

const onlyItem = ({ request }: CommandContext) => cuckooItem(bytesAt(request, 2));

function testItem(context: CommandContext): void {
  const filter = tryOpen(context, true);
  context.reply.boolean(filter !== undefined && hasItem(filter, onlyItem(context)));
  if (filter?.isStepOver) endStep(context);
}

function* testItems(context: CommandContext): Steps {
  const filter = tryOpen(context, true);
  const results = yield* mapItems(context, function* (item) {
    if (filter?.isStepOver) yield* filter.pause();
    return filter !== undefined && hasItem(filter, cuckooItem(item));
  });
  replyBooleans(context, results);
}

function count(context: CommandContext): void {
  const filter = tryOpen(context, true);
  context.reply.integer(filter === undefined ? 0 : countItem(filter, onlyItem(context)));
  if (filter?.isStepOver) endStep(context);
}

function* remove(context: CommandContext): Steps {
  const filter = tryOpen(context, false) ?? refuse("Not found");
  const isDeleted = yield* deleteItem(filter, onlyItem(context));
  if (isDeleted) filter.save();
  context.reply.boolean(isDeleted);
}

function* compactFilter(context: CommandContext): Steps {
  const filter = tryOpen(context, false) ?? refuse("Cuckoo filter was not found");
  yield* compact(filter, true);
  filter.save();
  context.reply.ok();
}

function info(context: CommandContext): void {
  const { shape, bodyBytes } = openForRead(context, CUCKOO, NOT_FOUND);
  replyFigures(context, {
    // With the structures that Redis has beside the buckets.
    Size: 40 + 16 * shape.filters + bodyBytes,
    "Number of buckets": shape.buckets,
    "Number of filters": shape.filters,
    "Number of items inserted": shape.items,
    "Number of items deleted": shape.deletions,
    "Bucket size": shape.bucketSize,
    "Expansion rate": shape.expansion,
    "Max iterations": shape.iterations,
  });
}

function debug(context: CommandContext): void {
  const { bucketSize, buckets, items, deletions, filters, iterations, expansion } = openForRead(
    context,
    CUCKOO,
    NOT_FOUND,
  ).shape;
  context.reply.bulkString(
    `bktsize:${bucketSize} buckets:${buckets} items:${items} deletes:${deletions} filters:${filters} max_iterations:${iterations} expansion:${expansion}`,
  );
}

/** Returns the bytes from `offset` to the end of its filter; 0 if no filter has that byte. */
function restOfFilter(shape: CuckooShape, offset: number): number {
  let next = 1;
  while (next < shape.filters && filterStart(shape, next) <= offset) next++;
  return offset < 0 ? 0 : Math.max(0, filterStart(shape, next) - offset);
}

function headerOf(shape: CuckooShape): Buffer {
  const counts = BigUint64Array.from(HEADER_COUNTS, (field) => BigInt(shape[field]));
  const settings = Uint16Array.from(HEADER_SETTINGS, (field) => shape[field]);
  return Buffer.concat([Buffer.from(counts.buffer), Buffer.from(settings.buffer)]);
}

function shapeOfHeader(chunk: Uint8Array): CuckooShape | undefined {
  if (chunk.length !== HEADER_BYTES) return undefined;
  const header = Buffer.from(chunk);
  const shape = { ...NO_COMPACTION } as CuckooShape;
  for (const [at, field] of HEADER_COUNTS.entries())
    shape[field] = Number(header.readBigUInt64LE(8 * at));
  for (const [at, field] of HEADER_SETTINGS.entries())
    shape[field] = header.readUInt16LE(32 + 2 * at);
  return CUCKOO.isValid(shape) ? shape : undefined;
}

/** The iterator 0 asks for the header. Any other one is 1 + the bytes that have been sent. A filter without items has no chunks. */
function scanDump(context: CommandContext): void {
  const { request, reply } = context;
  const iterator = integerOf(request, 2, BAD_POSITION);
  if (iterator < 0) refuse(BAD_POSITION);
  const filter = openForRead(context, CUCKOO, NOT_FOUND);
  const length = Math.min(CHUNK_BYTES_MAX, restOfFilter(filter.shape, iterator - 1));
  const chunk = iterator === 0 ? headerOf(filter.shape) : filter.read(iterator - 1, length);
  const isOver = chunk.length === 0 || filter.shape.items === 0;
  endStep(context);
  reply.array(2);
  reply.integer(isOver ? 0 : Math.max(1, iterator + length));
  if (isOver) reply.nullBulk();
  else reply.bulk(chunk, 0, chunk.length);
}

function* loadChunk(context: CommandContext): Steps {
  const { request, store } = context;
  const iterator = integerOf(request, 2, BAD_POSITION);
  if (iterator <= 0) refuse(BAD_POSITION);
  const chunk = bytesAt(request, 3);
  const filter = store.sketches.open(CUCKOO);
  if (iterator === 1) {
    if (filter !== undefined) refuse(EXISTS);
    return createEmpty(context, CUCKOO, shapeOfHeader(chunk) ?? refuse("Invalid header"));
  }
  if (filter === undefined) refuse(NOT_FOUND);
  const offset = iterator - 1 - chunk.length;
  if (chunk.length === 0 || chunk.length > restOfFilter(filter.shape, offset))
    refuse("Couldn't load chunk!");
  noteFilledSlots(filter);
  yield* loadBytes(context, filter, offset, chunk);
}

export const CUCKOO_HANDLERS = withSelectedKey({
  "cf._load": loadStored,
  "cf.add": (context) => add(context, false),
  "cf.addnx": (context) => add(context, true),
  "cf.compact": compactFilter,
  "cf.count": count,
  "cf.debug": debug,
  "cf.del": remove,
  "cf.exists": testItem,
  "cf.info": info,
  "cf.insert": (context) => insert(context, false),
  "cf.insertnx": (context) => insert(context, true),
  "cf.loadchunk": loadChunk,
  "cf.mexists": testItems,
  "cf.reserve": reserve,
  "cf.scandump": scanDump,
});
