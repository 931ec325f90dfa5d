/** Streams as tests of the store write and read them, and an audit of their pages. */
import { deepStrictEqual } from "node:assert";
import { LEAST_ID, MS, StreamId } from "../../src/store/types/streams/keys.ts";
import type { Stream } from "../../src/store/types/streams/stream.ts";
import { countBelow } from "../../src/store/types/trees/item-tree.ts";

const NAME = Buffer.from("name");

export function idOf(ms: number): StreamId {
  const id = new StreamId();
  id.setPart(MS, ms);
  return id;
}

/** Appends an entry with an empty field. IDs count from 1-0 on. */
export function append({ entries, root }: Stream, value: Uint8Array): void {
  const strings = { bytes: value, starts: [0, 0], ends: [0, value.length], count: 2 };
  entries.add(idOf(root.entriesAdded + 1), strings, 0);
}

/** The value at the position. */
export function currentValue({ entries }: Stream): Buffer {
  entries.openBody();
  entries.nextString();
  entries.nextString();
  return Buffer.from(entries.bytes.subarray(entries.from, entries.to));
}

/** Makes `pieces` the only entries, all pending. A stream that exists is trimmed, so its pages are freed and used again. */
export function putPending(stream: Stream, pieces: readonly Uint8Array[]): void {
  const { entries, group, root } = stream;
  if (!group.find(NAME, 0, NAME.length)) group.create(LEAST_ID, 0);
  group.enter(NAME, 0, NAME.length, 0);
  while (group.pending.seek(LEAST_ID)) group.acknowledge();
  for (const piece of pieces) {
    append(stream, piece);
    group.assign(root.lastId, 0, 1);
  }
  entries.trim(entries.count - pieces.length);
  group.save();
  stream.save();
}

/** Returns the pieces of putPending(), joined. */
export function readPending(stream: Stream): Buffer {
  const { entries, group } = stream;
  const { pending, consumer } = group;
  const pieces: Buffer[] = [];
  group.find(NAME, 0, NAME.length);
  consumer.find(NAME, 0, NAME.length);
  for (let isThere = pending.seek(LEAST_ID, consumer); isThere; isThere = pending.next(consumer))
    if (entries.find(pending.id)) pieces.push(currentValue(stream));
  auditPages(stream);
  return Buffer.concat(pieces);
}

function entriesBelow(stream: Stream, number: number): number {
  const page = stream.pages.read(number);
  if (!page.isNode) return page.count;
  const links = Array.from({ length: page.count }, (_, index) => page.link(index));
  const counts = links.map((_, index) => countBelow(page, index));
  deepStrictEqual(
    links.map((link) => entriesBelow(stream, link)),
    counts,
  );
  return counts.reduce((sum, count) => sum + count);
}

/** Throws if a page is linked twice or has leaked, or if a count is wrong. */
export function auditPages(stream: Stream): void {
  const { root, pages } = stream;
  const numbers = [root.entriesTop, root.groupsTop, root.producersTop, root.garbage].filter(
    (number) => number !== 0,
  );
  root.tail.collectLinks(0, root.tail.count, numbers);
  let bytes = 0;
  for (const number of numbers) {
    const page = pages.read(number);
    bytes += page.end;
    page.collectLinks(0, page.count, numbers);
  }
  deepStrictEqual(new Set(numbers).size, numbers.length, "a page is linked twice");
  deepStrictEqual(bytes, root.pageBytes);
  const inTree = root.entriesTop === 0 ? 0 : entriesBelow(stream, root.entriesTop);
  deepStrictEqual(inTree + root.tail.count, root.count);
}
