/** What `dkv check` can tell from one record of a stream: items lie within their page, keys ascend, and the root agrees with its tail. */
import { RecordType } from "../../base/record.ts";
import { ORDERED_BASE } from "../collections/ordered-pages.ts";
import { PageContent } from "../collections/page.ts";
import { ROOT_CONTENT_OFFSET } from "../collections/root.ts";
import { ItemPage, isItemPage, LINK_BYTES } from "./item-page.ts";
import { viewOf } from "./keys.ts";
import { StreamRoot, TAIL_OFFSET } from "./stream-root.ts";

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
  const links = [entriesTop, groupsTop, root.free, root.garbage];
  tail.collectLinks(0, tail.count, links);
  return (
    links.every((number) => number >= 0 && number <= root.given) &&
    (entriesTop === 0 ? count === tail.count : count > tail.count) &&
    (groupsTop === 0) === (root.groupCount === 0) &&
    (tail.count === 0 || tail.compare(root.lastId, tail.count - 1) >= 0) &&
    hasAscendingKeys(tail)
  );
}

function isSoundPage(value: Uint8Array): boolean {
  if (!isItemPage(viewOf(value), 0)) return false;
  page.load(value, 0, value.length);
  page.index();
  return hasAscendingKeys(page);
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
    number > ORDERED_BASE && number < 2 * ORDERED_BASE && !isSoundPage(bytes.subarray(start, end))
  );
}
