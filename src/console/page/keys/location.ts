/** What the key browser shows, as the URL's hash: `#/keys?db=1&match=user%3A*&type=hash&key=user%3A7`. */
import {
  BLOOM_TYPE,
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  type DataType,
  DIGEST_TYPE,
  isDataType,
  JSON_TYPE,
  type ModuleType,
  SERIES_TYPE,
  TOP_K_TYPE,
  VECTOR_SET_TYPE,
} from "../../../base/record/data-types.ts";

export const KEY_TYPES: Readonly<Record<DataType, string>> = {
  string: "String",
  hash: "Hash",
  list: "List",
  set: "Set",
  zset: "Sorted set",
  stream: "Stream",
  [JSON_TYPE]: "JSON",
  [BLOOM_TYPE]: "Bloom",
  [CUCKOO_TYPE]: "Cuckoo",
  [COUNT_MIN_TYPE]: "Count-min",
  [TOP_K_TYPE]: "Top-K",
  [DIGEST_TYPE]: "t-digest",
  [VECTOR_SET_TYPE]: "Vectors",
  [SERIES_TYPE]: "Time series",
};

/** The types whose values are shown as a table of elements. */
export type ElementsType = Exclude<DataType, "string" | ModuleType>;

export const SEPARATORS = [":", "/", ".", "_", "-", "|"];

export interface KeysLocation {
  readonly database: number;
  /** The text of the search box, in UTF-8. */
  readonly match: string;
  readonly type: DataType | undefined;
  /** Undefined for the list. */
  readonly view?: "tree" | "largest" | undefined;
  /** Ends a prefix in the tree; undefined for a colon. */
  readonly separator?: string | undefined;
  /** The open key. The empty string is a key, too. */
  readonly key: string | undefined;
}

export const hexOfByte = (byte: string): string => byte.charCodeAt(0).toString(16).padStart(2, "0");
export const byteOfHex = (digits: string): string =>
  String.fromCharCode(Number.parseInt(digits, 16));

const encode = (bytes: string) => bytes.replace(/[^\w.:*-]/g, (byte) => `%${hexOfByte(byte)}`);

/** Browsers percent-encode what is typed into the address beyond ASCII, so the result has one character per byte. */
const decode = (text: string) =>
  text.replace(/%([\da-f]{2})/gi, (_, digits: string) => byteOfHex(digits));

export function hashOfLocation({
  database,
  match,
  type,
  view,
  separator,
  key,
}: KeysLocation): string {
  const parts = [
    ...(database === 0 ? [] : [`db=${database}`]),
    ...(match === "" ? [] : [`match=${encode(match)}`]),
    ...(type === undefined ? [] : [`type=${type}`]),
    ...(view === undefined ? [] : [`view=${view}`]),
    ...(separator === undefined ? [] : [`separator=${encode(separator)}`]),
    ...(key === undefined ? [] : [`key=${encode(key)}`]),
  ];
  return parts.length === 0 ? "#/keys" : `#/keys?${parts.join("&")}`;
}

export function locationOfHash(hash: string): KeysLocation {
  const part = (name: string) => {
    const text = new RegExp(`[?&]${name}=([^&]*)`).exec(hash)?.[1];
    return text === undefined ? undefined : decode(text);
  };
  const type = part("type");
  return {
    database: Number(/^\d{1,3}$/.exec(part("db") ?? "")?.[0] ?? 0),
    match: part("match") ?? "",
    type: isDataType(type) ? type : undefined,
    view: (["tree", "largest"] as const).find((each) => each === part("view")),
    separator: SEPARATORS.find((each) => each === part("separator")),
    key: part("key"),
  };
}
