/** Streams in `dkv check`: items lie within their page, keys ascend, the root agrees with its tail, and links match pages. */
import { wordAt } from "../../base/bytes/bytes.ts";
import { RecordType } from "../../base/record/record.ts";
import { ORDERED_BASE } from "../types/collections/ordered-pages.ts";
import { PageContent } from "../types/collections/page.ts";
import { ROOT_CONTENT_OFFSET } from "../types/collections/root.ts";
import { StreamRoot, TAIL_OFFSET } from "../types/streams/stream-root.ts";
import { IndexRoot } from "../types/trees/index-root.ts";
import { ItemPage, isItemPage, LINK_BYTES } from "../types/trees/item-page.ts";
import { viewOf } from "../types/trees/tree-key.ts";

const root = new StreamRoot();
const page = new ItemPage();

function hasAscendingKeys(items: ItemPage): boolean {
  const keyOf = (index: number) => items.bytes.subarray(items.keyAt(index), items.valueAt(index));
  for (let index = items.isNode ? 2 : 1; index < items.count; index++)
    if (items.keyBytes(index) > 0 && keyOf(index - 1).compare(keyOf(index)) >= 0) return false;
  return true;
}

function isSoundRoot(value: Uint8Array): boolean {
  if (value.length > root.bytes.length || !isItemPage(viewOf(value), TAIL_OFFSET)) return false;
  root.load(value, 0, value.length);
  const { tail, count, entriesTop, groupsTop } = root;
  const links = [entriesTop, groupsTop, root.producersTop, root.free, root.garbage];
  tail.collectLinks(0, tail.count, links);
  return (
    links.every((number) => number >= 0 && number <= root.given) &&
    (entriesTop === 0 ? count === tail.count : count > tail.count) &&
    (groupsTop === 0) === (root.groupCount === 0) &&
    (tail.count === 0 || tail.compare(root.lastId, tail.count - 1) >= 0) &&
    hasAscendingKeys(tail)
  );
}

/** Shows the value as `page`. Returns false if it is none. */
function loadPage(value: Uint8Array): boolean {
  if (!isItemPage(viewOf(value), 0)) return false;
  page.load(value, 0, value.length);
  page.index();
  return true;
}

/** Whether a record with the value bytes[start, end) belongs to a stream and is malformed. A CHUNK's sub-key ends at `subKeyEnd`. */
export function isBrokenStreamRecord(
  type: number,
  bytes: Uint8Array,
  subKeyEnd: number,
  start: number,
  end: number,
): boolean {
  if (type === RecordType.PAGED)
    return (
      bytes[start + ROOT_CONTENT_OFFSET] === PageContent.STREAM &&
      !isSoundRoot(bytes.subarray(start, end))
    );
  if (type !== RecordType.CHUNK || end - start <= LINK_BYTES || bytes[start] !== PageContent.STREAM)
    return false;
  const number = viewOf(bytes).getUint32(subKeyEnd - 4);
  return (
    number > ORDERED_BASE &&
    number < 2 * ORDERED_BASE &&
    !(loadPage(bytes.subarray(start, end)) && hasAscendingKeys(page))
  );
}

/**
 * Checks that each page of a stream, free or in use, has exactly one link to it. A page adds a hash of its number to a sum, and a
 * link takes it away again. So records may come in any order, and a stream of any length needs no memory.
 */
export class StreamTally {
  #unlinked = 0;
  #uncountedBytes = 0;

  addRoot(value: Uint8Array): void {
    if (!isSoundRoot(value)) return;
    this.#addLinks(root.tail);
    this.addRootLinks(
      [root.entriesTop, root.groupsTop, root.producersTop, root.free, root.garbage],
      root.pageBytes,
    );
  }

  protected addRootLinks(links: readonly number[], pageBytes: number): void {
    for (const link of links) this.#count(link, -1);
    this.#uncountedBytes -= pageBytes;
  }

  /** Takes a part that may belong to a stream. `number` is the one in its sub-key. */
  addPart(number: number, value: Uint8Array): void {
    this.#count(number - ORDERED_BASE, 1);
    const nextFree = wordAt(value, 0) - ORDERED_BASE;
    if (value.length === LINK_BYTES && nextFree >= 0) this.#count(nextFree, -1);
    else if (value[0] === PageContent.STREAM && loadPage(value))
      this.addPage(page, number - ORDERED_BASE);
  }

  protected addPage(items: ItemPage, _number: number): void {
    this.#addLinks(items);
    this.#uncountedBytes += items.end;
  }

  #addLinks(items: ItemPage): void {
    const links: number[] = [];
    items.collectLinks(0, items.count, links);
    for (const link of links) this.#count(link, -1);
  }

  /** The hash of 0, which stands for no link, is 0. */
  #count(number: number, sign: 1 | -1): void {
    const mixed = Math.imul(number, 0x9e3779b1);
    this.#unlinked = (this.#unlinked + sign * (mixed ^ (mixed >>> 15))) | 0;
  }

  get problem(): string | undefined {
    if (this.#unlinked !== 0) return "pages and links that do not match";
    return this.#uncountedBytes === 0 ? undefined : "pages whose sizes do not add up";
  }
}

/** The pages of a search index. check-indexes.ts checks what they mean. */
export class IndexTally extends StreamTally {
  override addRoot(value: Uint8Array): void {
    const index = new IndexRoot();
    index.load(value, 0, value.length);
    this.addRootLinks([...index.tops, index.free, index.garbage], index.pageBytes);
  }
}
