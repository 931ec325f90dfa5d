/**
 * Reads small text files that people write: configuration, its includes, passwords. Editors save them in several ways, and
 * all of them give the same text here:
 *
 *     UTF-8, with or without a byte order mark
 *     UTF-16 of either byte order, as Windows' "Unicode" and PowerShell's `>` write it
 *     Windows-1252, where the bytes are no UTF-8
 */
import { readFileSync } from "node:fs";
import { legacyHookDecode } from "@exodus/bytes/encoding-lite.js";

const TAB = 9;
const CARRIAGE_RETURN = 13;
const SPACE = 32;
const EVERY_LINE_END = /\r\n?|\n/;

/** `parity` 0: bytes at even positions. */
function zeroShare(bytes: Uint8Array, parity: number): number {
  let zeros = 0;
  for (let at = parity; at < bytes.length; at += 2) if (bytes[at] === 0) zeros++;
  return zeros / (bytes.length / 2);
}

/** Without a mark UTF-16 shows by the upper bytes of its Latin letters, which are 0. */
function encodingOf(bytes: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  if (bytes.length === 0 || bytes.length % 2 === 1) return "utf-8";
  if (zeroShare(bytes, 1) > 0.5 && zeroShare(bytes, 0) === 0) return "utf-16le";
  if (zeroShare(bytes, 0) > 0.5 && zeroShare(bytes, 1) === 0) return "utf-16be";
  return "utf-8";
}

/** Control characters that no text has show random bytes, such as a secret may be. */
function isBinary(bytes: Uint8Array): boolean {
  return bytes.some((byte) => byte < TAB || (byte > CARRIAGE_RETURN && byte < SPACE));
}

/** The text without its byte order mark. */
export function decodeText(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  const text = legacyHookDecode(bytes, encoding);
  if (encoding !== "utf-8" || !text.includes("\ufffd")) return text;
  return isBinary(bytes) ? text : new TextDecoder("windows-1252").decode(bytes);
}

/** The bytes without a byte order mark, and in UTF-8 if they were UTF-16. Bytes that are no text stay as they are. */
export function utf8BytesOf(bytes: Buffer): Buffer {
  if (encodingOf(bytes) !== "utf-8") return Buffer.from(decodeText(bytes));
  return bytes.subarray(bytes.toString("hex", 0, 3) === "efbbbf" ? 3 : 0);
}

/** `file`: a path or an open descriptor. */
export function readTextFile(file: string | number): string {
  return decodeText(readFileSync(file));
}

/** A file that holds one value: without the line breaks at its end, as `$(cat file)` gives it. */
export function readValueFile(file: string): string {
  return readTextFile(file).replace(/[\r\n]+$/, "");
}

/** Lines without their ends, whichever system's they are. */
export function linesOf(text: string): string[] {
  return text.split(EVERY_LINE_END);
}
