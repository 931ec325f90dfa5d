/** DUMP of all types but strings, of any size, as jobs. */

import type { CommandContext } from "../../execution/handler.ts";
import { crc64 } from "../../rdb/crc64.ts";
import { oldestDialect, type RdbDialect } from "../../rdb/rdb-dialects.ts";
import { RdbType } from "../../rdb/rdb-reader.ts";
import { footerOf, RdbWriter } from "../../rdb/rdb-writer.ts";
import type { Job, Outlet, Steps } from "../../store/jobs/job.ts";
import type { Store } from "../../store/store.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { openSource, type SourceElements } from "../shared/job-sources.ts";
import { jobSteps, LongReply } from "../shared/long-replies.ts";
import { featuresOf, type ValueFacts, ValueWriter, type ValueWriterParts } from "./value-writer.ts";

const STEP_BYTES = 128 * 1024;

/** bytes[from, to), where they lie. */
export const view = (bytes: Uint8Array, from: number, to: number): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset + from, to - from);

/** The work of reading a collection, in elements. */
function sizeOf(store: Store, { key, output, count }: ValueFacts): number {
  store.select(key, 0, key.length);
  store.findAny();
  return Math.max(count, output.work(store));
}

/** Writes a list as Redis does, in listpacks. Returns their number. */
function* listParts(parts: ValueWriterParts, facts: ValueFacts, body: LongReply): Steps<number> {
  const { job, writer, outlet } = parts;
  const visit = (elements: SourceElements, index: number): void => {
    elements.show(index);
    writer.listElement(elements.bytes, elements.from, elements.to);
    body.count++;
  };
  yield* job.each({ from: 0, to: facts.count, open: () => openSource(job, facts), visit }, outlet);
  return writer.endListPart();
}

/** Replies the payload of a collection, in the form that Redis has for large ones, and in the oldest version that has all of it. */
export function* dumpElements(context: CommandContext, facts: ValueFacts): Steps {
  const { store, reply } = context;
  const { key, content, count } = facts;
  function* steps(job: Job) {
    const dialect = oldestDialect(yield* featuresOf(store, job, facts));
    const body = new LongReply(job, 2);
    body.expectedCount = count;
    const writer = new RdbWriter(undefined, job.parts.account.holderBytesMax);
    const outlet: Outlet = {
      get isFull() {
        return writer.byteLength >= STEP_BYTES;
      },
      flush() {
        body.count = Math.max(1, body.count, values.doneCountOf(facts));
        body.writer.raw(writer.take());
        return body.flush();
      },
    };
    const parts = { store, job, writer, outlet, dialect };
    const values = new ValueWriter(parts);
    // Lists and streams begin with a count that is known only in the end.
    let partCount: number | undefined;
    if (content === PageContent.LIST) partCount = yield* listParts(parts, facts, body);
    else if (content === PageContent.STREAM)
      partCount = yield* values.streams.afterNodeCount(key, count);
    else yield* values.write(facts);
    body.writer.raw(writer.take());
    writer.byte(content === PageContent.LIST ? RdbType.LIST_LISTPACKS : values.typeOf(facts));
    if (partCount !== undefined) writer.length(partCount);
    return yield* sealPayload(writer.take(), body, dialect);
  }
  const plan = { sources: [key], size: sizeOf(store, facts), steps };
  const { header, body, bytes, footer } = yield* jobSteps(context, plan);
  reply.bulkHeader(bytes + footer.length);
  reply.raw(header);
  body.appendTo(reply);
  reply.raw(footer);
  reply.crlf();
}

interface SealedPayload {
  readonly header: Buffer;
  readonly body: LongReply;
  /** The length of header and body. */
  readonly bytes: number;
  readonly footer: Buffer;
}

function* sealPayload(header: Buffer, body: LongReply, dialect: RdbDialect): Steps<SealedPayload> {
  let crc = crc64(header);
  let bytes = header.length;
  for (const piece of body.pieces) {
    crc = crc64(piece, crc);
    bytes += piece.length;
    yield;
  }
  return { header, body, bytes, footer: footerOf(crc, dialect.version) };
}
