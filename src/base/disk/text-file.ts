/**
 * Reads small text files that people write: configuration, its includes, passwords. They are UTF-8, or UTF-16 with a byte order
 * mark, as Windows' "Unicode" and PowerShell's `>` write it.
 *
 * No other encoding is guessed. Its bytes become U+FFFD or NUL, which a comment may have. The reader of a value refuses them.
 */
import { readFileSync } from "node:fs";
import { legacyHookDecode } from "@exodus/bytes/encoding-lite.js";
import { StartupError } from "../errors.ts";

export const NOT_TEXT = "This line is not text in UTF-8: save the file as UTF-8";
const EVERY_LINE_END = /\r\n?|\n/;

/** Returns the text without its byte order mark. */
export function decodeText(bytes: Uint8Array): string {
  return legacyHookDecode(bytes);
}

/** Returns false for a part of decodeText()'s result that had another encoding, or random bytes. */
export function isText(text: string): boolean {
  return !text.includes("\ufffd") && !text.includes("\0");
}

/** Returns `text`. Throws a StartupError with file and line, which quotes nothing, unless all of it is text. */
export function requireText(text: string, file: string): string {
  const index = linesOf(text).findIndex((line) => !isText(line));
  if (index >= 0) throw new StartupError(`${file}:${index + 1}: ${NOT_TEXT}`);
  return text;
}

/** `file`: a path or an open descriptor. */
export function readTextFile(file: string | number): string {
  return decodeText(readFileSync(file));
}

/** Returns the one value of a file without the line breaks at its end, as `$(cat file)` does. Throws like requireText(). */
export function readValueFile(file: string): string {
  return requireText(readTextFile(file), file).replace(/[\r\n]+$/, "");
}

/** Lines without their ends, whichever system's they are. */
export function linesOf(text: string): string[] {
  return text.split(EVERY_LINE_END);
}
