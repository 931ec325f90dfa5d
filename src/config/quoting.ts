/**
 * Redis's line syntax, as configuration files and inline commands use it:
 *
 *     name value 'single quoted, only \' is an escape' "double quoted, \n \r \t \b \a \xHH \" \\"
 *
 * Escapes stand for bytes, so a line is scanned as the bytes of its UTF-8 form, one per character, and every
 * argument is decoded again: "\xc3\xa4" and ä are the same.
 */
import { toBytes } from "../base/bytes/byte-text.ts";

const ESCAPES: Record<string, string> = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" };
const HEX_PAIR = /^[0-9a-fA-F]{2}$/;
/** C's isspace; a regular expression's \s would also take the byte 0xa0. */
const SPACE = /[ \t\n\v\f\r]/;
/** The text up to the next space or quote. */
const BARE = /[^ \t\n\v\f\r"']*/y;
/** A line with none of these has the same characters as bytes, also in its arguments. */
const BEYOND_ASCII = /[\x80-\uffff]|\\x/;

interface Scanned {
  readonly text: string;
  /** Position behind the closing quote. */
  readonly end: number;
}

function scanDouble(line: string, start: number): Scanned | undefined {
  let text = "";
  let at = start;
  while (at < line.length) {
    const character = line[at]!;
    if (character === '"') return { text, end: at + 1 };
    if (character !== "\\" || at + 1 === line.length) {
      text += character;
      at++;
      continue;
    }
    const escaped = line[at + 1]!;
    const hex = line.slice(at + 2, at + 4);
    if (escaped === "x" && HEX_PAIR.test(hex)) {
      text += String.fromCharCode(Number.parseInt(hex, 16));
      at += 4;
    } else {
      text += ESCAPES[escaped] ?? escaped;
      at += 2;
    }
  }
  return undefined;
}

function scanSingle(line: string, start: number): Scanned | undefined {
  let text = "";
  let at = start;
  while (at < line.length) {
    if (line[at] === "'") return { text, end: at + 1 };
    if (line[at] === "\\" && line[at + 1] === "'") at++;
    text += line[at];
    at++;
  }
  return undefined;
}

/** One argument from `start` to the next space; a closing quote must be followed by one. */
function scanArgument(line: string, start: number): Scanned | undefined {
  BARE.lastIndex = start;
  const [text] = BARE.exec(line)!;
  const at = start + text.length;
  if (line[at] !== '"' && line[at] !== "'") return { text, end: at };
  const quoted = line[at] === '"' ? scanDouble(line, at + 1) : scanSingle(line, at + 1);
  if (quoted === undefined) return undefined;
  if (quoted.end < line.length && !SPACE.test(line[quoted.end]!)) return undefined;
  return { text: text + quoted.text, end: quoted.end };
}

/** The arguments of one line; undefined when quotes do not balance or a closing quote touches more text. */
export function splitArguments(text: string): string[] | undefined {
  if (!BEYOND_ASCII.test(text)) return splitByteWords(text);
  return splitArgumentBytes(text)?.map((argument) => argument.toString("utf8"));
}

/** The same for arguments that may hold any byte. */
export function splitArgumentBytes(text: string): Buffer[] | undefined {
  return splitByteWords(toBytes(text))?.map((word) => Buffer.from(word, "latin1"));
}

/** The same for a line and words that have one character per byte. */
export function splitByteWords(line: string): string[] | undefined {
  const out: string[] = [];
  let at = 0;
  for (;;) {
    while (at < line.length && SPACE.test(line[at]!)) at++;
    if (at === line.length) return out;
    const argument = scanArgument(line, at);
    if (argument === undefined) return undefined;
    out.push(argument.text);
    at = argument.end;
  }
}

const NEEDS_QUOTES = /^$|^#|[\s"'\\]|[^\x20-\x7e]/;
const NAMED_ESCAPES = new Map(Object.entries(ESCAPES).map(([name, value]) => [value, `\\${name}`]));

function escapeByte(byte: string): string {
  if (byte === '"' || byte === "\\") return `\\${byte}`;
  if (byte >= " " && byte <= "~") return byte;
  const hex = byte.charCodeAt(0).toString(16).padStart(2, "0");
  return NAMED_ESCAPES.get(byte) ?? `\\x${hex}`;
}

/** `argument` such that splitArguments gives it back. */
export function quoteArgument(argument: string): string {
  return quoteByteWord(toBytes(argument));
}

/** The same for a word that has one character per byte. */
export function quoteByteWord(word: string): string {
  return NEEDS_QUOTES.test(word) ? `"${[...word].map(escapeByte).join("")}"` : word;
}
