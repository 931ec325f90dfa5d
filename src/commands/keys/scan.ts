/**
 * KEYS and SCAN. Neither stalls other clients.
 *
 * The pages of SCAN have an upper bound, whatever COUNT asks for. KEYS reads page after page, and lets the event loop turn
 * after each slice of time. In a transaction no other command on data runs in between.
 */

import { KEY_BYTES_MAX } from "../../base/record/record.ts";
import { OUT_OF_MEMORY, Refusal } from "../../base/reply-errors.ts";
import { SLOT_COUNT, slotOf } from "../../base/slots/slot.ts";
import { Glob } from "../../base/text/glob.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import type { ClusterContext, ClusterPage } from "../../execution/cluster-context.ts";
import { shardedCluster, WHOLE } from "../../execution/cluster-context.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { bulkOf, elementsOf } from "../../resp/reply-splitter.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { awaited, inUnit, type Job, type Steps } from "../../store/jobs/job.ts";
import { POSITIONS, positionsOf, type ScanPage } from "../../store/keyspace/scan.ts";
import { valueTypeOf } from "../../store/keyspace/value-types.ts";
import type { Store } from "../../store/store.ts";
import { holdLarge } from "../../store/units/large-hold.ts";
import { unknownScanOption } from "../shared/collection-arguments.ts";
import { cursorAt, INVALID_CURSOR } from "../shared/cursor.ts";
import { walkSteps } from "../shared/long-replies.ts";
import { KeyList, type ListedKey } from "./scan-key-list.ts";

/** Most keys that one SCAN returns. Keys of the same position are never divided, so there can be a few more. */
const COUNT_MAX = 1000;
const COUNT_DEFAULT = 10;
/** Keys that KEYS reads between looks at the clock. */
const SLICE_KEYS = 512;
/** Length up to which the list of KEYS needs no memory from the account. */
const LIST_BYTES_FREE = 1 << 20;
/** A list longer than a portion of the account grows by this much at a time. */
const STEP_BYTES = 1 << 20;
/** The asking node reads this as a refusal: this node does not own the slot (peer-link.ts). */
const NOT_OWN = "MOVED 0 :0";

interface ScanOptions {
  count: number;
  glob: Glob | undefined;
  /** The value of TYPE; undefined: keys of all types. */
  type: string | undefined;
}

/** Returns the options of SCAN, or the error. */
function scanOptions(context: CommandContext): ScanOptions | string {
  const { request } = context;
  const options: ScanOptions = { count: COUNT_DEFAULT, glob: undefined, type: undefined };
  for (let index = 2; index < request.count; index += 2) {
    const hasValue = index + 1 < request.count;
    if (isWord(request, index, "count") && hasValue) {
      options.count = integerArgument(request, index + 1);
      if (Number.isNaN(options.count)) return NOT_AN_INTEGER;
      if (options.count < 1) return SYNTAX_ERROR;
    } else if (isWord(request, index, "match") && hasValue) {
      options.glob = globArgument(request, index + 1);
    } else if (isWord(request, index, "type") && hasValue) {
      options.type = request.latin1(index + 1).toLowerCase();
    } else {
      return unknownScanOption(context, index);
    }
  }
  return options;
}

const PATTERN_BYTES_MAX = KEY_BYTES_MAX;
const PATTERN_TOO_LONG = new Refusal(`ERR the pattern is longer than ${PATTERN_BYTES_MAX} bytes`);

function globArgument(request: CommandContext["request"], index: number): Glob {
  if (request.byteLength(index) > PATTERN_BYTES_MAX) throw PATTERN_TOO_LONG;
  request.materialize();
  // The pattern is copied, since the request's bytes may be gone when KEYS continues in another turn.
  const { bytes, starts, ends } = request;
  return new Glob(Buffer.from(bytes.subarray(starts[index]!, ends[index]!)));
}

function scan(context: CommandContext): void {
  const { store, request, reply } = context;
  request.materialize();
  const cursor = cursorAt(request.bytes, request.starts[1]!, request.ends[1]!);
  if (cursor < 0) {
    reply.error(INVALID_CURSOR);
    return;
  }
  const options = scanOptions(context);
  if (typeof options === "string") {
    reply.error(options);
    return;
  }
  const cluster = shardedCluster(context.server);
  const { routing, transaction } = context.client;
  if (cluster !== undefined && routing?.isPeer === true && transaction === undefined) {
    scanOwnSlots(context, cluster, cursor, options);
  } else if (cluster !== undefined && isWhole(context, cluster, cursor)) {
    scanCluster(context, cluster, Math.max(cursor - WHOLE, 0));
  } else if (cluster !== undefined && cursor < POSITIONS) {
    scanNode(context, cluster, cursor, options);
  } else {
    const page = readPage(store, cursor, options);
    replyPage(reply, page.next, page.keys);
  }
}

function replyPage(reply: ReplyWriter, next: number, keys: readonly ListedKey[]): void {
  reply.array(2);
  reply.bulkString(String(next));
  reply.array(keys.length);
  for (const { bytes, start, end } of keys) reply.bulk(bytes, start, end);
}

/** Returns whether this call scans the whole cluster. The first call of a scan decides it, and the cursor carries it on. */
function isWhole({ client }: CommandContext, cluster: ClusterContext, cursor: number): boolean {
  return cursor >= WHOLE || (cursor === 0 && cluster.keys.isListedWhole(client));
}

/** Answers a node whose client scans the whole cluster: with keys of the slots from `position` on that this node owns. */
function scanOwnSlots(
  { store, reply }: CommandContext,
  { keys: clusterKeys }: ClusterContext,
  position: number,
  options: ScanOptions,
): void {
  const end = clusterKeys.ownEnd(position);
  if (end === undefined) {
    reply.error(NOT_OWN);
    return;
  }
  const page = readPage(store, position, options, end);
  replyPage(reply, WHOLE + (page.next === 0 ? end : page.next), page.keys);
}

/** Answers a client that scans each writer. */
function scanNode(
  context: CommandContext,
  cluster: ClusterContext,
  position: number,
  options: ScanOptions,
): void {
  const { client, store, reply } = context;
  const { end, isElsewhere } = cluster.keys.stretchAt(client, position, "scan");
  const page = isElsewhere
    ? pageBefore(end, askOwner(context, cluster, position), store)
    : continuedAt(end, readPage(store, position, options, end));
  replyPage(reply, page.next, page.keys);
}

/** Makes a page that was read up to `end` lead there, unless that is the end of all keys. */
function continuedAt(end: number, page: KeyPage): KeyPage {
  return page.next === 0 && end < POSITIONS ? { next: end, keys: page.keys } : page;
}

/** Returns the part of another node's page that lies before position `end`, which begins a slot. */
function pageBefore(end: number, page: ClusterPage, { slotHash }: Store): KeyPage {
  const endSlot = (end / POSITIONS) * SLOT_COUNT;
  const keys = elementsOf(page.keys)
    .map((each) => bulkOf(each))
    .filter((bytes) => page.next <= end || slotOf(bytes, 0, bytes.length, slotHash) < endSlot)
    .map((bytes) => ({ bytes, start: 0, end: bytes.length }));
  return { next: Math.min(page.next, end) % POSITIONS, keys };
}

function askOwner(context: CommandContext, cluster: ClusterContext, position: number): ClusterPage {
  const { client, store, request } = context;
  return store.prepare(() => {
    const options = Array.from({ length: request.count - 2 }, (_, index) =>
      Buffer.from(request.bytes.subarray(request.starts[index + 2]!, request.ends[index + 2]!)),
    );
    return cluster.keys.page(client, position, options);
  }, `scan ${position}`);
}

function scanCluster(context: CommandContext, cluster: ClusterContext, position: number): void {
  const { reply } = context;
  if (position >= POSITIONS) {
    replyPage(reply, 0, []);
    return;
  }
  const page = askOwner(context, cluster, position);
  reply.array(2);
  reply.bulkString(String(page.next === POSITIONS ? 0 : WHOLE + page.next));
  reply.raw(page.keys);
}

function readPage(
  store: CommandContext["store"],
  cursor: number,
  { count, glob, type }: ScanOptions,
  limit?: number,
): ScanPage {
  const page = store.keyspace.scan(cursor, Math.min(count, COUNT_MAX), limit, glob);
  if (type === undefined) return page;
  const ofType = page.keys.filter(
    ({ content }) => valueTypeOf(content).name.toLowerCase() === type,
  );
  return { next: page.next, keys: ofType };
}

function* keys(context: CommandContext): Steps {
  const pageAt = pagesFor(context, globArgument(context.request, 1));
  (yield* walkSteps(context, (job) => collect(context, job, pageAt))).reply(context.reply);
}

interface KeyPage {
  /** Position of the next page; 0: this is the last one. */
  readonly next: number;
  readonly keys: readonly ListedKey[];
}

type ReadPage = (position: number) => Steps<KeyPage>;

/** Returns the function that reads pages for KEYS: of the whole cluster, or of this node. */
function pagesFor({ server, client, store, request }: CommandContext, glob: Glob): ReadPage {
  const cluster = shardedCluster(server);
  if (cluster === undefined || client.transaction !== undefined)
    return (position) => inUnit(() => store.keyspace.scan(position, SLICE_KEYS, POSITIONS, glob));
  const isWhole = cluster.keys.isListedWhole(client);
  const pattern = Buffer.from(request.bytes.subarray(request.starts[1]!, request.ends[1]!));
  const words = [Buffer.from("MATCH"), pattern, Buffer.from("COUNT"), Buffer.from(`${COUNT_MAX}`)];
  return function* (position) {
    let end = POSITIONS;
    // No slot can leave within the unit.
    const readOwn = (): KeyPage | undefined => {
      const stretch = cluster.keys.stretchAt(client, position, "keys");
      end = stretch.end;
      if (stretch.isElsewhere) return undefined;
      return continuedAt(end, store.keyspace.scan(position, SLICE_KEYS, end, glob));
    };
    const own = isWhole ? undefined : yield* inUnit(readOwn);
    return (
      own ?? pageBefore(end, yield* awaited(cluster.keys.page(client, position, words)), store)
    );
  };
}

/** Reads the keys that match. A key that exists all the while is always included. */
function* collect({ store, client }: CommandContext, job: Job, pageAt: ReadPage): Steps<KeyList> {
  const positions = positionsOf(job.space);
  const list = new KeyList(store.account.slabs, job.slabs);
  let page: KeyPage = { next: 0, keys: [] };
  let heldBytes = LIST_BYTES_FREE;
  do {
    page = yield* pageAt(page.next);
    for (const key of page.keys) list.add(key);
    if (!job.isInTurns && list.byteLength > store.account.portionBytes) throw OUT_OF_MEMORY;
    if (!job.isInTurns || list.byteLength <= heldBytes || page.next === 0) continue;
    // Hashes are uniform, so the part that has been read predicts the length of the whole list. If many keys share a hash tag,
    // the prediction can be far too high: it is capped by the budget.
    const expected = Math.ceil((list.byteLength * positions) / page.next);
    const wanted = Math.min(
      expected,
      Math.max(store.account.portionBytes, list.byteLength + STEP_BYTES),
    );
    const bytes = wanted - heldBytes;
    heldBytes += bytes;
    yield holdLarge(store.account, client.work, bytes);
  } while (page.next !== 0);
  return list;
}

export const SCAN_HANDLERS: Handlers = { keys, scan };
