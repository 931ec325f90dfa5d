/** DUMP and RESTORE of lists, sets, hashes and sorted sets of any size, as jobs. */
import type { CommandContext } from "../../execution/handler.ts";
import { BAD_FORMAT } from "../../rdb/byte-reader.ts";
import { crc64 } from "../../rdb/crc64.ts";
import { RdbType, type RdbValue, readValue } from "../../rdb/rdb-reader.ts";
import { footerOf, RdbWriter } from "../../rdb/rdb-writer.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Hash } from "../../store/collections/hash.ts";
import { PageContent } from "../../store/collections/page.ts";
import type { SortedSet } from "../../store/collections/sorted-set.ts";
import { type BuiltCollection, ListBuilder, NamedBuilder } from "../../store/jobs/builders.ts";
import { JobElement } from "../../store/jobs/element.ts";
import type { Job, Outlet, Steps } from "../../store/jobs/job.ts";
import { openSource, type SourceElements, sourceAt } from "../shared/job-sources.ts";
import { keyAt, LongReply, runJob } from "../shared/long-replies.ts";

const STEP_BYTES = 128 * 1024;
const STEP_ELEMENTS = 1024;
/** Memory that the elements of a payload take while they are sorted, for each of its bytes. An estimate. */
const MEMORY_FACTOR = 2;

const TYPES: Readonly<Record<number, number>> = {
  [PageContent.LIST]: RdbType.LIST_LISTPACKS,
  [PageContent.SET]: RdbType.SET,
  [PageContent.SORTED_SET]: RdbType.SORTED_SET,
  [PageContent.HASH]: RdbType.HASH,
};
const CONTENTS = {
  set: PageContent.SET,
  hash: PageContent.HASH,
  "sorted set": PageContent.SORTED_SET,
};

/** bytes[from, to), where they lie. */
export const view = (bytes: Uint8Array, from: number, to: number): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset + from, to - from);

function writeElement(writer: RdbWriter, content: number, elements: SourceElements, index: number) {
  // Redis writes a skip list from its end, and so reads it faster.
  elements.show(content === PageContent.SORTED_SET ? elements.count - 1 - index : index);
  const { bytes, from, to } = elements;
  if (content === PageContent.LIST) writer.listElement(bytes, from, to);
  else writer.text(bytes, from, to);
  if (content === PageContent.SORTED_SET) writer.double((elements as SortedSet).score);
  if (content !== PageContent.HASH) return;
  const { valueBytes, valueFrom, valueTo } = elements as Hash;
  writer.text(valueBytes, valueFrom, valueTo);
}

/** Replies the payload of the collection at argument 1, in the form that Redis has for large ones. */
export function dumpElements(context: CommandContext, content: number): void {
  const source = sourceAt(context, 1, [content]);
  function* steps(job: Job) {
    const body = new LongReply(job, 2);
    body.expectedCount = source.count;
    const writer = new RdbWriter(TYPES[content]!, job.parts.budget.forcedMax);
    // The type goes into the header, with a count that a list has only in the end.
    writer.take();
    const outlet: Outlet = {
      get isFull() {
        return writer.byteLength >= STEP_BYTES;
      },
      flush() {
        body.writer.raw(writer.take());
        return body.flush();
      },
    };
    const visit = (elements: SourceElements, index: number): void => {
      writeElement(writer, content, elements, index);
      body.count++;
    };
    yield* job.each(
      { from: 0, to: source.count, open: () => openSource(job, source), visit },
      outlet,
    );
    const count = content === PageContent.LIST ? writer.endListPart() : source.count;
    body.writer.raw(writer.take());
    writer.byte(TYPES[content]!);
    writer.length(count);
    return yield* sealPayload(writer.take(), body);
  }
  const plan = { sources: [source.key], size: source.size, steps };
  replyPayload(context.reply, runJob(context, plan));
}

interface SealedPayload {
  readonly header: Buffer;
  readonly body: LongReply;
  /** The length of header and body. */
  readonly bytes: number;
  readonly footer: Buffer;
}

export function* sealPayload(header: Buffer, body: LongReply): Steps<SealedPayload> {
  let crc = crc64(header);
  let bytes = header.length;
  for (const piece of body.pieces) {
    crc = crc64(piece, crc);
    bytes += piece.length;
    yield;
  }
  return { header, body, bytes, footer: footerOf(crc) };
}

export function replyPayload(
  reply: ReplyWriter,
  { header, body, bytes, footer }: SealedPayload,
): void {
  reply.bulkHeader(bytes + footer.length);
  reply.raw(header);
  body.appendTo(reply);
  reply.raw(footer);
  reply.crlf();
}

type CollectionValue = Exclude<RdbValue, { type: "string" }>;

function* elementsOf(value: CollectionValue): Generator<JobElement> {
  const element = new JobElement();
  if (value.type === "sorted set") {
    for (const { member, score } of value.elements) {
      element.score = score;
      yield element.setName(member, 0, member.length);
    }
    return;
  }
  let isValue = false;
  for (const text of value.elements) {
    if (isValue) element.setValue(text, 0, text.length);
    else element.setName(text, 0, text.length);
    isValue = value.type === "hash" && !isValue;
    if (!isValue) yield element;
  }
  if (isValue) throw BAD_FORMAT;
}

const refuseRepeatedName = (): never => {
  throw BAD_FORMAT;
};

/** Returns the function that a reader calls before it decompresses a string. The job holds memory for the longest one. */
export function admitterOf(job: Job, checkLength: (bytes: number) => void) {
  let longest = 0;
  return (bytes: number): void => {
    checkLength(bytes);
    job.use(Math.max(0, bytes - longest));
    job.settleMemory();
    longest = Math.max(longest, bytes);
  };
}

/**
 * Builds the collection for the key at argument 1 from a payload without its footer. `checkLength` is called before a string is
 * decompressed to so many bytes, and may throw.
 */
export function restoreElements(
  context: CommandContext,
  body: Buffer,
  checkLength: (bytes: number) => void,
): BuiltCollection {
  // A request without large arguments is only borrowed.
  const payload = context.request.large.length > 0 ? body : Buffer.from(body);
  function* steps(job: Job): Steps<BuiltCollection> {
    yield* job.reserve(MEMORY_FACTOR * payload.length);
    const value = readValue(payload, admitterOf(job, checkLength)) as CollectionValue;
    const builder =
      value.type === "list"
        ? new ListBuilder(job)
        : new NamedBuilder(job, CONTENTS[value.type], refuseRepeatedName);
    let count = 0;
    for (const element of elementsOf(value)) {
      builder.add(element);
      if (builder.isFull) yield* builder.flush();
      if (++count % STEP_ELEMENTS === 0) yield;
    }
    if (count === 0) throw BAD_FORMAT;
    return yield* builder.finish();
  }
  // A compressed payload may have more elements than bytes.
  return runJob(context, { sources: [], target: keyAt(context, 1), size: payload.length, steps });
}
