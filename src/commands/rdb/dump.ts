/** DUMP and RESTORE: a value as bytes that Redis reads and writes, too. */
import { EXPIRY_MAX } from "../../base/record.ts";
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
import { admitReply } from "../../execution/reply-memory.ts";
import { admitWork } from "../../execution/working-memory.ts";
import type { Collection } from "../../store/collections/collection.ts";
import { EncodingFlag, PageContent } from "../../store/collections/page.ts";
import { CommandError, tooLarge } from "../../store/interrupt.ts";
import { SYNC_BYTES_MAX } from "../../store/values.ts";
import { reselect, selectCollection } from "../collections/collections.ts";
import { dumpStream, isStreamPayload, restoreStream } from "../streams/stream-payload.ts";
import { findAnyForRead } from "../strings/strings.ts";
import { lengthMax, tooLong } from "../strings/strings-ranges.ts";
import { BAD_FORMAT } from "./byte-reader.ts";
import { type Crc64, crc64 } from "./crc64.ts";
import {
  CHECKSUM_BYTES,
  FOOTER_BYTES,
  isFooterRight,
  RdbType,
  type RdbValue,
  readValue,
  type ScoredMember,
} from "./rdb-reader.ts";
import { footerOf, RdbWriter, stringHeader } from "./rdb-writer.ts";

const BUSY_KEY = "BUSYKEY Target key name already exists.";
const INVALID_TTL = "ERR Invalid TTL value, must be >= 0";
const INVALID_IDLETIME = "ERR Invalid IDLETIME value, must be >= 0";
const INVALID_FREQ = "ERR Invalid FREQ value, must be >= 0 and <= 255";
const NOT_INTACT = "ERR DUMP payload version or checksum are wrong";
const FREQ_MAX = 255;
/** What a page needs for an element beside its bytes, at least. */
const ELEMENT_OVERHEAD = 2;
/** As many as a command may have arguments. A longer payload may have an element a byte. */
const ELEMENTS_MAX = 1_048_576;
const TOO_MANY = new CommandError(
  `ERR the payload stands for more than ${ELEMENTS_MAX} elements, and is too short for that: push them instead`,
);

interface Shown {
  readonly bytes: Uint8Array;
  readonly from: number;
  readonly to: number;
}

/** bytes[from, to), where they lie. */
const view = (bytes: Uint8Array, from: number, to: number): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset + from, to - from);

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
  const set = store.collections.set();
  const isPacked = set.encoding === 0;
  const writer = new RdbWriter(isPacked ? RdbType.SET_INTSET : RdbType.SET, bytesMax);
  if (isPacked) writer.intset(shownElements(set));
  else writer.texts(set.count, shownElements(set));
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
  const isPacked = (hash.encoding & EncodingFlag.LARGE) === 0;
  const writer = new RdbWriter(isPacked ? RdbType.HASH_LISTPACK : RdbType.HASH, bytesMax);
  if (isPacked) writer.listpack(fieldsAndValues());
  else writer.texts(hash.count, fieldsAndValues());
  return writer;
};

const dumpSortedSet = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const set = store.collections.sortedSet();
  const isPacked = (set.encoding & EncodingFlag.LARGE) === 0;
  /** Redis writes a skip list from its end, and so reads it faster. */
  function* members(): Generator<ScoredMember> {
    for (let index = 0; index < set.count; index++) {
      set.show(isPacked ? index : set.count - 1 - index);
      yield { member: view(set.bytes, set.from, set.to), score: set.score };
    }
  }
  const type = isPacked ? RdbType.SORTED_SET_LISTPACK : RdbType.SORTED_SET;
  const writer = new RdbWriter(type, bytesMax);
  if (isPacked) writer.scoredListpack(members());
  else writer.scored(set.count, members());
  return writer;
};

const dumpList = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const writer = new RdbWriter(RdbType.LIST_LISTPACKS, bytesMax);
  writer.listParts(shownElements(store.collections.list()));
  return writer;
};

const dumpString = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const writer = new RdbWriter(RdbType.STRING, bytesMax);
  writer.text(store.copyValue());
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
  const header = stringHeader(store.valueLength);
  const pieces = [header, ...store.valuePieces()];
  reply.bulkPieces([...pieces, footerOf(checksumOf(context, pieces))]);
};

const DUMPS = {
  0: dumpString,
  [PageContent.LIST]: dumpList,
  [PageContent.SET]: dumpSet,
  [PageContent.SORTED_SET]: dumpSortedSet,
  [PageContent.HASH]: dumpHash,
  [PageContent.STREAM]: dumpStream,
};

const dump = (context: CommandContext): void => {
  if (!selectKey(context, 1)) return;
  const { store, reply } = context;
  if (!findAnyForRead(context)) {
    reply.nullBulk();
    return;
  }
  const content = store.collectionContent as keyof typeof DUMPS;
  if (content === 0 && store.valueLength > SYNC_BYTES_MAX) {
    dumpLongString(context);
    return;
  }
  reply.bulkOwn(DUMPS[content](context, store.largeBytes.capacity).finish());
  admitReply(context, 1);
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

/** Before a string of the payload is decompressed. */
const admitText = (context: CommandContext, bytes: number): void => {
  if (bytes > lengthMax(context)) throw new CommandError(tooLong(context, bytes));
  if (bytes > SYNC_BYTES_MAX) admitWork(context, bytes);
};

/** Makes a collection of the value, in the place of what the selected key holds. Nothing is written before its save(). */
const collectionOf = (
  { store, request }: CommandContext,
  value: Exclude<RdbValue, { type: "string" }>,
  expiry: number,
): Collection => {
  // A list of equal elements is compressed to so little that a short payload would hold up all clients.
  const elementsMax = Math.max(ELEMENTS_MAX, request.byteLength(3));
  let elements = 0;
  const { collections, log } = store;
  const { unitBytesMax } = log;
  let bytes = 0;
  /** The changes wait in memory: what the log will refuse must not grow there. */
  const count = ({ length }: Buffer) => {
    bytes += length + ELEMENT_OVERHEAD;
    if (bytes > unitBytesMax) throw tooLarge(unitBytesMax);
    if (++elements > elementsMax) throw TOO_MANY;
  };
  const refuseAnother = (exists: boolean) => {
    if (exists) throw BAD_FORMAT;
  };
  switch (value.type) {
    case "list": {
      const list = collections.newList(expiry);
      for (const element of value.elements) {
        count(element);
        list.add(list.count, element, 0, element.length);
      }
      return list;
    }
    case "set": {
      const set = collections.newSet(expiry);
      for (const member of value.elements) {
        count(member);
        refuseAnother(!set.add(member, 0, member.length));
      }
      return set;
    }
    case "hash": {
      const hash = collections.newHash(expiry);
      let field: Buffer | undefined;
      for (const element of value.elements) {
        count(element);
        if (field === undefined) {
          field = element;
          continue;
        }
        refuseAnother(hash.select(field, 0, field.length));
        hash.put(element, 0, element.length);
        field = undefined;
      }
      refuseAnother(field !== undefined);
      return hash;
    }
    case "sorted set": {
      const set = collections.newSortedSet(expiry);
      for (const { member, score } of value.elements) {
        count(member);
        refuseAnother(set.select(member, 0, member.length));
        set.put(score);
      }
      return set;
    }
  }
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
  const admit = (bytes: number) => admitText(context, bytes);
  if (isStreamPayload(body)) {
    restoreStream(context, body, expiry, admit);
    return;
  }
  const value = readValue(body, admit);
  const collection = value.type === "string" ? undefined : collectionOf(context, value, expiry);
  if (collection?.count === 0) throw BAD_FORMAT;
  reselect(context, 1);
  // It may have expired on its way here.
  if (expiry !== 0 && expiry <= store.nowMs) store.remove();
  else if (value.type === "string") store.put(value.text, 0, value.text.length, expiry);
  else collection!.save();
  reply.ok();
};

export const DUMP_HANDLERS: Handlers = { dump, restore };
