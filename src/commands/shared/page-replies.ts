/**
 * Replies a run of elements page by page.
 *
 * Hot: short strings are copied in words, which may reach beyond their end. That takes less than half the time of a bulk() for
 * each: `bench cpu --only lrange,zrange`.
 */
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Collection } from "../../store/types/collections/collection.ts";
import { type Page, PageContent } from "../../store/types/collections/page.ts";

/** Strings up to this length have a header of at most five bytes. */
const SHORT_BYTES_MAX = 99;
const STEP_BYTES = 8;
/** A bulk is at most so much longer than its string. */
const BULK_BYTES = 10;
const CRLF = 0x0a0d;
const LF = 0x0a;

/** The first four bytes of a bulk's header, by its length. */
const HEADERS = Int32Array.from({ length: SHORT_BYTES_MAX + 1 }, (_, length) =>
  Buffer.from(`$${length}\r\n`).readInt32LE(),
);

/** Arenas, copies of pages and reply buffers live long. */
const views = new WeakMap<Uint8Array, DataView>();

const viewOf = (bytes: Uint8Array): DataView => {
  let view = views.get(bytes);
  if (view === undefined) {
    view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    views.set(bytes, view);
  }
  return view;
};

/** Writes `length` bytes from source[from] as a bulk at target[at]. Returns the offset behind it. */
const writeShort = (
  source: DataView,
  from: number,
  length: number,
  target: DataView,
  at: number,
): number => {
  target.setInt32(at, HEADERS[length]!, true);
  target.setUint8(at + 4, LF);
  const start = at + (length < 10 ? 4 : 5);
  for (let i = 0; i < length; i += STEP_BYTES) {
    target.setInt32(start + i, source.getInt32(from + i, true), true);
    target.setInt32(start + i + 4, source.getInt32(from + i + 4, true), true);
  }
  target.setUint16(start + length, CRLF, true);
  return start + length + 2;
};

const replyPage = (
  reply: ReplyWriter,
  page: Page,
  first: number,
  end: number,
  skip: number,
): void => {
  const { bytes } = page;
  const strings = page.content === PageContent.HASH ? 2 : 1;
  // With this much room bulk() keeps the buffer, too.
  reply.ensure(page.length + ((end - first) * strings + 3) * BULK_BYTES);
  const source = viewOf(bytes);
  const target = viewOf(reply.buffer);
  const safeEnd = bytes.length - STEP_BYTES;
  let written = reply.length >>> 0;
  for (let index = first; index < end; index++) {
    let at = page.bodyAt(index);
    for (let left = strings; left > 0; left--) {
      const size = bytes[at]!;
      if (size <= SHORT_BYTES_MAX && at + size <= safeEnd) {
        written = writeShort(source, at + 1 + skip, size - 1 - skip, target, written);
        at += size;
        continue;
      }
      at = page.readString(at);
      reply.length = written;
      reply.bulk(bytes, page.from + skip, at);
      written = reply.length;
    }
  }
  reply.length = written;
};

/** Replies the elements [from, to): fields with their values, members without their scores. REQUIRES: isShort(to - from). */
export const replyElements = (
  reply: ReplyWriter,
  collection: Collection,
  from: number,
  to: number,
): void => {
  const skip = collection.prefixBytes;
  for (let next = from; next < to;) {
    const { page, index } = collection.locate(next);
    const count = Math.min(to - next, page.count - index);
    replyPage(reply, page, index | 0, (index + count) | 0, skip);
    next += count;
  }
};
