/** Keys, values and names are bytes. They travel as strings with one character per byte, and are shown as text. */

const strictDecoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const lenientDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Controls, and characters that are invisible or change the direction of text. Emoji need the joiner U+200D. */
const HIDDEN = /(?!\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;
/** One byte, or what may be one character of UTF-8, unless it is printable ASCII. */
const UNUSUAL =
  /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;

const arrayOf = (bytes: string) => Uint8Array.from(bytes, (byte) => byte.charCodeAt(0));

function decode(bytes: string): string | undefined {
  try {
    return strictDecoder.decode(arrayOf(bytes));
  } catch {
    return undefined;
  }
}

const escapeByte = (byte: string) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;

/** Returns one line: UTF-8 as text; other bytes, controls and marks of direction as `\xNN`. */
export function showBytes(bytes: string): string {
  return bytes.replace(UNUSUAL, (part) => {
    const text = part.length > 1 ? decode(part) : undefined;
    return text === undefined || HIDDEN.test(text) ? [...part].map(escapeByte).join("") : text;
  });
}

/** Takes a reply as redis-cli prints it, and turns the escaped bytes that showBytes() shows as text into that text. */
export function showEscaped(printed: string): string {
  const byteOf = (escaped: string) => String.fromCharCode(Number.parseInt(escaped.slice(2), 16));
  return printed.replace(/\\\\|\\x[c-f][\da-f](?:\\x[89ab][\da-f]){1,3}/g, (part) =>
    showBytes(part.replace(/\\x../g, byteOf)),
  );
}

export function bytesOfText(text: string): string {
  let bytes = "";
  for (const byte of new TextEncoder().encode(text)) bytes += String.fromCharCode(byte);
  return bytes;
}

/** Returns true for UTF-8 that a text field shows and gives back unchanged: of the controls it has only tabs and line feeds. */
export function isText(bytes: string): boolean {
  const text = decode(bytes);
  return text !== undefined && !HIDDEN.test(text.replace(/[\t\n]/g, ""));
}

/** Bytes that are not UTF-8 become U+FFFD. */
export function textOfBytes(bytes: string): string {
  return lenientDecoder.decode(arrayOf(bytes));
}
