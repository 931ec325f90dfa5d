/** DUMP and RESTORE: a value as bytes that Redis reads and writes, too. */
import { assert } from "../../base/assert.ts";
import { EXPIRY_MAX } from "../../base/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  PX,
  PXAT,
  SYNTAX_ERROR,
  selectKey,
  timeArgument,
} from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { admitWork } from "../../execution/working-memory.ts";
import { type Crc64, crc64 } from "../../rdb/crc64.ts";
import {
  CHECKSUM_BYTES,
  FOOTER_BYTES,
  isFooterRight,
  RdbType,
  readValue,
  type ScoredMember,
} from "../../rdb/rdb-reader.ts";
import { footerOf, RdbWriter, stringHeader } from "../../rdb/rdb-writer.ts";
import { PageContent } from "../../store/collections/page.ts";
import { valueTypeOf } from "../../store/keyspace/value-types.ts";
import { SYNC_BYTES_MAX } from "../../store/strings/values.ts";
import { reselect, selectCollection } from "../shared/collection-arguments.ts";
import { findAnyForRead } from "../shared/lookups.ts";
import { lengthMax, tooLong } from "../shared/string-length.ts";
import { dumpElements, restoreElements, view } from "./collection-payloads.ts";
import { dumpStream } from "./stream-dump.ts";
import { restoreStream } from "./stream-restore.ts";

const BUSY_KEY = "BUSYKEY Target key name already exists.";
const INVALID_TTL = "ERR Invalid TTL value, must be >= 0";
const INVALID_IDLETIME = "ERR Invalid IDLETIME value, must be >= 0";
const INVALID_FREQ = "ERR Invalid FREQ value, must be >= 0 and <= 255";
const NOT_INTACT = "ERR DUMP payload version or checksum are wrong";
const FREQ_MAX = 255;

interface Shown {
  readonly bytes: Uint8Array;
  readonly from: number;
  readonly to: number;
}

/** The elements that show() shows, each until the next one. */
function* shownElements(
  elements: Shown & { readonly count: number; show(index: number): void },
): Generator<Buffer> {
  for (let index = 0; index < elements.count; index++) {
    elements.show(index);
    yield view(elements.bytes, elements.from, elements.to);
  }
}

const dumpSet = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const writer = new RdbWriter(RdbType.SET_INTSET, bytesMax);
  writer.intset(shownElements(store.collections.set()));
  return writer;
};

const dumpHash = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const hash = store.collections.hash();
  function* fieldsAndValues(): Generator<Buffer> {
    for (const field of shownElements(hash)) {
      yield field;
      yield view(hash.valueBytes, hash.valueFrom, hash.valueTo);
    }
  }
  const writer = new RdbWriter(RdbType.HASH_LISTPACK, bytesMax);
  writer.listpack(fieldsAndValues());
  return writer;
};

const dumpSortedSet = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const set = store.collections.sortedSet();
  function* members(): Generator<ScoredMember> {
    for (let index = 0; index < set.count; index++) {
      set.show(index);
      yield { member: view(set.bytes, set.from, set.to), score: set.score };
    }
  }
  const writer = new RdbWriter(RdbType.SORTED_SET_LISTPACK, bytesMax);
  writer.scoredListpack(members());
  return writer;
};

const dumpString = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const writer = new RdbWriter(RdbType.STRING, bytesMax);
  writer.text(store.strings.copy());
  return writer;
};

/**
 * The checksum of many bytes, over several turns; at once within a transaction, whose next run may see other values.
 */
const checksumOf = ({ store, client }: CommandContext, pieces: readonly Uint8Array[]): Crc64 => {
  if (client.transaction !== undefined || pieces.length === 1)
    return pieces.reduce<Crc64 | undefined>((crc, piece) => crc64(piece, crc), undefined)!;
  return store.prepare(async () => {
    let crc: Crc64 | undefined;
    for (const piece of pieces) {
      crc = crc64(piece, crc);
      await store.nextTurn();
    }
    return crc!;
  }, "checksum");
};

/** A value that is sent from where it lies. */
const dumpLongString = (context: CommandContext): void => {
  const { store, reply } = context;
  const header = stringHeader(store.strings.length);
  const pieces = [header, ...store.strings.pieces()];
  reply.bulkPieces([...pieces, footerOf(checksumOf(context, pieces))]);
};

type WriteWhole = (context: CommandContext, bytesMax: number) => RdbWriter;

const replyWhole = (context: CommandContext, write: WriteWhole): void =>
  context.reply.bulkOwn(write(context, context.store.largeBytes.capacity).finish());

/** Redis writes a collection of the `compact` encoding as one string, and others element by element. */
const collectionDump =
  (content: number, compact: string, write: WriteWhole) =>
  (context: CommandContext): void => {
    const { store, reply } = context;
    const isCompact = valueTypeOf(content).encoding(store) === compact;
    // All fields of a hash may have expired.
    if (content === PageContent.HASH && !store.collections.hash().exists) reply.nullBulk();
    else if (isCompact) replyWhole(context, write);
    else dumpElements(context, content);
  };

/** Replies the payload of the found value. One row for each of store/keyspace/value-types.ts. */
const DUMPS: Readonly<Record<number, (context: CommandContext) => void>> = {
  0: (context) =>
    context.store.strings.length > SYNC_BYTES_MAX
      ? dumpLongString(context)
      : replyWhole(context, dumpString),
  [PageContent.LIST]: (context) => dumpElements(context, PageContent.LIST),
  [PageContent.SET]: collectionDump(PageContent.SET, "intset", dumpSet),
  [PageContent.SORTED_SET]: collectionDump(PageContent.SORTED_SET, "listpack", dumpSortedSet),
  [PageContent.HASH]: collectionDump(PageContent.HASH, "listpack", dumpHash),
  [PageContent.STREAM]: dumpStream,
};

const dump = (context: CommandContext): void => {
  if (!selectKey(context, 1)) return;
  if (findAnyForRead(context)) DUMPS[context.store.collectionContent]!(context);
  else context.reply.nullBulk();
};

interface RestoreOptions {
  readonly replaces: boolean;
  readonly isAbsolute: boolean;
}

/** The error that the value of IDLETIME or FREQ is. */
const useError = (value: number, word: string): string | undefined => {
  if (Number.isNaN(value)) return NOT_AN_INTEGER;
  if (word === "freq") return value < 0 || value > FREQ_MAX ? INVALID_FREQ : undefined;
  return value < 0 ? INVALID_IDLETIME : undefined;
};

/** The options of RESTORE; a text: the error that they are. What they say of the key's last use has no effect. */
const restoreOptions = ({ request }: CommandContext): RestoreOptions | string => {
  const options = { replaces: false, isAbsolute: false };
  let use: string | undefined;
  for (let index = 4; index < request.count; index++) {
    if (isWord(request, index, "replace")) options.replaces = true;
    else if (isWord(request, index, "absttl")) options.isAbsolute = true;
    else {
      const word = ["idletime", "freq"].find((each) => isWord(request, index, each));
      const isOther = use !== undefined && use !== word;
      if (word === undefined || isOther || index + 1 === request.count) return SYNTAX_ERROR;
      use = word;
      const error = useError(integerArgument(request, ++index), word);
      if (error !== undefined) return error;
    }
  }
  return options;
};

/** Whether the payload ends as it has to. */
const isIntact = (context: CommandContext, payload: Buffer): boolean => {
  if (payload.length < FOOTER_BYTES) return false;
  const covered = payload.length - CHECKSUM_BYTES;
  const pieces: Buffer[] = [];
  for (let at = 0; at < covered; at += SYNC_BYTES_MAX)
    pieces.push(payload.subarray(at, Math.min(covered, at + SYNC_BYTES_MAX)));
  return isFooterRight(payload.subarray(-FOOTER_BYTES), checksumOf(context, pieces));
};

const checkLength = (context: CommandContext, bytes: number): void => {
  if (bytes > lengthMax(context)) throw new CommandError(tooLong(context, bytes));
};

/** Before a string of the payload is decompressed. */
const admitText = (context: CommandContext, bytes: number): void => {
  checkLength(context, bytes);
  if (bytes > SYNC_BYTES_MAX) admitWork(context, bytes);
};

/** Reads a payload without its footer. The result's save() writes the value for the selected key. */
type Restore = (
  context: CommandContext,
  body: Buffer,
  checkLength: (bytes: number) => void,
) => { save(expiry: number): void };

const restoreString: Restore = (context, body) => {
  const value = readValue(body, (bytes) => admitText(context, bytes));
  assert(value.type === "string", "the payload of a string holds a string");
  return { save: (expiry) => context.store.strings.put(value.text, 0, value.text.length, expiry) };
};

/** By the first byte of a payload. restoreElements() reads the many forms of collections, and refuses unknown ones. */
const RESTORES: Readonly<Record<number, Restore>> = {
  [RdbType.STRING]: restoreString,
  [RdbType.STREAM]: restoreStream,
  [RdbType.STREAM_2]: restoreStream,
};

const restore = (context: CommandContext): void => {
  if (!selectCollection(context, 1)) return;
  const { store, request, reply } = context;
  const options = restoreOptions(context);
  if (typeof options === "string") {
    reply.error(options);
    return;
  }
  if (!options.replaces && store.findAny()) {
    reply.error(BUSY_KEY);
    return;
  }
  const ttl = integerArgument(request, 2);
  if (Number.isNaN(ttl) || ttl < 0) {
    reply.error(ttl < 0 ? INVALID_TTL : NOT_AN_INTEGER);
    return;
  }
  const payload = view(request.bytes, request.starts[3]!, request.ends[3]!);
  if (!isIntact(context, payload)) {
    reply.error(NOT_INTACT);
    return;
  }
  const time = timeArgument(context, 2, options.isAbsolute ? PXAT : PX);
  const expiry = ttl === 0 ? 0 : Math.min(time, EXPIRY_MAX);
  const body = payload.subarray(0, -FOOTER_BYTES);
  const read = RESTORES[body[0]!] ?? restoreElements;
  const value = read(context, body, (bytes) => checkLength(context, bytes));
  reselect(context, 1);
  // It may have expired on its way here.
  if (expiry !== 0 && expiry <= store.nowMs) store.remove();
  else value.save(expiry);
  reply.ok();
};

export const DUMP_HANDLERS: Handlers = { dump, restore };
