/** DUMP: a value as bytes that Redis reads, too. */
import { selectKey } from "../../execution/arguments.ts";
import type { CommandContext, HandlerResult, Handlers } from "../../execution/handler.ts";
import { type Crc64, crc64 } from "../../rdb/crc64.ts";
import { RdbType } from "../../rdb/rdb-reader.ts";
import { footerOf, RdbWriter, scoreText, stringHeader } from "../../rdb/rdb-writer.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { sizeOfBytes } from "../../store/jobs/jobs.ts";
import { valueTypeOf } from "../../store/keyspace/value-types.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { SYNC_BYTES_MAX } from "../../store/types/strings/values.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";
import { findAnyForRead } from "../shared/lookups.ts";
import { dumpElements, view } from "./collection-payloads.ts";
import { factsOf } from "./value-codecs.ts";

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
  const writer = new RdbWriter(RdbType.HASH_LISTPACK, bytesMax);
  writer.listpack((listpack) => {
    for (let index = 0; index < hash.count; index++) {
      hash.show(index);
      listpack.add(hash.bytes, hash.from, hash.to);
      listpack.add(hash.valueBytes, hash.valueFrom, hash.valueTo);
    }
  });
  return writer;
};

const dumpSortedSet = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const set = store.collections.sortedSet();
  const writer = new RdbWriter(RdbType.SORTED_SET_LISTPACK, bytesMax);
  writer.listpack((listpack) => {
    for (let index = 0; index < set.count; index++) {
      set.show(index);
      listpack.add(set.bytes, set.from, set.to);
      listpack.add(scoreText(set.score));
    }
  });
  return writer;
};

const dumpString = ({ store }: CommandContext, bytesMax: number): RdbWriter => {
  const writer = new RdbWriter(RdbType.STRING, bytesMax);
  writer.text(store.strings.copy());
  return writer;
};

const CHECKSUM_STEP_BYTES = 64 * 1024;

function* sumUp(pieces: readonly Uint8Array[]): Steps<Crc64> {
  let crc: Crc64 | undefined;
  for (const piece of pieces)
    for (let at = 0; at < piece.length; at += CHECKSUM_STEP_BYTES) {
      if (crc !== undefined) yield;
      crc = crc64(piece.subarray(at, at + CHECKSUM_STEP_BYTES), crc);
    }
  return crc!;
}

/** Returns the checksum of bytes of the request, or of a copy of the values of `sources`. */
export function checksumOf(
  context: CommandContext,
  pieces: readonly Uint8Array[],
  sources: readonly Buffer[] = [],
): Steps<Crc64> {
  const size = sizeOfBytes(pieces.reduce((sum, { length }) => sum + length, 0));
  return jobSteps(context, { sources, size, steps: () => sumUp(pieces) });
}

/** A value that is sent from where it lies. */
function* dumpLongString(context: CommandContext): Steps {
  const { store, reply } = context;
  const header = stringHeader(store.strings.length);
  const pieces = [header, ...store.strings.pieces()];
  reply.bulkPieces([...pieces, footerOf(yield* checksumOf(context, pieces, [keyAt(context, 1)]))]);
}

type WriteWhole = (context: CommandContext, bytesMax: number) => RdbWriter;

const replyWhole = (context: CommandContext, write: WriteWhole): void =>
  context.reply.bulkOwn(write(context, context.store.account.portionBytes).finish());

/** Redis writes a collection of these encodings as one string, and others element by element. */
const COMPACT: Readonly<Record<number, { encoding: string; write: WriteWhole }>> = {
  [PageContent.SET]: { encoding: "intset", write: dumpSet },
  [PageContent.SORTED_SET]: { encoding: "listpack", write: dumpSortedSet },
  [PageContent.HASH]: { encoding: "listpack", write: dumpHash },
};

const dumpCollection = (context: CommandContext): HandlerResult => {
  const { store, reply } = context;
  const compact = COMPACT[store.collectionContent];
  const encoding = valueTypeOf(store.collectionContent).encoding(store);
  const facts = factsOf(store, keyAt(context, 1));
  if (facts === undefined) reply.nullBulk();
  else if (encoding === compact?.encoding && facts.fieldExpiry === 0)
    replyWhole(context, compact.write);
  else return dumpElements(context, facts);
};

const dump = (context: CommandContext): HandlerResult => {
  if (!selectKey(context, 1)) return;
  const { store, reply } = context;
  if (!findAnyForRead(context)) reply.nullBulk();
  else if (store.collectionContent !== 0) return dumpCollection(context);
  else if (store.strings.length > SYNC_BYTES_MAX) return dumpLongString(context);
  else replyWhole(context, dumpString);
};

export const DUMP_HANDLERS: Handlers = { dump };
