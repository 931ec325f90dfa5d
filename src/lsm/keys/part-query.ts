/** Makes the query for a part of a key, at the position of its group (base/record/part-groups.ts). */
import { groupOffsetAt } from "../../base/record/part-groups.ts";
import { CHUNK_SUB_KEY_BYTES, VERSION_BYTES } from "../../base/record/record.ts";
import { emptyQuery, type KeyQuery, prefixOf } from "./order-key.ts";

/** `key` is the query for the key's own record. The result shares its bytes. */
export function partQuery(key: KeyQuery, version: number, number: number): KeyQuery {
  const subKey = Buffer.alloc(CHUNK_SUB_KEY_BYTES);
  subKey.writeUIntBE(version, 0, VERSION_BYTES);
  subKey.writeUInt32BE(number, VERSION_BYTES);
  const query = Object.assign(emptyQuery(), key);
  query.subBytes = subKey;
  query.subKeyStart = 0;
  query.subKeyEnd = subKey.length;
  query.hash = (key.hash + groupOffsetAt(subKey, 0, subKey.length)) >>> 0;
  query.prefix = prefixOf(query.slot, query.hash);
  return query;
}
