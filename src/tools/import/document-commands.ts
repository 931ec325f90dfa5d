/** The commands that build a JSON document of any size under a key that does not exist. */

import { PATH_BYTES_MAX } from "../../base/json/json-text.ts";
import { emptyTextOf, textParts } from "../../base/json/text-parts.ts";
import { BeyondLimit } from "../../rdb/byte-reader.ts";
import type { Words } from "../../resp/request-encoder.ts";

type Word = Words[number];

const COMMAND_BYTES = 32 * 1024;
const COMMAND_WORDS = 192;

/** A command. The items of values with one parent can follow one head. */
interface Addition {
  readonly head: Words;
  readonly items: Words;
}

/** Adds a member, an element, or without a parent the document. JSON.MERGE would drop members that are null. */
function additionOf(
  key: Word,
  parent: Buffer | undefined,
  name: Buffer | undefined,
  text: Word,
): Addition {
  if (parent !== undefined && name === undefined)
    return { head: ["JSON.ARRAPPEND", key, parent], items: [text] };
  return { head: ["JSON.MSET"], items: [key, pathOf(parent, name), text] };
}

const stepBytesOf = (name: Buffer | undefined): number => "[]".length + (name ?? "-1").length;

export function checkPathBytes(bytes: number): void {
  if (bytes > PATH_BYTES_MAX)
    throw new BeyondLimit(
      `ERR a path of ${bytes} bytes within the document, where ${PATH_BYTES_MAX} are the most`,
    );
}

/** Yields for each part of the text a length that its path in documentCommands() does not exceed. */
export function* pathLengths(pieces: Iterable<Uint8Array>): Generator<number> {
  const lengths: number[] = [];
  for (const part of textParts(pieces, COMMAND_BYTES)) {
    const parent = lengths.at(-1);
    const stepBytes = "name" in part ? stepBytesOf(part.name) : 0;
    const length = parent === undefined ? "$".length : parent + stepBytes;
    if (part.type === "open") lengths.push(length);
    else if (part.type === "close") lengths.pop();
    yield length;
  }
}

/** Returns the path of the value that was added last. */
function pathOf(parent: Buffer | undefined, name: Buffer | undefined): Buffer {
  if (parent === undefined) return Buffer.from("$");
  checkPathBytes(parent.length + stepBytesOf(name));
  return Buffer.from(`${parent.toString("latin1")}[${name?.toString("latin1") ?? -1}]`, "latin1");
}

/** Throws BeyondLimit, and a CommandError if the text is no JSON; the target finds the mistakes within short values. */
export function* documentCommands(key: Word, pieces: Iterable<Uint8Array>): Generator<Words> {
  const paths: Buffer[] = [];
  let words: Word[] = [];
  let bytes = 0;
  for (const part of textParts(pieces, COMMAND_BYTES)) {
    const path = paths.at(-1);
    if (part.type === "piece") words.push("JSON.STRAPPEND", key, path!, part.text);
    else if (part.type === "close") paths.pop();
    else {
      const text = part.type === "value" ? part.text : emptyTextOf(part.kind);
      const { head, items } = additionOf(key, path, part.name, text);
      words.push(...(words.length === 0 ? head : []), ...items);
      bytes += items.reduce((sum, { length }) => sum + length, 0);
    }
    if (part.type === "open") paths.push(pathOf(path, part.name));
    const hasRoom = part.type === "value" && bytes < COMMAND_BYTES && words.length < COMMAND_WORDS;
    if (hasRoom || words.length === 0) continue;
    yield words;
    words = [];
    bytes = 0;
  }
  if (words.length > 0) yield words;
}
