/** The ways in which the key browser spells bytes: for reading as text, JSON or hex, and for editing without loss. */
import { bytesOfText, showBytes } from "../bytes.ts";
import { byteOfHex, hexOfByte } from "./location.ts";

const HEX_LINE_BYTES = 16;
/** Deeper JSON is not indented further, or its text would grow with the square of its length. */
const INDENT_MAX = 32;
const ESCAPES: Readonly<Record<string, string>> = { "\\": "\\", n: "\n", r: "\r", t: "\t" };

/** As showBytes(), but line feeds and tabs stay. */
export function showLines(bytes: string): string {
  return bytes.replace(/[^\n\t]+/g, (run) => showBytes(run));
}

/** Spells any bytes so that unescapeBytes() returns them: `\\`, `\r` and `\xNN`. Line feeds and tabs stay. */
export function escapeBytes(bytes: string): string {
  return bytes.replace(/[\\\r]|[^\\\r\n\t]+/g, (run) => {
    if (run === "\\") return "\\\\";
    return run === "\r" ? "\\r" : showBytes(run);
  });
}

/** Throws an Error for the user if an escape is not known. */
export function unescapeBytes(text: string): string {
  return bytesOfText(text).replace(/\\(?:x([\da-fA-F]{2})|(.?))/gs, (all, digits, letter) => {
    const byte = digits === undefined ? ESCAPES[letter] : byteOfHex(digits);
    if (byte !== undefined) return byte;
    throw new Error(`${showBytes(all)} is no escape. Write \\\\, \\n, \\r, \\t or \\xNN.`);
  });
}

export interface TypedSearch {
  /** The pattern for MATCH; undefined if the search has no wildcard. */
  readonly pattern: string | undefined;
  /** The names that the search may stand for, letter for letter. */
  readonly names: readonly string[];
}

/** Reads the bytes of a search box: a pattern of Redis, in which `\xNN` stands for a byte. */
export function searchOf(typed: string): TypedSearch {
  let hasWildcard = false;
  let name = "";
  const pattern = typed.replace(/\\x([\da-fA-F]{2})|\\(.)|./gs, (all, digits, escaped) => {
    const byte: string = digits === undefined ? (escaped ?? all) : byteOfHex(digits);
    name += byte;
    hasWildcard ||= all === "*" || all === "?" || all === "[";
    return digits === undefined ? all : `\\${byte}`;
  });
  return { pattern: hasWildcard ? pattern : undefined, names: [...new Set([typed, name])] };
}

const escapeWildcards = (bytes: string) => bytes.replace(/[\\*?[]/g, "\\$&");

/** Returns the pattern for MATCH, also for a search without a wildcard. */
export function patternOf(typed: string): string {
  const { pattern, names } = searchOf(typed);
  return pattern ?? escapeWildcards(names.at(-1)!);
}

/** Returns true if the search names one key, and needs no scan. */
export const isExactSearch = (typed: string): boolean =>
  typed !== "" && searchOf(typed).pattern === undefined;

/** Returns what to type for all keys with this prefix. */
export const searchOfPrefix = (prefix: string): string =>
  `${bytesOfText(showBytes(escapeWildcards(prefix)))}*`;

/** Returns the prefix if the search finds just the keys that begin with it. */
export function prefixOf(typed: string): string | undefined {
  if (typed === "") return "";
  const { pattern, names } = searchOf(typed.slice(0, -1));
  return typed.endsWith("*") && pattern === undefined && !isExactSearch(typed)
    ? names.at(-1)
    : undefined;
}

/** Lines of offset, 16 bytes in hex, and the same in ASCII. `first` is the offset of the first byte. */
export function hexDump(bytes: string, first: number): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += HEX_LINE_BYTES) {
    const line = bytes.slice(at, at + HEX_LINE_BYTES);
    const offset = (first + at).toString(16).padStart(8, "0");
    const digits = [...line].map(hexOfByte).join(" ");
    lines.push(`${offset}  ${digits.padEnd(HEX_LINE_BYTES * 3)} ${line.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

/** Returns a JSON object or array indented; undefined for other bytes. Numbers and strings keep their spelling, and so their digits. */
export function indentJson(bytes: string): string | undefined {
  if (!/^\s*[[{]/.test(bytes)) return undefined;
  try {
    JSON.parse(bytes);
  } catch {
    return undefined;
  }
  return showLines(indentTokens(bytes));
}

/** REQUIRES: the bytes are JSON. */
export function indentTokens(bytes: string): string {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;
  return bytes.replace(tokens, (token) => {
    if (token[0] === '"') return token;
    if (token === ":") return ": ";
    if (token === ",") return `,${newLine()}`;
    if (token === "{" || token === "[") depth++;
    else if (token === "}" || token === "]") depth--;
    else return token.replace(/\s+/, "");
    return token === "{" || token === "[" ? token + newLine() : newLine() + token;
  });
}

/** The shortest digits that mean the same number: 20.1 for the 20.100000000000001 of Redis 7.0. */
export const scoreText = (score: string): string =>
  Number.isFinite(Number(score)) ? `${Number(score)}` : score;

const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};
const TTL_MS_MAX = 2 ** 47;

/** Reads "90", "15m" or "1h 30m" as milliseconds; undefined for an empty text. Throws an Error for the user. */
export function ttlMsOf(typed: string): number | undefined {
  if (typed.trim() === "") return undefined;
  let total = 0;
  const rest = typed.replace(/(\d+(?:\.\d+)?)\s*(ms|min|s|m|h|d|$)/g, (_, count, unit) => {
    total += Number(count) * UNIT_MS[unit || "s"]!;
    return "";
  });
  // A time of 0 would delete the key, without the question that deleting asks.
  if (rest.trim() === "" && total >= 1 && total <= TTL_MS_MAX) return Math.round(total);
  throw new Error("Write a time above 0, such as 90s, 15m, 1h 30m or 7d, or nothing.");
}
