/**
 * Reads and changes the trees of the open document (stored-form.ts), one level at a time. All text that comes back is a copy.
 *
 * A method that stores a value REQUIRES a tree, or text of up to TEXT_BYTES_MAX.
 */
import { createHash } from "node:crypto";
import { assert } from "../../../base/assert.ts";
import { copyFewBytes, putWord } from "../../../base/bytes/bytes.ts";
import {
  afterStringByte,
  type ChildStep,
  copyText,
  type JsonChild,
  JsonKind,
  JsonText,
  QUOTE,
  splice,
  TEXT_BYTES_MAX,
} from "../../../base/json/json-text.ts";
import { type ItemPage, LINK_BYTES } from "../trees/item-page.ts";
import { ItemTree } from "../trees/item-tree.ts";
import { TreeKey } from "../trees/tree-key.ts";
import type { TreePages } from "../trees/tree-pages.ts";
import {
  ENTRY_NAME_BYTES_MAX,
  JsonTree,
  type JsonValue,
  KEY_NAME_BYTES_MAX,
  LONG_NAME_LINK,
  NAME_LENGTH_BYTES,
  PLACE_BYTES,
  REFERENCE_LINKS,
  TREE_REFERENCE_BYTES,
} from "./stored-form.ts";

/** Tuning, not format. */
const PIECE_BYTES = 2048;
const BATCH_BYTES = 32 * 1024;
/** A child counts so many bytes more in its batch. */
const CHILD_BYTES = 24;
const NO_KEY = new TreeKey(Buffer.alloc(0));
const NO_TEXT = new JsonText(Buffer.alloc(0));

const placeKey = new TreeKey(Buffer.alloc(PLACE_BYTES));
const nameKey = new TreeKey(Buffer.alloc(KEY_NAME_BYTES_MAX));
const encoded = Buffer.alloc(
  TREE_REFERENCE_BYTES + NAME_LENGTH_BYTES + ENTRY_NAME_BYTES_MAX + TEXT_BYTES_MAX,
);

function keyOfPlace(place: number): TreeKey {
  placeKey.view.setUint16(0, Math.floor(place / 2 ** 32));
  placeKey.view.setUint32(2, place >>> 0);
  return placeKey;
}

const placeAt = ({ view }: ItemPage, at: number): number =>
  view.getUint16(at) * 2 ** 32 + view.getUint32(at + 2);

function keyOfName(name: JsonText): TreeKey {
  if (name.textBytes <= KEY_NAME_BYTES_MAX) nameKey.length = name.copyTo(nameKey.bytes, 0);
  else {
    const digest = createHash("sha256").update(name.bytes.subarray(name.start, name.end)).digest();
    nameKey.bytes[0] = 0xff;
    nameKey.length = 1 + digest.copy(nameKey.bytes, 1);
  }
  return nameKey;
}

const linkCountOf = (value: JsonValue, nameTop: number): number =>
  value instanceof JsonTree || nameTop !== 0 ? REFERENCE_LINKS : 0;

/** The result is valid until the next call. */
function encodeEntry(step: ChildStep, nameTop: number, value: JsonValue): JsonText {
  let at = 0;
  if (linkCountOf(value, nameTop) > 0) {
    at = TREE_REFERENCE_BYTES;
    if (value instanceof JsonTree) value.write(encoded, 0);
    else encoded.fill(0, 0, at);
    putWord(encoded, LONG_NAME_LINK * LINK_BYTES, nameTop);
  }
  if (typeof step !== "number") {
    const name = nameTop === 0 ? step : NO_TEXT;
    at = name.copyTo(encoded, encoded.writeUInt16LE(name.textBytes, at));
  }
  if (value instanceof JsonTree) return new JsonText(encoded, 0, at);
  assert(value.textBytes <= TEXT_BYTES_MAX, "a long value is a tree");
  return new JsonText(encoded, 0, value.copyTo(encoded, at));
}

const afterReference = (page: ItemPage, index: number): number =>
  page.valueAt(index) + (page.linkCount(index) === 0 ? 0 : TREE_REFERENCE_BYTES);

const nameTopOf = (page: ItemPage, index: number): number =>
  page.linkCount(index) === 0 ? 0 : page.link(index, LONG_NAME_LINK);

/** Borrows text from the page. */
function valueIn({ kind }: JsonTree, page: ItemPage, index: number): JsonValue {
  if (page.linkCount(index) > 0 && page.link(index) !== 0)
    return JsonTree.read(page.bytes, page.valueAt(index));
  let at = afterReference(page, index);
  if (kind === JsonKind.OBJECT) at += NAME_LENGTH_BYTES + page.view.getUint16(at, true);
  return new JsonText(page.bytes, at, page.valueEnd(index));
}

export const ownValue = (value: JsonValue): JsonValue =>
  value instanceof JsonTree ? value : copyText(value.bytes, value.start, value.end);

/** Returns the bytes that a child has in its parent's text, with quotes, colon and comma. */
export const childBytes = (step: ChildStep, value: JsonValue): number =>
  value.textBytes + (typeof step === "number" ? 1 : step.textBytes + 4);

export interface ChildBatch {
  readonly children: Iterable<JsonChild<JsonValue>>;
  /** The `from` of the next batch; undefined after the last one. */
  readonly next: number | undefined;
}

export class ValueTrees {
  readonly #pages: TreePages;
  readonly #byRank: ItemTree;
  readonly #byPlace: ItemTree;
  readonly #names: ItemTree;

  constructor(pages: TreePages) {
    this.#pages = pages;
    this.#byRank = new ItemTree(pages, true);
    this.#byPlace = new ItemTree(pages, false);
    this.#names = new ItemTree(pages, false);
  }

  #itemsOf(tree: JsonTree): ItemTree {
    const items = tree.kind === JsonKind.ARRAY ? this.#byRank : this.#byPlace;
    items.top = tree.top;
    return items;
  }

  /** Returns the items, positioned at a child. REQUIRES: an array has the index. */
  #goTo(tree: JsonTree, step: ChildStep): ItemTree | undefined {
    const items = this.#itemsOf(tree);
    if (typeof step === "number") {
      items.goTo(step);
      return items;
    }
    const names = this.#names;
    names.top = tree.namesTop;
    if (!names.find(keyOfName(step))) return undefined;
    const { page, index } = names;
    assert(items.find(keyOfPlace(placeAt(page, page.valueAt(index)))), "a name has its member");
    return items;
  }

  get(tree: JsonTree, step: ChildStep): JsonValue | undefined {
    const items = this.#goTo(tree, step);
    return items && ownValue(valueIn(tree, items.page, items.index));
  }

  /** Returns some children or pieces of the ranks or places [from, to). A large child ends its batch, so a deep walk holds few of them. */
  batch(tree: JsonTree, from: number, to: number): ChildBatch {
    const items = this.#itemsOf(tree);
    const isArray = tree.kind === JsonKind.ARRAY;
    const children: JsonChild<JsonValue>[] = [];
    if (isArray) items.goTo(from);
    else items.seek(keyOfPlace(from));
    let bytes = 0;
    do {
      const { page, index } = items;
      const place = isArray ? from + children.length : placeAt(page, page.keyAt(index));
      if (place >= to) break;
      if (bytes >= BATCH_BYTES) return { children, next: place };
      const value = ownValue(valueIn(tree, page, index));
      const step = tree.kind === JsonKind.OBJECT ? this.#nameIn(page, index) : place;
      children.push({ step, value });
      bytes += CHILD_BYTES + childBytes(step, value);
    } while (items.next());
    return { children, next: undefined };
  }

  #nameIn(page: ItemPage, index: number): JsonText {
    const at = afterReference(page, index);
    const from = at + NAME_LENGTH_BYTES;
    const items = this.#names;
    items.top = nameTopOf(page, index);
    if (items.top === 0) return copyText(page.bytes, from, from + page.view.getUint16(at, true));
    const pieces: JsonText[] = [];
    for (let hasMore = items.first(); hasMore; hasMore = items.next())
      pieces.push(
        copyText(
          items.page.bytes,
          items.page.valueAt(items.index),
          items.page.valueEnd(items.index),
        ),
      );
    return splice(NO_TEXT, 0, 0, pieces);
  }

  /** Replaces a child, or adds a member. Returns the tree that was there, which it does not free. */
  set(tree: JsonTree, step: ChildStep, value: JsonValue): JsonTree | undefined {
    const items = this.#goTo(tree, step);
    if (items === undefined) {
      this.#addMember(tree, step as JsonText, value);
      return undefined;
    }
    const { page, index } = items;
    const old = valueIn(tree, page, index);
    const nameTop = nameTopOf(page, index);
    const linkCount = linkCountOf(value, nameTop);
    const entry = encodeEntry(step, nameTop, value);
    rewriteItem(items, linkCount, entry);
    tree.top = items.top;
    tree.textBytes += value.textBytes - old.textBytes;
    return old instanceof JsonTree ? old : undefined;
  }

  /** REQUIRES: #goTo() has just missed the name. */
  #addMember(tree: JsonTree, name: JsonText, value: JsonValue): void {
    let nameTop = 0;
    if (name.textBytes > ENTRY_NAME_BYTES_MAX) {
      const long = new JsonTree(JsonKind.STRING);
      this.extend(long, name);
      nameTop = long.top;
    }
    this.#addLast(tree, linkCountOf(value, nameTop), encodeEntry(name, nameTop, value));
    const names = this.#names;
    names.insert(nameKey, 0, PLACE_BYTES);
    const page = names.change();
    copyFewBytes(placeKey.bytes, 0, PLACE_BYTES, page.bytes, page.valueAt(names.index));
    tree.namesTop = names.top;
    tree.count++;
    tree.textBytes += childBytes(name, value);
  }

  /** Leaves the place of the new item in placeKey. */
  #addLast(tree: JsonTree, linkCount: number, entry: JsonText): void {
    const items = this.#itemsOf(tree);
    const place = items.last() ? placeAt(items.page, items.page.keyAt(items.index++)) + 1 : 0;
    insertItem(items, keyOfPlace(place), linkCount, entry);
    tree.top = items.top;
  }

  insert(array: JsonTree, index: number, value: JsonValue): void {
    const items = this.#itemsOf(array);
    if (index < array.count) items.goTo(index);
    else if (items.last()) items.index++;
    insertItem(items, NO_KEY, linkCountOf(value, 0), encodeEntry(index, 0, value));
    array.top = items.top;
    array.count++;
    array.textBytes += childBytes(index, value);
  }

  /** Appends text without quotes to a string. */
  extend(string: JsonTree, { bytes, start, end }: JsonText): void {
    for (let at = start; at < end;) at = this.addPiece(string, bytes, at, end);
  }

  /** Appends the start of bytes[from, limit) to a string, at most up to a closing quote. Returns where it has stopped. */
  addPiece(string: JsonTree, bytes: Buffer, from: number, limit: number): number {
    const stop = Math.min(limit, from + PIECE_BYTES);
    let to = from;
    let count = 0;
    for (; to < stop && bytes[to] !== QUOTE; count++) to = afterStringByte(bytes, to);
    const piece = new JsonText(bytes, from, to);
    const items = this.#itemsOf(string);
    const last = items.last() ? (valueIn(string, items.page, items.index) as JsonText) : undefined;
    if (last === undefined || last.textBytes + piece.textBytes > PIECE_BYTES)
      this.#addLast(string, 0, piece);
    else rewriteItem(items, 0, splice(last, last.end, last.end, [piece]));
    string.top = items.top;
    string.count += count;
    string.textBytes += piece.textBytes;
    return to;
  }

  /** Removes a child that exists, and frees it. */
  remove(tree: JsonTree, step: ChildStep): void {
    const items = this.#goTo(tree, step)!;
    tree.textBytes -= childBytes(step, valueIn(tree, items.page, items.index));
    tree.count--;
    items.remove();
    tree.top = items.top;
    if (typeof step === "number") return;
    this.#names.remove();
    tree.namesTop = this.#names.top;
  }

  /** Keeps only the elements [from, to), which are some and have `bytes` of childBytes(). Reads two pages a level. */
  trim(array: JsonTree, from: number, to: number, bytes: number): void {
    const items = this.#itemsOf(array);
    if (to < array.count) items.removeRanks(to, array.count);
    if (from > 0) items.removeRanks(0, from);
    array.top = items.top;
    array.count = to - from;
    array.textBytes = 1 + bytes;
  }

  free(value: JsonValue | undefined): void {
    if (!(value instanceof JsonTree)) return;
    this.#pages.drop(value.top);
    if (value.namesTop !== 0) this.#pages.drop(value.namesTop);
  }
}

function insertItem(items: ItemTree, key: TreeKey, linkCount: number, value: JsonText): void {
  items.insert(key, linkCount, value.textBytes);
  const page = items.change();
  value.copyTo(page.bytes, page.valueAt(items.index));
}

function rewriteItem(items: ItemTree, linkCount: number, value: JsonText): void {
  const page = items.change();
  const { end } = page;
  page.resize(items.index, linkCount, value.textBytes);
  value.copyTo(page.bytes, page.valueAt(items.index));
  if (page.end > end) items.settle();
}
