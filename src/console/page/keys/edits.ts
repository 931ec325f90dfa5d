/**
 * The changes that the key browser makes. Each is sent once. A change of a value or element depends on what the page has shown: if
 * another client has changed that, nothing is written. None changes the expiry of a key or field, unless that is its purpose.
 */
import {
  BLOOM_TYPE,
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  type DataType,
  DIGEST_TYPE,
  JSON_TYPE,
  SERIES_TYPE,
  SKETCH_PREFIXES,
  type SketchType,
  TOP_K_TYPE,
  VECTOR_SET_TYPE,
} from "../../../base/record/data-types.ts";
import type { ConsoleReply } from "../../api/answers.ts";
import { type CheckedEdit, type EditCheck, sendEdit } from "./checked-edit.ts";
import { errorOf, isWhole, type StringStart } from "./database.ts";
import { type ElementsType, hexOfByte } from "./location.ts";
import type { BrowsedKey, ElementRow } from "./sources.ts";

/** `conflict`: the data is not as the page has shown it. `unknown`: the change may have been made. */
export type EditOutcome =
  | { readonly kind: "done" }
  | { readonly kind: "refused" | "conflict" | "unknown"; readonly message: string };

/** An element as the user has typed it. Each type uses the parts that it has. */
export interface TypedElement {
  readonly name?: string | undefined;
  readonly value?: string | undefined;
  readonly score?: string | undefined;
  readonly capacity?: string | undefined;
  readonly errorRate?: string | undefined;
  readonly retentionMs?: number | undefined;
  readonly isFirst?: boolean;
}

/** A check, with the outcome if it fails. */
export interface Condition extends EditCheck {
  readonly otherwise: EditOutcome;
}

const DONE: EditOutcome = { kind: "done" };
export const conflict = (what: string): EditOutcome => ({
  kind: "conflict",
  message: `${what} Nothing was written.`,
});
export const refused = (message: string): EditOutcome => ({ kind: "refused", message });
const CHANGED = conflict("Another client has changed or deleted this since it was read.");
const SHIFTED = conflict("Another client has changed this element, or shifted the list's indexes.");
const GONE = conflict("It does not exist any more.");
const KEY_EXISTS = refused("A key with this name exists. Choose another name.");
const OTHER_SLOT =
  "The new name belongs to another slot. In a sharded cluster, give both names the same {tag}.";

function outcomeOfError(message: string): EditOutcome {
  if (message.startsWith("UNKNOWN ")) return { kind: "unknown", message };
  return refused(message.startsWith("CROSSSLOT ") ? `${message}. ${OTHER_SLOT}` : message);
}

/** Returns the outcome of a write whose call has thrown. */
export function outcomeOfFailure(error: unknown): EditOutcome {
  const { message, status = 0 } = error as Error & { status?: number };
  // After these the node has not begun. Any other failure may have come from a proxy, or after the write.
  const isRefused = (status >= 400 && status < 500) || /^(TRYAGAIN|LOADING) /.test(message);
  return isRefused ? refused(message) : { kind: "unknown", message };
}

async function attempt(
  send: Promise<ConsoleReply | undefined>,
  outcomeOf: (reply: ConsoleReply | undefined) => EditOutcome,
): Promise<EditOutcome> {
  try {
    const reply = await send;
    const error = errorOf(reply);
    return error === undefined ? outcomeOf(reply) : outcomeOfError(error);
  } catch (error) {
    return outcomeOfFailure(error);
  }
}

/** Sends one command. `otherwise` is the outcome if it answers that it has done nothing. */
function send({ database }: BrowsedKey, command: readonly string[], otherwise: EditOutcome) {
  return attempt(
    database.run([command]).then(([reply]) => (Array.isArray(reply) ? reply[0] : reply)),
    (reply) => (reply === null || reply === 0 || reply === -2 ? otherwise : DONE),
  );
}

export function sendChecked(
  target: BrowsedKey,
  conditions: readonly Condition[],
  writes: CheckedEdit["writes"],
  isByIndex = writes[0]![0] === "LSET",
): Promise<EditOutcome> {
  return attempt(sendEdit(target, { checks: conditions, writes, isByIndex }), (reply) =>
    reply === 0 ? DONE : conditions[(reply as number) - 1]!.otherwise,
  );
}

export const must = (
  read: string[],
  reply: StringStart | string | null,
  otherwise = CHANGED,
): Condition => ({
  read,
  expected: typeof reply === "string" ? { bytes: reply, length: reply.length } : reply,
  otherwise,
});

/** The commands that remove an element by its name. */
const REMOVALS = { hash: "HDEL", set: "SREM", zset: "ZREM" };

/** Without it, an added element would bring back a key that has expired, and that would then never expire. */
const hasType = (type: DataType) =>
  must(["TYPE"], type, conflict("The key has been deleted or replaced, or has expired."));

function isAbsent(type: ElementsType, name: string): Condition[] {
  const exists = refused(`This ${type === "hash" ? "field" : "member"} exists already.`);
  switch (type) {
    case "hash":
      return [must(["HEXISTS", name], "0", exists)];
    case "set":
      return [must(["SISMEMBER", name], "0", exists)];
    case "zset":
      return [must(["ZSCORE", name], null, exists)];
    case "list":
    case "stream":
      return [];
  }
}

export function vectorWords(text: string): string[] {
  const numbers = text.match(/[^\s,[\]]+/g) ?? [];
  return ["VALUES", `${numbers.length}`, ...numbers];
}

function additionOf(type: Exclude<DataType, "string">, element: TypedElement): string[] {
  const { name = "", value = "", score = "", isFirst } = element;
  switch (type) {
    case "hash":
      return ["HSET", name, value];
    case "list":
      return [isFirst ? "LPUSH" : "RPUSH", value];
    case "set":
      return ["SADD", name];
    case "zset":
      return ["ZADD", score, name];
    case "stream":
      return ["XADD", "*", name, value];
    case JSON_TYPE:
      return ["JSON.SET", "$", value];
    case CUCKOO_TYPE:
      return ["CF.RESERVE", element.capacity!];
    case COUNT_MIN_TYPE:
      return ["CMS.INITBYPROB", element.errorRate!, "0.01"];
    case TOP_K_TYPE:
      return ["TOPK.RESERVE", element.capacity!, `${8 * Number(element.capacity)}`, "7", "0.9"];
    case DIGEST_TYPE:
      return ["TDIGEST.CREATE", "COMPRESSION", element.capacity!];
    case BLOOM_TYPE:
      return ["BF.RESERVE", element.errorRate!, element.capacity!];
    case VECTOR_SET_TYPE:
      return ["VADD", ...vectorWords(value), name];
    case SERIES_TYPE:
      return element.retentionMs === undefined
        ? ["TS.CREATE"]
        : ["TS.CREATE", "RETENTION", `${element.retentionMs}`];
  }
}

/**
 * The conditions under which an index still means the element that was shown: it is unchanged, and so are the nearest elements
 * on both sides that differ from it, and the page's first. Pushes at the list's end disturb none of them.
 */
function isInPlace(row: ElementRow, page: readonly ElementRow[]): Condition[] {
  const at = page.findIndex(({ place }) => place === row.place);
  const differs = ({ value }: ElementRow) =>
    !row.value!.bytes.startsWith(value!.bytes) || value!.length !== row.value!.length;
  const others = [page.slice(0, at).findLast(differs), page.slice(at + 1).find(differs), page[0]];
  return [row, ...others.filter((each) => each !== undefined)].map(({ place, value }) =>
    must(["LINDEX", place!], value!, SHIFTED),
  );
}

function isUnchanged(
  type: ElementsType,
  row: ElementRow,
  page: readonly ElementRow[],
): Condition[] {
  switch (type) {
    case "list":
      return isInPlace(row, page);
    case "set":
      return [must(["SISMEMBER", row.name!.bytes], "1")];
    case "zset":
      return [must(["ZSCORE", row.name!.bytes], row.score!)];
    case "hash":
      return [must(["HGET", row.name!.bytes], row.value!)];
    case "stream":
      // An entry never changes.
      return [];
  }
}

export function createKey(
  target: BrowsedKey,
  type: DataType,
  element: TypedElement,
  ttlMs: number | undefined,
): Promise<EditOutcome> {
  const ttl = ttlMs === undefined ? [] : [`${ttlMs}`];
  if (type === "string") {
    const expiry = ttl.flatMap((ms) => ["PX", ms]);
    return send(target, ["SET", target.key, element.value!, "NX", ...expiry], KEY_EXISTS);
  }
  const writes = [additionOf(type, element), ...ttl.map((ms) => ["PEXPIRE", ms])];
  return sendChecked(target, [must(["TYPE"], "none", KEY_EXISTS)], writes);
}

export const deleteKey = (target: BrowsedKey) => send(target, ["DEL", target.key], GONE);

export const renameKey = (target: BrowsedKey, name: string) =>
  send(target, ["RENAMENX", target.key, name], name === target.key ? DONE : KEY_EXISTS);

/** Sets the time to live of the key, or of one field; undefined removes it. */
export function setExpiry(target: BrowsedKey, ttlMs: number | undefined, field?: string) {
  const [prefix, fields] = field === undefined ? ["", []] : ["H", ["FIELDS", "1", field]];
  if (ttlMs !== undefined)
    return send(target, [`${prefix}PEXPIRE`, target.key, `${ttlMs}`, ...fields], GONE);
  const none = conflict("It has no expiry, or does not exist any more.");
  return send(target, [`${prefix}PERSIST`, target.key, ...fields], none);
}

function refuseCut(...strings: readonly (StringStart | undefined)[]) {
  if (strings.every((each) => each === undefined || isWhole(each))) return undefined;
  return Promise.resolve(refused("This is too long to be changed here. Use a client."));
}

export function changeString(target: BrowsedKey, old: StringStart, value: string) {
  const command = ["SET", target.key, value, "IFEQ", old.bytes, "KEEPTTL"];
  return refuseCut(old) ?? send(target, command, CHANGED);
}

export function addElement(target: BrowsedKey, type: ElementsType, element: TypedElement) {
  const conditions = [hasType(type), ...isAbsent(type, element.name!)];
  return sendChecked(target, conditions, [additionOf(type, element)]);
}

export const addItem = (target: BrowsedKey, item: string) =>
  send(target, ["BF.INSERT", target.key, "NOCREATE", "ITEMS", item], DONE);

/** `words` are a command without its key. */
export const changeVectorSet = (target: BrowsedKey, words: string[]) =>
  sendChecked(target, [hasType(VECTOR_SET_TYPE)], [words]);

export function addToSketch(target: BrowsedKey, type: SketchType, item: string) {
  const words =
    type === COUNT_MIN_TYPE ? ["CMS.INCRBY", item, "1"] : [`${SKETCH_PREFIXES[type]}.ADD`, item];
  return sendChecked(target, [hasType(type)], [words]);
}

export const addSample = (target: BrowsedKey, time: string, value: string) =>
  sendChecked(target, [hasType(SERIES_TYPE)], [["TS.ADD", time, value]]);

/** A row as the page has shown it, among the others of its page. */
export interface ShownElement {
  readonly type: ElementsType;
  readonly row: ElementRow;
  readonly page: readonly ElementRow[];
}

/** Changes the value of a field or of a list's element, a member, or its score. */
export function changeElement(target: BrowsedKey, shown: ShownElement, element: TypedElement) {
  const { type, row, page } = shown;
  const cut = refuseCut(row.name, row.value);
  if (cut !== undefined) return cut;
  const conditions = [hasType(type), ...isUnchanged(type, row, page)];
  if (type === "list")
    return sendChecked(target, conditions, [["LSET", row.place!, element.value!]]);
  if (type === "stream") return Promise.resolve(refused("An entry cannot be changed."));
  const old = row.name!.bytes;
  if (type === "hash")
    return sendChecked(target, conditions, [
      ["HSETEX", "KEEPTTL", "FIELDS", "1", old, element.value!],
    ]);
  const name = element.name!;
  const addition = additionOf(type, element);
  if (name === old) return sendChecked(target, conditions, [addition]);
  // The addition comes first: it may fail, and a key that became empty would lose its expiry.
  const writes = [addition, [REMOVALS[type], old]];
  return sendChecked(target, [...conditions, ...isAbsent(type, name)], writes);
}

/** No command deletes by index, so the element first gets a value that no other has. LREM searches for it from the nearer end. */
async function removalAt({ database, key }: BrowsedKey, index: string): Promise<string[][]> {
  const random = String.fromCharCode(...crypto.getRandomValues(new Uint8Array(16)));
  const marker = `deleted:${[...random].map(hexOfByte).join("")}`;
  const length = await database.read(["LLEN", key]).catch(() => undefined);
  const count = typeof length === "number" && 2 * Number(index) >= length ? "-1" : "1";
  return [
    ["LSET", index, marker],
    ["LREM", count, marker],
  ];
}

export async function deleteElement(target: BrowsedKey, { type, row, page }: ShownElement) {
  if (type === "stream") return send(target, ["XDEL", target.key, row.place!], GONE);
  const conditions = [hasType(type), ...isUnchanged(type, row, page)];
  if (type === "list") return sendChecked(target, conditions, await removalAt(target, row.place!));
  return (
    refuseCut(row.name) ?? sendChecked(target, conditions, [[REMOVALS[type], row.name!.bytes]])
  );
}
