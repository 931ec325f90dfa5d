/**
 * The names that Redis 7.4 has for encodings and 7.0 has not. They follow from the value as it is now, whereas Redis keeps a large
 * encoding after the value has shrunk.
 */
import { earliestFieldExpiry } from "../../base/record/record.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { valueTypeOf } from "../../store/keyspace/value-types.ts";
import { PageContent } from "../../store/types/collections/page.ts";

/** More elements are not read, whatever the directives allow. */
const ELEMENTS_MAX = 8192;
/** The size of a list's listpack if `list-max-listpack-size` is a number of elements. */
const COUNTED_LIST_BYTES_MAX = 8192;
const LISTPACK_EMPTY_BYTES = 7;

function isSmallSet({ server: { config }, store }: CommandContext): boolean {
  const set = store.collections.set();
  if (set.count > Math.min(ELEMENTS_MAX, config.get("set-max-listpack-entries"))) return false;
  for (let index = 0; index < set.count; index++) {
    set.show(index);
    if (set.to - set.from > config.get("set-max-listpack-value")) return false;
  }
  return true;
}

function isSmallList({ server: { config }, store }: CommandContext): boolean {
  const list = store.collections.list();
  const size = config.get("list-max-listpack-size");
  if (list.count > ELEMENTS_MAX || (size >= 0 && list.count > Math.max(1, size))) return false;
  let room =
    (size < 0 ? 2048 << Math.min(5, -size) : COUNTED_LIST_BYTES_MAX) - LISTPACK_EMPTY_BYTES;
  for (let index = 0; index < list.count && room >= 0; index++) {
    list.show(index);
    const length = list.to - list.from;
    room -= length + (length < 64 ? 2 : length < 126 ? 3 : 4);
  }
  return room >= 0;
}

/** Returns the name of the found value's encoding. */
export function encodingOfFound(context: CommandContext): string {
  const { server, store } = context;
  const { collectionContent: content, found } = store;
  const name = valueTypeOf(content).encoding(store);
  if (!server.config.isRedis74) return name;
  if (content === PageContent.LIST) return isSmallList(context) ? "listpack" : name;
  if (content === PageContent.SET)
    return name === "hashtable" && isSmallSet(context) ? "listpack" : name;
  const hasExpiries = earliestFieldExpiry(found.type, found.bytes, found.valueStart) !== 0;
  return hasExpiries && name === "listpack" ? "listpackex" : name;
}
