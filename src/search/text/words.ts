/** The words of a text. Documents and queries are split by the same rules, which are part of the format of an index. */
import { isUtf8 } from "node:buffer";
import { lowerCase, toBytes } from "../../base/bytes/byte-text.ts";
import { noteWork, Work } from "../shared/long-turns.ts";

const STOP_WORDS = new Set(
  `a an and are as at be but by for if in into is it no not of on or such that the their then there
  these they this to was will with`.split(/\s+/),
);
const BEYOND_ASCII = /[\x80-\xff]/;
const TAB = 0x09;
const CARRIAGE_RETURN = 0x0d;
const SPACE = 0x20;
const BACKSLASH = 0x5c;
const IS_LETTER = Array.from({ length: 256 }, (_, byte) =>
  /[\w\x80-\xff]/.test(String.fromCharCode(byte)),
);

const ownStopWords = new WeakMap<readonly string[], ReadonlySet<string>>();

export function stopWordsOf({
  stopWords,
}: {
  readonly stopWords?: readonly string[];
}): ReadonlySet<string> {
  if (stopWords === undefined) return STOP_WORDS;
  if (!ownStopWords.has(stopWords)) ownStopWords.set(stopWords, new Set(stopWords));
  return ownStopWords.get(stopWords)!;
}

/** Returns the characters that the bytes mean; undefined if they are not UTF-8. */
export function decoded(text: string): string | undefined {
  if (!BEYOND_ASCII.test(text)) return text;
  const bytes = Buffer.from(text, "latin1");
  return isUtf8(bytes) ? bytes.toString() : undefined;
}

/** Lowers all letters of UTF-8, and only those of ASCII in other bytes. */
export function folded(text: string): string {
  if (!BEYOND_ASCII.test(text)) return text.toLowerCase();
  const characters = decoded(text);
  return characters === undefined ? lowerCase(text) : toBytes(characters.toLowerCase());
}

export function isBlank(character: string | undefined): boolean {
  const byte = character === undefined ? 0 : character.charCodeAt(0);
  return byte === SPACE || (byte >= TAB && byte <= CARRIAGE_RETURN);
}

/** String.trim() would also take the byte 0xa0, with which "à" ends. */
export function trimmed(text: string): string {
  let start = 0;
  let end = text.length;
  while (isBlank(text[start])) start++;
  while (end > start && isBlank(text[end - 1])) end--;
  return text.slice(start, end);
}

export function withoutEscapes(text: string): string {
  return text.includes("\\") ? text.replace(/\\(.)/gs, "$1") : text;
}

/** Returns the end of the word that begins at `start`, or `start` if none does. A backslash keeps the next character. */
export function wordEnd(text: string, start: number): number {
  let end = start;
  while (end < text.length) {
    const byte = text.charCodeAt(end);
    if (IS_LETTER[byte]) end++;
    else if (byte === BACKSLASH && end + 1 < text.length) end += 2;
    else break;
  }
  return end;
}

export function wordsOf(text: string, stopWords: ReadonlySet<string>): string[] {
  const words: string[] = [];
  for (let start = 0, end = 0; start < text.length; start = end + 1) {
    end = wordEnd(text, start);
    if (end === start) continue;
    noteWork(Work.WORD);
    const word = folded(withoutEscapes(text.slice(start, end)));
    if (!stopWords.has(word)) words.push(word);
  }
  return words;
}
