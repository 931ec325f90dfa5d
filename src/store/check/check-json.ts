/**
 * JSON documents in `dkv check`. The pages of a large one are those of a stream, and check-stream.ts checks their form and links.
 *
 * Pages come in any order, so an item has to show its tree (json/stored-form.ts). It does, since text has no byte below a space:
 * a place begins with such a byte, and the length of a name ends with one.
 */

import { DEPTH_MAX, isContainer, JsonKind, TEXT_BYTES_MAX } from "../../base/json/json-text.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { parseJson } from "../types/json/scanner.ts";
import {
  DOCUMENT_ROOT_BYTES,
  DocumentRoot,
  JsonTree,
  KEY_NAME_BYTES_MAX,
  LONG_NAME_LINK,
  NAME_LENGTH_BYTES,
  PLACE_BYTES,
  REFERENCE_LINKS,
  TREE_REFERENCE_BYTES,
} from "../types/json/stored-form.ts";
import type { ItemPage } from "../types/trees/item-page.ts";
import { StreamTally } from "./check-stream.ts";

const SPACE = 0x20;
const DIGEST_MARK = 0xff;
const QUOTE_BYTE = Uint8Array.of(JsonKind.STRING);
/** Two quotes and a colon. */
const NAME_FRAME_BYTES = 3;
/** In latin1: the bytes of characters at both ends of a piece, which may continue in its neighbours. */
const OUTER_CHARACTERS = /^[\x80-\xbf]{1,3}|[\xc2-\xf4][\x80-\xbf]{0,2}$/g;

/** Returns what is wrong with bytes[start, end), the value of a small document's record. */
export function packedProblem(bytes: Uint8Array, start: number, end: number): string | undefined {
  if (end - start > 1 + TEXT_BYTES_MAX) return "a text that is too long";
  return textProblem(bytes.subarray(start + 1, end));
}

const innerProblem = (inner: Uint8Array) =>
  textProblem(Buffer.concat([QUOTE_BYTE, inner, QUOTE_BYTE]));
const isPlace = (bytes: Buffer): boolean => bytes.length === PLACE_BYTES && bytes[0]! < SPACE;
const emptyBytesOf = (kind: number): number => new JsonTree(kind).textBytes;

/** `name` is undefined if the tree of names has only its digest. */
const printOf = (place: Buffer, name: Buffer | undefined): number =>
  Bun.hash.xxHash32(name ?? "", Bun.hash.xxHash32(place));

function textProblem(bytes: Uint8Array): string | undefined {
  try {
    const { text } = parseJson([bytes], DEPTH_MAX);
    return text.isAt(bytes, 0, bytes.length) ? undefined : "a text that is not in normal form";
  } catch (error) {
    if (error instanceof CommandError) return "a text that is no JSON";
    throw error;
  }
}

const isSoundTree = ({ kind, namesTop, count, textBytes }: JsonTree): boolean =>
  (isContainer(kind) || kind === JsonKind.STRING) &&
  (kind === JsonKind.OBJECT) === (namesTop !== 0) &&
  count > 0 &&
  count < textBytes;

export class DocumentTally extends StreamTally {
  #isRootSound = false;
  #itemProblem: string | undefined = undefined;
  /** Both sums end at 0, unless a removed value is not freed yet. */
  #textBytes = 0;
  #namePrints = 0;
  #hasGarbage = false;

  override addRoot(value: Uint8Array): void {
    if (value.length !== DOCUMENT_ROOT_BYTES) return;
    const root = new DocumentRoot();
    const tree = root.load(value, 0);
    const { kind, top, namesTop, textBytes } = tree;
    this.#isRootSound = isSoundTree(tree);
    this.#hasGarbage = root.garbage !== 0;
    this.#textBytes += emptyBytesOf(kind) - textBytes;
    this.addRootLinks([top, namesTop, root.free, root.garbage], root.pageBytes);
  }

  protected override addPage(page: ItemPage, number: number): void {
    super.addPage(page, number);
    if (page.isNode) return;
    for (let index = 0; index < page.count; index++)
      this.#itemProblem ??= this.#addItem(page, index);
  }

  /** Returns what is wrong with an item of a leaf. */
  #addItem(page: ItemPage, index: number): string | undefined {
    const key = page.bytes.subarray(page.keyAt(index), page.valueAt(index));
    const value = page.bytes.subarray(page.valueAt(index), page.valueEnd(index));
    const linkCount = page.linkCount(index);
    if (linkCount === REFERENCE_LINKS) {
      const tree = page.link(index) === 0 ? undefined : JsonTree.read(value, 0);
      const hasLongName = page.link(index, LONG_NAME_LINK) !== 0;
      return this.#addEntry(key, value.subarray(TREE_REFERENCE_BYTES), tree, hasLongName);
    }
    // Only the list of removed pages has other links.
    if (linkCount > 0) return undefined;
    if (!isPlace(key) && isPlace(value)) {
      this.#namePrints =
        (this.#namePrints - printOf(value, key[0] === DIGEST_MARK ? undefined : key)) | 0;
      return undefined;
    }
    if (!isPlace(key) || value[1]! < SPACE) return this.#addEntry(key, value, undefined, false);
    this.#textBytes += value.length;
    return innerProblem(
      Buffer.from(value.toString("latin1").replace(OUTER_CHARACTERS, ""), "latin1"),
    );
  }

  /** `entry` begins after the reference. */
  #addEntry(
    key: Buffer,
    entry: Buffer,
    tree: JsonTree | undefined,
    hasLongName: boolean,
  ): string | undefined {
    let text = entry;
    if (key.length > 0) {
      if (!isPlace(key) || entry.length < NAME_LENGTH_BYTES) return "a malformed member";
      const name = entry.subarray(NAME_LENGTH_BYTES, NAME_LENGTH_BYTES + entry.readUInt16LE(0));
      if (innerProblem(name) !== undefined) return "a malformed name";
      const isKey = !hasLongName && name.length <= KEY_NAME_BYTES_MAX;
      this.#namePrints = (this.#namePrints + printOf(key, isKey ? name : undefined)) | 0;
      this.#textBytes += name.length + NAME_FRAME_BYTES;
      text = entry.subarray(NAME_LENGTH_BYTES + name.length);
    }
    this.#textBytes += 1 + text.length + (tree === undefined ? 0 : emptyBytesOf(tree.kind));
    if (tree === undefined) return textProblem(text);
    return isSoundTree(tree) ? undefined : "a malformed reference";
  }

  override get problem(): string | undefined {
    if (!this.#isRootSound) return "a malformed root";
    const problem = super.problem ?? this.#itemProblem;
    if (problem !== undefined || this.#hasGarbage) return problem;
    if (this.#namePrints !== 0) return "names and members that do not match";
    return this.#textBytes === 0 ? undefined : "texts whose lengths do not add up";
  }
}
